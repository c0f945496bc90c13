// @tiers ci

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer as createHttp1 } from "node:http";
import { createServer as createHttp2, createSecureServer } from "node:http2";
import { type AddressInfo, connect as dial, type Socket } from "node:net";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { TLSSocket } from "node:tls";
import { promisify } from "node:util";
import type { ConnectRouter, HandlerContext } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { type ConnectOptions, connect } from "proglog";
import { Health } from "../../src/gen/health/v1/health_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { refusal } from "../cli/support/stub-server.ts";
import { type Certificate, makeCertificates } from "../support/certificates.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: credentials and records go only to servers that the configured trust covers. Method: a mock server names a second
// mock as the leader, and the second one records everything that reaches it.

const RECORD_COUNT = 30;
const TOKEN = "secret";

const dir = makeDirectory();
const certificates = makeCertificates();
after(() => {
  killLeftovers();
  removeDirectory(dir);
});

function file(name: string, text: string): string {
  writeFileSync(join(dir, name), text);
  return join(dir, name);
}

interface MockOptions {
  /** HTTP/1.1, HTTP/2, or HTTP/2 with this certificate. */
  readonly speaks: "http1" | "http2" | Certificate;
  /** The address of the server `leader`, to which it claims to forward. */
  readonly names?: string;
  /** Its ID; null: it has none, like a server before 0.5.0. */
  readonly id?: string | null;
  readonly isRefusing?: boolean;
}

async function mock(t: TestContext, { speaks, names, id = "leader", isRefusing }: MockOptions) {
  const seen = { connections: 0, records: 0, requests: new Set<string>() };
  const append = (count: number, { responseHeader }: HandlerContext) => {
    if (isRefusing) throw refusal("CREDENTIALS_MISSING", "no token");
    if (names !== undefined) responseHeader.set("proglog-forwarded-to", `leader@${names}`);
    seen.records += count;
    return {};
  };
  const routes = (router: ConnectRouter) => {
    router.service(Health, {
      check(_, { responseHeader }) {
        if (id !== null) responseHeader.set("proglog-server-id", id);
        return { status: 1 };
      },
    });
    router.service(TopicService, { getTopic: () => ({}) });
    router.service(LogService, {
      openProducer: () => ({ epoch: 1n, maxInFlight: 16 }),
      produce: ({ records }, context) => append(records.length, context),
      async *produceStream(requests, context) {
        for await (const { batches } of requests)
          yield { acknowledgements: batches.map(({ records }) => append(records.length, context)) };
      },
    });
  };
  const handle = connectNodeAdapter({ routes });
  const handler: typeof handle = (request, response) => {
    const words = [request.url?.split("/").at(-1)];
    if (request.headers.authorization !== undefined) words.push("token");
    if ((request.socket as TLSSocket).getPeerCertificate?.().subject) words.push("certificate");
    seen.requests.add(words.join(" "));
    handle(request, response);
  };
  const asksAll = { requestCert: true, rejectUnauthorized: false };
  const server =
    speaks === "http1"
      ? createHttp1(handler)
      : speaks === "http2"
        ? createHttp2(handler)
        : createSecureServer({ ...speaks, ...asksAll, ca: certificates.ca }, handler);
  const sockets: Socket[] = [];
  server.on("connection", (socket: Socket) => {
    seen.connections = sockets.push(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return Object.assign(seen, { address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
}

type Mock = Awaited<ReturnType<typeof mock>>;

/** Sends records one by one: a fixed number, and more until `isDone`. Each must reach one of the mocks. */
async function sendTo(mocks: readonly Mock[], send: () => unknown, isDone = () => true) {
  const received = () => mocks.reduce((sum, { records }) => sum + records, 0);
  let count = 0;
  for (; count < RECORD_COUNT || !isDone(); count += 1) {
    await send();
    do await pause(5);
    while (received() <= count);
  }
  assert.equal(received(), count);
}

/** @param isFollowed the leader is expected to get calls */
async function withLibrary(
  t: TestContext,
  settings: (seed: string, leader: string) => [string[], ConnectOptions],
  isFollowed: boolean,
  more: Partial<MockOptions> = {},
): Promise<Mock> {
  const leader = await mock(t, { speaks: "http1", ...more });
  const seed = await mock(t, { speaks: "http1", names: leader.address, id: "seed" });
  const log = connect(...settings(`http://${seed.address}`, `http://${leader.address}`));
  const isDone = () => !isFollowed || leader.requests.size > 1;
  // An idle topic without a reference can be garbage collected, and its next append opens a new producer.
  const topic = log.topic("t");
  await sendTo([seed, leader], () => topic.append("x"), isDone);
  await log.close();
  return leader;
}

test("the library sends a token only to listed servers, and to those that the program trusts", async (t) => {
  for (const direct of [true, () => false, () => assert.fail("a faulty function")]) {
    const unlisted = await withLibrary(t, (seed) => [[seed], { token: TOKEN, direct }], false);
    assert.equal(unlisted.connections, 0);
  }
  const listed = await withLibrary(t, (...urls) => [urls, { token: TOKEN }], true);
  const trusted = await withLibrary(
    t,
    (seed, leader) => [[seed], { token: TOKEN, direct: (url) => url === leader }],
    true,
  );
  for (const { requests } of [listed, trusted])
    assert.deepEqual([...requests], ["Check", "Produce token"]);
});

test("a server with another ID, or with none, gets only probes", async (t) => {
  for (const id of ["stranger", null]) {
    const { requests } = await withLibrary(t, (seed) => [[seed], {}], false, { id });
    assert.deepEqual([...requests], ["Check"]);
  }
});

test("calls that a leader refuses for their credentials are forwarded", async (t) => {
  const leader = await withLibrary(t, (seed) => [[seed], {}], true, { isRefusing: true });
  assert.deepEqual([[...leader.requests], leader.records], [["Check", "Produce"], 0]);
});

test("with TLS or a path in its URL, the library does not follow an advertised address", async () => {
  const probesOf = async (url: string) => {
    const probes: string[] = [];
    const headers = { "content-type": "application/proto", "proglog-forwarded-to": "b@leader:1" };
    const fetch = async (called: string) => {
      if (!called.startsWith(url)) probes.push(called);
      return new Response(new Uint8Array(), { headers });
    };
    const log = Reflect.apply(connect, undefined, [url, {}, fetch]) as ReturnType<typeof connect>;
    for (let count = 0; count < 5; count += 1) await log.topic("t").append("x");
    return probes;
  };
  assert.deepEqual(await probesOf("http://a"), ["http://leader:1/grpc.health.v1.Health/Check"]);
  assert.deepEqual([await probesOf("https://a"), await probesOf("http://a/log")], [[], []]);
});

test("a leader that drops packets does not keep the program alive", async (t) => {
  // A stopped process whose queue of connections is full drops further ones.
  const listen = `const s = net.createServer().listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => {
    fs.writeSync(1, String(s.address().port));
    process.kill(process.pid, "SIGSTOP");
  })`;
  const hole = spawn("node", ["-e", listen]);
  t.after(() => hole.kill("SIGKILL"));
  const port = Number(await once(hole.stdout, "data"));
  for (let count = 0; count < 4; count += 1) {
    const filler = dial(port, "127.0.0.1").on("error", () => {});
    t.after(() => filler.destroy());
  }
  const seed = await mock(t, { speaks: "http1", names: `127.0.0.1:${port}`, id: "seed" });
  const program = `import { connect } from "proglog";
    const topic = connect("http://${seed.address}").topic("t");
    for (let count = 0; count < 10; count += 1) await topic.append("x");
    const isConnecting = () => process.getActiveResourcesInfo().includes("ConnectWrap");
    console.log(isConnecting());
    setTimeout(() => console.log("alive", isConnecting()), 1500).unref();`;
  const { stdout } = await promisify(execFile)("node", ["--input-type=module", "-e", program]);
  assert.deepEqual([stdout.includes("alive true"), stdout.split("\n")[0]], [false, "true"]);
});

/** Runs `proglog produce` at a mock that names another. @returns the other */
async function withCommand(
  t: TestContext,
  { speaks, ...more }: MockOptions,
  settings: (seed: string, leader: string) => Readonly<Record<string, string>>,
  isFollowed: boolean,
): Promise<Mock> {
  const leader = await mock(t, { speaks, ...more });
  const own = speaks === "http2" ? speaks : certificates.server;
  const seed = await mock(t, { speaks: own, names: leader.address, id: "seed" });
  const env = { PROGLOG_SERVER: seed.address, ...settings(seed.address, leader.address) };
  const command = new CliProcess(["produce", "t"], env);
  const isDone = () => !isFollowed || leader.requests.size > 1;
  const sending = sendTo([seed, leader], () => command.write("x\n"), isDone);
  const { code, stderr } = await Promise.race([sending.then(() => command.end()), command.ended]);
  assert.equal(code, 0, stderr);
  return leader;
}

const PLAIN = { speaks: "http2" } as const;
const WITH_TOKEN = { PROGLOG_TOKEN: TOKEN };

test("without TLS, the command line sends a token only to listed servers", async (t) => {
  assert.equal((await withCommand(t, PLAIN, () => WITH_TOKEN, false)).connections, 0);
  const listing = (...both: string[]) => ({ ...WITH_TOKEN, PROGLOG_SERVER: both.join(",") });
  const { requests } = await withCommand(t, PLAIN, listing, true);
  assert.deepEqual([...requests], ["Check", "ProduceStream token"]);
});

test("a command that uses a server's administrator token calls no other server", async (t) => {
  for (const isListed of [false, true]) {
    const asAdministrator = (seed: string, leader: string) => {
      file("admin-token", `# For the server at ${seed}. \n${TOKEN}\n`);
      return { PROGLOG_DATA_DIR: dir, PROGLOG_SERVER: isListed ? `${seed},${leader}` : seed };
    };
    const { connections, requests } = await withCommand(t, PLAIN, asAdministrator, false);
    // A listed server is only asked for its cluster, without the token.
    if (isListed) assert.deepEqual([...requests], ["Check"]);
    else assert.equal(connections, 0);
  }
});

test("the command line does not follow a hint with --direct off", async (t) => {
  const { connections } = await withCommand(t, PLAIN, () => ({ PROGLOG_DIRECT: "off" }), false);
  assert.equal(connections, 0);
});

test("a stream without a producer is forwarded if the leader refuses to open it", async (t) => {
  const leader = await withCommand(t, { ...PLAIN, isRefusing: true }, () => ({}), true);
  assert.deepEqual([[...leader.requests], leader.records], [["Check", "ProduceStream"], 0]);
});

test("with TLS, credentials go to an advertised address only if --tls-ca verifies it", async (t) => {
  const ca = file("ca.pem", certificates.ca);
  const credentials = {
    ...WITH_TOKEN,
    PROGLOG_CLIENT_CERT: file("client.pem", certificates.client.cert),
    PROGLOG_CLIENT_KEY: file("client.key", certificates.client.key),
  };
  const ownCa = () => ({ ...credentials, PROGLOG_TLS_CA: ca });
  const verified = await withCommand(t, { speaks: certificates.secondServer }, ownCa, true);
  assert.deepEqual([...verified.requests], ["Check", "ProduceStream token certificate"]);
  const foreign = await withCommand(t, { speaks: certificates.stranger }, ownCa, false);
  assert.deepEqual([...foreign.requests], []);
  const systemCa = () => ({ ...credentials, NODE_EXTRA_CA_CERTS: ca });
  const vouched = await withCommand(t, { speaks: certificates.secondServer }, systemCa, false);
  assert.equal(vouched.connections, 0);
});

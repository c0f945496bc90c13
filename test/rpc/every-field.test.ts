// @tiers ci release
// @runtimes bun

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import type { ClientHttp2Session, OutgoingHttpHeaders } from "node:http2";
import { join } from "node:path";
import { after, before, type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { DescMethod } from "@bufbuild/protobuf";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import { Code, type ConnectError } from "@connectrpc/connect";
import { PeerService } from "../../src/gen/proglog/internal/v1/peer_service_pb.ts";
import { ClusterService } from "../../src/gen/proglog/v1/cluster_service_pb.ts";
import { SERVICES } from "../support/all-services.ts";
import { freePort } from "../support/free-port.ts";
import { infoOf, MemoryLogger } from "../support/in-process/api.ts";
import { runCli } from "../support/in-process/cli.ts";
import { connect2 } from "../support/in-process/ports.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { callOn, envelope, type RawAnswer } from "../support/raw-calls.ts";
import { isAtLeast } from "../support/tier.ts";
import { proveServer } from "./peer/prove-server.ts";
import { casesOf, type RequestCase, type Samples } from "./request-cases.ts";

// Goal: no request harms a server, and a limit is the same wherever a request comes in. Method: every
// field of every method at its limits and beyond them, by every way in, to a cluster of two; then the
// servers must answer, restart, and have whole logs. What is tried comes from the generated
// descriptors, so a new field or method is tried too.

/** ONLY=LogService/Produce tries the methods of that name alone. */
const ONLY = process.env["ONLY"] ?? "";
const PARALLEL = 24;
const SECRET = "the secret of a cluster of tests";
const TIMEOUT_MS = 300_000;
const TRIES_MAX = 20;
const PAUSE_MS = 500;
/** No answer has these: they mean that the server does not know what happened. */
const DEFECTS = [Code.Internal, Code.Unknown, Code.DeadlineExceeded, Code.Canceled];
/** What is said of a request without looking at what it is about. */
const ABOUT_REQUEST = /^(?:FIELD_|MESSAGE_|TOPIC_NAME_|SETTING_|BATCH_|RECORD_INVALID)/;

interface Entrance {
  readonly name: string;
  readonly session: ClientHttp2Session;
  readonly type: (isUnary: boolean) => string;
  readonly hasEnvelopes: boolean;
  readonly isJson?: boolean;
  readonly headers: OutgoingHttpHeaders;
}

let dir = "";
let servers: LocalServer[] = [];
/** Of all servers. */
const logger = new MemoryLogger();
before(() => {
  dir = makeDirectory();
});
after(() => removeDirectory(dir));

const dataDir = (number: number) => join(dir, `${number}`);

/** Tokens are made too, and from then on nobody may do anything without one. */
async function startCluster(): Promise<void> {
  const secretFile = join(dir, "secret");
  await writeFile(secretFile, `${SECRET}\n`);
  const proof = { "cluster-secret-file": secretFile };
  const first = await LocalServer.start(
    dataDir(0),
    { ...proof, listen: `127.0.0.1:${await freePort()}` },
    logger,
  );
  const joining = { ...proof, join: first.address };
  servers = [first, await LocalServer.start(dataDir(1), joining, logger)];
}

/** Ways of a request to its handler. */
interface Entrances {
  /** All pass the same bytes on, so each case takes one of them, in turn. Servers use the first one. */
  readonly framings: readonly Entrance[];
  readonly others: readonly Entrance[];
}

/** The first server leads all there is; the second one forwards. */
async function entrancesOf(t: TestContext): Promise<Entrances> {
  const ports = servers.map(({ address }) => Number(address.split(":")[1]));
  const open = (server: number) => connect2(t, ports[server] ?? 0);
  const [, secret] = (await readFile(join(dataDir(0), "admin-token"), "utf8")).split("\n");
  const authorization = `Bearer ${secret}`;
  const grpc = {
    type: () => "application/grpc",
    hasEnvelopes: true,
    headers: { authorization, "grpc-timeout": `${TIMEOUT_MS}m` },
  };
  const connect = {
    hasEnvelopes: false,
    headers: { authorization, "connect-timeout-ms": TIMEOUT_MS },
  };
  const typed = (encoding: string) => (isUnary: boolean) =>
    `application/${isUnary ? "" : "connect+"}${encoding}`;
  const direct = await open(0);
  await proveServer(direct, SECRET);
  const framings = [
    { ...grpc, name: "gRPC", session: direct },
    {
      // Says that it may compress, and does not: the fast path leaves that to the library.
      ...grpc,
      name: "gRPC by the library",
      session: await open(0),
      headers: { ...grpc.headers, "grpc-encoding": "gzip" },
    },
    {
      ...grpc,
      name: "gRPC-Web",
      session: await open(0),
      type: () => "application/grpc-web+proto",
    },
    { ...connect, name: "Connect", session: await open(0), type: typed("proto") },
  ];
  const others = [
    { ...connect, name: "JSON", session: await open(0), type: typed("json"), isJson: true },
    { ...grpc, name: "forwarded", session: await open(1) },
  ];
  return { framings, others };
}

/**
 * Sends it again when the answer says nothing of it: on a busy machine nobody may lead for a while, or a
 * request does not arrive whole.
 */
async function send(entrance: Entrance, tried: RequestCase): Promise<RawAnswer> {
  for (let tries = 1; ; tries += 1) {
    const answer = await sendOnce(entrance, tried);
    const { error } = answer;
    if (error === undefined || tries === TRIES_MAX || !isUnread(error)) return answer;
    await pause(PAUSE_MS);
  }
}

function isUnread(error: ConnectError): boolean {
  if (error.message.includes("Timed out waiting for the request body")) return true;
  return error.code === Code.Unavailable && infoOf(error).reason === "NO_QUORUM";
}

function sendOnce(
  entrance: Entrance,
  { method, binary, json = "" }: RequestCase,
): Promise<RawAnswer> {
  const { methodKind, parent, name } = method;
  const isUnary = methodKind === "unary";
  const message = entrance.isJson === true ? Buffer.from(json) : binary;
  return callOn(entrance.session, {
    path: `/${parent.typeName}/${name}`,
    type: entrance.type(isUnary),
    body: entrance.hasEnvelopes || !isUnary ? envelope(message) : message,
    headers: entrance.headers,
    isEndless: methodKind === "server_streaming",
  });
}

/** What a client is told of the request itself; "taken" when there is nothing to be said against it. */
function verdictOf({ error, httpStatus }: RawAnswer, where: string): string {
  assert.notEqual(httpStatus, 0, `${where}: no answer`);
  if (error === undefined) return "taken";
  assert.ok(!DEFECTS.includes(error.code), `${where}: ${error.message}`);
  const { reason, metadata } = infoOf(error);
  if (reason === "FIELD_UNKNOWN") return reason; // JSON has a name for it, binary a number
  if (reason === "REQUEST_TOO_LARGE") return reason;
  return ABOUT_REQUEST.test(reason) ? `${reason} ${metadata["field"] ?? ""}` : "taken";
}

async function tryCase(
  { framings, others }: Entrances,
  tried: RequestCase,
  index: number,
): Promise<void> {
  const isPeers = tried.method.parent === PeerService;
  const inTurn = framings[index % framings.length] ?? assert.fail();
  const fitting = others.filter(({ isJson }) => isJson !== true || tried.json !== undefined);
  // Before the release tier, a valid request uses only every second way.
  const isTried = (_: unknown, at: number) =>
    isAtLeast("release") || tried.isBeyond || (at + index) % 2 === 0;
  // Servers speak one way only, and do not forward.
  const usable = isPeers ? framings.slice(0, 1) : [inTurn, ...fitting.filter(isTried)];
  const where = `${tried.method.parent.typeName}/${tried.method.name} with ${tried.name}`;
  const verdicts = await Promise.all(
    usable.map(async (entrance) =>
      verdictOf(await send(entrance, tried), `${where} by ${entrance.name}`),
    ),
  );
  const found = Object.fromEntries(usable.map(({ name }, index) => [name, verdicts[index]]));
  if (tried.name === "an unknown field") {
    // JSON always refuses it. A binary read does not, so only the binary ways are compared.
    for (const [at, { isJson }] of [...usable.entries()].reverse())
      if (isJson) assert.deepEqual(verdicts.splice(at, 1), ["FIELD_UNKNOWN"], where);
  }
  // JSON may be larger than binary, so one encoding may be refused for its size and the other for its field.
  const precise = new Set(verdicts.filter((verdict) => verdict !== "REQUEST_TOO_LARGE"));
  const isAlike = precise.size <= 1 && (!precise.has("taken") || new Set(verdicts).size === 1);
  assert.ok(isAlike, `${where}: ${JSON.stringify(found)}`);
  // A case without JSON repeats fields, so it is larger than any request that a client would encode.
  if (!tried.isBeyond && tried.json !== undefined)
    assert.notEqual(verdicts[0], "REQUEST_TOO_LARGE", where);
  // Streams of servers begin with a greeting, and end when it does not fit.
  if (isPeers && tried.method.methodKind === "bidi_streaming") return;
  if (tried.isBeyond) assert.notEqual(verdicts[0], "taken", where);
}

/** Reads come first, while there is little to be read; who leads may change by calls of ClusterService. */
const METHODS = SERVICES.flatMap(({ methods }) => methods).toSorted(
  (one, other) => turnOf(one) - turnOf(other),
);

function turnOf({ idempotency, name, parent }: DescMethod): number {
  // It compares the count with the topic's, so no topic may be created or deleted meanwhile.
  if (name === "AddPartitions") return -1;
  if (idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS) return 0;
  return parent === ClusterService ? 2 : 1;
}

function* allCases(samples: Samples): Generator<RequestCase> {
  for (const method of METHODS) {
    if (!`${method.parent.typeName}/${method.name}`.includes(ONLY)) continue;
    yield* casesOf(method, samples);
  }
}

test("every field at its limits and beyond is answered alike by every way in, and harms nobody", {
  timeout: 900_000,
}, async (t) => {
  await startCluster();
  const [first] = servers;
  assert.ok(first);
  assert.equal((await first.run(["topic", "create", "spare"])).code, 0);
  // With a record to be read nobody waits for one.
  assert.equal((await first.run(["produce", "default"], "first\n")).code, 0);
  const entrances = await entrancesOf(t);
  const samples = { topic: "default", spareTopic: "spare", address: first.address };
  const cases = allCases(samples);
  const faults: string[] = [];
  let count = 0;
  await Promise.all(
    Array.from({ length: PARALLEL }, async () => {
      for (const tried of cases) {
        count += 1;
        await tryCase(entrances, tried, count).catch((thrown: Error) =>
          faults.push(thrown.message),
        );
      }
    }),
  );
  t.diagnostic(`${count} requests`);
  assert.deepEqual(faults, []);
  assert.ok(count > 1_000 || ONLY !== "", `${count} requests`);
  await checkServers();
});

async function checkServers(): Promise<void> {
  for (const server of servers) {
    const produced = await server.run(["produce", "default"], "still here\n");
    assert.equal(produced.code, 0, produced.stderr);
  }
  await Promise.all(servers.map((server) => server.stop()));
  const lines = logger.lines.map(({ message, cause }) => `${message}: ${String(cause)}`);
  assert.deepEqual(
    lines.filter((line) => /unexpected error|defect|\bbug\b/.test(line)),
    [],
  );
  for (const number of servers.keys()) {
    const { code, stdout, stderr } = await runCli(["log", "verify", dataDir(number)]);
    assert.equal(code, 0, `${stdout}${stderr}`);
  }
  const again = await LocalServer.start(dataDir(0), {
    listen: servers[0]?.address ?? "",
    "cluster-secret-file": join(dir, "secret"),
  });
  await again.stop();
}

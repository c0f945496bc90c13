// @tiers release
// @runtimes node
// @needs nginx haproxy python
// @schedule own-process

import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:https";
import { type TestContext, test } from "node:test";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { makeCertificates } from "../../support/certificates.ts";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { nginx, PROXIES, startProxy } from "./proxies/proxy.ts";
import { type Client, SharedServer } from "./support/shared-server.ts";
import { typeScriptClient } from "./typescript/client.ts";
import { WAYS } from "./typescript/transports.ts";

// Goal: the settings of docs/operations/proxies.md are all that a proxy needs. The same client programs
// as without one, through each proxy, in each protocol.

const TAIL_MS_MAX = 30_000;

const ALL = ["grpc", "connect-http2", "grpc-web-http1"];

interface Run {
  readonly name: keyof typeof PROXIES;
  readonly isHttp2: boolean;
  readonly ways: readonly string[];
}

/** What one proxy each takes. */
const RUNS: readonly Run[] = [
  { name: "nginx", isHttp2: true, ways: ["grpc", "connect-http2"] },
  { name: "nginx", isHttp2: false, ways: ["grpc-web-http1"] },
  { name: "HAProxy", isHttp2: true, ways: ALL },
  { name: "Envoy", isHttp2: true, ways: ALL },
];

async function checkThroughProxies(
  t: TestContext,
  runs: readonly Run[],
  flags: readonly string[],
): Promise<void> {
  const server = await SharedServer.start(t, flags);
  const clients: Client[] = [];
  for (const { name, isHttp2, ways } of runs) {
    const proxy = await startProxy(PROXIES[name], { server: server.address, isHttp2 });
    t.after(() => proxy.stop());
    for (const way of ways) {
      clients.push({ ...typeScriptClient(way, proxy.address), name: `${name}: ${way}` });
    }
  }
  await server.check(t, clients);
}

test("every proxy lets every protocol through", async (t) => {
  await checkThroughProxies(t, RUNS, []);
});

for (const name of ["nginx", "HAProxy"] as const) {
  test(`${name} tells the server the scheme and host that its client has used`, async (t) => {
    const dir = makeDirectory("proxy-host");
    const server = await ServerProcess.start(dir);
    t.after(async () => {
      await server.kill();
      removeDirectory(dir);
    });
    const { ca, server: tls } = makeCertificates();
    const proxy = await startProxy(PROXIES[name], { server: server.address, isHttp2: true, tls });
    t.after(() => proxy.stop());
    const url = `https://localhost:${proxy.address.split(":")[1]}/streams/default/key`;
    const headers = { "content-type": "text/plain" };
    const [response] = await once(request(url, { method: "PUT", headers, ca }).end(), "response");
    assert.equal(response.resume().headers.location, url);
  });
}

// nginx keeps no header fields of earlier answers, which each way of answering must mind.
test("nginx lets the answers of the library's path through", async (t) => {
  const runs = [{ name: "nginx", isHttp2: true, ways: ["grpc"] }] as const;
  await checkThroughProxies(t, runs, ["--lean-path", "off"]);
});

// The shortest settings that people find: HTTP/1.0 to the server, and answers kept back.
test("nginx with a plain proxy_pass: tails are live, and gRPC is refused, not half done", async (t) => {
  const dir = makeDirectory("plain-proxy");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  const logBy = async (way: string) => {
    const isHttp2 = !way.endsWith("http1");
    const prepare = async ({ port }: { readonly port: number }, directory: string) => {
      const listen = `listen 127.0.0.1:${port}${isHttp2 ? " http2" : ""};`;
      const location = `location / { proxy_pass http://${server.address}; }`;
      return nginx(`server { ${listen} ${location} }`, directory);
    };
    const proxy = await startProxy({ prepare }, { server: server.address, isHttp2 });
    t.after(() => proxy.stop());
    const transport = WAYS[way]?.open(`http://${proxy.address}`) ?? assert.fail(`no way ${way}`);
    return createClient(LogService, transport);
  };
  const batch = { topic: "default", records: [{}] };
  const end = { case: "lastRecords", value: 0n } as const;
  for (const way of ["connect-http1", "connect-http2", "grpc-web-http1"]) {
    const log = await logBy(way);
    const tail = log.consumeStream({ topic: "default", start: end }, { timeoutMs: TAIL_MS_MAX });
    // The first message says where the tail stands. Kept back, nothing would ever be produced.
    for await (const { records } of tail) {
      if (records.length > 0) break;
      await log.produce(batch);
    }
  }
  const { topics } = server.clients();
  const nextOffset = async () => (await topics.getTopic({ topic: "default" })).status?.nextOffset;
  const before = await nextOffset();
  const grpc = await logBy("grpc");
  await assert.rejects(grpc.produce(batch), (thrown) => {
    const { code, rawMessage } = ConnectError.from(thrown);
    return code === Code.Unimplemented && rawMessage.includes("gRPC requires HTTP/2");
  });
  assert.equal(await nextOffset(), before);
});

// @runtimes bun node

import assert from "node:assert/strict";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, type TestContext, test } from "node:test";
import { connect, LogError } from "proglog";
import { FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { eventually } from "../support/eventually.ts";
import { ServerForTests, textsOf, withFetch } from "./support.ts";

// Goal: large bodies go out on Node.js without the copies of `fetch`, and nobody sees a difference. Method: what a program
// may have set for `fetch`, and servers that do not answer as ours do.

const DISPATCHER = Symbol.for("undici.globalDispatcher.2");
const LARGE = "x".repeat(200_000);

let server: ServerForTests;
before(async () => {
  server = await ServerForTests.start();
});
after(() => server.stop());

/** Starts a server that ignores the bodies of its requests. @returns its URL */
async function otherServer(
  t: TestContext,
  respond: (path: string, response: ServerResponse) => void,
): Promise<string> {
  const other = createServer((request, response) => {
    request.resume();
    respond(request.url ?? "", response);
  });
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    other.closeAllConnections();
    other.close();
  });
  return `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
}

const isNode = process.versions["bun"] === undefined;

test("what a program has set for fetch holds for large bodies", { skip: !isNode }, async () => {
  const log = connect(server.address);
  const topic = await log.createTopic("own-dispatcher");
  const real = Reflect.get(globalThis, DISPATCHER);
  const paths: string[] = [];
  const own = Object.create(real, {
    dispatch: {
      value: (request: { path: string }, handler: object) => {
        paths.push(request.path);
        return real.dispatch(request, handler);
      },
    },
  });
  Reflect.set(globalThis, DISPATCHER, own);
  try {
    assert.equal((await topic.append(LARGE)).offset, 0);
  } finally {
    Reflect.set(globalThis, DISPATCHER, real);
  }
  const names = paths.map((path) => path.replace(/.*\//, ""));
  assert.deepEqual(names, ["OpenProducer", "Produce"]);
  assert.deepEqual(await textsOf(topic.read()), [LARGE]);
  await log.close();
});

test("a fetch that was there before the client gets large bodies, too", async () => {
  const urls: string[] = [];
  const answer = Uint8Array.of(0x08, 1);
  const replaced = async (_real: unknown, url: string) => {
    urls.push(url);
    return new Response(answer, { headers: { "content-type": "application/proto" } });
  };
  await withFetch(replaced, async () => {
    const again = "../../src/sdk/transport/node-network.ts?again";
    const { systemFetch } = (await import(
      again
    )) as typeof import("../../src/sdk/transport/node-network.ts");
    const calls = new FetchCalls(["http://127.0.0.1:1"], undefined, systemFetch);
    const found = await calls.callOnce("LogService/Produce", new Uint8Array(100_000), 1_000);
    assert.deepEqual(found, answer);
  });
  assert.deepEqual(urls, ["http://127.0.0.1:1/proglog.v1.LogService/Produce"]);
});

test("a redirect of a large body is followed", async (t) => {
  const log = connect(server.address);
  const topic = await log.createTopic("moved");
  const url = await otherServer(t, (path, response) => {
    response.writeHead(307, { location: `${server.address}${path}` }).end();
  });
  const moved = connect(url);
  await moved.topic("moved").append(LARGE);
  assert.deepEqual(await textsOf(topic.read()), [LARGE]);
  await Promise.all([log.close(), moved.close()]);
});

test("a large body whose answer does not come ends in its time", async (t) => {
  const url = await otherServer(t, (path, response) => {
    if (path.endsWith("/OpenProducer"))
      response.setHeader("content-type", "application/proto").end(Uint8Array.of(0x08, 1));
  });
  const log = connect(url, { timeoutMs: 300 });
  const topic = log.topic("default");
  // On a busy machine, the time can run out before the producer is open.
  await eventually("an append whose outcome is unknown", async () => {
    const error: unknown = await topic.append(LARGE).catch((thrown) => thrown);
    assert.ok(error instanceof LogError);
    assert.equal(error.code, "deadline_exceeded");
    return error.mayBeDone || undefined;
  });
  await log.close();
});

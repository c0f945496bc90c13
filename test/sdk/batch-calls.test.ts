import assert from "node:assert/strict";
import { test } from "node:test";
import { BatchCalls } from "../../src/sdk/append/batch-calls.ts";
import { BatchSender } from "../../src/sdk/append/batch-sender.ts";
import { FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

// Goal: what does not go well with many batches in one call is as with one after the other. Method: servers that fail, on
// a clock that tests advance.

const TIMEOUT_MS = 30_000;

/** `a` is called first. An answer is the body, an HTTP status, or an error. */
type Answer = (server: "a" | "b", method: string, signal: AbortSignal) => unknown;

function open(answer: Answer) {
  const clock = new SimClock();
  const calls: string[] = [];
  const fetch = async (url: string, init: { readonly signal: AbortSignal }) => {
    const server = url.startsWith("http://a/") ? "a" : "b";
    const method = url.replace(/.*\//, "");
    calls.push(`${server} ${method}`);
    const found =
      method === "OpenProducer" ? Uint8Array.of(0x08, 1) : answer(server, method, init.signal);
    const body = await found;
    if (body instanceof Error) throw body;
    if (typeof body === "number") return new Response("", { status: body });
    const type = method === "ProduceStream" ? "application/connect+proto" : "application/proto";
    return new Response(body as Uint8Array<ArrayBuffer>, { headers: { "content-type": type } });
  };
  const servers = new FetchCalls(["http://a", "http://b"], undefined, fetch, clock);
  const batchCalls = new BatchCalls(new BatchSender(servers, { name: "t" }, TIMEOUT_MS, "p"));
  const append = async (count: number) => {
    const batches = Array.from({ length: count }, () => {
      return { bytes: Uint8Array.of(0x12, 0), recordCount: 1 };
    });
    let appendedCount = 0;
    let end: unknown;
    const done = batchCalls.append(batches, () => {
      appendedCount += 1;
    });
    done.then(
      () => {
        end = "done";
      },
      (error: unknown) => {
        end = error;
      },
    );
    await clock.advance(2 * TIMEOUT_MS);
    return { appendedCount, end };
  };
  return { append, calls };
}

/** The end of a stream, without an answer to a batch. */
function ended(error: object): Uint8Array {
  const json = new TextEncoder().encode(JSON.stringify({ error }));
  return Uint8Array.of(2, 0, 0, 0, json.length, ...json);
}

test("many batches are given up in the time of one when no server is there", async () => {
  const refused = Object.assign(new TypeError("fetch failed"), { cause: { code: "ECONNREFUSED" } });
  const { append } = open(() => refused);
  const { appendedCount, end } = await append(16);
  assert.ok(end instanceof Error, "it has ended");
  assert.equal(appendedCount, 0);
});

test("when a stream ends with an error that has passed elsewhere, the next server is called", async () => {
  const { append, calls } = open((server, method) => {
    if (server === "b") return Uint8Array.of(0x08, 1);
    return method === "ProduceStream" ? ended({ code: "unavailable", message: "no quorum" }) : 503;
  });
  assert.deepEqual(await append(3), { appendedCount: 3, end: "done" });
  assert.deepEqual(calls.slice(1), [
    ...["a ProduceStream", "a Produce"],
    ...["b Produce", "b Produce", "b Produce"],
  ]);
});

test("batches that take too long for one call go one after the other from then on", async () => {
  const { append, calls } = open((_server, method, signal) => {
    if (method !== "ProduceStream") return Uint8Array.of(0x08, 1);
    return new Promise((_, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
    });
  });
  assert.deepEqual(await append(2), { appendedCount: 2, end: "done" });
  assert.deepEqual(await append(2), { appendedCount: 2, end: "done" });
  assert.equal(calls.filter((call) => call.endsWith("ProduceStream")).length, 1);
});

test("where a proxy takes no large requests, each batch has its own", async () => {
  const { append, calls } = open((_server, method) => {
    return method === "ProduceStream" ? 413 : Uint8Array.of(0x08, 1);
  });
  assert.deepEqual(await append(2), { appendedCount: 2, end: "done" });
  assert.deepEqual(calls, ["a OpenProducer", "a ProduceStream", "a Produce", "a Produce"]);
});

test("batches that a stream has acknowledged are not sent again", async () => {
  const acknowledged = (offset: number) => [0, 0, 0, 0, 4, 0x0a, 2, 0x08, offset];
  const { append, calls } = open((_server, method) => {
    if (method !== "ProduceStream") return Uint8Array.of(0x08, 3);
    return Uint8Array.of(...acknowledged(1), ...acknowledged(2), ...ended({ code: "unavailable" }));
  });
  assert.deepEqual(await append(3), { appendedCount: 3, end: "done" });
  assert.deepEqual(
    calls.map((call) => call.slice(2)),
    ["OpenProducer", "ProduceStream", "Produce"],
  );
});

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  GetLatestRequestSchema,
  GetLatestResponseSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { Connected } from "../../src/sdk/connected.ts";
import { type Fetch, FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

// Goal: which look-ups share a call. Method: a simulated clock, and calls that respond when the test says so.

interface Call {
  readonly keys: string[];
  readonly token: string | undefined;
  /** Each value is its key. @param count the number of results */
  respond(count?: number): void;
}

async function start(token?: () => string) {
  const [clock, calls] = [new SimClock(), [] as Call[]];
  const fetch: Fetch = (_, { body, headers, signal }) =>
    new Promise((resolve, reject) => {
      const { keys } = fromBinary(GetLatestRequestSchema, body);
      signal.addEventListener("abort", () => reject(signal.reason));
      calls.push({
        keys: keys.map((key) => `${Buffer.from(key)}`),
        token: headers["authorization"],
        respond(count) {
          const results = keys.slice(0, count).map((value) => ({ record: { record: { value } } }));
          const message = create(GetLatestResponseSchema, { results });
          const init = { headers: { "content-type": "application/proto" } };
          resolve(new Response(toBinary(GetLatestResponseSchema, message), init));
        },
      });
    });
  const transport = new FetchCalls(["http://server"], token, fetch, clock, new SeededRandom(1));
  const topic = new Connected(transport, 30_000, {}).topic("t");
  await topic.latest([]);
  /** The keys of all calls so far. */
  const sent = async () => {
    await turn();
    return calls.map(({ keys }) => keys.join(""));
  };
  const text = async (key: string, signal?: AbortSignal) =>
    (await topic.latest([...key], signal && { signal })).map((one) => one?.text()).join("");
  return { clock, calls, topic, sent, text };
}

test("look-ups share a call only if they began before it, and wait only briefly for earlier calls", async () => {
  const { clock, calls, sent, text } = await start();
  const results = [text("a")];
  assert.deepEqual(await sent(), ["a"]);
  results.push(text("a"), text("bc"));
  assert.deepEqual(await sent(), ["a", "abc"]);
  results.push(text("a"));
  await turn();
  results.push(text("d"));
  assert.deepEqual(await sent(), ["a", "abc"]);
  await clock.advance(5);
  assert.deepEqual(await sent(), ["a", "abc", "ad"]);
  for (const call of calls) call.respond();
  assert.deepEqual(await Promise.all(results), ["a", "a", "bc", "a", "d"]);
});

test("a look-up takes all of its keys from one response, and shares no memory", async () => {
  const { calls, topic, sent, text } = await start();
  const same = Promise.all([topic.latest(["a"]), topic.latest(["a"])]);
  const cut = text("bc");
  await turn();
  calls[0]?.respond(3);
  assert.deepEqual(await sent(), ["aabc", "bc"]);
  calls[1]?.respond();
  const [[one], [other]] = await same;
  assert.notEqual(one?.value.buffer, other?.value.buffer);
  assert.equal(await cut, "bc");
});

test("a canceled look-up ends at once and alone, and the others leave a slow call", async () => {
  const { clock, calls, sent, text } = await start();
  const stop = new AbortController();
  const [canceled, ...others] = [text("a", stop.signal), text("b"), text("c")];
  await turn();
  stop.abort(new Error("stopped"));
  await assert.rejects(canceled, /stopped/);
  await clock.advance(100);
  await turn();
  others.push(text("d"), text("e"));
  assert.deepEqual(await sent(), ["abc", "b", "c", "d", "e"]);
  for (const call of calls) call.respond();
  assert.deepEqual(await Promise.all(others), [..."bcde"]);
  void Promise.all([text("f"), text("g")]);
  assert.equal((await sent()).at(-1), "fg");
});

test("look-ups share a call only if the token function gives them the same token", async () => {
  const user = new AsyncLocalStorage<string>();
  const { calls, text } = await start(() => user.getStore() ?? "nobody");
  const results = [..."aBcDe"].map((key) => user.run(key < "a" ? "upper" : "lower", text, key));
  await turn();
  const sent = calls.map(({ keys, token }) => `${token} ${keys.join("")}`);
  assert.deepEqual(sent.sort(), ["Bearer lower a", "Bearer lower ce", "Bearer upper BD"]);
  for (const call of calls) call.respond();
  assert.equal((await Promise.all(results)).join(""), "aBcDe");
});

test("a combined call has the token of its look-ups, whatever the function returns later", async () => {
  const user = new AsyncLocalStorage<{ token: string }>();
  const { calls, sent, text } = await start(() => user.getStore()?.token ?? "nobody");
  const as = (key: string, own = { token: "guest" }) => user.run(own, text, key);
  const changing = { token: "guest" };
  const results = [as("a")];
  await turn();
  results.push(as("b", changing));
  await turn();
  results.push(as("c"));
  await turn();
  results.push(as("d"), as("e"));
  assert.deepEqual(await sent(), ["a", "b", "c"]);
  // The end of this caller's call sends the waiting look-ups.
  changing.token = "admin";
  calls[1]?.respond();
  assert.deepEqual(await sent(), ["a", "b", "c", "de"]);
  assert.equal(calls[3]?.token, "Bearer guest");
  for (const call of calls) call.respond();
  assert.equal((await Promise.all(results)).join(""), "abcde");
});

// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import { PipelinedWriter } from "../../src/cli/client/pipelined-writer.ts";
import { groupMember } from "../../src/client-core/group-member.ts";
import { read } from "../../src/client-core/reader.ts";
import { BatchSender } from "../../src/sdk/append/batch-sender.ts";
import { readLatest } from "../../src/sdk/read/read-latest.ts";
import { FetchCalls } from "../../src/sdk/transport/fetch-calls.ts";
import { SeededRandom } from "../../src/testing/random.ts";
import { SimClock } from "../../src/testing/sim-clock.ts";

// Goal: clients that lose the same leader at the same instant do not retry in step. Method: 20 clients of each kind, on one
// simulated clock, whose calls all fail from time 0. Each records when it calls.

const CLIENT_COUNT = 20;
const NEVER = new AbortController().signal;

/** Runs one client. Every call of `calls` fails; `fail` records an attempt that is made in another way, and throws. */
type Client = (calls: FetchCalls, fail: () => never) => Promise<unknown>;

const CLIENTS: Readonly<Record<string, Client>> = {
  producers: (calls) => new BatchSender(calls, { name: "t" }, 30_000).send(new Uint8Array(2)),
  "readers by key": (calls) =>
    readLatest({ calls, timeoutMs: 30_000 }, { name: "t", signal: NEVER }, [new Uint8Array(1)]),
  async followers({ clock, random, failureOf, timeoutError }, fail) {
    let callCount = 0;
    async function* consumeStream() {
      callCount += 1;
      if (callCount === 1) yield [];
      fail();
    }
    const calls = { consumeStream, failureOf, timeoutError };
    const place = { topic: "t", topicId: 0, start: {}, end: undefined };
    for await (const _ of read({ calls, clock, random, ...place, signal: NEVER }));
  },
  async "group members"({ clock, random, failureOf }, fail) {
    const nothing = { records: [], deliveryId: 0n, lostCount: 0 };
    const member = groupMember({
      groups: {
        receive: async ({ sequence }) => (sequence === 1n ? nothing : fail()),
        settle: fail,
      },
      clock,
      random,
      failureOf,
      topic: "t",
      group: "g",
      answerMs: 1_000,
      giveUpMs: 30_000,
      signal: NEVER,
    });
    await member.receive(1, 0);
    await member.receive(1, 0);
  },
  async "producers of the command line"({ clock, random }, fail) {
    const writer = new PipelinedWriter({
      transport: { stream: fail } as unknown as Transport,
      clock,
      random,
      topic: "t",
      topicId: 1,
      answerMs: 0,
      retryMs: 30_000,
      signal: NEVER,
      producer: { id: "p", epoch: 1, inFlightMax: 5 },
    });
    await writer.send({ bytes: new Uint8Array(2), recordCount: 1 });
  },
};

/** Returns the times at which each client has retried within five seconds. */
async function retryTimes(client: Client): Promise<number[][]> {
  const clock = new SimClock();
  const times = Array.from({ length: CLIENT_COUNT }, (_, seed) => {
    const retries: number[] = [];
    const fail = () => {
      if (clock.monotonicMs() > 0) retries.push(clock.monotonicMs());
      throw new ConnectError("ECONNREFUSED", Code.Unavailable);
    };
    const calls = new FetchCalls(["http://leader"], undefined, fail, clock, new SeededRandom(seed));
    void client(calls, fail);
    return retries;
  });
  await clock.advance(5_000);
  return times;
}

for (const [name, client] of Object.entries(CLIENTS)) {
  test(`${name} that lose the same leader retry at different times, which their seeds determine`, async () => {
    const times = await retryTimes(client);
    for (let retry = 0; retry < 5; retry += 1) {
      const instants = new Set(times.map((retries) => retries[retry]));
      assert.ok(instants.size > CLIENT_COUNT / 2, `retry ${retry} at ${[...instants]}`);
    }
    assert.deepEqual(await retryTimes(client), times);
  });
}

test("readers by key retry until shortly before their timeout", async () => {
  const times = await retryTimes((calls) =>
    readLatest({ calls, timeoutMs: 3_000 }, { name: "t", signal: NEVER }, [
      new Uint8Array(1),
    ]).catch(() => {}),
  );
  for (const retries of times) assert.ok((retries.at(-1) ?? 0) >= 2_750, `${retries}`);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { watchAllocations } from "../../../src/platform/allocations.ts";
import { bodies, clientsOf, HAS_FAST_PATH, startApi, WAYS } from "../../support/in-process/api.ts";

const JSON_WAY =
  WAYS.find(({ name, isBinary }) => name.startsWith("Connect") && !isBinary) ?? assert.fail();

test("tails in JSON get their own records, and share the work for equal ones", async (t) => {
  const { port, topics } = await startApi(t);
  const { log } = clientsOf(port, JSON_WAY);
  const gone = new AbortController();
  t.after(() => gone.abort());
  const open = async (offset: bigint) => {
    const start = { case: "offset", value: offset } as const;
    const stream = log.consumeStream({ topic: "default", start }, { signal: gone.signal });
    const messages = stream[Symbol.asyncIterator]();
    await messages.next();
    return messages;
  };
  const tails = await Promise.all(Array.from({ length: 30 }, () => open(0n)));
  let mibCount = 0;
  t.after(
    watchAllocations(() => {
      mibCount += 1;
    }),
  );
  // These messages have the same length.
  for (const offset of [0n, 1n, 2n]) {
    topics.topic("default").append(...bodies(1, 30_000));
    for (const tail of tails) {
      const { records } = (await tail.next()).value;
      assert.deepEqual(
        records.map((one: { offset: bigint }) => one.offset),
        [offset],
      );
    }
  }
  // Converting the message for each tail would report 15 MiB of garbage.
  if (HAS_FAST_PATH) assert.ok(mibCount <= 3, `${mibCount} MiB`);
});

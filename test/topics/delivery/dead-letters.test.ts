// Consumer groups with more dead letters than they keep as open records.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { AbortSource } from "../../../src/base/abortable.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import type { GroupSettings } from "../../../src/topics/definitions/settings.ts";
import { OUTCOME_DEAD_LETTER, OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import { stop } from "../../cluster/refusals.ts";
import { keyed } from "../../support/keyed-records.ts";
import { startNode } from "../../support/simulated/node.ts";

const NOT_DRAINING = new AbortController().signal;
const CALL = { group: "g", member: "m", sequence: 0 };
const FULL = { reason: "GROUP_ASIDE_FULL" };

function range(from: number, length: number): number[] {
  return Array.from({ length }, (_, at) => from + at);
}

function sorted(offsets: readonly number[]): number[] {
  return offsets.toSorted((left, right) => left - right);
}

async function start(t: TestContext, groupSettings: GroupSettings, deadLetterBytesMax = 2 ** 30) {
  const logs = [t.mock.method(SILENT_LOGGER, "warn"), t.mock.method(SILENT_LOGGER, "error")];
  const settings = { deadLetterBytesMax, retentionIntervalMs: 5_000 };
  let life = await startNode({ settings });
  t.after(() => stop(life));
  await life.node.topics.create("t", { maxSegmentBytes: 2 ** 24, maxSegmentRecords: 100_000 });
  const topic = () => life.node.topics.topic("t");
  const groups = () => topic().groups;
  await groups().create("g", 0, groupSettings);

  async function append(count: number, prefix = "bad") {
    for (let from = 0; from < count; from += 500) {
      const records = range(from, Math.min(500, count - from)).map((key) =>
        keyed(`${prefix}-${key}`, "x"),
      );
      await topic().produce({ records });
    }
  }
  /** Settles records until all is settled. @returns their offsets, in the order of delivery */
  async function work(outcome: number): Promise<number[]> {
    const all: number[] = [];
    for (;;) {
      const call = { ...CALL, settlements: [], recordsMax: 500, bytesMax: 1_000_000, waitMs: 0 };
      let isWaiting = true;
      const receiving = groups().receive(call, new AbortSource(), NOT_DRAINING);
      void Promise.allSettled([receiving]).then(() => {
        isWaiting = false;
      });
      while (isWaiting) await life.clock.advance(5);
      const { delivered, allSettled } = (await receiving).received;
      if (allSettled) return all;
      if (delivered === undefined) continue;
      all.push(...delivered.offsets);
      await groups().settle({
        ...CALL,
        settlements: [{ ...delivered, outcome, delayMs: undefined, reason: "why" }],
      });
    }
  }
  return {
    topic,
    groups,
    append,
    work,
    status: async () => (await groups().get("g")).status,
    async fail(count: number, prefix?: string) {
      await append(count, prefix);
      await work(OUTCOME_DEAD_LETTER);
    },
    advance: (delayMs: number) => life.clock.advance(delayMs),
    retain: (retentionAgeMs: number) => life.node.topics.update("t", { retentionAgeMs }, []),
    async restart() {
      await stop(life);
      life = await startNode({ fs: life.fs.reopen(), seed: 2, settings });
    },
    logged: (pattern: RegExp) =>
      logs
        .flatMap(({ mock }) => mock.calls)
        .filter((call) => pattern.test(call.arguments[0]))
        .map((call) => call.arguments[1] ?? {}),
  };
}

test("healthy keys continue beside more blocked keys than any limit, and a retry keeps their order", async (t) => {
  const queue = await start(t, { openMax: 200, keysBehindMax: 100 });
  await queue.fail(1_100);
  await queue.append(1_100);
  await queue.append(10, "good");
  assert.deepEqual(await queue.work(OUTCOME_DONE), range(2_200, 10));
  await queue.restart();
  const { deadLetters, blockingDeadLetters, keysBehind, blockedRecords, halt } =
    await queue.status();
  assert.deepEqual(
    [deadLetters, blockingDeadLetters, keysBehind, blockedRecords, halt],
    [1_100, 1_100, 1_100, 1_100, undefined],
  );
  const listed = queue
    .groups()
    .listDeadLetters("g", 7, 2_000)
    .map(({ offset, reason, member, blocksKey }) => [offset, reason, member, blocksKey]);
  assert.deepEqual(
    listed,
    range(7, 1_093).map((offset) => [offset, "why", "m", true]),
  );

  assert.equal(await queue.groups().skipDeadLetters("g", range(0, 300)), 300);
  assert.equal(await queue.groups().retryDeadLetters("g", []), 800);
  assert.equal((await queue.status()).lagRecords, 1_900);
  const done = await queue.work(OUTCOME_DONE);
  assert.deepEqual(sorted(done), range(300, 1_900));
  for (const offset of range(300, 800))
    assert.ok(done.indexOf(offset) < done.indexOf(offset + 1_100));
});

for (const count of [3, 200]) {
  test(`a group that begins to continue frees the keys of its ${count} dead letters`, async (t) => {
    const queue = await start(t, {});
    await queue.fail(count);
    await queue.append(count);
    assert.deepEqual(await queue.work(OUTCOME_DONE), []);
    await queue.groups().update("g", { continuesPastDeadLetters: 1 }, []);
    assert.deepEqual(sorted(await queue.work(OUTCOME_DONE)), range(count, count));
    const { deadLetters, blockingDeadLetters } = await queue.status();
    assert.deepEqual([deadLetters, blockingDeadLetters], [count, 0]);
  });
}

test("a trim counts and logs the dead letters that it removes, and frees their keys", async (t) => {
  const queue = await start(t, {});
  await queue.fail(300);
  await queue.fail(300);
  assert.equal((await queue.status()).oldestOpenOffset, 0);
  await queue.topic().trim(100, {});
  assert.deepEqual(queue.logged(/removed dead letters/), [
    { topic: "t", group: "g", deadLetterCount: 100 },
  ]);
  assert.equal((await queue.status()).overtakenRecords, 100);
  assert.deepEqual(sorted(await queue.work(OUTCOME_DONE)), range(300, 100));
});

for (const [name, settings, count] of [
  ["blocks", {}, 3_000],
  ["continues", { continuesPastDeadLetters: 1 }, 12_000],
  ["has a limit", { continuesPastDeadLetters: 1, deadLettersMax: 50_000 }, 12_000],
] as const) {
  test(`without memory, a group that ${name} stops instead of discarding dead letters`, async (t) => {
    const queue = await start(t, settings, 0);
    await assert.rejects(queue.fail(count), FULL);
    assert.equal((await queue.status()).halt, "dead-letters");
    assert.equal(queue.logged(/fill their memory/).length, 1);
    await queue.groups().retryDeadLetters("g", []);
    assert.deepEqual(sorted(await queue.work(OUTCOME_DONE)), range(0, count));
  });
}

test("the log names a blocking job and the remedy, but neither its key nor every dead letter", async (t) => {
  const queue = await start(t, {});
  await queue.fail(1, "ann@example.com");
  await queue.fail(200);
  const [entry, ...others] = queue.logged(/blocks the later records/);
  assert.deepEqual(others, []);
  assert.doesNotMatch(JSON.stringify(entry), /ann@/);
  assert.match(`${entry?.["remedy"]}`, /proglog job retry t g 0-0,/);
  assert.equal(entry?.["job"], "0-0");
});

for (const count of [3, 200]) {
  test(`${count} dead letters are kept for the group's time, or while they block keys`, async (t) => {
    const queue = await start(t, { holdsRetention: 1, deadLetterHoldMs: 60_000 });
    await queue.retain(1_000);
    const countsAfter = async (delayMs: number) => {
      await queue.advance(delayMs - 10_000);
      // A waiting worker moves the group past the copies.
      await queue.work(OUTCOME_DONE);
      await queue.advance(10_000);
      const { deadLetters, overtakenRecords } = await queue.status();
      return [deadLetters, overtakenRecords];
    };
    await queue.fail(count);
    assert.deepEqual(await countsAfter(90_000), [count, 0]);
    assert.equal(queue.topic().status().firstOffset, count);
    await queue.groups().update("g", { continuesPastDeadLetters: 1 }, []);
    await queue.fail(count);
    assert.deepEqual(await countsAfter(40_000), [count, count]);
    assert.deepEqual(await countsAfter(40_000), [0, 2 * count]);
  });
}

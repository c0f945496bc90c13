import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { needsRenewal } from "../../../src/archive/writing/expiry.ts";
import { DAY_MS, HOUR_MS } from "../../../src/base/units.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { start, WEEK_MS } from "../backed-up-topic.ts";
import { rangesOf } from "../scripted-topic.ts";

// Goal: only a new erasure renews an archive, and the renewal uploads only the parts that have changed.

const LAG_MS = 4_000;

async function begin(t: TestContext, settings: TopicSettings = {}) {
  const tools = await start(t, { eraseDeletedKeys: 1, compactionMaxLagMs: LAG_MS, ...settings });
  const { backUp, clock, keys, leap, open, store, write } = tools;
  /** Appends `key=value`, or the tombstone of `key`, and waits for the erasure. */
  const append = async (...records: string[]) => {
    for (const [key = "", value] of records.map((one) => one.split("="))) await write(key, value);
    if (records.some((one) => !one.includes("="))) await clock.advance(LAG_MS);
  };
  /** @returns the ranges of the parts that the backup has uploaded */
  const backUpAfter = async (days: number) => {
    const known = new Set(keys("parts"));
    leap(days * DAY_MS);
    await backUp();
    const archive = await open();
    return rangesOf(archive.head?.parts.filter((part) => !known.has(archive.keyOf(part))));
  };
  const has = (text: string) =>
    [...store.objects.values()].some((bytes) => Buffer.from(bytes).includes(text));
  return { ...tools, append, backUpAfter, has };
}

test("trims do not renew a topic that has erased a key before", async (t) => {
  const { append, backUpAfter, reads, topic } = await begin(t);
  await append("ann=1", "ann", "bob=1", "bob=2", "bob=3", "bob=4", "bob=5", "bob=6");
  await backUpAfter(0);
  for (let end = 9; end < 11; end += 1) {
    await topic.trim(end - 6);
    await append("bob=next");
    assert.equal(await backUpAfter(3), `${end - 1}-${end}`);
    assert.ok(reads.every((offset) => offset >= end - 2));
  }
});

test("a renewal uploads only the parts with erased records", async (t) => {
  const { append, backUp, backUpAfter, open, restored, verify } = await begin(t);
  for (const user of ["ann", "bob", "cy"]) {
    await append(`${user}=1`, `${user}=2`, `kept=${user}`);
    await backUpAfter(0);
  }
  await append("bob");
  assert.equal(await backUpAfter(3), "3-6 9-10");
  // The part with a gap stays too.
  await append("cy");
  assert.equal(await backUpAfter(3), "6-9 10-11");
  assert.equal(await backUpAfter(3), "");
  assert.equal((await open()).head?.earlier.length, 2);
  const { content } = await backUp();
  assert.deepEqual([await restored(), (await verify()).damage], [content, []]);
});

test("daily erasures renew nightly backups every third night, and leave them within 14 days", async (t) => {
  const { append, backUpAfter, has, reads } = await begin(t);
  const users = Array.from({ length: 16 }, (_, at) => `u${at}`);
  await append(...users.map((user) => `${user}=secret-${user}!`));
  await backUpAfter(0);
  const renewals: number[] = [];
  for (const [day, user] of users.entries()) {
    await append(user);
    await backUpAfter(1);
    if (reads.includes(0)) renewals.push(day + 1);
    assert.ok(day < 13 || !has(`secret-u${day - 13}!`), `on day ${day + 1}`);
  }
  assert.deepEqual(renewals, [3, 6, 9, 12, 15]);
});

test("the erasures of a continuous archive share a renewal for a day and a half at most", async (t) => {
  const { append, backUpAfter, open } = await begin(t);
  await append("ann=1");
  await backUpAfter(0);
  await append("ann");
  const isDueAfter = async (hours: number) => {
    await backUpAfter((hours * HOUR_MS) / DAY_MS);
    return needsRenewal(await open(), WEEK_MS, "continuous");
  };
  assert.deepEqual([await isDueAfter(30), await isDueAfter(6)], [false, true]);
});

test("a renewal does not prolong the life of trimmed records", async (t) => {
  const { append, backUpAfter, has, open, topic } = await begin(t);
  await append("old=trimmed", "ann=secret", "bob=1");
  await backUpAfter(0);
  await topic.trim(1);
  for (let day = 1; day <= 12; day += 1) {
    if (day === 6) await append("ann");
    await backUpAfter(1);
  }
  assert.deepEqual([has("trimmed"), has("secret")], [false, true]);
  assert.equal((await open()).head?.earlier.length, 1);
});

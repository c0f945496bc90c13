// @tiers ci

import assert from "node:assert/strict";
import { test } from "node:test";
import { KIB } from "../../../src/base/units.ts";
import { DEFAULT_TOPIC_SETTINGS } from "../../../src/topics/definitions/settings.ts";
import { Several } from "../../support/simulated/cluster.ts";

const settings = {
  journalFileBytes: 128 * KIB,
  checkpointBytes: 256 * KIB,
  journalBytesMax: 512 * KIB,
  topicDefaults: DEFAULT_TOPIC_SETTINGS,
};
const RECORD = "r".repeat(100 * KIB);
const RECORD_COUNT = 40;

/** Server c leads "light" and follows "default", whose checkpoints it cannot write. */
async function afterBurst() {
  const cluster = await Several.three(1, { settings });
  await cluster.create("light");
  await cluster.until(() => cluster.isReplicated("light"));
  await cluster.lead("default", "a");
  await cluster.lead("light", "c");
  const { fs, node } = cluster.server("c");
  const path = new RegExp(`^topics/${cluster.topicId("default")}/checkpoint`);
  fs.failNext({ op: "open", path, times: Number.POSITIVE_INFINITY }, "EACCES");
  for (let at = 0; at < RECORD_COUNT; at += 1) {
    await cluster.append("default", RECORD);
    await cluster.clock.advance(100);
  }
  return { cluster, fs, node, journal: node.work.journal };
}

test("a follower whose checkpoints fail limits its journal, and catches up afterwards", async () => {
  const { cluster, fs, node, journal } = await afterBurst();
  assert.ok(journal.usedBytes < 4 * settings.journalBytesMax, `${journal.usedBytes} bytes`);
  await cluster.create("later");
  await cluster.until(() => cluster.serves("c", "later"));
  fs.clearFaults();
  await cluster.until(() => node.topics.topic("default").status().nextOffset === RECORD_COUNT);
  await cluster.until(() => journal.usedBytes < settings.journalBytesMax);
  await cluster.closeAll();
});

test("entries that cannot be saved are not copied if that would not shorten the journal", async () => {
  const { cluster, journal } = await afterBurst();
  await cluster.clock.advance(20_000);
  const before = journal.written.bytes;
  await cluster.clock.advance(5_000);
  const bytes = journal.written.bytes - before;
  assert.ok(bytes < RECORD.length, `${bytes} bytes`);
  await cluster.closeAll();
});

test("a server whose journal stays at its maximum transfers its leaderships", async () => {
  const { cluster } = await afterBurst();
  await cluster.clock.advance(10_000);
  assert.notEqual((await cluster.leads("light")).name, "c");
  await cluster.append("light", "one");
  await cluster.closeAll();
});

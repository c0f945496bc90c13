import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { HOUR_MS } from "../../../../../src/base/units.ts";
import type { Feature } from "../actor-context.ts";
import { ARCHIVE_INTERVAL_MS } from "../cluster.ts";
import { latestByKey } from "../compare.ts";
import { describe, type Entry, ID_HEADER, type TopicHistory } from "../history.ts";
import { lastOf } from "../keys/deadlines.ts";
import { findInFiles } from "../keys/files.ts";
import { pickPrefix } from "../keys/names.ts";
import { RECORD_TOPICS } from "../topics.ts";

/** An erasure that begins at once still waits for the archive. */
const ERASURE_MS = 2 * ARCHIVE_INTERVAL_MS + 3_000;

/** A server may still work on a call this long after it has failed. */
const FAILED_CALL_US = 10_000_000;

const COUNTS = {
  key: "keys: key deleted by DeleteKeys",
  prefix: "keys: prefix deleted by DeleteKeys",
  job: "keys: job canceled by DeleteKeys",
  atOnce: "keys: erased at once beside an appended tombstone",
};

/** Calls `DeleteKeys` under faults. The ledger checks that it deletes no other key. */
export const KEY_DELETIONS: Feature = {
  counts: Object.values(COUNTS),
  create(world) {
    const { cluster, ledger } = world;
    const { log, topics } = cluster.addHost("deletions").services(cluster.administratorToken);

    const deleteKeys = async (topic: string, text: string, isPrefix: boolean, erase = false) => {
      const covers = (key: string) => (isPrefix ? key.startsWith(text) : key === text);
      const deletion = { topic, covers, untilUs: Number.POSITIVE_INFINITY };
      ledger.deletions.push(deletion);
      const partitions = world.witness.usableNamed(topic);
      const latest = partitions.map((one) => {
        const all = latestByKey(one.between(one.now.firstOffset, one.now.nextOffset));
        return [one, [...all.values()].filter(({ key }) => covers(key))] as const;
      });
      world.trace(`delete the ${isPrefix ? "prefix" : "key"} ${text} of ${topic}`);
      const request = { topic, erase, [isPrefix ? "keyPrefix" : "key"]: Buffer.from(text) };
      const result = await world.whileStable(partitions, async () => {
        const attempt = await world.attempt(() => log.deleteKeys(request));
        deletion.untilUs = world.nowUs + (attempt.failure ? FAILED_CALL_US : 0);
        return attempt;
      });
      if (result?.value === undefined) return result?.failure.message ?? "the topic has changed";
      for (const [partition, entries] of latest) {
        const left = entries.find((one) => !one.isDeletion && !partition.hasTombstoneAfter(one));
        if (left !== undefined)
          world.report(`DeleteKeys has left ${describe(left)} in ${partition}`);
      }
      if (result.value.keyCount > 0) world.count(isPrefix ? COUNTS.prefix : COUNTS.key);
      if (result.value.jobCount > 0) world.count(COUNTS.job);
      return undefined;
    };

    const deleteAny = async () => {
      const [key, isPrefix] = [world.pick(world.keys), world.chance(0.5)];
      const text = isPrefix ? pickPrefix(world, key) : key;
      await deleteKeys(world.pick(RECORD_TOPICS), text, isPrefix, world.chance(0.15));
    };

    const append = async (topic: TopicHistory, key: string, isDeletion = false): Promise<Entry> => {
      await world.insist(`append to ${topic}`, async () => {
        const value = Buffer.from(ledger.add(topic.whole.name, key, isDeletion).id);
        const fields = isDeletion
          ? { deletion: true, headers: [{ name: ID_HEADER, value }] }
          : { value };
        const request = { topic: topic.name, records: [{ key: Buffer.from(key), ...fields }] };
        return (await world.attempt(() => log.produce(request))).failure?.message;
      });
      return lastOf(topic, key) ?? assert.fail(`${topic} lacks the key ${key}`);
    };

    return {
      run: () => world.repeat(1_000, 5_000, deleteAny),
      async finish() {
        const topic = world.pick(world.witness.usableNamed("orders"));
        const { name } = topic.whole;
        const names = Array.from({ length: 100 }, (_, at) => `user-${at}`);
        const [kept = "", hurried = "", awaited = ""] = names.filter((one) => topic.mayHold(one));
        const settings = { eraseDeletedKeys: true, compactionMaxLag: durationFromMs(HOUR_MS) };
        await world.insist(`update ${topic}`, async () => {
          const request = { topic: name, settings };
          return (await world.attempt(() => topics.updateTopic(request))).failure?.message;
        });
        // Meanwhile, the erasures end that were due or requested before.
        await world.insist(`erase ${topic}`, async () => {
          const isOpen = topic.now.nextOffset < topic.now.logEndOffset;
          return isOpen ? "a transaction is open" : await deleteKeys(name, "none", false, true);
        });
        const keptRecord = await append(topic, kept);
        const hurriedRecord = await append(topic, hurried);
        await append(topic, kept, true);
        await world.insist(`delete a key of ${topic}`, () => deleteKeys(name, hurried, false));
        await world.sleep(ERASURE_MS);
        const file = findInFiles(world, hurriedRecord, topic);
        if (file !== undefined)
          world.report(`${file} has ${describe(hurriedRecord)} long after DeleteKeys`);
        else if (topic.mayBeErased(keptRecord))
          world.report(`DeleteKeys has hurried the erasure of ${describe(keptRecord)} in ${topic}`);
        else world.count(COUNTS.atOnce);

        const awaitedRecord = await append(topic, awaited);
        await world.insist(`erase a key of ${topic}`, () => deleteKeys(name, awaited, false, true));
        const anyFile = findInFiles(world, awaitedRecord);
        if (anyFile !== undefined)
          world.report(`${anyFile} has ${describe(awaitedRecord)} after its erasure has ended`);
      },
    };
  },
};

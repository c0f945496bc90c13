// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { poisoningPool } from "../../../src/base/buffer-pool.ts";
import { spansOf } from "../../../src/base/bytes.ts";
import { KIB } from "../../../src/base/units.ts";
import type { CopySource } from "../../../src/raft/state-machine.ts";
import { Log } from "../../../src/storage/log.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import {
  DEFAULT_TOPIC_SETTINGS,
  type TopicSettings,
} from "../../../src/topics/definitions/settings.ts";
import { KeyFiles } from "../../../src/topics/keys/key-files.ts";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";
import { RecentRecords, RecentRecordsMemory } from "../../../src/topics/reading/recent-records.ts";
import { hashOfKey, toNumber } from "../../../src/topics/records/key-hash.ts";
import { PartitionMachine } from "../../../src/topics/replica/partition-machine.ts";
import type { ProposedCommand } from "../../../src/topics/state/commands.ts";
import { PartitionState } from "../../../src/topics/state/partition-state.ts";
import { checkedOptions } from "../../storage/fixture.ts";
import { keyed } from "../../support/keyed-records.ts";
import { makeRandom } from "../../support/prng.ts";

const RECORDS = Array.from({ length: 20 }, () => new Uint8Array(64 * KIB));

const NO_CONDITIONS = {
  kind: "append",
  expectedNextOffset: undefined,
  producer: undefined,
  fencingToken: undefined,
} as const;

async function openReplica(settings: TopicSettings): Promise<PartitionMachine> {
  const clock = new SimClock();
  const options = checkedOptions(new SimFileSystem(makeRandom(1)), { clock });
  return new PartitionMachine({
    hasLevel: () => true,
    name: "t",
    log: await Log.openAt(options, { segments: [] }),
    clock,
    state: PartitionState.empty(settings),
    defaults: DEFAULT_TOPIC_SETTINGS,
    buffers: poisoningPool(),
    recent: new RecentRecords(new RecentRecordsMemory(0), 0),
    keyFiles: new KeyFiles({ ...options, topic: { id: 1, name: "t" }, memory: new KeyMemory(0) }),
    onCutOff: () => Promise.resolve(),
    onCheckpointDue: () => {},
  });
}

// While the disk is full the last checkpoint is written again without what was trimmed. It knows the records
// that were kept in their old file only, so a power cut would lose them if that were deleted.
test("a file whose last records were moved stays until a checkpoint has them in the new one", async () => {
  const replica = await openReplica({});
  const append = { ...NO_CONDITIONS, records: spansOf(RECORDS) };
  replica.apply(replica.encode([append], 1), 1);
  await replica.written();
  const before = replica.capture();
  await replica.sync();

  const keptFrom = RECORDS.length - 1;
  replica.apply(replica.encode([{ kind: "trim", beforeOffset: keptFrom }], 2), 2);
  await replica.splitTrimmed();
  const bases = replica.segments().map(({ base }) => base);
  assert.deepEqual(bases, [0, keptFrom]);
  assert.equal(replica.captureTrim(before), undefined);

  const after = replica.capture();
  await replica.sync();
  assert.equal(replica.captureTrim(after)?.freeBefore, keptFrom);
  await replica.close();
});

// After a crash, the entries behind the last checkpoint are applied again. Their conditions must find the keys that they
// found before, whatever was trimmed since.
for (const hasCondition of [false, true]) {
  const what = hasCondition ? "stay while a condition was judged by them" : "go without conditions";
  test(`records that were trimmed on a full disk ${what}`, async () => {
    const replica = await openReplica({ conflictWindowRecords: 4, maxSegmentRecords: 1 });
    let index = 0;
    const apply = async (command: ProposedCommand) => {
      index += 1;
      const payload = replica.encode([command], index);
      if (!replica.isReadyFor(payload)) await replica.whenReadyFor(payload);
      return replica.apply(payload, index)[0];
    };
    const append = { ...NO_CONDITIONS, records: spansOf([keyed("a", "")]) };
    for (let left = 10; left > 0; left -= 1) await apply(append);
    await replica.written();
    const last = replica.capture();
    await replica.sync();
    if (hasCondition) {
      const hashes = [toNumber(hashOfKey(new TextEncoder().encode("a")))];
      const outcome = await apply({ ...append, unchanged: { since: 7, hashes } });
      assert.equal(outcome?.kind === "refused" && outcome.metadata["offset"], "9");
    }
    await apply({ kind: "trim", beforeOffset: 9 });
    const trimmed = replica.captureTrim(last);
    const from = hasCondition ? 6 : 9;
    assert.deepEqual([trimmed?.captured.startOffset, trimmed?.freeBefore], [from, from]);
    await replica.close();
  });
}

// The records of a copy that was begun are all there is: those before them, which a leader that has applied less still
// has, would be missing in the middle.
test("after a copy that began behind trimmed records, an older snapshot is copied from its start", async () => {
  const leader = await openReplica({});
  const records = RECORDS.slice(0, 10).map(() => new Uint8Array(10));
  leader.apply(leader.encode([{ ...NO_CONDITIONS, records: spansOf(records) }], 1), 1);
  await leader.written();
  const snapshots = [2, 6].map((beforeOffset) => {
    leader.apply(leader.encode([{ kind: "trim", beforeOffset }], beforeOffset), beforeOffset);
    return leader.capture().state;
  });
  const [older, newer] = snapshots;
  assert.ok(older !== undefined && newer !== undefined);
  const source: CopySource = {
    snapshotIndex: 6,
    copy: (firstOffset, endOffset) => leader.stored({ firstOffset, endOffset }),
    isSaveDue: () => false,
    save: () => Promise.resolve(),
    signal: new AbortController().signal,
  };
  const follower = await openReplica({});
  const gone = new Error("the leader is gone");
  const save = () => Promise.reject(gone);
  await assert.rejects(follower.prepare(newer, { ...source, save }), gone);
  follower.adopt(await follower.prepare(older, { ...source, snapshotIndex: 2 }));
  const { count } = await follower.reader.readRun(2, { recordsMax: 10, bytesMax: 1_000 });
  assert.equal(count, 8);
  await Promise.all([leader.close(), follower.close()]);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  behindText,
  furthestBehind,
  groupWarnings,
  healthOf,
  lagParts,
} from "../../src/console/group-state.ts";
import {
  GroupSchema,
  type GroupStatusSchema,
  ReachedLimit,
} from "../../src/gen/proglog/v1/group_service_pb.ts";

const NOW_MS = 1_800_000_000_000;

function warnings(status: MessageInitShape<typeof GroupStatusSchema>): readonly string[] {
  return groupWarnings(create(GroupSchema, { name: "billing", status }), NOW_MS);
}

test("a group is up to date when it has finished everything, also what is behind its position", () => {
  const text = (status: MessageInitShape<typeof GroupStatusSchema>) =>
    behindText(create(GroupSchema, { status }));
  assert.equal(text({ lagRecords: 1_200n, blockedRecords: 900n, keysBehind: 3 }), "1,200");
  assert.equal(text({ lagRecords: 1_200n, keysBehind: 3 }), "at least 1,200");
  assert.equal(text({ keysBehind: 1, asideRecords: 1 }), "unknown");
  assert.equal(behindText(create(GroupSchema)), "unknown");
  assert.equal(text({ asideRecords: 2 }), "0 (2 dead letters)");
  assert.equal(text({ blockedRecords: 0n }), undefined);
});

test("the group that is furthest behind is found, also when its records are set aside", () => {
  const group = (name: string, status: MessageInitShape<typeof GroupStatusSchema>) =>
    create(GroupSchema, { name, status });
  const done = group("done", {});
  const closed = group("closed", { asideRecords: 1 });
  assert.equal(furthestBehind([]), undefined);
  assert.equal(furthestBehind([done, closed]), closed);
  assert.equal(furthestBehind([done, closed, group("slow", { lagRecords: 1n })])?.name, "slow");
});

test("a group names its partitions that are unknown or have stopped, and its lag is a lower bound", () => {
  const stopped = {
    reachedLimit: ReachedLimit.ASIDE_RECORDS,
    asideRecords: 5,
    blockingOffset: 9n,
    blockingJob: "0-4",
  };
  const partitions = [{ status: stopped }, { partition: 1 }, { partition: 2, missing: true }];
  const group = create(GroupSchema, { name: "billing", status: {}, partitions, incomplete: true });
  assert.equal(behindText(group), "unknown");
  assert.deepEqual(groupWarnings(group, NOW_MS), [
    'The state of consumer group "billing" in partition 1 is unknown, so its totals are incomplete.',
    'Consumer group "billing" does not exist in partition 2. Repeat its creation or deletion.',
    'Consumer group "billing" has stopped in partition 0: it has reached its limit of 5 dead letters. Retry or cancel some of them. The blocking job is 0-4.',
  ]);
});

test("a group is green only if most of its jobs are known to be able to run", () => {
  const health = (more: object, group: object = {}) => {
    const status = { lagRecords: 46n, activeMembers: 1, ...more };
    return Object.values(healthOf(create(GroupSchema, { status, ...group })) ?? {}).join();
  };
  const healthy = { jobCounts: { running: 1n, retrying: 2n, queued: 43n } };
  assert.equal(health(healthy), "working,accent");
  assert.equal(health(healthy, { effectiveSettings: { paused: true } }), "paused,caution");
  assert.equal(health(healthy, { incomplete: true }), "incomplete,caution");
  assert.equal(
    health({ jobCounts: { ...healthy.jobCounts, blockedByDeadLetter: 1n } }),
    "keys blocked,caution",
  );
  assert.equal(
    health({ jobCounts: { blockedByRetry: 20n, blockedByDeadLetter: 17n } }),
    "blocked,bad",
  );
  assert.equal(health({ jobCounts: { retrying: 45n } }), "retrying,caution");
  const partly = { incomplete: true, effectiveSettings: { paused: true } };
  assert.equal(health(healthy, partly), "incomplete,caution");
  assert.equal(health({}), "working,");
});

test("the parts of the lag are marked if they are estimates, lower bounds or unknown", () => {
  const parts = (group: MessageInitShape<typeof GroupSchema>) =>
    lagParts(create(GroupSchema, group))
      .map(([, text]) => text)
      .join();
  const jobCounts = { queued: 5n, running: 1n, blockedByRetry: 2n, blockedByDeadLetter: 1n };
  const status = { inFlightRecords: 1 };
  assert.equal(parts({ status: { jobCounts } }), "5,1,0,3");
  assert.equal(
    parts({ status: { jobCounts: { ...jobCounts, estimated: true } } }),
    "about 5,1,0,about 3",
  );
  assert.equal(parts({ status }), "unknown,1,unknown,unknown");
  const partitions = [{ status: { jobCounts } }, { partition: 1 }];
  assert.equal(
    parts({ status, partitions, incomplete: true }),
    "at least 5,at least 1,unknown,at least 3",
  );
});

test("a group that works has no warnings, also when it is busy", () => {
  assert.deepEqual(warnings({ lagRecords: 900n, asideRecords: 3 }), []);
  const oldestOpenTimeUnixUs = BigInt(NOW_MS - 5_000) * 1_000n;
  const busy = { reachedLimit: ReachedLimit.OPEN_RECORDS, blockingOffset: 7n };
  assert.deepEqual(warnings({ ...busy, oldestOpenTimeUnixUs }), []);
});

test("a group that is held up names the record, and one that retention has overtaken what it missed", () => {
  const full = { reachedLimit: ReachedLimit.ASIDE_RECORDS, asideRecords: 1_000 };
  assert.deepEqual(warnings({ ...full, blockingOffset: 17n, overtakenRecords: 1n }), [
    'Consumer group "billing" has stopped: it has reached its limit of 1,000 dead letters. Retry or cancel some of them. The blocking record is at offset 17.',
    'Retention removed at least 1 record that consumer group "billing" had not processed.',
  ]);
  const oldestOpenTimeUnixUs = BigInt(NOW_MS - 3_600_000) * 1_000n;
  const old = { oldestOpenTimeUnixUs, blockingOffset: 17n };
  assert.deepEqual(warnings({ ...old, reachedLimit: ReachedLimit.OPEN_RECORDS }), [
    'Consumer group "billing" cannot advance: it has too many pending records. The blocking record is at offset 17.',
  ]);
  assert.deepEqual(warnings({ ...old, reachedLimit: ReachedLimit.KEYS_BEHIND }), [
    'Consumer group "billing" cannot advance: it has too many blocked keys. The blocking record is at offset 17.',
  ]);
});

test("a group whose internal check has failed is shown as stopped", () => {
  assert.match(
    warnings({ failed: true }).join(),
    /^Consumer group "billing" has stopped: an internal check/,
  );
});

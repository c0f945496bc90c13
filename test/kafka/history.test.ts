// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type ConsumerEvent,
  findAnomalies,
  type History,
  type Observation,
} from "../system/clients/kafka/tools/history.ts";

// Goal: the checker of the suite `verifiable` finds each kind of anomaly, and accepts what Kafka allows.
// Method: it runs on invented histories of one partition, in which each value should equal its offset.

const record = (offset: number, value = offset) => ({ partition: 0, offset, value });
const logOf = (...values: number[]) => values.map((value, offset) => record(offset, value));
const assigned = (atMs: number): ConsumerEvent => ({ kind: "assigned", atMs, partitions: [0] });
const read = (...offsets: number[]) =>
  offsets.map((offset): ConsumerEvent => ({ kind: "consumed", ...record(offset) }));
const committed = (offset: number, atMs: number): ConsumerEvent => {
  return { kind: "committed", partition: 0, offset, atMs };
};
const observed = (offset: number, sentMs: number) => ({ partition: 0, offset, sentMs });

function kindsOf(changes: Partial<History>): string[] {
  const sound = { sentCount: 3, acknowledged: [], log: logOf(0, 1, 2), groups: [] };
  return findAnomalies({ ...sound, ...changes }).map(({ kind }) => kind);
}

function groupKindsOf(members: ConsumerEvent[][], observations: Observation[] = []): string[] {
  return kindsOf({ groups: [{ name: "billing", members, observations }] });
}

test("the checker finds lost, duplicated, reordered and invented records", () => {
  assert.deepEqual(kindsOf({ acknowledged: logOf(0, 1, 2) }), []);
  assert.deepEqual(kindsOf({ acknowledged: logOf(0, 1, 2), log: logOf(0, 1) }), ["lost"]);
  assert.deepEqual(kindsOf({ log: logOf(0, 1, 1) }), ["duplicated"]);
  assert.deepEqual(kindsOf({ log: logOf(0, 2, 1) }), ["reordered"]);
  assert.deepEqual(kindsOf({ log: logOf(0, 1, 3) }), ["unexpected"]);
});

test("the checker finds consumers that skip, repeat or invent records", () => {
  assert.deepEqual(groupKindsOf([read(0, 1)]), ["skipped"]);
  assert.deepEqual(groupKindsOf([read(0, 2), read(1)]), ["skipped"]);
  assert.deepEqual(groupKindsOf([read(0, 1, 1, 2)]), ["went back"]);
  assert.deepEqual(groupKindsOf([read(0, 1, 2, 3)]), ["unexpected"]);
});

test("the checker finds committed offsets that go back", () => {
  const first = [assigned(0), ...read(0, 1, 2), committed(2, 10)];
  assert.deepEqual(groupKindsOf([[...first, assigned(20), ...read(2)]], [observed(-1, 10)]), []);
  assert.deepEqual(groupKindsOf([first, [assigned(20), ...read(1, 2)]]), ["went back"]);
  assert.deepEqual(groupKindsOf([[...first, committed(1, 20)]]), ["went back"]);
  assert.deepEqual(groupKindsOf([first], [observed(1, 11)]), ["went back"]);
  assert.deepEqual(groupKindsOf([first], [observed(3, 11), observed(2, 12)]), ["went back"]);
});

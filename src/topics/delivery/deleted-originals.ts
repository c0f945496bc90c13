/* A waiting delayed record never runs if its key is deleted. Its cancellation is appended only when it is erased or due. */

import { KIB } from "../../base/units.ts";
import { ifSound } from "../../storage/errors.ts";
import { ALWAYS_WAIT } from "../keys/key-query.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import type { PartitionMachine } from "../replica/partition-machine.ts";
import { erasesKeys, erasingRangeOf } from "../state/erasure-point.ts";

/** Returns a copy of the record's key, if it has one. */
export function keyOf(record: Uint8Array): Uint8Array | undefined {
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  if (!findKey(record, 0, record.length, key)) return undefined;
  return new Uint8Array(record.subarray(key.start, key.end));
}

/** Whether an erasing tombstone of `key` follows the record at `offset`, other than that of an expiry. */
export async function isKeyDeleted(
  { state, tombstones }: PartitionMachine,
  key: Uint8Array | undefined,
  offset: number,
  wait = ALWAYS_WAIT,
): Promise<boolean> {
  if (key === undefined) return false;
  const range = { ...erasingRangeOf(state), from: offset + 1, cancelsJobs: true };
  return (await tombstones.lastOf(key, range, wait)) !== undefined;
}

/** Whether the record waits, but will be canceled instead of released. A corrupt one is not. */
export async function isDeletedOriginal(
  replica: PartitionMachine,
  offset: number,
  wait = ALWAYS_WAIT,
): Promise<boolean> {
  const { state } = replica;
  const mayBeErased = () => offset < state.keyErasure.endOffset;
  if (!state.delays.waiting.has(offset) || !(erasesKeys(state) || mayBeErased())) return false;
  const key = await ifSound(readKey(replica, offset));
  if (key === "missing") return mayBeErased();
  return erasesKeys(state) && (await isKeyDeleted(replica, key, offset, wait));
}

/** The record is not held while the key index is searched. */
async function readKey({ uncommitted }: PartitionMachine, offset: number) {
  const limits = { recordsMax: 1, bytesMax: KIB, endOffset: offset + 1 };
  const run = await uncommitted.readKept(offset, limits);
  if (run === undefined) return undefined;
  if (run.count === 0 || run.offsets[0] !== offset) return "missing";
  return keyOf(run.bytes.subarray(run.starts[0], run.ends[0]));
}

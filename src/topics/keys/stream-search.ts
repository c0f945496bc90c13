/* How a leader finds the bookkeeping records of HTTP streams in its own replica, in order to delete them (ADR 33). */
import { assert, elementAt } from "../../base/errors.ts";
import { ifSound } from "../../storage/errors.ts";
import type { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { valueOfRecord } from "../records/record.ts";
import { producersPrefixOf, stateKeyOf, streamOfEviction } from "../records/stream-keys.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { recordsOfKey, recordsOfPrefix, tombstonesOfKey } from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";
import { ALWAYS_WAIT, type OffsetRange, UNKNOWN } from "./key-query.ts";

/** The records that are handled together. */
export const PAGE_RECORDS = 100;

interface SearchedReplica {
  readonly keys: KeyIndex;
  readonly reader: PartitionReader;
  readonly state: PartitionState;
}

/** Pages of the offsets in `range` whose records are the latest of their keys below the stable offset, and no tombstones. */
export async function* findLatest(
  { keys, state }: SearchedReplica,
  listed: KeyRange,
  { from, before }: OffsetRange,
): AsyncGenerator<readonly number[]> {
  const query = { newestFirst: true, max: PAGE_RECORDS, latestBefore: state.stableOffset };
  for (let [at, hasWaited] = [before, false]; at > Math.max(from, state.startOffset);) {
    const rest = { ...query, from, before: at, hasWaited };
    const { offsets, resumeOffset, indexing } = await keys.find(listed, rest);
    if (offsets.length > 0) yield offsets;
    await indexing;
    [at, hasWaited] = [resumeOffset, indexing !== undefined];
  }
}

/** A tombstone of the key `name`. */
export interface Deletion {
  readonly name: Uint8Array;
  readonly offset: number;
}

/** The keys of the states that precede these tombstones of their streams, and that nothing follows below `before`. */
export async function findDeletedStates(
  replica: SearchedReplica,
  deletions: readonly Deletion[],
  before: number,
): Promise<Uint8Array[]> {
  const keys = deletions.map(({ name }) => stateKeyOf(name));
  const range = { from: 0, before };
  const lasts = await lastOf(replica, keys.map(recordsOfKey), range);
  if (lasts.every((last) => last === NONE)) return [];
  const tombstones = await lastOf(
    replica,
    keys.map((key) => tombstonesOfKey(key)),
    range,
  );
  return keys.filter(
    (_, at) =>
      lasts[at] !== tombstones[at] && elementAt(lasts, at) < elementAt(deletions, at).offset,
  );
}

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Pages of the keys of the evicted producers that precede this tombstone of their stream. */
export async function* findDeletedProducers(
  replica: SearchedReplica,
  { name, offset: before }: Deletion,
): AsyncGenerator<Uint8Array[]> {
  const listed = recordsOfPrefix(producersPrefixOf(name));
  for await (const offsets of findLatest(replica, listed, { from: 0, before })) {
    const keys: Uint8Array[] = [];
    for (const offset of offsets) {
      const record = await readAt(replica, offset);
      // Another stream's name may have the same hash.
      if (record && streamOfEviction(record.value) === decoder.decode(name)) keys.push(record.key);
    }
    yield keys;
  }
}

async function lastOf({ keys }: SearchedReplica, listed: readonly KeyRange[], range: OffsetRange) {
  const found = await keys.findLast(listed, range, ALWAYS_WAIT);
  assert(found !== UNKNOWN, "A search that waits for the index has given up");
  return found;
}

/** @returns undefined if the record is gone or corrupt, or has no key */
async function readAt({ reader }: SearchedReplica, offset: number) {
  const limits = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1 };
  const run = await ifSound(reader.readKept(offset, limits));
  if (run === undefined || run.count === 0) return undefined;
  const bytes = run.bytes.subarray(run.starts[0], run.ends[0]);
  const key: RecordKey = { start: 0, end: 0, isDeletion: false };
  if (!findKey(bytes, 0, bytes.length, key)) return undefined;
  return {
    // A copy, so that the keys of a page keep no records in memory.
    key: new Uint8Array(bytes.subarray(key.start, key.end)),
    value: valueOfRecord(bytes),
  };
}

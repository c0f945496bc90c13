import { MalformedBytesError } from "../../base/bytes.ts";
import { bytesOf, type Decoded, FLAG, INTEGER, listOf, struct } from "../../base/codec.ts";
import type { DuplicateRecord } from "./appends.ts";

/** Bytes of the hash of a record's key and ID. */
export const ID_HASH_BYTES = 16;

/**
 * What applying a batch needs to know about its records' options, so that it does not have to parse them. The leader
 * computes it when it adds the server's headers (`server-headers.ts`). Both lists are in ascending order of `index`,
 * which is a position in the batch.
 */
export const BATCH_ANNOTATIONS = struct({
  /** Every record has the header that names its writer. */
  isStamped: FLAG,
  /** Identifies the caller to which the IDs are charged; see `RecordIdTable`. */
  owner: INTEGER,
  ids: listOf(struct({ index: INTEGER, hash: bytesOf(ID_HASH_BYTES) })),
  dueTimes: listOf(struct({ index: INTEGER, dueUs: INTEGER })),
});

export type BatchAnnotations = Decoded<typeof BATCH_ANNOTATIONS>;

const FOUND_ID = struct({ index: INTEGER, offset: INTEGER, timeUs: INTEGER });

/** The record at `offset` has the ID of the one at `index` of a batch. */
export type FoundId = Decoded<typeof FOUND_ID>;

export const FOUND_IDS = listOf(FOUND_ID);

/** What the leader knew about the IDs of a batch before it proposed it. See `IdLookups`. */
export const ID_LOOKUP = struct({
  /** The first look-up of a topic sets the size of its table, so that all replicas have the same. */
  tableSize: INTEGER,
  /** `found` has the last record below this offset for each ID. That ID may have expired, or have been freed. */
  endOffset: INTEGER,
  found: FOUND_IDS,
});

export type IdLookup = Decoded<typeof ID_LOOKUP>;

/** The erasing tombstones of a batch, in ascending order of `index`, with the hashes of their keys. See `EndedIds`. */
export const DELETED_KEYS = listOf(struct({ index: INTEGER, hash: bytesOf(ID_HASH_BYTES) }));

export type DeletedKeys = Decoded<typeof DELETED_KEYS>;

/** What the leader has found out about the records that a batch repeats. See `lookUpDeletions`. */
export const DELETION_LOOKUP = struct({
  /** It has considered all tombstones below this offset. */
  endOffset: INTEGER,
  /** The records whose IDs those have ended. */
  endedOffsets: listOf(INTEGER),
});

export type DeletionLookup = Decoded<typeof DELETION_LOOKUP>;

/** A hash as the key of a map. */
export function nameOfHash(hash: Uint8Array): string {
  return Reflect.apply(String.fromCharCode, undefined, hash);
}

interface Indexed {
  readonly index: number;
}

/** @throws MalformedBytesError if the annotations do not fit a batch of `recordCount` records */
export function checkAnnotations({ ids, dueTimes }: BatchAnnotations, recordCount: number): void {
  checkIndexes(ids, recordCount);
  checkIndexes(dueTimes, recordCount);
}

/** @throws MalformedBytesError unless the indexes rise, and are below `recordCount` */
export function checkIndexes(items: readonly Indexed[], recordCount: number): void {
  let previous = -1;
  for (const { index } of items) {
    if (index <= previous || index >= recordCount) {
      throw new MalformedBytesError(`An append has options for the invalid index ${index}`);
    }
    previous = index;
  }
}

/** Visits the items whose records were appended, with their offsets. Duplicates have no offset of their own. */
export function forEachAppended<Item extends Indexed>(
  items: readonly Item[],
  firstOffset: number,
  duplicates: readonly DuplicateRecord[] | undefined,
  visit: (item: Item, offset: number) => void,
): void {
  let skipped = 0;
  for (const item of items) {
    while ((duplicates?.[skipped]?.index ?? item.index) < item.index) skipped += 1;
    if (duplicates?.[skipped]?.index === item.index) continue;
    visit(item, firstOffset + item.index - skipped);
  }
}

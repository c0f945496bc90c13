// The conditions and options of an append, and what came of them.

/** Which batch of which producer this is, so that a retry is appended once. */
export interface ProducerBatch {
  readonly id: string;
  /** From {@link Partition.openProducer}. */
  readonly epoch: number;
  /** 0 for the first batch of an epoch, then one more each. */
  readonly sequence: number;
}

/** As {@link ProducerBatch}, for an idempotent producer of Kafka's protocol; see `producers/kafka-producers.ts`. */
export interface KafkaProducerBatch {
  readonly id: string;
  readonly epoch: number;
  /** The sequence number of the first record. */
  readonly sequence: number;
  /** The batch is the producer's oldest one in flight, so a topic that does not know the producer may continue here. */
  readonly mayResume: boolean;
}

/** No record from `since` on may have one of these keys. */
export interface UnchangedKeys {
  /** At most the topic's next offset, and not before its window of `conflictWindowRecords`. */
  readonly since: number;
  /** 1 byte or more each. */
  readonly keys: readonly Uint8Array[];
}

/** A condition that never holds, because it is beyond the end of every topic. Retries and duplicates are recognized before it. */
export const NEVER_UNCHANGED: UnchangedKeys = { since: Number.MAX_SAFE_INTEGER, keys: [] };

/** The last record of a key. */
export interface KeyVersion {
  readonly offset: number;
  readonly timeUs: number;
  readonly isTombstone: boolean;
}

export interface KeyVersions {
  /** The end of the log at the look-up. */
  readonly since: number;
  /** Undefined for a key without a record. */
  readonly versions: readonly (KeyVersion | undefined)[];
}

/** The ID and the due time of one record of a batch. At most one of `delayMs` and `notBeforeUs` is set. */
export interface RecordOptions {
  /** The position of the record in its batch. */
  readonly index: number;
  /** The record is not appended if one with the same key and ID was, within the topic's window. */
  readonly id?: string | undefined;
  readonly delayMs?: number | undefined;
  readonly notBeforeUs?: number | undefined;
  /** Set by the leader if another partition has a record with this key and ID, from before the topic grew. */
  readonly original?: { readonly offset: number; readonly timeUs: number } | undefined;
}

/** The records that have an {@link RecordOptions.original}; undefined if none has. */
export function movedIdsOf(options: readonly RecordOptions[] | undefined) {
  if (!options?.some(({ original }) => original)) return undefined;
  return options.flatMap(({ index, original }) => (original ? { ...original, index } : []));
}

/** A record that was not appended, because the record at `offset` has the same key and ID. */
export interface DuplicateRecord {
  readonly index: number;
  readonly offset: number;
}

/** See `DeduplicationStatus` in topic_service.proto. */
export interface DeduplicationStatus {
  readonly ids: number;
  readonly idsMax: number;
  readonly evictedIds: number;
  /** Set only while evicted IDs are forgotten, as they are below feature level 25. */
  readonly shortenedWindowMs: number | undefined;
}

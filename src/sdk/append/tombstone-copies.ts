import { concat } from "../../base/bytes.ts";
import { partitionName } from "../../base/partitions.ts";
import { CALLS_AT_ONCE, type PartitionLayout } from "../../client-core/partition-layout.ts";
import { copyTombstones } from "../../client-core/tombstone-copies.ts";
import { FieldCursor } from "../../client-core/wire.ts";
import { RECORD_DELETION_TAG, RECORD_KEY_TAG } from "../../gen/fields.ts";
import { type LogError, withMore } from "../log-error.ts";
import { inPartition } from "../partition-errors.ts";
import { type KeyReader, readLatest } from "../read/read-latest.ts";
import { BatchSender } from "./batch-sender.ts";
import type { EncodedRecord } from "./placement.ts";
import { optionFields } from "./record-options.ts";

/** Makes the library's calls for {@link copyTombstones}. */
export class TombstoneCopies {
  readonly #reader: KeyReader;
  /** By the name of the partition. */
  readonly #senders = new Map<string, BatchSender>();

  constructor(reader: KeyReader) {
    this.#reader = reader;
  }

  /**
   * Call it before the records are sent to their own partition.
   * @param records for which the caller has named no partition
   * @throws {LogError}
   */
  async append(
    { partitionCount, topicId }: PartitionLayout,
    own: number,
    records: readonly EncodedRecord[],
  ): Promise<void> {
    const tombstones = records.flatMap(({ bytes, options }) => {
      const key = deletedKeyOf(bytes);
      return key === undefined ? [] : [{ bytes, options, key }];
    });
    if (tombstones.length === 0) return;
    const { calls, timeoutMs, topic } = this.#reader;
    const [keys, never] = [tombstones.map(({ key }) => key), new AbortController().signal];
    await copyTombstones(tombstones, partitionCount, own, {
      callsAtOnce: CALLS_AT_ONCE,
      lookUp: async (partition) => {
        const name = partitionName(topic.name, partition);
        return (await readLatest(this.#reader, keys, never, { name, topicId })).records;
      },
      append: (partition, copies) => {
        const name = partitionName(topic.name, partition);
        const sender = this.#senders.get(name) ?? new BatchSender(calls, { name }, timeoutMs);
        this.#senders.set(name, sender);
        const batch = concat([...copies.map(({ bytes }) => bytes), optionFields(copies)]);
        return sender.send(batch, { topicId });
      },
      codeOf: (thrown) => calls.failureOf(thrown).code,
      errorOf: (thrown, partition) =>
        inPartition(ofOriginals(calls.failureOf(thrown)), topic.name, partition),
    });
  }
}

/** The originals have not been sent, and have other numbers in their batch. */
function ofOriginals(error: LogError): LogError {
  const { recordNumber: _, ...metadata } = error.metadata;
  return withMore(error, { metadata, mayBeDone: false });
}

/** Shared by all calls, which are synchronous. */
const field = new FieldCursor();

/** @param batch of one record */
function deletedKeyOf(batch: Uint8Array): Uint8Array | undefined {
  field.reset(batch);
  field.next();
  field.reset(batch, field.start, field.end);
  let [start, end] = [0, 0];
  while (field.next()) {
    if (field.tag === RECORD_KEY_TAG) ({ start, end } = field);
    else if (field.tag === RECORD_DELETION_TAG && end > start) return batch.subarray(start, end);
  }
  return undefined;
}

import { concat } from "../../base/bytes.ts";
import { forEachOf } from "../../base/for-each.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import { FieldCursor } from "../../client-core/wire.ts";
import { RECORD_DELETION_TAG, RECORD_KEY_TAG } from "../../gen/fields.ts";
import { type LogError, withMore } from "../log-error.ts";
import { inPartition } from "../partition-errors.ts";
import { type KeyReader, readLatest } from "../read/read-latest.ts";
import { BatchSender } from "./batch-sender.ts";
import type { EncodedRecord } from "./placement.ts";
import { optionFields } from "./record-options.ts";

/** Browsers have six connections to a server. */
const CALLS_MAX = 4;

/** The caller may not read the keys, or one is too long to be looked up. The partition then gets every tombstone. */
const CANNOT_LOOK_UP: readonly string[] = ["permission_denied", "invalid_argument"];

/** In a topic that is partitioned by client, appends each tombstone also to the other partitions that have its key (ADR 105). */
export class TombstoneCopies {
  readonly #reader: KeyReader;
  /** By the name of the partition. */
  readonly #senders = new Map<string, BatchSender>();

  constructor(reader: KeyReader) {
    this.#reader = reader;
  }

  /**
   * Call it before the records are sent to their own partition, so that no copy is newer than a later record of its key.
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
    const copyTo = async (name: string) => {
      const found = await readLatest(this.#reader, keys, never, { name, topicId }).catch(
        (thrown) => {
          if (!CANNOT_LOOK_UP.includes(calls.failureOf(thrown).code)) throw thrown;
        },
      );
      const copies = tombstones.filter((_, at) => !found || found.records[at] !== undefined);
      if (copies.length === 0) return;
      const sender = this.#senders.get(name) ?? new BatchSender(calls, { name }, timeoutMs);
      this.#senders.set(name, sender);
      await sender.send(concat([...copies.map(({ bytes }) => bytes), optionFields(copies)]), {
        topicId,
      });
    };
    const others = allPartitions(partitionCount).filter((partition) => partition !== own);
    await forEachOf(others, CALLS_MAX, (partition) =>
      copyTo(partitionName(topic.name, partition)).catch((thrown) => {
        throw inPartition(ofOriginals(calls.failureOf(thrown)), topic.name, partition);
      }),
    );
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

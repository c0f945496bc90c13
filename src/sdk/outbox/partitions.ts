/** What the outbox needs for partitioned topics. */

import { type Cursor, formatCursor, parseCursor } from "../../base/cursor.ts";
import { partitionName, partitionOfKey } from "../../base/partitions.ts";
import type { PartitionLayout } from "../../client-core/partition-layout.ts";
import type { LogError } from "../log-error.ts";
import type { LogRecord, ReadOptions, Topic } from "../types.ts";
import type { KeptBatch, KeptRecord } from "./store.ts";

/** The first records of a batch that belong to one partition, with that partition's name as their topic. */
export function firstRun(batch: KeptBatch, { partitionCount }: PartitionLayout): KeptBatch {
  const partitionOf = ({ key }: KeptRecord) => partitionOfKey(key, partitionCount) ?? 0;
  const partition = partitionOf(batch.records[0] as KeptRecord);
  const other = batch.records.findIndex((record) => partitionOf(record) !== partition);
  const count = other < 0 ? batch.records.length : other;
  return {
    topic: partitionName(batch.topic, partition),
    numbers: batch.numbers.slice(0, count),
    records: batch.records.slice(0, count),
  };
}

/**
 * Reads on from a saved cursor. A partition that has nothing there any more begins at its first record.
 * @param timeMs append time of the last record that was read. Another topic of this name is read from there
 */
export async function* readFromCursor(
  topic: Topic,
  options: ReadOptions,
  saved: string,
  timeMs = -1,
): AsyncGenerator<LogRecord> {
  for (let from = saved; ;) {
    let last: LogRecord | undefined;
    try {
      for await (last of topic.read({ ...options, from })) yield last;
      return;
    } catch (thrown) {
      const { reason, metadata } = (thrown ?? {}) as Partial<LogError>;
      if (reason === "TOPIC_REPLACED" && last === undefined) {
        return yield* topic.read({ ...options, from: new Date(timeMs + 1) });
      }
      if (reason !== "OFFSET_OUT_OF_RANGE") throw thrown;
      const { topicId, positions } = parseCursor(last?.cursor ?? from) as Cursor;
      const lost = positions.length === 1 ? 0 : Number(metadata?.["partition"]);
      if (positions[lost] === undefined) throw thrown;
      const kept = positions.map((position, at) => (at === lost ? undefined : position));
      from = formatCursor({ topicId, positions: kept, timeUs: 0 });
    }
  }
}

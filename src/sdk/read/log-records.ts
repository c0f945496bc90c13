import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { type ReadOptions, read } from "../../client-core/reader.ts";
import { Received } from "../values/values.ts";

/** The records of one message. */
export interface Batch {
  readonly records: readonly Received[];
  /** No record that existed when the read began comes after these. */
  readonly isCaughtUp: boolean;
  /** Makes the cursor after these records, and after any that the read has passed over. */
  cursor(): string;
}

/** A read ends before the first record of each partition that has reached the offset or the time. */
export interface Until {
  readonly offset?: number;
  readonly timeUs?: number;
}

export function isPast(record: ConsumedRecord, until: Until | undefined): boolean {
  const { offset = Number.NaN, timeUs = Number.NaN } = until ?? {};
  return record.offset >= offset || record.appendTimeUs >= timeUs;
}

/**
 * Reads a topic with one partition, or one partition.
 * @param progress gets the cursor at which the read continues if the topic grows
 */
export async function* logRecords(
  options: ReadOptions & { readonly until?: Until | undefined },
  progress: { from?: unknown },
): AsyncGenerator<Batch> {
  const record = new ConsumedRecord();
  let end: number | undefined;
  for await (const message of read(options)) {
    const { cleanOffset, topicId, partition } = message;
    // The text of `base/cursor.ts` for one position. Pages do not load that file for it.
    const cursorAt = (offset: number) =>
      `c${offset.toString(36)}_${cleanOffset.toString(36)}-${topicId.toString(36)}`;
    const received: Received[] = [];
    let isOver = false;
    message.forEachRecord(record, () => {
      isOver = isPast(record, options.until);
      return !isOver && received.push(new Received(record, partition, cursorAt)) > 0;
    });
    const cursor = cursorAt(isOver ? record.offset : message.resumeOffset);
    progress.from = cursor;
    end ??= message.highWatermark;
    const isCaughtUp = isOver || message.resumeOffset >= end;
    yield { records: received, isCaughtUp, cursor: () => cursor };
    if (isOver) return;
  }
}

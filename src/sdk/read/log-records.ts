import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { type ReadOptions, read } from "../../client-core/reader.ts";
import { Received } from "../values/values.ts";

/** The records of one message. */
export interface Batch {
  readonly records: readonly Received[];
  /** No record that existed when the read began comes after these. */
  readonly isCaughtUp: boolean;
}

/**
 * Reads a topic with one partition, or one partition.
 * @param progress gets the cursor at which the read continues if the topic grows
 */
export async function* logRecords(
  options: ReadOptions,
  progress: { from?: unknown },
): AsyncGenerator<Batch> {
  const record = new ConsumedRecord();
  let end: number | undefined;
  for await (const message of read(options)) {
    const { cleanOffset, topicId, partition } = message;
    // The text of `client-core/cursor.ts` for one position. Pages do not load that file for it.
    const cursorAt = (offset: number) =>
      `c${offset.toString(36)}_${cleanOffset.toString(36)}-${topicId.toString(36)}`;
    const received: Received[] = [];
    message.forEachRecord(
      record,
      () => received.push(new Received(record, partition, cursorAt)) > 0,
    );
    progress.from = cursorAt(message.resumeOffset);
    end ??= message.highWatermark;
    yield { records: received, isCaughtUp: message.resumeOffset >= end };
  }
}

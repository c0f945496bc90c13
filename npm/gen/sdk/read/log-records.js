// Generated from src/sdk/read/log-records.ts by "npm run generate -- code". Do not edit.
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { read } from "../../client-core/reader.js";
import { Received } from "../values/values.js";
export function isPast(record, until) {
    const { offset = Number.NaN, timeUs = Number.NaN } = until ?? {};
    return record.offset >= offset || record.appendTimeUs >= timeUs;
}
/**
 * Reads a topic with one partition, or one partition.
 * @param progress gets the cursor at which the read continues if the topic grows
 */
export async function* logRecords(options, progress) {
    const record = new ConsumedRecord();
    let end;
    for await (const message of read(options)) {
        const { cleanOffset, topicId, partition } = message;
        // The text of `base/cursor.ts` for one position. Pages do not load that file for it.
        const cursorAt = (offset) => `c${offset.toString(36)}_${cleanOffset.toString(36)}-${topicId.toString(36)}`;
        const received = [];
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
        if (isOver)
            return;
    }
}

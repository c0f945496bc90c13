// Generated from src/sdk/read/log-records.ts by "npm run generate -- code". Do not edit.
import { ConsumedRecord } from "../../client-core/consumed-record.js";
import { read } from "../../client-core/reader.js";
import { Received } from "../values/values.js";
/**
 * Reads a topic with one partition, or one partition.
 * @param progress gets the cursor at which the read continues if the topic grows
 */
export async function* logRecords(options, progress) {
    const record = new ConsumedRecord();
    let end;
    for await (const message of read(options)) {
        const { cleanOffset, topicId, partition } = message;
        // The text of `client-core/cursor.ts` for one position. Pages do not load that file for it.
        const cursorAt = (offset) => `c${offset.toString(36)}_${cleanOffset.toString(36)}-${topicId.toString(36)}`;
        const received = [];
        message.forEachRecord(record, () => received.push(new Received(record, partition, cursorAt)) > 0);
        progress.from = cursorAt(message.resumeOffset);
        end ??= message.highWatermark;
        yield { records: received, isCaughtUp: message.resumeOffset >= end };
    }
}

// Generated from src/sdk/read/messages.ts by "npm run generate -- code". Do not edit.
import { readEnd, readStart, selectionOf } from "../arguments.js";
import { logRecords } from "./log-records.js";
/** How often in a row a lost connection is made again while a part of a topic is read. */
const TRIES_MAX = 10;
/** Reads a topic, whatever its partitions. The code for several is loaded when the server reports them. */
export async function* readMessages(log, topic, options, signal) {
    const { from = "start", follow, partition } = options;
    const { calls } = log;
    const reading = {
        selection: selectionOf(options),
        until: readEnd(options),
        calls: follow ? await log.following() : calls,
        clock: calls.clock,
        random: calls.random,
        topic,
        topicId: 0,
        end: follow ? undefined : "end",
        triesMax: TRIES_MAX,
        waitsForServer: log.waitsForServer,
        signal,
    };
    const progress = { ...options };
    let required;
    // A cursor begins with "c". Such a read is not tried as a plain one.
    if (partition === undefined && from?.[0] !== "c") {
        try {
            return yield* logRecords({ ...reading, start: readStart(from) }, progress);
        }
        catch (thrown) {
            required = thrown;
            if (required?.reason !== "PARTITION_REQUIRED")
                throw thrown;
        }
    }
    yield* (await import("./partitioned-read.js")).readPartitions(log, reading, progress, required);
}

import { readEnd, readStart, selectionOf } from "../arguments.ts";
import type { LogError } from "../log-error.ts";
import type { Session } from "../session.ts";
import type { ReadOptions } from "../types.ts";
import type { Reading } from "./cursors.ts";
import { type Batch, logRecords } from "./log-records.ts";

/** How often in a row a lost connection is made again while a part of a topic is read. */
const TRIES_MAX = 10;

/** Reads a topic, whatever its partitions. The code for several is loaded when the server reports them. */
export async function* readMessages(
  log: Session,
  topic: string,
  options: ReadOptions,
  signal: AbortSignal,
): AsyncGenerator<Batch> {
  const { from = "start", follow, partition } = options;
  const { calls } = log;
  const reading: Reading = {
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
  let required: LogError | undefined;
  // A cursor begins with "c". Such a read is not tried as a plain one.
  if (partition === undefined && (from as string)?.[0] !== "c") {
    try {
      return yield* logRecords({ ...reading, start: readStart(from) }, progress);
    } catch (thrown) {
      required = thrown as LogError;
      if (required?.reason !== "PARTITION_REQUIRED") throw thrown;
    }
  }
  yield* (await import("./partitioned-read.ts")).readPartitions(log, reading, progress, required);
}

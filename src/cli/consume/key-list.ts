import { CommandError } from "../../base/command-errors.ts";
import { newestFirst } from "../../base/newest-first.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { ReadConsistency } from "../../gen/proglog/v1/record_pb.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, withFix } from "../errors.ts";
import { CALLS_AT_ONCE, checkPartition, findTopic } from "../partitions.ts";
import { type RecordFormat, showMessage } from "../record-formats.ts";
import { plural, progressOf } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import type { Decoding } from "./decoding.ts";

/** The pages of all partitions together hold about this many records at most. A server also limits the bytes of each. */
const HELD_RECORDS = 8_000;

/** What `latest --key-prefix` is to print. */
export interface WantedKeys {
  readonly topic: string;
  readonly partition: number | undefined;
  readonly keyPrefix: Uint8Array;
  readonly countMax: number;
  readonly format: RecordFormat;
  readonly omitValues: boolean;
  readonly decoding: Decoding | undefined;
}

/** Prints the latest record of each key under a prefix, most recent first. */
export async function printKeyList(
  server: ServerConnection,
  context: CommandContext,
  wanted: WantedKeys,
): Promise<void> {
  const { topic, keyPrefix, countMax, format, omitValues, decoding } = wanted;
  const { stdout } = context;
  const found = await findTopic(server, { topic, consistency: ReadConsistency.COMMITTED });
  const layout = "partitionCount" in found ? found : undefined;
  checkPartition(topic, layout, wanted.partition);
  if (countMax === 0) return;
  const partitions =
    wanted.partition === undefined
      ? allPartitions(layout?.partitionCount ?? 1)
      : [wanted.partition];
  // With the ID, all partitions belong to the same topic even if it is replaced meanwhile.
  const topicId = BigInt(layout?.topicId ?? 0);
  const pageSize = Math.min(countMax, Math.ceil(HELD_RECORDS / partitions.length));
  let count = 0;
  let readOffset = 0n;
  const readPage = async (partition: number, pageToken: string) => {
    if (count > 0) await stdout.flush();
    const name = layout === undefined ? topic : partitionName(topic, partition);
    const request = { topic: name, topicId, keyPrefix, pageSize, pageToken, omitValues };
    const page = await server.log.listKeys(request).catch((cause: unknown) => {
      throw context.interrupted.aborted ? cause : explain(cause, name, count > 0);
    });
    ({ readOffset } = page);
    return page;
  };
  const record = new ConsumedRecord();
  const progress = progressOf("keys");
  const endProgress = context.showProgress("output", () => progress(count, undefined));
  try {
    const merged = newestFirst({ partitions, callsAtOnce: CALLS_AT_ONCE, readPage });
    for await (const [message, partition] of merged) {
      showMessage(record, message);
      format(record, stdout, layout && { partition }, await decoding?.decode(record));
      count += 1;
      if (count === countMax) break;
    }
    await stdout.flush();
  } finally {
    endProgress();
  }
  const where = layout === undefined ? "" : ` of partition ${partitions[0]}`;
  const snapshot =
    partitions.length === 1
      ? `as of offset ${readOffset}${where}`
      : `from ${partitions.length} partitions`;
  context.say(`Listed ${plural(count, "key")} ${snapshot}`);
}

/** @param name of the topic or the partition */
function explain(cause: unknown, name: string, hasOutput: boolean): CommandError {
  const failure = failureOf(cause);
  const { reason, message, metadata } = failure;
  const what = `Cannot list the keys of ${name}`;
  const lines =
    reason === "OFFSET_OUT_OF_RANGE"
      ? [`${what}: records were removed while they were listed`, "Run the command again."]
      : withFix(reason === undefined ? `${what}: ${message}` : message, reason, metadata);
  const all = hasOutput ? [...lines, "The output is incomplete"] : lines;
  return new CommandError(all.join("\n"), { exitCode: exitCodeOf(failure), cause });
}

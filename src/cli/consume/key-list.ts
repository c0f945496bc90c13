import { CommandError } from "../../base/command-errors.ts";
import { parseCursor } from "../../base/cursor.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import type { KeyOrder, ListKeysResponse } from "../../gen/proglog/v1/log_service_pb.ts";
import { failureOf } from "../client/failure.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, withFix } from "../errors.ts";
import { type RecordFormat, showMessage } from "../record-formats.ts";
import { plural, progressOf } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import type { Decoding } from "./decoding.ts";

/** A server also limits the bytes of a page. */
const PAGE_RECORDS = 8_000;

/** What `latest --key-prefix` is to print. */
export interface WantedKeys {
  /** The name of a topic or a partition. */
  readonly topic: string;
  readonly order: KeyOrder;
  readonly startAfter: Uint8Array;
  readonly keyPrefix: Uint8Array;
  readonly countMax: number;
  readonly format: RecordFormat;
  readonly omitValues: boolean;
  readonly decoding: Decoding | undefined;
}

/** Prints the latest record of each key under a prefix. */
export async function printKeyList(
  server: ServerConnection,
  context: CommandContext,
  wanted: WantedKeys,
): Promise<void> {
  const { countMax, format, decoding, ...request } = wanted;
  const { stdout } = context;
  const record = new ConsumedRecord();
  let count = 0;
  let page: ListKeysResponse | undefined;
  const progress = progressOf("keys");
  const endProgress = context.showProgress("output", () => progress(count, undefined));
  try {
    do {
      const pageSize = Math.min(countMax - count, PAGE_RECORDS) || 1;
      const pageToken: string = page?.nextPageToken ?? "";
      page = await server.log.listKeys({ ...request, pageSize, pageToken }).catch((cause) => {
        throw context.interrupted.aborted ? cause : explain(cause, request.topic, count > 0);
      });
      if (countMax === 0) return;
      for (const message of page.records) {
        showMessage(record, message);
        const partition = message.partition ?? page.partition;
        format(record, stdout, { partition }, await decoding?.decode(record));
        count += 1;
      }
      await stdout.flush();
    } while (page.nextPageToken !== "" && count < countMax);
  } finally {
    endProgress();
  }
  const partitionCount = parseCursor(page.cursor)?.positions.length ?? 1;
  const snapshot = partitionCount > 1 ? `from ${partitionCount} partitions` : snapshotOf(page);
  context.say(`Listed ${plural(count, "key")} ${snapshot}`);
}

function snapshotOf({ readOffset, partition }: ListKeysResponse): string {
  return `as of offset ${readOffset}${partition === undefined ? "" : ` of partition ${partition}`}`;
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

/* The first pass over a file. It appends nothing, so that the user can correct an error and repeat the whole command. */

import { durationMs } from "@bufbuild/protobuf/wkt";
import { concat } from "../../base/bytes.ts";
import { CommandError } from "../../base/command-errors.ts";
import { KIB, printDuration } from "../../base/units.ts";
import { encodedBytes } from "../../client-core/records.ts";
import type { TopicSettings } from "../../gen/proglog/v1/topic_service_pb.ts";
import { ENVELOPE_BYTES_MAX } from "../../storage/frame.ts";
import { RECORD_ID_LENGTH_MAX } from "../../topics/definitions/names.ts";
import {
  clientTimeBytesOf,
  DELAYED_TOMBSTONE,
  findRecordFault,
  HAS_SERVER_HEADER,
  isTombstone,
} from "../../topics/records/record.ts";
import { serverHeaderBytes } from "../../topics/records/server-headers.ts";
import type { CommandContext } from "../context.ts";
import type { ServerConnection } from "../server-connection.ts";
import { Input, isRegularFile } from "./input.ts";
import { LineError, RecordRefusedError, recordTooLarge } from "./line-splitter.ts";
import { type ReaderFlags, RecordReader } from "./record-reader.ts";
import { explainLine } from "./reports.ts";
import type { Target } from "./targets.ts";
import type { InputRecord } from "./topic-writer.ts";

/** The headers that the server adds are smaller than this. They are measured only for records near the limit. */
const SERVER_HEADER_BYTES_MAX = 8 * KIB;

interface FileFlags extends ReaderFlags {
  readonly topic: string;
  readonly path: string | undefined;
  readonly encoding: string | undefined;
}

/**
 * Checks that every line of a regular file is a record that the topic accepts. A pipe can be read only once, and is not checked.
 * @throws {CommandError}
 */
export async function checkFile(
  flags: FileFlags,
  target: Target,
  server: ServerConnection,
  context: CommandContext,
): Promise<void> {
  const { topic, path } = flags;
  if (!isRegularFile(path)) return;
  const found = target.found ?? (await server.listTopics(topic)).find(({ name }) => name === topic);
  const settings = found?.effectiveSettings;
  const caller = settings?.stampWriter ? await server.access.whoAmI({}) : undefined;
  // A stamp may begin with the kind of its caller, and this is the longest.
  const writer = caller && `certificate:${caller.name}`;
  let count = 0;
  const reader = new RecordReader(flags, path, {
    recordCount: () => count,
    say() {},
    add(record): undefined {
      if (settings !== undefined) checkRecord(record, settings, writer);
      target.writer.checkKey(record.key);
      count += 1;
    },
  });
  const input = new Input(path, context, flags.encoding);
  const percent = () => Math.min(100, Math.floor((input.share ?? 0) * 100));
  const endProgress = context.showProgress("none", () => `${percent()}% checked`);
  try {
    for await (const chunk of input.chunks()) await reader.push(chunk);
    if (!input.isClosed) await reader.end();
  } catch (cause) {
    if (!(cause instanceof CommandError || cause instanceof LineError)) throw cause;
    const told =
      cause instanceof LineError
        ? explainLine(cause, reader.lines.of(count), path)
        : [cause.message];
    throw new CommandError([...told, "Nothing was appended"].join("\n"), { cause });
  } finally {
    endProgress();
    input.close();
  }
}

/**
 * Applies the rules by which the server refuses a single record.
 * @param writer the stamp, if the topic adds one to its records
 * @throws {RecordRefusedError}
 */
function checkRecord(
  { frame, start, end, options = {} }: InputRecord,
  settings: TopicSettings,
  writer: string | undefined,
): void {
  const { id, due } = options;
  if (id !== undefined && id.length > RECORD_ID_LENGTH_MAX) {
    throw new RecordRefusedError(
      `its ID has ${id.length} characters, but at most ${RECORD_ID_LENGTH_MAX} are allowed`,
    );
  }
  if (frame.after.length > 0) {
    const fields = concat([frame.before, frame.after]);
    const fault = findRecordFault(fields, 0, fields.length);
    // The server drops such headers.
    if (fault !== undefined && fault !== HAS_SERVER_HEADER) throw new RecordRefusedError(fault);
  }
  const delayMs = delayMsOf(due);
  if (delayMs > 0) {
    const maxMs = settings.maxDelay === undefined ? delayMs : durationMs(settings.maxDelay);
    if (delayMs > maxMs) {
      throw new RecordRefusedError(
        `it is due later than the topic's max-delay of ${printDuration(maxMs)} allows`,
        "DELAY_TOO_LONG",
      );
    }
    if (isTombstone(frame.after)) throw new RecordRefusedError(DELAYED_TOMBSTONE);
  }
  const bytesMax = (settings.maxRecordBytes ?? Number.POSITIVE_INFINITY) - ENVELOPE_BYTES_MAX;
  const sentBytes = encodedBytes(frame, end - start);
  if (sentBytes + SERVER_HEADER_BYTES_MAX <= bytesMax) return;
  const bytes =
    sentBytes + serverHeaderBytes({ index: 0, id, ...(delayMs > 0 && { delayMs }) }, writer);
  const freeBytes = delayMs > 0 ? 0 : clientTimeBytesOf(frame.after);
  if (bytes - freeBytes > bytesMax) throw recordTooLarge(bytes, bytesMax);
}

function delayMsOf(due: NonNullable<InputRecord["options"]>["due"]): number {
  if (due?.case === "delay") return durationMs(due.value);
  return due?.case === "notBeforeUnixUs" ? Number(due.value) / 1_000 - Date.now() : 0;
}

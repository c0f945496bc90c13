import { isUtf8 } from "node:buffer";
import { CommandError } from "../../base/command-errors.ts";
import type { RecordMeta } from "../../client-core/records.ts";
import { LineError } from "./line-splitter.ts";

/* What the parsers of CSV, NDJSON and kcat's output have in common. */

/** If the key or the headers are absent, those of the flags apply. */
export interface ParsedRecord extends Partial<RecordMeta> {
  readonly value: Uint8Array;
  readonly id?: string;
  /** The deadline of the record that this one copies, in milliseconds since 1970. */
  readonly expiryMs?: number;
}

export interface ParserOutput {
  /** The name of the input, for messages. */
  readonly source: string;
  /** @param line where the record begins, counted from 1 */
  add(record: ParsedRecord, line: number): Promise<void> | undefined;
  say(notice: string): void;
}

/** Both methods throw a {@link CommandError} for invalid input, after they have passed on all earlier records. */
export interface InputParser {
  push(chunk: Buffer): Promise<void>;
  end(): Promise<void>;
}

/** Calls `read`, and adds the place to the message of a {@link LineError}. */
export function atLine<T>(line: number, { source }: ParserOutput, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof LineError)) throw cause;
    throw new CommandError(`Cannot read line ${line} of ${source}: ${cause.message}`, { cause });
  }
}

/** @throws {LineError} */
export function decodeUtf8(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString();
  throw new LineError(
    "it is not UTF-8. Specify its encoding, such as --encoding windows-1252 for a Western European file from Windows",
  );
}

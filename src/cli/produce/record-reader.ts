import {
  encodeFrame,
  type RecordFrame,
  type RecordHeader,
  type RecordMeta,
} from "../../client-core/records.ts";
import { idOfRecord } from "../../topics/definitions/names.ts";
import { parseJsonRecord } from "../record-formats.ts";
import { countRecords } from "../results.ts";
import type { OptionFields } from "./batch-options.ts";
import { CopiedDeadlines } from "./copied-deadlines.ts";
import { CopiedHeaders } from "./copied-headers.ts";
import { FormatWatch } from "./format-watch.ts";
import { afterMarks } from "./input-encoding.ts";
import { LineNumbers } from "./line-numbers.ts";
import { LineError, LineSplitter } from "./line-splitter.ts";
import type { InputParser, ParsedRecord } from "./parsed-record.ts";
import type { ParserFactory } from "./parsers.ts";
import type { InputRecord } from "./topic-writer.ts";
import { WrittenKeys } from "./written-keys.ts";

const CARRIAGE_RETURN = 13;
/** The largest byte that is white space in JSON. */
const SPACE = 32;
/** Other control characters may be data, which must not be skipped. */
const BLANK_LINE = /^[ \t\r]*$/;

/** What the flags of `produce` say about its records. */
export interface ReaderFlags {
  /** Records given on the command line: then nothing is read. */
  readonly messages: readonly Uint8Array[];
  /** The user has given `--input`. */
  readonly hasFormat: boolean;
  readonly isJson: boolean;
  readonly newParser: ParserFactory | undefined;
  readonly hasKeyField: boolean;
  /** Ends the key at the beginning of each line. If it is undefined, lines are values. */
  readonly keySeparator: Uint8Array | undefined;
  readonly key: Uint8Array;
  readonly headers: readonly RecordHeader[];
  readonly isDeletion: boolean;
  readonly id: string | undefined;
  readonly due: OptionFields["due"];
  readonly ttlMs: number | undefined;
}

export interface RecordSink {
  /** The number of records that it has accepted. */
  readonly recordCount: () => number;
  /** @returns a promise if the next record has to wait for it */
  add(record: InputRecord): Promise<void> | undefined;
  say(notice: string): void;
}

/** Turns the input of `produce` into records. A {@link LineError} is about the record that the sink would get next. */
export class RecordReader {
  readonly lines = new LineNumbers();
  hasTombstone: boolean;
  readonly #flags: ReaderFlags;
  readonly #source: string;
  readonly #sink: RecordSink;
  /** The key and the headers of every record, when lines are values. */
  readonly #frame: RecordFrame;
  readonly #parser: InputParser;
  readonly #watch: FormatWatch | undefined;
  readonly #copied = new CopiedHeaders();
  readonly #deadlines = new CopiedDeadlines();
  #written: WrittenKeys | undefined;
  /** False if the user has asked for the bytes of each line as they are. */
  readonly #dropsMarks: boolean;
  #keylessCount = 0;
  /** Carriage returns in the first line, which explain input from other systems. */
  #carriageReturns = { isAtEnd: false, isWithin: false };

  /** @param source the name of the input */
  constructor(flags: ReaderFlags, source: string, sink: RecordSink) {
    const { key, headers, isDeletion, newParser, ttlMs } = flags;
    this.#flags = flags;
    this.#source = source;
    this.#sink = sink;
    this.#frame = encodeFrame({ key, headers, isDeletion, ttlMs });
    this.hasTombstone = isDeletion;
    const isRaw = flags.hasFormat && !flags.isJson && flags.keySeparator === undefined;
    this.#dropsMarks = !isRaw && flags.messages.length === 0;
    this.#parser =
      newParser?.({
        source,
        say: sink.say,
        add: (record, line) => {
          this.lines.set(sink.recordCount(), line);
          return this.#addParsed(record);
        },
      }) ?? new LineSplitter((bytes, start, end) => this.#addLine(bytes, start, end));
    if (!flags.hasFormat && newParser === undefined)
      this.#watch = new FormatWatch(source, flags.keySeparator === undefined);
  }

  async pushMessage(message: Uint8Array): Promise<void> {
    if (this.#flags.newParser === undefined) await this.#addLine(message, 0, message.length);
    else await this.#parser.push(Buffer.concat([message, Buffer.from("\n")]));
  }

  async push(chunk: Buffer): Promise<void> {
    await this.#watch?.push(chunk);
    await this.#parser.push(chunk);
  }

  async end(): Promise<void> {
    await this.#watch?.end();
    await this.#parser.end();
    for (const key of this.#deadlines.overdueKeys()) {
      const frame = encodeFrame({ key, headers: [], isDeletion: true, erases: false });
      await this.#sink.add({ frame, key, bytes: key, start: 0, end: 0, options: undefined });
    }
  }

  /** What the user should know about the records that were read. */
  get notices(): string[] {
    const { isAtEnd, isWithin } = this.#carriageReturns;
    const { overdueCount } = this.#deadlines;
    return [
      isWithin && this.#sink.recordCount() === 1
        ? `${this.#source} is a single line that contains carriage returns, so it became one record. If they are line endings, convert them: tr '\\r' '\\n'`
        : isAtEnd &&
          `The first line of ${this.#source} ends with a carriage return (a Windows line ending), which was kept as part of the record`,
      this.#keylessCount > 0 && `The key was empty in ${countRecords(this.#keylessCount)}`,
      this.#copied.notice,
      overdueCount > 0 && `Added ${countRecords(overdueCount)} to delete expired keys`,
    ].filter((notice) => typeof notice === "string");
  }

  #addLine(bytes: Uint8Array, lineStart: number, end: number): Promise<void> | undefined {
    const { isJson, keySeparator, headers, messages } = this.#flags;
    const start = this.#dropsMarks ? afterMarks(bytes, lineStart, end) : lineStart;
    if (isJson) {
      const line = bytes.subarray(start, end);
      return line.every((byte) => byte <= SPACE)
        ? this.#skipLine()
        : this.#addParsed(parseJsonRecord(line));
    }
    if (this.#sink.recordCount() === 0) {
      const first = bytes.subarray(start, end).indexOf(CARRIAGE_RETURN);
      const isWithin = first >= 0 && first < end - start - 1;
      this.#carriageReturns = { isAtEnd: bytes[end - 1] === CARRIAGE_RETURN, isWithin };
    }
    if (keySeparator === undefined)
      return this.#add(this.#frame, this.#flags.key, bytes, start, end);
    const line = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    const keyEnd = line.indexOf(keySeparator);
    if (keyEnd < 0) {
      if (messages.length === 0 && BLANK_LINE.test(line.toString("latin1")))
        return this.#skipLine();
      throw new LineError("it has no key, because it does not contain --key-separator");
    }
    const key = line.subarray(0, keyEnd);
    const valueStart = keyEnd + keySeparator.length;
    return this.#add(this.#frameOf({ key, headers }), key, line, valueStart, line.length);
  }

  /** `--ttl` applies to the records that are no tombstones, and have no time to live of their own. */
  #frameOf(meta: RecordMeta): RecordFrame {
    const ttlMs = meta.ttlMs ?? (meta.isDeletion ? undefined : this.#flags.ttlMs);
    if (ttlMs === undefined) return encodeFrame(meta);
    if (meta.isDeletion) throw new LineError("a tombstone cannot have a time to live");
    if (meta.key.length === 0) throw new LineError("it has a time to live, but no key");
    return encodeFrame({ ...meta, ttlMs });
  }

  #skipLine(): undefined {
    this.lines.skipBefore(this.#sink.recordCount());
  }

  #addParsed(record: ParsedRecord): Promise<void> | undefined {
    const { id, key = this.#flags.key, value } = record;
    if (this.#flags.hasKeyField && key.length === 0) this.#keylessCount += 1;
    if (record.isDeletion) this.hasTombstone = true;
    const own = record.headers && this.#copied.split(record.headers);
    const headers = own?.headers ?? this.#flags.headers;
    const ttlMs = this.#deadlines.ttlMsOf(record, key);
    const frame = this.#frameOf({ ...record, key, headers, ttlMs });
    const ownId = this.#deletesWritten(record, key) ? (id ?? "") : id;
    const options = ownId === undefined ? own?.options : { ...own?.options, id: ownId };
    return this.#add(frame, key, value, 0, value.length, options);
  }

  /** Whether the record is a new deletion of a key that has a record earlier in an input with `--id`. See {@link WrittenKeys}. */
  #deletesWritten({ isDeletion, erases }: ParsedRecord, key: Uint8Array): boolean {
    if (this.#flags.id === undefined || !this.#flags.isJson) return false;
    this.#written ??= new WrittenKeys();
    if (isDeletion) return erases === undefined && this.#written.mayHave(key);
    this.#written.add(key);
    return false;
  }

  /** @param own the options of the line, which take precedence over those of the flags */
  #add(
    frame: RecordFrame,
    key: Uint8Array,
    bytes: Uint8Array,
    start: number,
    end: number,
    own?: OptionFields,
  ): Promise<void> | undefined {
    const { id, due } = this.#flags;
    const options =
      id === undefined && due === undefined
        ? own
        : {
            ...(id && { id: idOfRecord(id, this.#sink.recordCount()) }),
            ...(due && { due }),
            ...own,
          };
    return this.#sink.add({ frame, key, bytes, start, end, options });
  }
}

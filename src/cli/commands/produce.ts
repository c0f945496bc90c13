import { randomUUID } from "node:crypto";
import { KIB, MIB, printSize } from "../../base/units.ts";
import type { Failure } from "../../client/failure.ts";
import {
  BatchEncoder,
  encodedBytes,
  encodeFrame,
  type RecordFrame,
  type UnchangedKeys,
} from "../../client/records.ts";
import { type RecordSpan, WriteError, Writer, type WriteTarget } from "../../client/writer.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { choice, integer, size } from "../../server/setting-types.ts";
import { ENVELOPE_BYTES_MAX } from "../../storage/frame.ts";
import { COUNT, type CommandInput, DURATION, flag } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, exitCodeOf, InterruptedError, UsageError, withFix } from "../errors.ts";
import { checkInput, Input, LineError, LineSplitter } from "../input.ts";
import { MultilineWatch } from "../multiline-input.ts";
import { parseJsonRecord } from "../record-formats.ts";
import { countRecords, progressOf } from "../results.ts";
import { printKey } from "../selection.ts";
import { lossReport, type ServerConnection, serverCommand } from "../server-connection.ts";

const BATCH_RECORDS = integer({ min: 1, max: 1_000_000 });
const BATCH_RECORDS_MAX = 10_000;
const BATCH_BYTES = size({ min: KIB, max: 64 * MIB });
const BATCH_BYTES_MAX = 256 * KIB;
const RETRY_MS = 60_000;

/** While fewer batches are under way, a batch is sent before it is full, since input may be slow. */
const EAGER_BATCHES = 2;

const CARRIAGE_RETURN = 13;
/** The largest byte that is white space in JSON. */
const SPACE = 32;

export const produceCommand = serverCommand({
  words: ["produce"],
  summary: "Append records to a topic: a line is a record.",
  examples: {
    "proglog produce default -m hello": "Append one record.",
    "proglog produce orders orders.txt --key eu": "Append the lines of a file.",
    "proglog produce orders orders.tsv --key-separator '\\t'":
      "Append lines such as `order-17`, a tab, `paid`: each has its own key.",
    "proglog produce orders --key order-17 --delete":
      "Append a deletion mark: compaction then removes the records of the key.",
    "proglog consume a --format json | proglog produce b --input json":
      "Copy a topic with keys and headers.",
  },
  arguments: [
    { name: "TOPIC", help: "Topic to append to. It must exist." },
    { name: "FILE", help: "File to read; standard input when absent or -.", isOptional: true },
  ],
  flags: [
    flag("-m, --message TEXT", "A record to append, instead of what FILE or standard input has.", {
      isRepeatable: true,
    }),
    flag("-k, --key TEXT", "Key of every record."),
    flag(
      "--key-separator TEXT",
      "What ends the key with which each line begins. \\t is a tab; the value is the rest of the line.",
    ),
    flag(
      "--delete",
      "Append a deletion mark for --key, instead of what FILE or standard input has.",
    ),
    flag("-H, --header NAME=VALUE", "Header of every record.", { isRepeatable: true }),
    flag("--input lines|json", "What a line is: a value, or a JSON object.", {
      fallback: "lines",
      type: choice("lines", "json"),
    }),
    flag(
      "--unchanged-since OFFSET",
      "Append only if the key has no record at this offset or after it; all of the input is one batch.",
    ),
    flag("--unchanged-key TEXT", "Key that --unchanged-since is about, instead of --key.", {
      isRepeatable: true,
    }),
    flag(
      "--producer-id ID",
      "Append each record once also when the connection is lost, by trying again under this id.",
    ),
    flag("--retry-for DURATION", "With --producer-id, or several servers: how long to try again.", {
      fallback: "60s",
    }),
    flag("--batch-records N", "Most records to send as one batch, all or none.", {
      fallback: String(BATCH_RECORDS_MAX),
    }),
    flag(
      "--batch-bytes SIZE",
      "Most bytes to send as one batch; a larger record is a batch of its own.",
      { fallback: printSize(BATCH_BYTES_MAX) },
    ),
  ],
  details: [
    "Lines are bytes: only the line feed is taken off. A carriage return stays, an empty line is an " +
      "empty record, and the last line needs no line feed. A byte-order mark at the beginning is left out; " +
      "when it says UTF-16, records are in UTF-8.",
    "Compressed input (gzip, zstd, xz, bzip2, lz4, zip and others) is refused: pipe it through zcat or the like. " +
      "Pretty-printed JSON, and CSV with line breaks in quoted fields, get a warning if the first MiB shows them.",
    "--key-separator reads what `consume --format '%k\\t%v\\n'` prints, and text with tabs from a spreadsheet. Quotes are " +
      "part of keys and values, so convert CSV files that have them to JSON.",
    "A key of more than 1,024 bytes is stored, but `consume --key` and `latest` cannot ask for it.",
    "With --input json a line is what `consume --format json` prints: key, value, headers (a list of " +
      "objects with name and value), clientTimeUnixUs and deletion. Bytes that are no UTF-8 stand in keyBase64 " +
      "and valueBase64. offset, time and blank lines are ignored, every other key is an error. A key that is null " +
      "means no key. To append each line of NDJSON as a value, leave out --input json.",
    "With --unchanged-since the records are appended only if nobody has changed the keys since you read them: give " +
      "the offset after the last record that you have seen. Exit code 4 means that a key has changed and nothing " +
      "was appended: read again.",
    "A --producer-id is for one process at a time: who opens it fences the one before. With several " +
      "servers each run has one of its own, so that what is sent again to the next server is not appended twice.",
    "When the topic is restored, or deleted and created again, while standard input is read, the next lines go to " +
      "the new topic, and standard error says so. With FILE or --unchanged-since the command exits with 3 instead.",
  ],
  async call(server, input, context) {
    const flags = readFlags(input);
    if (flags.messages.length === 0) await checkInput(flags.path);
    // A wrong name must fail before anything is read.
    const target = await openTopic(server, flags);
    await produce(server, context, flags, target);
    if (context.interrupted.aborted) throw new InterruptedError();
  },
});

type ProduceFlags = ReturnType<typeof readFlags>;

function readFlags(input: CommandInput) {
  const isJson = input.value("input") === "json";
  if (isJson && (input.has("key") || input.has("header") || input.has("delete"))) {
    throw new UsageError(
      "Cannot use --key, --header or --delete with --input json: write them in the lines",
    );
  }
  const keySeparator = input.value("key-separator")?.replaceAll("\\t", "\t");
  if (keySeparator !== undefined) {
    const other = ["key", "delete"].find((name) => input.has(name));
    if (other !== undefined) {
      throw new UsageError(`Cannot use --key-separator with --${other}: each line has its own key`);
    }
    if (isJson) throw new UsageError("Cannot use --key-separator with --input json");
    if (keySeparator === "") throw new UsageError("Cannot use --key-separator: it is empty");
  }
  const messages = input.values("message").map((text) => toBytes(text, "--message"));
  const path = input.optionalArgument("FILE");
  const isDeletion = input.has("delete");
  if (isDeletion) {
    if ((input.value("key") ?? "") === "") {
      throw new UsageError("Cannot use --delete without --key: which key is deleted?");
    }
    if (messages.length > 0 || path !== undefined) {
      throw new UsageError("Cannot append values with --delete: a deletion mark has none");
    }
    messages.push(new Uint8Array(0));
  }
  if (messages.length > 0 && path !== undefined) {
    throw new UsageError(`Cannot append both --message and the lines of ${path}: leave one out`);
  }
  const headers = input.values("header").map(parseHeader);
  const unchanged = readUnchanged(input);
  return {
    topic: input.argument("TOPIC"),
    path,
    /** Records given on the command line: then nothing is read. */
    messages,
    isJson,
    /** Ends the key at the beginning of each line; undefined: lines are values. */
    keySeparator: keySeparator === undefined ? undefined : toBytes(keySeparator, "--key-separator"),
    limits: {
      recordsMax: input.read("batch-records", BATCH_RECORDS) ?? BATCH_RECORDS_MAX,
      bytesMax: input.read("batch-bytes", BATCH_BYTES) ?? BATCH_BYTES_MAX,
    },
    /** With a producer: how long to try again. */
    retryMs: input.read("retry-for", DURATION) ?? RETRY_MS,
    producerId: input.value("producer-id"),
    unchanged,
    headers,
    /** Key and headers of every record, when lines are values. */
    frame: encodeFrame({ key: toBytes(input.value("key") ?? "", "--key"), headers, isDeletion }),
  };
}

function readUnchanged(input: CommandInput): UnchangedKeys | undefined {
  const since = input.read("unchanged-since", COUNT);
  const named = input.values("unchanged-key");
  if (since === undefined) {
    if (named.length === 0) return undefined;
    throw new UsageError("Cannot use --unchanged-key alone: add --unchanged-since OFFSET");
  }
  const texts = named.length > 0 ? named : [input.value("key") ?? ""];
  if (texts.includes("")) {
    throw new UsageError(
      "Cannot use --unchanged-since without a key: add --key or --unchanged-key",
    );
  }
  return { since, keys: texts.map((text) => toBytes(text, "--unchanged-key")) };
}

function parseHeader(text: string): { name: string; value: Uint8Array } {
  const at = text.indexOf("=");
  if (at < 1) throw new UsageError(`Cannot read --header: "${text}" has no name, write NAME=VALUE`);
  return { name: text.slice(0, at), value: toBytes(text.slice(at + 1), "--header") };
}

/** Runtimes replace invalid UTF-8 in arguments by U+FFFD: the original bytes are lost. */
function toBytes(text: string, flag: string): Uint8Array {
  if (!text.includes("\uFFFD")) return Buffer.from(text);
  throw new UsageError(
    `Cannot read ${flag}: it holds bytes that are not UTF-8, write them in base64 with --input json`,
  );
}

/** The topic as the server knows it, and the producer that appends to it. */
interface Target extends WriteTarget {
  /** Largest encoded record that the topic takes. */
  readonly recordBytesMax: number;
}

async function openTopic(
  { topics, log, names }: ServerConnection,
  { topic, producerId, unchanged }: ProduceFlags,
): Promise<Target> {
  const { topic: found } = await topics.getTopic({ topic });
  const max = found?.effectiveSettings?.maxRecordBytes;
  const recordBytesMax = max === undefined ? Number.POSITIVE_INFINITY : max - ENVELOPE_BYTES_MAX;
  const target = { topicId: Number(found?.id ?? 0n), recordBytesMax };
  // A producer of this run's own prevents duplicates when records without an answer are sent again to another server,
  // and keeps a condition from failing because of the run's own records.
  const isRepeated = names.length > 1 || unchanged !== undefined;
  const id = producerId ?? (isRepeated ? `proglog-cli-${randomUUID()}` : undefined);
  if (id === undefined) return target;
  const { epoch, maxInFlight } = await log.openProducer({ topic, producerId: id });
  return { ...target, producer: { id, epoch: Number(epoch), inFlightMax: maxInFlight } };
}

/** A record that the server would refuse. Nothing of it or after it was sent. */
class RecordTooLargeError extends LineError {
  override readonly name = "RecordTooLargeError";
}

/**
 * Appends what the flags say, in batches. Lines and records are counted alike, since each line is a record.
 * @throws {CommandError}
 */
async function produce(
  server: ServerConnection,
  context: CommandContext,
  flags: ProduceFlags,
  { recordBytesMax, ...target }: Target,
): Promise<void> {
  const { topic, path, messages, isJson, keySeparator, headers, unchanged, retryMs } = flags;
  const input = messages.length > 0 ? undefined : new Input(path, context);
  const source = input?.name ?? "--message";
  /** Under a condition all is appended or nothing. */
  const isOneBatch = unchanged !== undefined;
  const lines = new LineNumbers();
  const encoder = new BatchEncoder(flags.limits);
  const isStdin = input !== undefined && (path ?? "-") === "-";
  let { topicId } = target;
  const reopen = async () => {
    // A file belongs in one topic as a whole, and a condition is about the offsets of one.
    if (!isStdin || isOneBatch) {
      const { topic: found } = await server.topics.getTopic({ topic });
      if (Number(found?.id ?? 0n) !== topicId) return undefined;
    }
    const next = await openTopic(server, flags);
    if (next.topicId !== topicId) {
      context.say(`Topic ${topic} was restored or created again: appending to the new one`);
    }
    topicId = next.topicId;
    return next;
  };
  const appended = () => describeAppended(topic, writer, topicId !== target.topicId);
  const writer: Writer = new Writer({
    reopen,
    ...{ transport: server.transport, clock: new SystemClock(), topic, ...target, unchanged },
    ...{ answerMs: server.callOptions.timeoutMs, retryMs },
    // An interrupt ends the input; what was read is still sent and acknowledged.
    signal: new AbortController().signal,
    ...lossReport(server, context),
    onFailed: () => input?.close(),
  });
  const recordCount = () => writer.recordCount + encoder.recordCount;

  const sendGathered = async () => {
    if (encoder.recordCount > 0) await writer.send(encoder.take());
  };
  const add = (frame: RecordFrame, bytes: Uint8Array, start: number, end: number) => {
    const recordBytes = encodedBytes(frame, end - start);
    if (recordBytes > recordBytesMax) {
      throw new RecordTooLargeError(
        `it takes ${recordBytes} bytes with key and headers, the topic takes at most ${recordBytesMax}`,
      );
    }
    if (encoder.add(frame, bytes, start, end)) return undefined;
    if (isOneBatch) {
      throw new CommandError(
        `Cannot append more than ${encoder.recordCount} of these records with --unchanged-since: all must fit into one batch, raise --batch-records or --batch-bytes`,
      );
    }
    return sendGathered().then(() => {
      encoder.add(frame, bytes, start, end);
    });
  };
  /** Carriage returns in the first line, which explain input from other systems. */
  let carriageReturns = { isAtEnd: false, isWithin: false };
  const multiline = input && new MultilineWatch(source, (warning) => context.say(warning));
  const addLine = (bytes: Uint8Array, start: number, end: number) => {
    if (!isJson) {
      multiline?.add(bytes, start, end);
      if (recordCount() === 0) {
        const first = bytes.subarray(start, end).indexOf(CARRIAGE_RETURN);
        const isWithin = first >= 0 && first < end - start - 1;
        carriageReturns = { isAtEnd: bytes[end - 1] === CARRIAGE_RETURN, isWithin };
      }
      if (keySeparator === undefined) return add(flags.frame, bytes, start, end);
      const line = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
      const keyEnd = line.indexOf(keySeparator);
      if (keyEnd < 0) throw new LineError("it has no key, since --key-separator is not in it");
      const frame = encodeFrame({ key: line.subarray(0, keyEnd), headers });
      return add(frame, line, keyEnd + keySeparator.length, line.length);
    }
    if (isBlank(bytes, start, end)) {
      lines.skipBefore(recordCount());
      return undefined;
    }
    const record = parseJsonRecord(bytes.subarray(start, end));
    return add(encodeFrame(record), record.value, 0, record.value.length);
  };
  const sayCarriageReturns = () => {
    if (carriageReturns.isWithin && recordCount() === 1) {
      context.say(
        `${source} has one line, with carriage returns in it, and became one record. If they end lines, convert it: tr '\\r' '\\n'`,
      );
    } else if (carriageReturns.isAtEnd) {
      context.say(
        `The first line of ${source} ends with a carriage return, as in files from Windows: it is part of the record`,
      );
    }
  };

  const pump = async () => {
    const splitter = new LineSplitter(addLine);
    for (const message of messages) await addLine(message, 0, message.length);
    for await (const chunk of input?.chunks() ?? []) {
      await splitter.push(chunk);
      if (writer.inFlight < EAGER_BATCHES && !isOneBatch) await sendGathered();
    }
    // After an interrupt the last line may be half a line.
    if (!context.interrupted.aborted) await splitter.end();
    else if (isOneBatch) return;
    await sendGathered();
    await writer.finish();
    sayCarriageReturns();
  };
  /** Appends the lines before a bad one, or before the input broke off, so that the user can go on from there. */
  const endBefore = async (thrown: unknown) => {
    if (!(thrown instanceof LineError || thrown instanceof CommandError)) throw thrown;
    let message: readonly string[] = [thrown.message];
    if (thrown instanceof LineError) {
      const isTooLarge = thrown instanceof RecordTooLargeError;
      const line = lines.of(recordCount());
      const what = `Cannot ${isTooLarge ? "append" : "read"} line ${line} of ${source}: ${thrown.message}`;
      message = withFix(what, isTooLarge ? "RECORD_TOO_LARGE" : undefined);
    }
    if (!isOneBatch) {
      await sendGathered();
      await writer.finish();
    }
    const end = isOneBatch ? "Nothing was appended" : appended();
    throw new CommandError([...message, end].join("\n"), { cause: thrown });
  };
  const explain = (thrown: WriteError) => {
    const { failure, refused, unknown, missing } = thrown;
    const what =
      refused === undefined
        ? `Cannot produce to ${topic} at ${server.names.join(", ")}`
        : `Cannot append ${lines.ofRefused(refused, failure.metadata)} of ${source}`;
    const message = describeCondition(failure, topic, unchanged) ?? `${what}: ${failure.message}`;
    const told = [...withFix(message, failure.reason)];
    if (missing !== undefined) {
      told.push(`${lines.name(missing)} ${missing.count === 1 ? "was" : "were"} not appended`);
    }
    if (unknown !== undefined) {
      told.push(`${lines.name(unknown)} may have been appended or not: there was no answer`);
      if (target.producer === undefined)
        told.push("With --producer-id they could be sent again safely");
    }
    if (failure.reason === "BATCH_TOO_LARGE" || failure.reason === "REQUEST_TOO_LARGE") {
      told.push("Try a smaller --batch-records or --batch-bytes");
    }
    told.push(appended());
    return new CommandError(told.join("\n"), { exitCode: exitCodeOf(failure), cause: thrown });
  };

  // When a file is read, the terminal is free for the progress.
  if (isStdin && context.isStdinTerminal) {
    context.say("Type records, a line each; Ctrl-D at the beginning of a line ends");
  }
  const progress = progressOf("records acknowledged");
  const endProgress = context.showProgress(isStdin ? "input" : "none", () =>
    progress(writer.summary.records, input?.share),
  );
  try {
    await pump().catch(endBefore);
  } catch (thrown) {
    throw thrown instanceof WriteError ? explain(thrown) : thrown;
  } finally {
    endProgress();
    input?.close();
  }
  context.say(appended());
}

/** Why --unchanged-since has refused the input, without the names of the API; undefined for other failures. */
function describeCondition(
  { reason, message, metadata }: Failure,
  topic: string,
  unchanged: UnchangedKeys | undefined,
): string | undefined {
  if (reason === "CONDITION_EXPIRED") {
    return message.replace("unchanged_since", "--unchanged-since").replace(/; [^;]*GetLatest$/, "");
  }
  const key = unchanged?.keys[Number(metadata["keyNumber"])];
  if (reason !== "KEY_CHANGED" || key === undefined) return undefined;
  const { offset, unchangedSince } = metadata;
  return `Cannot append to topic "${topic}": key ${printKey(key)} has a record at offset ${offset}, wanted none since ${unchangedSince}`;
}

function describeAppended(topic: string, { summary }: Writer, wasReplaced: boolean): string {
  const { records, firstOffset, lastOffset } = summary;
  const what = `Produced ${countRecords(records)} to ${topic}`;
  if (wasReplaced) return `${what}, which was replaced meanwhile`;
  if (firstOffset === undefined) return what;
  if (records === 1) return `${what}, offset ${firstOffset}`;
  const isDense = lastOffset - firstOffset + 1 === records;
  const others = isDense ? "" : ", those of others between";
  return `${what}, offsets ${firstOffset}-${lastOffset}${others}`;
}

/** The line of each record. Lines count from 1, records from 0; blank lines of JSON are no records. */
class LineNumbers {
  /** How many blank lines came before a record, at the records where that changes. */
  readonly #blanks: { readonly record: number; readonly lines: number }[] = [];

  skipBefore(record: number): void {
    const last = this.#blanks.at(-1);
    if (last?.record === record) this.#blanks.pop();
    this.#blanks.push({ record, lines: (last?.lines ?? 0) + 1 });
  }

  of(record: number): number {
    const before = this.#blanks.findLast((blank) => blank.record <= record);
    return record + 1 + (before?.lines ?? 0);
  }

  /** `Line 5`, `Lines 5-9`. */
  name({ first, count }: RecordSpan): string {
    const last = this.of(first + count - 1);
    return count === 1 ? `Line ${last}` : `Lines ${this.of(first)}-${last}`;
  }

  /** The one line when the server said which record it was, else the lines of the batch. */
  ofRefused(batch: RecordSpan, metadata: Readonly<Record<string, string>>): string {
    const record = Number(metadata["recordNumber"]);
    const isKnown = Number.isSafeInteger(record) && record >= 0 && record < batch.count;
    return this.name(isKnown ? { first: batch.first + record, count: 1 } : batch).toLowerCase();
  }
}

function isBlank(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at += 1) if ((bytes[at] ?? 0) > SPACE) return false;
  return true;
}

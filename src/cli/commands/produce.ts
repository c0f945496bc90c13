import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { CommandError, UsageError } from "../../base/command-errors.ts";
import { TOPIC_SETTINGS } from "../../base/setting-definitions.ts";
import { duration, integer, size } from "../../base/setting-types.ts";
import { KIB, MIB, printSize } from "../../base/units.ts";
import type { Failure } from "../../client-core/failure.ts";
import type { UnchangedKeys } from "../../client-core/produce-request.ts";
import { encodedBytes, TTL_MS_MAX } from "../../client-core/records.ts";
import { RECORD_ID_LENGTH_MAX } from "../../topics/definitions/names.ts";
import { clientTimeBytesOf } from "../../topics/records/record.ts";
import { RETRY_MS, WriteError } from "../client/pipelined-writer.ts";
import { COUNT, type CommandInput, DURATION, flag } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, InterruptedError } from "../errors.ts";
import { readPartition } from "../partitions.ts";
import type { OptionFields } from "../produce/batch-options.ts";
import { SAMPLE_LINES } from "../produce/csv.ts";
import { checkFile } from "../produce/file-check.ts";
import { checkInput, Input } from "../produce/input.ts";
import { LineError, recordTooLarge } from "../produce/line-splitter.ts";
import { INPUT_FLAGS, readEncoding, readParser } from "../produce/parsers.ts";
import { RecordReader } from "../produce/record-reader.ts";
import { explainFailure, explainLine, explainPartitions } from "../produce/reports.ts";
import { openTarget } from "../produce/targets.ts";
import { type InputRecord, PartitionsError, WrongPartitionError } from "../produce/topic-writer.ts";
import { progressOf } from "../results.ts";
import { type ServerConnection, serverCommand } from "../server-connection.ts";
import { warnIfHistoryStays } from "../status/setting-risks.ts";
import { time } from "../time-flag.ts";

const BATCH_RECORDS = integer({ min: 1, max: 1_000_000 });
const BATCH_RECORDS_MAX = 10_000;
const BATCH_BYTES = size({ min: KIB, max: 64 * MIB });
const BATCH_BYTES_MAX = 256 * KIB;
const DELAY = duration({ min: 0, max: TOPIC_SETTINGS.maxDelayMs.max });
const TTL = duration({ min: 0, max: TTL_MS_MAX });

export const produceCommand = serverCommand({
  words: ["produce"],
  summary: "Append records to a topic, one record per line or row of input.",
  examples: {
    "proglog produce default -m hello": "Append one record.",
    "proglog produce orders orders.txt --key eu":
      "Append each line of a file as a record with the key eu.",
    "proglog produce orders orders.tsv --key-separator '\\t'":
      "Split each line at its first tab into a key and a value.",
    "proglog produce orders orders.csv --key-column customer":
      "Append each row of CSV as a JSON object, with the key from a column.",
    "proglog produce orders orders.ndjson --key-field customer.id":
      "Append each line of NDJSON, with the key from a field.",
    "proglog produce orders dump.json --input kcat":
      "Append the records that `kcat -C -e -J` has printed.",
    "proglog produce orders --key order-17 --delete":
      "Delete a key with a tombstone, which erases its records.",
    "proglog produce codes --key 4711 -m ann --ttl 10m":
      "Append a record whose key expires in ten minutes.",
    "proglog produce jobs -m 'send invoice' --id invoice-17":
      "Append a record once, however often the command runs.",
    "proglog produce jobs -m 'send reminder' --delay 10m":
      "Append a record that consumer groups receive in ten minutes.",
    "proglog consume a --format json | proglog produce b --input json":
      "Copy a topic, including keys and headers.",
  },
  arguments: [
    { name: "TOPIC", help: "Topic to append to. It must exist." },
    { name: "FILE", help: "File to read. If omitted or -, read standard input.", isOptional: true },
  ],
  flags: [
    flag("-m, --message TEXT", "Append this record instead of reading FILE or standard input.", {
      isRepeatable: true,
    }),
    flag("-k, --key TEXT", "Key to set on every record."),
    flag(
      "--key-separator TEXT",
      "Split each line into a key and a value at the first occurrence of this text. Write \\t for a tab.",
    ),
    flag(
      "--partition N",
      "Append all records to this partition. By default, a record's key selects its partition.",
    ),
    flag("--delete", "Append a tombstone for --key instead of reading FILE or standard input."),
    flag(
      "--ttl DURATION",
      "Let each key expire this long after its record, unless it gets another one. 0 means never. The default is the topic's key-ttl.",
    ),
    flag("-H, --header NAME=VALUE", "Header to set on every record.", { isRepeatable: true }),
    flag(
      "--id TEXT",
      "Deduplicate: do not append a record again if the topic already has one with this ID and the same key.",
    ),
    flag(
      "--delay DURATION",
      "Let consumer groups receive the records only after this time has passed.",
    ),
    flag(
      "--not-before TIME",
      "Let consumer groups receive the records only from this time on, such as 2030-01-01T09:00:00Z.",
    ),
    ...INPUT_FLAGS,
    flag(
      "--unchanged-since OFFSET",
      "Conditional append: append only if the key has no record at or after this offset. The whole input is sent as one batch.",
    ),
    flag("--unchanged-key TEXT", "Key that --unchanged-since checks, instead of --key.", {
      isRepeatable: true,
    }),
    flag(
      "--producer-id ID",
      "Append as an idempotent producer with this ID. After a lost connection, records are retried and appended exactly once.",
    ),
    flag(
      "--retry-for DURATION",
      "How long to keep retrying without an acknowledgement, for example while the topic has no leader.",
      {
        fallback: "60s",
      },
    ),
    flag(
      "--batch-records N",
      "Maximum number of records in a batch. Each batch is appended atomically. Without this flag and --batch-bytes, batches adapt to lower limits of the server.",
      {
        fallback: String(BATCH_RECORDS_MAX),
      },
    ),
    flag(
      "--batch-bytes SIZE",
      "Maximum size of a batch. A larger record is sent in a batch of its own.",
      { fallback: printSize(BATCH_BYTES_MAX) },
    ),
  ],
  details: [
    "With --input lines, the input is treated as bytes, and only the line feed is removed from each line. A carriage return is kept, an empty line becomes an empty record, and the last line does not need a line feed. A leading byte-order mark is dropped; if it indicates UTF-16, the records are converted to UTF-8. The marks at the start of later lines, which concatenated files have, are dropped too, unless you specify --input lines without --key-separator.",
    "Compressed input (gzip, zstd, xz, bzip2, lz4, zip and others) is rejected, so decompress it first, for example with zcat. Without --input, the command also rejects JSON that spans several lines, and CSV, which it recognizes by the extension .csv or .tsv, by a header above figures, or by a quoted field that spans lines.",
    "FILE is checked completely before anything is appended, including the sizes of its records. Standard input is appended up to the first invalid line.",
    "--key-separator can read the output of `consume --format '%k\\t%v\\n'`, and tab-separated text from a spreadsheet. Blank lines are skipped. Quotes are kept as part of keys and values, so use --input csv for quoted fields.",
    "A tombstone deletes its key, and erases the earlier records of that key unless the topic has erase-deleted-keys off. A null value from kcat, and a copied tombstone, do so only with erase-deleted-keys on. A tombstone cannot be delayed: to delete a key later, use --ttl, which also needs the permission delete.",
    "A key longer than 1,024 bytes is stored, but `consume --key` and `latest` cannot look it up.",
    "With --input json, each line has the form that `consume --format json` prints. Its fields are key, value, headers (an array of objects with name, value, and isNull for the null value of a Kafka producer), clientTimeUnixUs, deletion (true for a tombstone), erases (with any value, or with an offset, a tombstone is a copy, which keeps the history of its key), ttl (see --ttl), expiryTime (the deadline of a copy: its ttl is shortened to it, and a key whose last line has expired gets a tombstone at the end), and id (see --id). Use keyBase64 and valueBase64 for binary data. A null key means that the record has no key. Blank lines and the fields partition, offset, time and expired are ignored; any other field is an error.",
    "With --input ndjson, each line must be valid JSON other than an array of objects, and becomes a value without being reformatted. The field that --key-field names must exist in every line. If it is null or empty, the record has no key.",
    `With --input csv, each row becomes a JSON object that maps the names of the columns to the cells. All cells remain strings. A key is taken without surrounding spaces, and an empty cell means no key. The separator and the header are detected in the first ${SAMPLE_LINES} lines, and the command waits for those. The header is the first row that has several cells. If a later row has more cells and names the key column, that row is the header instead. Titles above it and repeated headers are skipped with a notice. A row with missing or additional cells is an error.`,
    "--input tsv is the same with tabs as separators, and with quotes and backslashes as ordinary characters. In CSV, two stray quotes can join several rows into one. Unless you specify --quoting, a row that may have been joined causes a warning.",
    "With --input kcat, keys, values, headers and timestamps are kept, even if they are binary. A null payload becomes a tombstone. The fields topic, partition and offset are ignored.",
    "The formats ndjson, csv, tsv and kcat accept any line ends and skip blank lines. CSV, TSV and NDJSON need --encoding unless they are UTF-8 or have a byte-order mark.",
    "With --id, the first record gets the ID TEXT, and further records get `TEXT 1`, `TEXT 2` and so on, so you can run the command again with the same input. The topic remembers IDs for its deduplication-window. A duplicate is not an error.",
    "In --input json and kcat, the headers proglog-id and proglog-writer are dropped, because only a server can set them. The header proglog-not-before keeps its effect.",
    "A record with --delay or --not-before is in the topic at once, and readers see it at once. Only consumer groups wait for it. The topic's max-delay limits how far ahead it can be due.",
    "With --unchanged-since, the records are appended only if the keys have not changed since you read them (optimistic concurrency). Pass the offset that follows the last record you read. Exit code 4 means that a key has changed and nothing was appended: read the keys again before you retry.",
    "The command continues when the topic's leader changes, and appends no record twice. With several servers, a partitioned topic or --producer-id, it also retries after any lost response, and waits for rate limits and for a server that is down. Otherwise it exits with code 5 if its server goes down, or if the response to the first batch is lost, because it opens an idempotent producer only for the second one.",
    "Use each --producer-id in only one process at a time: a new process fences the previous one. Without this flag, each run generates its own ID.",
    "In a partitioned topic, a record goes to the partition of its key, or else to that of its ID. Other records go to the partitions in turn, so only a key or --partition keeps their order. Each partition has its own producer, so its records are retried and appended exactly once. If a partition fails, the command stops reading, appends what it has read for the other partitions, and lists the lines that were not appended. To be able to run it again with the same input, set --id.",
    "If the topic is partitioned by client, a tombstone without --partition also goes to every other partition that has its key.",
    "A condition applies to one partition, so all of its keys and records must belong to the same one. If the topic is partitioned by client, select that partition with --partition.",
    "If partitions are added to the topic, the command prints a notice at its next append and continues. The lines that it has read by then go to the earlier partitions, and later lines to all of them. A conditional append continues only with --partition.",
    "If the topic is restored, or deleted and created again, while the command is reading standard input, it prints a notice and appends the remaining lines to the new topic. With FILE or --unchanged-since, or if the new topic is partitioned differently, it exits with code 3 instead.",
  ],
  async call(server, input, context) {
    const flags = readFlags(input);
    if (flags.messages.length === 0) await checkInput(flags.path);
    context.say((await produce(server, context, flags, input)).describe());
    if (context.interrupted.aborted) throw new InterruptedError();
  },
});

/** Appends the one `--message` of the input. @returns its position, or that of the record whose ID it repeats */
export async function produceOne(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
) {
  const { writer } = await produce(server, context, readFlags(input), input);
  for (const { partition, firstOffset, duplicates } of writer.summaries) {
    const offset = duplicates?.offset ?? firstOffset;
    if (offset !== undefined) return { partition, offset, isDuplicate: duplicates !== undefined };
  }
  throw new InterruptedError();
}

type ProduceFlags = ReturnType<typeof readFlags>;

function readFlags(input: CommandInput) {
  const isJson = input.value("input") === "json";
  if (isJson && (input.has("key") || input.has("header") || input.has("delete"))) {
    throw new UsageError(
      "Cannot use --key, --header or --delete with --input json: set these fields in each JSON line",
    );
  }
  const keySeparator = input.value("key-separator")?.replaceAll("\\t", "\t");
  if (keySeparator !== undefined) {
    const other = ["key", "delete"].find((name) => input.has(name));
    if (other !== undefined) {
      throw new UsageError(`Cannot use --key-separator with --${other}: each line has its own key`);
    }
    if (keySeparator === "") throw new UsageError("Cannot use --key-separator: it is empty");
  }
  const messages = input.values("message").map((text) => toBytes(text, "--message"));
  const path = input.optionalArgument("FILE");
  const isDeletion = input.has("delete");
  if (isDeletion) {
    if ((input.value("key") ?? "") === "") {
      throw new UsageError("Cannot use --delete without --key: specify the key to delete");
    }
    if (messages.length > 0 || path !== undefined) {
      throw new UsageError("Cannot append values with --delete: a tombstone has no value");
    }
    messages.push(new Uint8Array(0));
  }
  if (messages.length > 0 && path !== undefined) {
    throw new UsageError(
      `Cannot append both --message and the lines of ${path}: specify only one of them`,
    );
  }
  const headers = input.values("header").map(parseHeader);
  const unchanged = readUnchanged(input);
  const id = input.value("id");
  if (id === "" || (id?.length ?? 0) > RECORD_ID_LENGTH_MAX) {
    throw new UsageError(`Cannot use --id: expected 1 to ${RECORD_ID_LENGTH_MAX} characters`);
  }
  const key = toBytes(input.value("key") ?? "", "--key");
  const newParser = readParser(input);
  const ttlMs = input.read("ttl", TTL);
  if (ttlMs !== undefined && isDeletion)
    throw new UsageError("Cannot use --ttl with --delete: a tombstone deletes its key at once");
  if (ttlMs !== undefined && key.length === 0 && !(isJson || newParser || keySeparator))
    throw new UsageError("Cannot use --ttl without a key: add --key or --key-separator");
  const isStdin = messages.length === 0 && (path ?? "-") === "-";
  return {
    ...readPartition(input, input.argument("TOPIC")),
    path,
    isStdin,
    key,
    // A file belongs in one topic as a whole, and a condition is about the offsets of one.
    followsReplacement: isStdin && unchanged === undefined,
    messages,
    hasFormat: input.has("input"),
    isJson,
    isDeletion,
    newParser,
    encoding: readEncoding(input),
    hasKeyField: input.has("key-field") || input.has("key-column"),
    keySeparator: keySeparator === undefined ? undefined : toBytes(keySeparator, "--key-separator"),
    limits: {
      recordsMax: input.read("batch-records", BATCH_RECORDS) ?? BATCH_RECORDS_MAX,
      bytesMax: input.read("batch-bytes", BATCH_BYTES) ?? BATCH_BYTES_MAX,
    },
    hasLimits: input.has("batch-records") || input.has("batch-bytes"),
    /** How long to try again. */
    retryMs: input.read("retry-for", DURATION) ?? RETRY_MS,
    producerId: input.value("producer-id"),
    unchanged,
    id,
    due: readDue(input),
    ttlMs,
    headers,
  };
}

export function readDue(input: CommandInput): OptionFields["due"] {
  const delayMs = input.read("delay", DELAY);
  const timeUs = input.read("not-before", time());
  if (timeUs === undefined) {
    return delayMs === undefined ? undefined : { case: "delay", value: durationFromMs(delayMs) };
  }
  if (delayMs === undefined) return { case: "notBeforeUnixUs", value: BigInt(timeUs) };
  throw new UsageError("Cannot use --delay with --not-before: specify only one of them");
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
  if (at < 1)
    throw new UsageError(`Cannot read --header: "${text}" has no name, expected NAME=VALUE`);
  return { name: text.slice(0, at), value: toBytes(text.slice(at + 1), "--header") };
}

/** Runtimes replace invalid UTF-8 in arguments by U+FFFD: the original bytes are lost. */
function toBytes(text: string, flag: string): Uint8Array {
  if (!text.includes("\uFFFD")) return Buffer.from(text);
  throw new UsageError(
    `Cannot read ${flag}: it is not valid UTF-8. For binary data, use base64 with --input json`,
  );
}

/**
 * Appends what the flags say, in batches.
 * @throws {CommandError}
 */
async function produce(
  server: ServerConnection,
  context: CommandContext,
  flags: ProduceFlags,
  command: CommandInput,
) {
  const { topic, path, messages, unchanged } = flags;
  let input: Input | undefined;
  const target = await openTarget(server, context, flags, () => input?.close());
  await checkFile(flags, target, server, context);
  const { writer } = target;
  let { recordBytesMax } = target;
  if (messages.length === 0) input = new Input(path, context, flags.encoding);
  const source = input?.name ?? "--message";
  /** Under a condition all is appended or nothing. */
  const isOneBatch = unchanged !== undefined;
  const recordCount = () => writer.recordCount;

  const add = (record: InputRecord) => {
    const recordBytes = encodedBytes(record.frame, record.end - record.start);
    return recordBytes > recordBytesMax ? addLarge(record, recordBytes) : writer.add(record);
  };
  const addLarge = async (record: InputRecord, recordBytes: number) => {
    recordBytesMax = await target.refresh();
    const countedBytes = recordBytes - clientTimeBytesOf(record.frame.after);
    if (countedBytes > recordBytesMax) throw recordTooLarge(recordBytes, recordBytesMax);
    await writer.add(record);
  };
  const say = (notice: string) => context.say(notice);
  const reader = new RecordReader(flags, source, { recordCount, add, say });
  const { lines } = reader;

  const pump = async () => {
    for (const message of messages) await reader.pushMessage(message);
    for await (const chunk of input?.chunks() ?? []) {
      writer.resume();
      await reader.push(chunk);
      writer.pause();
    }
    writer.resume();
    // After an interrupt or a failed append, the last line may be half a line.
    if (context.interrupted.aborted && isOneBatch) return;
    if (!input?.isClosed) await reader.end();
    await writer.finish();
  };
  /** Appends the lines before a bad one, or before the input broke off, so that the user can go on from there. */
  const endBefore = async (error: unknown) => {
    // The key may be wrong only by the partitions of a topic that no longer exists.
    const thrown =
      error instanceof WrongPartitionError
        ? await target.refresh().then(
            () => error,
            (replaced: unknown) => replaced,
          )
        : error;
    if (!(thrown instanceof LineError || thrown instanceof CommandError)) throw thrown;
    const message =
      thrown instanceof LineError
        ? explainLine(thrown, lines.of(recordCount()), source)
        : [thrown.message];
    if (!isOneBatch) await writer.finish();
    const end = isOneBatch ? "Nothing was appended" : target.describe();
    const exit = thrown instanceof CommandError && { exitCode: thrown.exitCode };
    throw new CommandError([...message, end].join("\n"), { ...exit, cause: thrown });
  };
  const explain = (cause: unknown) => {
    const run = { topic, source, lines, unchanged };
    const errorOf = (told: readonly string[], failure: Failure) => {
      const message = [...told, target.describe()].join("\n");
      return new CommandError(message, { exitCode: exitCodeOf(failure), cause });
    };
    if (cause instanceof PartitionsError && cause.failed[0] !== undefined) {
      return errorOf(explainPartitions(cause.failed, run, recordCount()), cause.failed[0].failure);
    }
    if (!(cause instanceof WriteError)) return cause;
    const address = server.lostAt ?? server.names.join(", ");
    return errorOf(explainFailure(cause, run, address, target.hasProducer()), cause.failure);
  };

  // When a file is read, the terminal is free for the progress.
  const { isStdin } = flags;
  if (isStdin && context.isStdinTerminal) {
    context.say("Type one record per line. To finish, press Ctrl-D at the start of a line");
  }
  const progress = progressOf("records acknowledged");
  const endProgress = context.showProgress(isStdin ? "input" : "none", () =>
    progress(writer.acknowledgedCount, input?.share),
  );
  try {
    await pump().catch(endBefore);
  } catch (thrown) {
    throw explain(thrown);
  } finally {
    endProgress();
    input?.close();
    if (reader.hasTombstone && writer.acknowledgedCount > 0)
      warnIfHistoryStays(topic, target.found, command, context);
  }
  for (const notice of reader.notices) say(notice);
  return target;
}

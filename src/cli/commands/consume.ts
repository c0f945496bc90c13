import { UsageError } from "../../base/command-errors.ts";
import { type Cursor, parseCursor } from "../../base/cursor.ts";
import { choice } from "../../base/setting-types.ts";
import { printDuration } from "../../base/units.ts";
import { ConsumedRecord, isExpiry } from "../../client-core/consumed-record.ts";
import { KeyOrder } from "../../gen/proglog/v1/log_service_pb.ts";
import { COUNT, type CommandInput, flag } from "../command.ts";
import { CursorFile } from "../consume/cursor-file.ts";
import { DECODING_FLAGS, DECODING_HELP, type Decoding, readDecoding } from "../consume/decoding.ts";
import { KILL_MS, VARIABLE_KEY_BYTES_MAX } from "../consume/exec.ts";
import { consumeGroup } from "../consume/group-worker.ts";
import { HANDLER_FLAGS, readHandling } from "../consume/handler-flags.ts";
import { printKeyList } from "../consume/key-list.ts";
import {
  BINARY_PREFIX_FLAG,
  KEY_FLAG_NAMES,
  parseStartPlace,
  printKey,
  readKeys,
  readPrefix,
  readSelection,
  readTexts,
  SELECTION_FLAGS,
  START_PLACES,
} from "../consume/selection.ts";
import { type Message, openReader, type TopicReader } from "../consume/topic-reader.ts";
import type { CommandContext } from "../context.ts";
import { OutputClosedError } from "../errors.ts";
import { addressOf, readPartition } from "../partitions.ts";
import {
  copyOf,
  type DecodedParts,
  PATTERN_HELP,
  parseFormat,
  printExpiryTime,
  type RecordFormat,
  type RecordPlace,
  showMessage,
  usesValues,
} from "../record-formats.ts";
import { plural, progressOf } from "../results.ts";
import { serverCommand } from "../server-connection.ts";

/** What a command finds in its environment, for help. */
const RECORD_VARIABLES =
  "PROGLOG_TOPIC, PROGLOG_JOB (the ID for `proglog job`), PROGLOG_PARTITION, PROGLOG_OFFSET, PROGLOG_TIME, PROGLOG_ATTEMPT, PROGLOG_LAST_ATTEMPT (true or false), PROGLOG_IDEMPOTENCY_KEY (which identifies the record, and is the same on every attempt) and PROGLOG_KEY (or PROGLOG_KEY_BASE64 for a binary key)";

/** Written at once: smaller pieces cost calls, larger ones delay the reader of a pipe. */
const FLUSH_BYTES = 256 * 1024;

export const consumeCommand = serverCommand({
  words: ["consume"],
  summary: "Print the records of a topic.",
  examples: {
    "proglog consume orders": "Print every value, one per line, then exit.",
    "proglog consume orders --offset -10 --follow":
      "Print the last ten records, then wait for new ones.",
    "proglog consume orders --offset @2026-11-25T12:00:00Z --format '%o %k %v\\n'":
      "Print the offset, key and value of each record since that time.",
    "proglog consume orders --key order-17 --follow":
      "Print the records of one key, then wait for new ones.",
    "proglog consume chat --key-prefix ann/ --newest-first -n 20":
      "Print the last twenty records of the keys that begin with ann/.",
    "proglog consume events --cursor-file events.cursor --format '%p %o %v\\n'":
      "Print the records of all partitions that have arrived since the last run.",
    "proglog consume orders --group billing --follow --exec './bill'":
      "Run a program for each record, sharing the work with the other members of a consumer group.",
    "proglog consume orders --group mailer --follow --post http://localhost:3000/orders":
      "Deliver each record to a webhook, with the group's order, retries and dead letters.",
  },
  arguments: [{ name: "TOPIC", help: "Topic to read." }],
  flags: [
    flag(
      `--offset ${START_PLACES}`,
      "Where to start. -N selects the last N records; @TIME selects the first record appended at or after TIME.",
      { fallback: "start" },
    ),
    flag(
      "--anew",
      "With --offset N, start from scratch as a new reader that has seen no earlier records. This skips the check for missed tombstones.",
    ),
    flag("--partition N", "Read only this partition."),
    flag(
      "--cursor CURSOR",
      "Resume after the record for which the placeholder %c printed this cursor.",
    ),
    flag(
      "--cursor-file FILE",
      "Resume from the cursor in this file, and keep it up to date. --offset applies only while the file does not exist.",
    ),
    flag("-n, --count COUNT", "Exit after this many records."),
    flag("-f, --follow", "Keep running, and print new records as they are appended."),
    ...SELECTION_FLAGS,
    flag(
      "--format text|json|PATTERN",
      "Output format: `text` prints each value on a line, `json` prints one object per line, and anything else is a pattern (see below).",
      { fallback: "text" },
    ),
    ...DECODING_FLAGS,
    flag("--group NAME", "Read as a member of this consumer group, which must already exist."),
    ...HANDLER_FLAGS,
  ],
  details: [
    `A pattern can contain these placeholders: ${PATTERN_HELP.join("; ")}. It can also contain the escapes \\n \\t \\r \\0 \\\\. No line feed is added, so end the pattern with \\n.`,
    "On a terminal, control characters in records are escaped, for example as `\\u001b`. Pipes and files receive the bytes unchanged.",
    "The json format has the fields partition (only for a partitioned topic), offset, time (the append time in RFC 3339), key, value, headers, clientTimeUnixUs, ttl and expiryTime, and for a tombstone, deletion, erases (whether a copy of it erases its key) and expired. Data that is not valid UTF-8 is printed in keyBase64 and valueBase64. `produce --input json` reads this format.",
    DECODING_HELP,
    "TIME is an RFC 3339 timestamp, a date in UTC, a Unix time in seconds, milliseconds or microseconds, or a relative time such as @-1h30m. A timestamp needs a time zone, such as Z, unless the local one is UTC. The @ is optional for dates and relative times.",
    "With --follow, or with several servers, the command reconnects after a lost connection, reports this on standard error, and resumes where it stopped.",
    "The partitions of a partitioned topic are merged by append time, and the records of each key stay in order. A partition that takes more than a second to respond does not hold back the others, unless the topic is partitioned by client and the command has not caught up. -N and @TIME apply to the whole topic. An offset belongs to one partition, so --offset N needs --partition or --key. If a partition cannot be read, the command fails and names it; with --follow, it reports the partition and keeps retrying.",
    "A cursor is a position in all partitions that are read. --cursor-file saves it at the end and about once a second, and only after the records before it have been written to standard output. If the command is killed, the next run repeats the records since then.",
    "With --key, -N and --count count only the records that have the key. The key can be at most 1,024 bytes. The first reads by key in a large topic are slower, because the server has to scan the topic once. In a topic that is partitioned by client, all partitions are searched.",
    "--key-prefix works in the same way, but searches all partitions.",
    "--offset N assumes that you are resuming an earlier read. In a compacted topic, the command fails with exit code 3 if tombstones at or after N may have been removed, because you would miss those deletions. Add --anew to read from there anyway. Compaction leaves gaps in the offsets, so the first record printed may come after N.",
    "A consumer group keeps its own position, which `proglog queue create` sets to the oldest record, and `proglog group move` changes. A record is acknowledged once it has been written to standard output, once the --exec command exits with code 0, or once the --post request gets a status from 200 to 299. Otherwise it is delivered again, to this member or another one. Without --follow, the command exits as soon as no record is ready for delivery.",
    "When a record has failed as many times as the group's `--max-attempts`, it is dead-lettered, and its key is blocked until you run `job retry` or `job cancel`. `proglog queue get` shows how long that takes.",
    "Records written to a pipe are acknowledged even if the next program never reads them. To take only a few records, use --count instead of head.",
    `The --exec command receives the value on standard input, with no line feed added and without --format applied. Its environment contains ${RECORD_VARIABLES}. It can run for as long as it needs, because the lease is renewed automatically. At --time-limit, the command and its descendants get SIGTERM, and SIGKILL ${printDuration(KILL_MS)} later; the record fails once they have ended. A daemon that has left both its parent and its session keeps running.`,
    "The command's standard error is a pipe, which the worker copies to its own standard error. If the command fails, the end of that output is stored in the job's failure reason, so do not print secrets there. Lists show its last line, and `-o json` shows the whole reason. On Windows, on Deno, and without `mkfifo` or a writable temporary directory, the command writes directly to the worker's standard error, and the reason has no output.",
    "The shell is /bin/sh, or cmd.exe on Windows. There a variable is written `%PROGLOG_KEY%`, a record fails if cmd.exe would interpret characters in that value, and a command that is stopped ends immediately. As in POSIX, exit codes may be taken modulo 256.",
    "--post sends the value as the body, with an Idempotency-Key header that is the same on every attempt. It respects Retry-After, and does not follow redirects. docs/reference/http.md lists the headers and the effect of each response.",
    "SIGTERM lets running commands and requests finish; a second signal stops them immediately. SIGINT stops them and releases their records for redelivery.",
    `PROGLOG_DELETION is 1 for a tombstone and unset for other records. Neither key variable is set if the record has no key, or if the key is longer than ${VARIABLE_KEY_BYTES_MAX.toLocaleString("en-US")} bytes. An omitted key is reported on standard error.`,
  ],
  async call(server, input, context) {
    const named = readPartition(input, input.argument("TOPIC"));
    const { topic } = named;
    const selection = readSelection(input);
    const { isNewestFirst } = selection;
    const offsetText = input.value("offset") ?? (isNewestFirst ? "end" : "start");
    const place = parseStartPlace(offsetText, "--offset");
    const format = parseFormat(input.value("format") ?? "text", topic, !input.has("group"));
    const countMax = input.read("count", COUNT) ?? Number.POSITIVE_INFINITY;
    const isFollowing = input.has("follow");
    const path = input.value("cursor-file");
    if (path === "") {
      throw new UsageError(
        "Cannot read --cursor-file: the path is empty. To read without saving the cursor, omit the flag",
      );
    }
    const group = input.value("group");
    const handling = await readHandling(input, context);
    const decoding = readDecoding(input, context);
    if (decoding !== undefined && handling !== undefined) {
      throw new UsageError(
        "Cannot use --schema-registry with --exec or --post: they receive the stored bytes",
      );
    }
    if (group !== undefined) {
      refuseWithGroup(input);
      const address = await addressOf(server, topic, named.partition);
      const what = { topic: address, group, format, decoding, handling, countMax, isFollowing };
      await consumeGroup(server, context, what);
      return decoding?.finish();
    }
    const closed = new AbortController();
    const file =
      path === undefined ? undefined : new CursorFile(path, (error) => closed.abort(error));
    const cursor = readCursor(input) ?? file?.read();
    const reader = await openReader(server, context, {
      ...named,
      selection,
      isFollowing,
      countMax,
      start: cursor ?? place,
      isAnew: input.has("anew") && cursor === undefined,
      signal: AbortSignal.any([context.interrupted, closed.signal]),
    });
    if (countMax === 0) return;
    const unwatch = context.stdout.watch(() => closed.abort(new OutputClosedError()));
    const hint = hintForPattern(topic, input);
    // A tail has no end at which it could report that nothing matched.
    if (hint !== undefined && isFollowing) context.say(hint);
    try {
      const printing = { format, decoding, countMax, isFollowing, file };
      const count = await printRecords(reader, context, printing);
      if (hint !== undefined && !isFollowing && count === 0) context.say(hint);
    } finally {
      unwatch();
      file?.save();
    }
    decoding?.finish();
  },
});

/** Advice for a key or a prefix that looks like a pattern. */
function hintForPattern(topic: string, input: CommandInput): string | undefined {
  const isPattern = (name: string) => /[*?]/.test(input.value(name) ?? "");
  if (isPattern("key-prefix"))
    return "--key-prefix has no wildcards: give only the text with which the keys begin";
  if (!isPattern("key")) return undefined;
  return `--key matches exactly, without wildcards. To read a prefix, use --key-prefix. To list all keys, even deleted ones, run: proglog consume ${topic} --format '%k\\n' | sort -u`;
}

function readCursor(input: CommandInput): Cursor | undefined {
  const text = input.value("cursor");
  if (text === undefined) return undefined;
  const other = ["offset", "anew", "cursor-file"].find((name) => input.has(name));
  if (other !== undefined) {
    throw new UsageError(`Cannot use --cursor with --${other}: specify only one of them`);
  }
  const cursor = parseCursor(text.trim());
  if (cursor !== undefined) return cursor;
  throw new UsageError("Cannot read --cursor: expected a cursor as the placeholder %c prints it");
}

interface Printing {
  readonly format: RecordFormat;
  readonly decoding: Decoding | undefined;
  readonly countMax: number;
  readonly isFollowing: boolean;
  readonly file: CursorFile | undefined;
}

/** @returns the number of records that it has printed */
async function printRecords(
  reader: TopicReader,
  context: CommandContext,
  { format, decoding, countMax, isFollowing, file }: Printing,
): Promise<number> {
  const { stdout } = context;
  const place = { partition: undefined as number | undefined, cursor: () => reader.mark()() };
  let count = 0;
  const print = (record: ConsumedRecord, partition?: number) => {
    place.partition = partition;
    format(record, stdout, place);
    count += 1;
    return count < countMax;
  };
  const flush = async () => {
    const cursor = file && reader.mark();
    await stdout.flush();
    if (cursor !== undefined) file?.set(cursor);
  };
  const progress = progressOf("records");
  const wanted = Math.min(countMax, reader.recordCount ?? Number.POSITIVE_INFINITY);
  const share = () => (Number.isFinite(wanted) ? count / wanted : undefined);
  const endProgress = context.showProgress("output", () => progress(count, share()));
  try {
    for await (const message of reader.messages()) {
      if (decoding === undefined) message.forEachRecord(print);
      else {
        const records = await decodeRecords(message, reader, decoding, countMax - count);
        for (const one of records) format(one.record, stdout, one.place, one.decoded);
        count += records.length;
      }
      // If the registry fails, the reader is past records that were not printed, so no output may be pending then.
      if (isFollowing || decoding !== undefined || stdout.pendingBytes >= FLUSH_BYTES)
        await flush();
      if (count >= countMax) break;
    }
    await flush();
    return count;
  } catch (thrown) {
    // These records are printed in any case, so the cursor must lie after them. A failed flush leaves none.
    if (file !== undefined && stdout.pendingBytes > 0) await flush();
    throw thrown;
  } finally {
    endProgress();
  }
}

async function decodeRecords(
  message: Message,
  reader: TopicReader,
  decoding: Decoding,
  countMax: number,
) {
  const records: { record: ConsumedRecord; place: RecordPlace; decoded?: DecodedParts }[] = [];
  message.forEachRecord((record, partition) => {
    records.push({ record: copyOf(record), place: { partition, cursor: reader.mark() } });
    return records.length < countMax;
  });
  for (const one of records) one.decoded = await decoding.decode(one.record);
  return records;
}

function refuseWithGroup(input: CommandInput): void {
  const placing = ["offset", "anew", "cursor", "cursor-file"].find((name) => input.has(name));
  if (placing !== undefined) {
    throw new UsageError(
      `Cannot use --${placing} with --group: to change the group's position, run \`proglog group move\``,
    );
  }
  const flag = [...KEY_FLAG_NAMES, "newest-first"].find((name) => input.has(name));
  if (flag !== undefined) {
    throw new UsageError(
      `Cannot use --${flag} with --group: a consumer group delivers all records of the topic`,
    );
  }
}

const ORDER = choice("newest", "key");

/** Keys in one call of GetLatest. */
const KEYS_MAX = 1_000;

export const latestCommand = serverCommand({
  words: ["latest"],
  summary: "Print the latest record of each given key, or of all keys with a prefix.",
  examples: {
    "proglog latest orders --key order-17": "Print the latest value of one key.",
    "proglog latest accounts --key alice --key bob --format json":
      "Print two accounts as they were at the same moment.",
    "proglog latest chat --key-prefix ann/ -n 10 --format '%k %v\\n'":
      "Print the ten most recently written keys that begin with ann/, with their values.",
    "proglog latest orders --all-keys --format '%k\\n'": "List all keys, without values.",
    "proglog latest orders --all-keys --order key --start-after order-17 -n 100":
      "Print the next hundred keys in alphabetical order.",
  },
  arguments: [{ name: "TOPIC", help: "Topic to read." }],
  flags: [
    flag("-k, --key TEXT", "Key to look up.", { isRepeatable: true }),
    flag("--key-base64 BASE64", "Like --key, for a binary key encoded in base64.", {
      isRepeatable: true,
    }),
    flag("--key-prefix TEXT", "List the keys that begin with this text."),
    BINARY_PREFIX_FLAG,
    flag("--all-keys", "List all keys, as --key-prefix lists those of a prefix."),
    flag("-n, --count COUNT", "With --key-prefix or --all-keys, exit after this many keys."),
    flag(
      "--order newest|key",
      "Order of a list: the most recent record first, or ascending by the bytes of the keys.",
      { fallback: "newest", type: ORDER },
    ),
    flag("--start-after TEXT", "With --order key, list only the keys above this one."),
    flag("--partition N", "Look only in this partition."),
    flag("--format text|json|PATTERN", "Output format, as for `proglog consume`.", {
      fallback: "text",
    }),
    ...DECODING_FLAGS,
  ],
  details: [
    "Nothing is printed for a key that has no record. Standard error reports the offset of the snapshot and the number of such keys.",
    "The keys of one partition come from one consistent snapshot, and different partitions are read at different moments. If the topic is partitioned by client, --key prints the newest record of all partitions.",
    "The latest record of a deleted key is its tombstone, until compaction removes it. A tombstone is printed with an empty value, and standard error reports that the key is deleted or has expired. It also reports when a key will expire.",
    "--key-prefix omits deleted keys. It reads a snapshot of each partition. If the topic is partitioned by client, a key that several partitions have may be listed again with an older record, except with --order key. With a --format pattern that has neither %v nor %V, the server sends no values.",
  ],
  async call(server, input, context) {
    const named = readPartition(input, input.argument("TOPIC"));
    const keys = readKeys(input);
    const filter = KEY_FLAG_NAMES.find((name) => input.has(name));
    if (input.has("all-keys") && filter !== undefined)
      throw new UsageError(`Cannot use --all-keys with --${filter}: specify only one of them`);
    const keyPrefix = input.has("all-keys") ? new Uint8Array() : readPrefix(input);
    if (keys.length === 0 && keyPrefix === undefined) {
      throw new UsageError("Cannot read without a key: add --key, or --all-keys to list all keys");
    }
    const formatText = input.value("format") ?? "text";
    const format = parseFormat(formatText, named.topic);
    const decoding = readDecoding(input, context);
    if (keyPrefix !== undefined) {
      const countMax = input.read("count", COUNT) ?? Number.POSITIVE_INFINITY;
      const omitValues = !usesValues(formatText);
      const order =
        input.read("order", ORDER) === "key" ? KeyOrder.ASCENDING : KeyOrder.NEWEST_FIRST;
      const [startAfter] = readTexts(input, "start-after");
      if (startAfter !== undefined && order !== KeyOrder.ASCENDING)
        throw new UsageError("Cannot use --start-after without --order key");
      await printKeyList(server, context, {
        topic: await addressOf(server, named.topic, named.partition),
        order,
        startAfter: startAfter ?? new Uint8Array(),
        keyPrefix,
        countMax,
        format,
        omitValues,
        decoding,
      });
      return decoding?.finish();
    }
    const forLists = ["count", "order", "start-after"].find((name) => input.has(name));
    if (forLists !== undefined)
      throw new UsageError(`Cannot use --${forLists} without --key-prefix or --all-keys`);
    const topic = await addressOf(server, named.topic, named.partition);
    const record = new ConsumedRecord();
    /** The snapshot of all keys, if there is one. */
    let asOf: { readonly readOffset: bigint } | undefined;
    let where = "";
    let topicId = 0n;
    let missing = 0;
    const notices: string[] = [];
    for (let at = 0; at < keys.length;) {
      const request = { topic, topicId, keys: keys.slice(at, at + KEYS_MAX), ...asOf };
      const answer = await server.log.getLatest(request);
      const { partition, readOffset, snapshots } = answer;
      ({ topicId } = answer);
      // The keys of later calls may belong to other partitions.
      const hasAll = partition === undefined || topic !== named.topic || keys.length <= KEYS_MAX;
      if (at === 0 && snapshots.length === 0 && hasAll) asOf = { readOffset };
      if (partition !== undefined) where = ` of partition ${partition}`;
      for (const result of answer.results) {
        if (result.record === undefined) missing += 1;
        else {
          showMessage(record, result.record);
          const place = { partition: result.record.partition ?? partition };
          format(record, context.stdout, place, await decoding?.decode(record));
          const state = describeEnd(record);
          if (state !== undefined) notices.push(`Key ${printKey(record.key)} ${state}`);
        }
      }
      at += answer.results.length;
      await context.stdout.flush();
    }
    for (const notice of notices) context.say(notice);
    const without =
      missing === 0 ? "" : `; no record for ${missing} of ${plural(keys.length, "key")}`;
    const source = asOf ? `As of offset ${asOf.readOffset}${where}` : "Read from several snapshots";
    context.say(source + without);
    decoding?.finish();
  },
});

/** How the key of a latest record has ended or will end, if it does. */
function describeEnd(record: ConsumedRecord): string | undefined {
  if (record.isDeletion())
    return `${isExpiry(record) ? "has expired" : "is deleted"}: offset ${record.offset} is a tombstone`;
  const time = printExpiryTime(record);
  return time && `expires at ${time}`;
}

import { isUtf8 } from "node:buffer";
import { spawn } from "node:child_process";
import { Code, ConnectError } from "@connectrpc/connect";
import { onAbort } from "../../base/abortable.ts";
import { failureOf } from "../../client/failure.ts";
import { type Delivery, groupMember } from "../../client/group-member.ts";
import { read } from "../../client/reader.ts";
import { ConsumedRecord } from "../../client/records.ts";
import { Outcome, type ReceivedRecord } from "../../gen/proglog/v1/group_service_pb.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { COUNT, type CommandInput, flag } from "../command.ts";
import type { CommandContext, StandardStreams } from "../context.ts";
import { CommandError, OutputClosedError, UsageError } from "../errors.ts";
import { PATTERN_HELP, parseFormat, type RecordFormat, showMessage } from "../record-formats.ts";
import { progressOf } from "../results.ts";
import {
  connectCalls,
  findSelectedPlace,
  ignoredSelection,
  parseStartPlace,
  printKey,
  readKeys,
  readSelection,
  SELECTION_FLAGS,
  START_PLACES,
} from "../selection.ts";
import { lossReport, type ServerConnection, serverCommand } from "../server-connection.ts";
import { printTime } from "../time.ts";

/** What a command finds in its environment, for help. */
const RECORD_VARIABLES =
  "PROGLOG_TOPIC, PROGLOG_OFFSET, PROGLOG_TIME, PROGLOG_ATTEMPT and PROGLOG_KEY (PROGLOG_KEY_BASE64 when it is no text)";

/** Systems limit the environment: longer keys are left out. */
const KEY_BYTES_MAX = 32_768;

/** Written at once: smaller pieces cost calls, larger ones delay the reader of a pipe. */
const FLUSH_BYTES = 256 * 1024;

/** With several servers: attempts in a row to reach one. */
const TRIES_MAX = 10;

export const consumeCommand = serverCommand({
  words: ["consume"],
  summary: "Print the records of a topic.",
  examples: {
    "proglog consume orders": "Print all values, a line each, and stop.",
    "proglog consume orders --offset -10 --follow": "Print the last ten, then those still to come.",
    "proglog consume orders --offset @2026-11-25T12:00:00Z --format '%o %k %v\\n'":
      "Print offset, key and value since a time.",
    "proglog consume orders --key order-17 --follow":
      "Print the records of one order, and then new ones.",
    "proglog consume orders --group billing --follow --exec './bill'":
      "Run a program for each record; other members share the work.",
  },
  arguments: [{ name: "TOPIC", help: "Topic to read." }],
  flags: [
    flag(
      `--offset ${START_PLACES}`,
      "Where to begin; -N is the last N records, @TIME the first appended at or after it.",
      { fallback: "start" },
    ),
    flag(
      "--anew",
      "With --offset N: begin there as a new reader, which has none of the records before it.",
    ),
    flag("-n, --count COUNT", "Stop after so many records."),
    flag("-f, --follow", "Go on with the records still to come."),
    ...SELECTION_FLAGS,
    flag(
      "--format text|json|PATTERN",
      "text: the value and a line feed. json: an object a line. Else a pattern.",
      { fallback: "text" },
    ),
    flag(
      "--group NAME",
      "Share the records with others, as a member of this group, which must exist.",
    ),
    flag(
      "--exec COMMAND",
      "With --group: run a command of the shell for each record instead of printing it.",
    ),
  ],
  details: [
    `Patterns know ${PATTERN_HELP.join(", ")}, and the escapes \\n \\t \\r \\0 \\\\. They add nothing of their own, no line feed either.`,
    "On a terminal control characters of records are shown, as `\\u001b`, and not sent. Pipes and files get every byte.",
    "json prints offset, time (of append, RFC 3339), key, value, headers, clientTimeUnixUs and deletion. Bytes " +
      "that are no UTF-8 stand in keyBase64 and valueBase64. `produce --input json` reads it.",
    "TIME is RFC 3339, a date (both UTC, unless they name a zone), seconds, milliseconds or " +
      "microseconds since 1970, or a time before now: @-1h30m. Dates and -1h30m need no @. With --follow, or with several servers, a lost " +
      "connection is made again and reading goes on where it was; standard error says so.",
    "With --key, only records with the key count for -N and --count. The first reads by key of a large topic take " +
      "longer, since the server has to look through it once. The key has 1,024 bytes or fewer.",
    "With --offset N a reader continues what it has read before. In a topic with compaction it is refused, with exit code 3, " +
      "if deletion marks at or after N may have been removed: it would keep deleted keys. Add --anew to look at records there. " +
      "Compaction leaves gaps: the first record printed may be a later one than N.",
    "A group keeps its own position: `proglog group create` and `group move` set it. A record is done when it is " +
      "written, or when the command has exited with 0. Else it is delivered again, to this member or another one. " +
      "Without --follow, reading ends when nothing can be delivered now.",
    "After `--max-attempts` of the group, 5 unless set, a record whose command fails is set aside, and its key waits for " +
      "`group retry` or `group skip`. So let the command fail only if the record is at fault: while a database is down, let it wait.",
    "Records that a pipe has taken count as written: to look at some, use --count and not head.",
    `The command of --exec has the value as standard input, without a line feed or --format, and ${RECORD_VARIABLES} in ` +
      "its environment. It may take as long as it needs, since the lease is renewed meanwhile. `timeout 5m ./bill` ends " +
      "one that hangs.",
    "SIGTERM lets the running command finish and settles its record; a second signal stops both at once. SIGINT stops " +
      "the command and releases its record.",
    "PROGLOG_DELETION is 1 for a deletion mark, and not set for other records. Neither variable of the key is set for a " +
      `record without a key, or with a key of more than ${KEY_BYTES_MAX.toLocaleString("en-US")} bytes; standard error reports the latter.`,
  ],
  async call(server, input, context) {
    const topic = input.argument("TOPIC");
    const selection = readSelection(input);
    const { isNewestFirst } = selection;
    const offsetText = input.value("offset") ?? (isNewestFirst ? "end" : "start");
    const place = parseStartPlace(offsetText, "--offset");
    const format = parseFormat(input.value("format") ?? "text", topic);
    const countMax = input.read("count", COUNT) ?? Number.POSITIVE_INFINITY;
    const isFollowing = input.has("follow");
    const group = input.value("group");
    const exec = input.value("exec");
    if (group !== undefined) {
      refuseWithGroup(input);
      // A blank command succeeds: each record would count as done.
      if (exec?.trim() === "") throw new UsageError("Cannot use --exec: the command is empty");
      const what = { topic, group, format, exec, countMax, isFollowing };
      return await consumeGroup(server, context, what);
    }
    if (exec !== undefined) throw new UsageError("Cannot use --exec without --group");
    const { stdout } = context;
    const { offset, nextOffset, topicId, cleanOffset } = await findSelectedPlace(
      server,
      topic,
      place,
      selection,
    );
    // A reader that names an offset may have read the records before it at any time in the past.
    const isContinuing = place.at === "offset" && !input.has("anew");
    const isAtEnd = offset === (isNewestFirst ? 0 : nextOffset);
    if (countMax === 0 || (!isFollowing && isAtEnd)) return;
    const record = new ConsumedRecord();
    let count = 0;
    const print = () => {
      format(record, stdout);
      count += 1;
      return count < countMax;
    };
    const closed = new AbortController();
    const unwatch = stdout.watch(() => closed.abort(new OutputClosedError()));
    const progress = progressOf("records");
    const hasKnownCount = !isFollowing && !isNewestFirst && selection.key.length === 0;
    const wanted = Math.min(
      countMax,
      hasKnownCount ? nextOffset - offset : Number.POSITIVE_INFINITY,
    );
    const share = () => (Number.isFinite(wanted) ? count / wanted : undefined);
    const endProgress = context.showProgress("output", () => progress(count, share()));
    try {
      const messages = read({
        calls: connectCalls(server.transport),
        clock: new SystemClock(),
        topic,
        topicId: Number(topicId),
        start: { offset },
        cleanOffset: isContinuing ? 0 : cleanOffset,
        selection,
        end: isFollowing || isNewestFirst ? undefined : nextOffset,
        triesMax: server.names.length > 1 ? TRIES_MAX : 0,
        answerMs: server.callOptions.timeoutMs,
        signal: AbortSignal.any([context.interrupted, closed.signal]),
        ...lossReport(server, context),
      });
      for await (const message of messages) {
        message.forEachRecord(record, print);
        if (isFollowing || stdout.pendingBytes >= FLUSH_BYTES) await stdout.flush();
        if (count >= countMax) break;
      }
      await stdout.flush();
    } finally {
      unwatch();
      endProgress();
    }
  },
});

function refuseWithGroup(input: CommandInput): void {
  const placing = ["offset", "anew"].find((name) => input.has(name));
  if (placing !== undefined) {
    throw new UsageError(
      `Cannot use --${placing} with --group: \`proglog group move\` moves a group`,
    );
  }
  const flag = ["key", "key-base64", "newest-first"].find((name) => input.has(name));
  if (flag !== undefined) {
    throw new UsageError(`Cannot use --${flag} with --group: its members share all records`);
  }
}

/** Servers before version 0.2.0 do not have the method. */
function namingAge(error: unknown): never {
  throw ConnectError.from(error).code === Code.Unimplemented ? ignoredSelection() : error;
}

export const latestCommand = serverCommand({
  words: ["latest"],
  summary: "Print the last record of each of several keys, as of one moment.",
  examples: {
    "proglog latest orders --key order-17": "Print the last value of one key.",
    "proglog latest accounts --key alice --key bob --format json":
      "Print two accounts as they were at the same moment.",
  },
  arguments: [{ name: "TOPIC", help: "Topic to read." }],
  flags: [
    flag("-k, --key TEXT", "A key.", { isRepeatable: true }),
    flag("--key-base64 BASE64", "The same for a key that is no text.", { isRepeatable: true }),
    flag("--format text|json|PATTERN", "As in `consume`.", { fallback: "text" }),
  ],
  details: [
    "Keys without a record print nothing. Standard error has the offset up to which the topic was read, and the number of " +
      "keys without a record.",
    "The last record of a deleted key is its deletion mark, until compaction removes it. It is printed with an empty " +
      "value, and standard error says that the key is deleted.",
  ],
  async call({ log }, input, context) {
    const topic = input.argument("TOPIC");
    const keys = readKeys(input);
    if (keys.length === 0) throw new UsageError("Cannot read without a key: add --key");
    const format = parseFormat(input.value("format") ?? "text", topic);
    const record = new ConsumedRecord();
    let readOffset: bigint | undefined;
    let topicId = 0n;
    let missing = 0;
    const deletions: string[] = [];
    for (let at = 0; at < keys.length; ) {
      const request = { topic, topicId, keys: keys.slice(at, at + 1_000) };
      const asOf = readOffset === undefined ? {} : { readOffset };
      const answer = await log.getLatest({ ...request, ...asOf }).catch(namingAge);
      ({ readOffset, topicId } = answer);
      for (const result of answer.results) {
        if (result.record === undefined) missing += 1;
        else {
          showMessage(record, result.record);
          format(record, context.stdout);
          if (record.isDeletion()) {
            deletions.push(
              `Key ${printKey(record.key)} is deleted: offset ${record.offset} is a deletion mark`,
            );
          }
        }
      }
      at += answer.results.length;
      await context.stdout.flush();
    }
    for (const deletion of deletions) context.say(deletion);
    const without = missing === 0 ? "" : `; ${missing} of ${keys.length} keys have no record`;
    context.say(`As of offset ${readOffset}${without}`);
  },
});

/** Records that a member prints at once. */
const PRINTED_AT_ONCE = 1_000;

/** With `--follow`: one call waits so long for records. */
const WAIT_MS = 20_000;

interface GroupConsumption {
  readonly topic: string;
  readonly group: string;
  readonly format: RecordFormat;
  /** Command of the shell to run for each record, instead of printing it. */
  readonly exec: string | undefined;
  readonly countMax: number;
  readonly isFollowing: boolean;
}

/**
 * Works on the records of a group as one of its members: prints each, or runs a command for it. A record is done when
 * it is written, or when the command has exited with 0.
 *
 * @throws {CommandError} at the end, when a command has failed
 */
export async function consumeGroup(
  server: ServerConnection,
  context: CommandContext,
  { topic, group, format, exec, countMax, isFollowing }: GroupConsumption,
): Promise<void> {
  const { stdout } = context;
  const closed = new AbortController();
  const unwatch = stdout.watch(() => closed.abort(new OutputClosedError()));
  const signal = AbortSignal.any([context.interrupted, closed.signal]);
  // A supervisor sends SIGTERM at every deployment: work that has begun is finished, not repeated.
  const cancelled = new AbortController();
  const stopListening = onAbort(signal, () => {
    if ((signal.reason as Error | undefined)?.cause !== "SIGTERM") cancelled.abort();
  });
  const { timeoutMs } = server.callOptions;
  const member = groupMember<ReceivedRecord>({
    ...{ groups: server.groups, failureOf, clock: new SystemClock(), topic, group, signal },
    answerMs: timeoutMs,
    giveUpMs: isFollowing ? Number.POSITIVE_INFINITY : timeoutMs,
    ...lossReport(server, context),
    onTaken: (count) => {
      context.say(`${count} records took too long: they were delivered again to other members`);
    },
  });
  const record = new ConsumedRecord();
  let failedCount = 0;
  /** A command has been found and run, so that a missing one later is the record's fault. */
  let hasRun = false;

  const print = async (delivery: Delivery<ReceivedRecord>) => {
    const offsets: bigint[] = [];
    for (const { record: message } of delivery.records) {
      if (message === undefined) continue;
      showMessage(record, message);
      format(record, stdout);
      offsets.push(message.offset);
    }
    let outcome: Outcome = Outcome.RELEASED;
    try {
      await member.whileLeased(delivery, () => stdout.flush());
      outcome = Outcome.DONE;
    } finally {
      member.settle(delivery, offsets, outcome);
    }
  };

  const execute = async (delivery: Delivery<ReceivedRecord>, command: string) => {
    for (const { record: message, attempt } of delivery.records) {
      if (message === undefined) continue;
      showMessage(record, message);
      if (record.key.length > KEY_BYTES_MAX) {
        context.say(
          `Offset ${message.offset}: the command runs without the key, which has ${record.key.length} bytes; at most ${KEY_BYTES_MAX} are passed`,
        );
      }
      const [failure, wasLeased] = await member.whileLeased(delivery, async (leaseEnded) => {
        const env = variablesOf(record, topic, attempt);
        const ended = AbortSignal.any([cancelled.signal, leaseEnded]);
        const found = await runCommand(command, record.value, env, context.streams, ended);
        return [found, !leaseEnded.aborted];
      });
      const offsets = [message.offset];
      hasRun ||= failure === undefined || !NOT_RUNNABLE.includes(failure);
      if (!wasLeased) {
        failedCount += 1;
        context.say(
          `Offset ${message.offset}, attempt ${attempt}: stopped, since the lease ended; others may get the record`,
        );
      } else if (failure === undefined) {
        member.settle(delivery, offsets, Outcome.DONE);
      } else if (signal.aborted) {
        member.settle(delivery, offsets, Outcome.RELEASED);
      } else if (!hasRun) {
        member.settle(delivery, offsets, Outcome.RELEASED);
        throw new CommandError(
          `Cannot run the command of --exec: ${failure}, which means that it is not there or may not be run. Its record was given back`,
        );
      } else {
        failedCount += 1;
        context.say(`Offset ${message.offset}, attempt ${attempt}: ${failure}`);
        member.settle(delivery, offsets, Outcome.FAILED, failure);
      }
      signal.throwIfAborted();
    }
  };

  try {
    // A server that stops, or leads no more, also answers without records: one more question decides.
    let emptyCount = 0;
    for (let count = 0; count < countMax && (isFollowing || emptyCount < 2); ) {
      // One at a time, since a command may take long: other members get the next records.
      const wanted = Math.min(exec === undefined ? PRINTED_AT_ONCE : 1, countMax - count);
      const delivery = await member.receive(wanted, isFollowing ? WAIT_MS : 0);
      emptyCount = delivery === undefined ? emptyCount + 1 : 0;
      if (delivery === undefined) continue;
      count += delivery.records.length;
      await (exec === undefined ? print(delivery) : execute(delivery, exec));
    }
  } finally {
    unwatch();
    stopListening();
    // Even if this fails nothing is lost: the lease ends, and the records are delivered again.
    await member.close().catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
  }
  if (failedCount === 0) return;
  const times = failedCount === 1 ? "once" : `${failedCount} times`;
  throw new CommandError(
    `The command failed ${times}; those records are tried again, or set aside after the last attempt`,
  );
}

/** What shells say when they find no command, or may not run it. */
const NOT_RUNNABLE: readonly string[] = ["exit code 127", "exit code 126"];

/** A command that ignores SIGTERM is killed after this time. */
const KILL_MS = 5_000;

/**
 * Runs a command of the shell with a record's value as its standard input.
 * @param streams what it prints goes there
 * @returns why it failed; undefined when it has exited with 0
 */
function runCommand(
  command: string,
  value: Uint8Array,
  env: NodeJS.ProcessEnv,
  [, stdout, stderr]: StandardStreams,
  signal: AbortSignal,
): Promise<string | undefined> {
  // In a process group of its own, so that all processes that it has started end with it.
  const isGrouped = process.platform !== "win32";
  const stdio = ["pipe" as const, stdout, stderr];
  const child = spawn(command, { shell: true, detached: isGrouped, env, stdio });
  const end = (how: "SIGTERM" | "SIGKILL") => {
    try {
      if (isGrouped && child.pid !== undefined) process.kill(-child.pid, how);
      else child.kill(how);
    } catch {
      // It has ended already.
    }
  };
  let killing: ReturnType<typeof setTimeout> | undefined;
  const stopListening = onAbort(signal, () => {
    end("SIGTERM");
    killing = setTimeout(() => end("SIGKILL"), KILL_MS);
  });
  // A second signal exits at once: the command must not go on without a lease.
  const onExit = () => end("SIGKILL");
  process.once("exit", onExit);
  // The command may end without reading its input.
  child.stdin?.on("error", () => {});
  child.stdin?.end(value);
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  child.once("error", (error) => resolve(`cannot be run: ${error.message}`));
  child.once("exit", (code, ended) => {
    if (code === 0) resolve(undefined);
    else resolve(code === null ? `ended by ${ended}` : `exit code ${code}`);
  });
  return promise.finally(() => {
    stopListening();
    process.off("exit", onExit);
    clearTimeout(killing);
  });
}

/** The environment of a command: what the record says does not become part of the command's text. */
function variablesOf(record: ConsumedRecord, topic: string, attempt: number): NodeJS.ProcessEnv {
  // This process may be the command of another member: the variables of that record must not be passed on.
  const { PROGLOG_KEY, PROGLOG_KEY_BASE64, PROGLOG_DELETION, ...inherited } = process.env;
  return {
    ...inherited,
    PROGLOG_TOPIC: topic,
    PROGLOG_OFFSET: String(record.offset),
    PROGLOG_TIME: printTime(record.appendTimeUs),
    PROGLOG_ATTEMPT: String(attempt),
    ...keyVariable(record.key),
    ...(record.isDeletion() && { PROGLOG_DELETION: "1" }),
  };
}

/** Environment variables are texts without zero bytes. */
function keyVariable(key: Uint8Array): Record<string, string> {
  if (key.length === 0 || key.length > KEY_BYTES_MAX) return {};
  const bytes = Buffer.from(key);
  if (isUtf8(bytes) && !bytes.includes(0)) return { PROGLOG_KEY: bytes.toString() };
  return { PROGLOG_KEY_BASE64: bytes.toString("base64") };
}

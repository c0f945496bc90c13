import { Code, ConnectError } from "@connectrpc/connect";
import { CommandError, EXIT, UsageError } from "../base/command-errors.ts";
import { InvariantError, isNoSpace, ProglogError, platformCode } from "../base/errors.ts";
import { type ErrorCode, REASONS, type Reason } from "../base/reasons.ts";
import { GROUP_SETTINGS } from "../base/setting-definitions.ts";
import { isServerTopic } from "../base/topic-names.ts";
import type { Failure } from "../client-core/failure.ts";
import { isUnknownToServer, SERVER_IS_OLDER } from "../client-core/servers.ts";
import { describeMissingPermission } from "../platform/permissions.ts";
import {
  describePlatformError,
  isPermissionError,
  ListenError,
  LoadError,
  stateOf,
} from "../platform/platform-errors.ts";
import { SettingError } from "../server/load-settings.ts";
import { failureOf } from "./client/failure.ts";
import { type NamedQueue, queueRemedy } from "./queue-remedies.ts";

/** The command was interrupted by a signal. Nothing more is printed. */
export class InterruptedError extends Error {
  override readonly name = "InterruptedError";
}

/** The reader of standard output is gone, as with `head`. This is no failure. */
export class OutputClosedError extends Error {
  override readonly name = "OutputClosedError";
}

/** The meanings, for help and docs/reference/cli.md. */
export const EXIT_MEANINGS: readonly (readonly [number, string])[] = [
  [EXIT.fine, "Success."],
  [
    EXIT.failed,
    "The command failed, and the message says why. This includes corruption found by `log verify` and exceeded limits, such as a record that is too large or too many topics.",
  ],
  [EXIT.usage, "Invalid command, flag, value or setting."],
  [EXIT.notFound, "The topic, offset or server does not exist."],
  [
    EXIT.refused,
    "A precondition failed: for example, the producer was fenced, the topic already exists, or a key has changed.",
  ],
  [
    EXIT.unavailable,
    "The server is unreachable, shutting down or out of capacity, a rate limit was exceeded, or the request timed out.",
  ],
  [
    EXIT.notAllowed,
    "Authentication failed, permission was denied, or a TLS certificate is not trusted.",
  ],
  [EXIT.bug, "Internal error: a bug in proglog."],
  [EXIT.interrupted, "Interrupted by a signal."],
];

/**
 * How a command ends after anything that was thrown.
 *
 * @param words of the command that was asked for, as far as it is known
 * @returns `lines` for standard error, without the leading `proglog: `; none: say nothing
 */
export function endingOf(
  thrown: unknown,
  words: readonly string[] = [],
  input?: NamedQueue,
): { readonly exitCode: number; readonly lines: readonly string[] } {
  if (thrown instanceof OutputClosedError) return { exitCode: EXIT.fine, lines: [] };
  if (thrown instanceof InterruptedError) return { exitCode: EXIT.interrupted, lines: [] };
  const refusal = describeMissingPermission(thrown);
  if (refusal !== undefined) return { exitCode: EXIT.failed, lines: [refusal] };
  if (thrown instanceof UsageError) {
    const hint = `Try: ${["proglog", ...words, "--help"].join(" ")}`;
    return { exitCode: EXIT.usage, lines: [thrown.message, hint] };
  }
  if (thrown instanceof SettingError) return { exitCode: EXIT.usage, lines: [thrown.message] };
  if (thrown instanceof ListenError || thrown instanceof LoadError)
    return { exitCode: EXIT.failed, lines: [thrown.message] };
  if (thrown instanceof CommandError) {
    return { exitCode: thrown.exitCode, lines: [thrown.message] };
  }
  if (thrown instanceof ProglogError) {
    return { exitCode: exitCodeOfReason(thrown.reason), lines: linesOf(thrown) };
  }
  if (thrown instanceof ConnectError) {
    const failure = failureOf(thrown);
    const remedy =
      (input && queueRemedy(failure.reason, words, input)) ?? removalRemedy(failure, words);
    const lines = remedy
      ? [failure.message, ...remedy]
      : withFix(failure.message, failure.reason, failure.metadata);
    return { exitCode: exitCodeOf(failure), lines };
  }
  const code = platformCode(thrown);
  const isDefect = code === undefined || thrown instanceof InvariantError;
  if (!isDefect && thrown instanceof Error && "syscall" in thrown) {
    return { exitCode: EXIT.failed, lines: [describePlatformError(thrown)] };
  }
  const stack = thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown);
  return {
    exitCode: EXIT.bug,
    lines: ["Internal error. This is a bug in proglog; please report it:", stack],
  };
}

/** Advice for a port that is in use. Only a terminal gets it, because programs compare the whole output of this failure. */
export function portAdvice(thrown: unknown): readonly string[] {
  if (!(thrown instanceof ListenError) || platformCode(thrown.cause) !== "EADDRINUSE") return [];
  return [
    `Stop the program that uses it, or choose another port with --${thrown.setting} HOST:PORT.`,
  ];
}

/** The general advice for a missing topic is to create it, which does not help a command that removes something. */
function removalRemedy(
  { reason, metadata }: Failure,
  [, verb]: readonly string[],
): string[] | undefined {
  const isMissing = reason === "TOPIC_NOT_FOUND" && !isServerTopic(metadata["topic"] ?? "");
  const isRemoval = verb === "delete" || verb === "trim";
  return isMissing && isRemoval ? ["To list the topics, run: proglog topic list"] : undefined;
}

export function exitCodeOf(failure: Failure): number {
  if (failure.reason !== undefined) return exitCodeOfReason(failure.reason);
  // The command itself has refused the call, because its addresses lead to different clusters.
  if (!failure.mayBeDone && failure.code === Code.FailedPrecondition) return EXIT.refused;
  return EXIT_OF_CODE[failure.code] ?? EXIT.failed;
}

function exitCodeOfReason(reason: Reason): number {
  const { code, retry } = REASONS[reason];
  if (code === "invalid_argument") {
    return USAGE_REASONS.includes(reason) ? EXIT.usage : EXIT.failed;
  }
  if (code === "resource_exhausted") return retry === "no" ? EXIT.failed : EXIT.unavailable;
  if (DIRECTORY_REASONS.includes(reason) || reason === "DISK_FAILED") return EXIT.failed;
  return EXIT_OF_NAME[code] ?? EXIT.failed;
}

/** Reasons of INVALID_ARGUMENT for wrong command lines, not wrong data. */
const USAGE_REASONS: readonly Reason[] = ["TOPIC_NAME_INVALID", "FIELD_INVALID", "SETTING_INVALID"];

/** Only servers and offline tools give these: the directory cannot be used. */
const DIRECTORY_REASONS: readonly Reason[] = [
  "DATA_DIR_LOCKED",
  "DATA_DIR_INVALID",
  "SERVER_ID_IN_USE",
];

/** Other codes are failures. */
const EXIT_OF_NAME: Readonly<Partial<Record<ErrorCode, number>>> = {
  unauthenticated: EXIT.notAllowed,
  permission_denied: EXIT.notAllowed,
  not_found: EXIT.notFound,
  already_exists: EXIT.refused,
  failed_precondition: EXIT.refused,
  aborted: EXIT.refused,
  out_of_range: EXIT.notFound,
  resource_exhausted: EXIT.unavailable,
  unavailable: EXIT.unavailable,
  deadline_exceeded: EXIT.unavailable,
  canceled: EXIT.unavailable,
};

/** For errors that are not from proglog: the connection, a proxy, another server. */
const EXIT_OF_CODE: Readonly<Partial<Record<Code, number>>> = {
  [Code.NotFound]: EXIT.notFound,
  [Code.Unavailable]: EXIT.unavailable,
  [Code.DeadlineExceeded]: EXIT.unavailable,
  [Code.ResourceExhausted]: EXIT.unavailable,
  [Code.Aborted]: EXIT.unavailable,
  [Code.Canceled]: EXIT.unavailable,
  [Code.Unauthenticated]: EXIT.notAllowed,
  [Code.PermissionDenied]: EXIT.notAllowed,
};

/** The message, then what to do about it. */
export function withFix(
  message: string,
  reason: Reason | undefined,
  metadata: Readonly<Record<string, string>> = {},
): readonly string[] {
  if (reason === undefined || message === SERVER_IS_OLDER) return [message];
  if (isUnknownToServer(reason, metadata)) return [message, SERVER_IS_OLDER];
  const { topic = "", field } = metadata;
  if (reason === "SETTING_INVALID") return [message, settingFix(field)];
  const special = isServerTopic(topic) ? SERVER_TOPIC_FIXES[reason] : undefined;
  // The server's own advice is for programs.
  const grown = /^(.*)\. Start again[.,]/.exec(message)?.[1];
  if (reason === "PARTITION_REQUIRED" && grown !== undefined)
    return [grown, "Run the command again."];
  const cause =
    reason === "PARTITION_REQUIRED" ? message.replace(/\. Name a partition, .*/, "") : message;
  return [cause, special ?? FIXES[reason] ?? REASONS[reason].fix.replaceAll("`", "")];
}

function settingFix(field: string | undefined): string {
  return Object.values(GROUP_SETTINGS).some((setting) => setting.field === field)
    ? "For the available settings, see proglog queue update --help. For their current values, run proglog group get TOPIC GROUP."
    : "For the available settings, see proglog topic create --help. For their current values, run proglog topic get TOPIC.";
}

/** For the server's own topic, which users cannot create, read or delete. */
const SERVER_TOPIC_FIXES: Readonly<Partial<Record<Reason, string>>> = {
  TOPIC_NOT_FOUND:
    "To inspect the cluster itself, run proglog cluster status or proglog cluster servers.",
  STORE_CORRUPT:
    "Restore the file from a backup, or back up an intact server of the cluster: proglog backup TARGET --from-dir DATA-DIR. If neither is possible, import each topic into a new server: proglog log import OLD-DIR/topics/ID TOPIC. See docs/operations/corruption.md.",
};

/** Advice for the command line, where that of the table is for programs. */
const FIXES: Readonly<Partial<Record<Reason, string>>> = {
  FIELD_INVALID: "Run the command with --help to see the valid values.",
  MESSAGE_INVALID:
    "The server and this CLI may be different versions. Compare the output of proglog version on both.",
  RECORD_INVALID:
    "The server and this CLI may be different versions. Compare the output of proglog version on both.",
  DELAY_TOO_LONG:
    "Use a shorter delay, or raise the limit: proglog topic update TOPIC --max-delay DURATION.",
  RECORD_TOO_LARGE:
    "Send a smaller record, or raise the limit: proglog topic update TOPIC --max-record-bytes SIZE.",
  OFFSET_OUT_OF_RANGE:
    "Read from --offset start or --offset end. To see the available offsets, run proglog topic get TOPIC.",
  DELETIONS_MISSED:
    "If you build state from these records, discard it and read again from --offset start. If you only want to view records, add --anew.",
  PARTITION_REQUIRED:
    "Select a partition with --partition N, or name it as TOPIC~N. To list the partitions, run proglog topic get TOPIC.",
  KEYS_SPAN_PARTITIONS:
    "Run the command once for the keys of each partition. Keep data that must change together under one key, or in a topic with one partition.",
  WRONG_PARTITION:
    "Name only the topic and omit --partition, so that the key selects its partition.",
  KEY_CHANGED: "Read the keys again with proglog latest, and retry if the append still applies.",
  CONDITION_EXPIRED:
    "Read the keys again with proglog latest, and retry if the append still applies. If this happens often, enlarge the conflict window: proglog topic update TOPIC --conflict-window-records N.",
  GROUP_NOT_FOUND:
    "Create the queue first: proglog queue create TOPIC GROUP. Consuming does not create it.",
  GROUP_ASIDE_FULL:
    "List the dead letters with proglog queue dead-letters, then resolve them with proglog queue retry or proglog job cancel.",
  TOPIC_REPLACED:
    "The topic was deleted and created again, so its offsets now refer to different records. Discard any saved offsets and start over.",
  PRODUCER_UNKNOWN:
    "Run the command again. Records that were in flight may already have been appended.",
  DEADLINE_EXCEEDED:
    "Increase --timeout. When producing, set --producer-id so that retries do not append duplicates.",
  NOT_LEADER: "The topic's leader has just changed. Try again.",
  NO_QUORUM:
    "Try again, and check which servers are up: proglog cluster status. If a majority is permanently lost, stop a surviving server and run proglog backup TARGET --from-dir DATA-DIR. See docs/operations/dead-server.md.",
  SERVER_HAS_REPLICAS:
    "Drain the server first: proglog cluster drain SERVER --wait. Use --force only if the server is permanently lost.",
  CANCELED: "When producing, set --producer-id so that retries do not append duplicates.",
  RATE_LIMITED: "Try again later, or send less at once.",
};

/** The lines for an error of this process. Missing permissions are explained, because it reports them as a failing disk. */
function linesOf(error: ProglogError): readonly string[] {
  // The usual advice is for a server that is running, which can trim topics and resumes by itself.
  if (error.reason === "DISK_FULL" && isNoSpace(error.cause))
    return [error.message, "Free disk space, and run the command again."];
  if (error.reason !== "DISK_FAILED" || !isPermissionError(error.cause)) {
    return withFix(error.message, error.reason, error.metadata);
  }
  return [
    describeDenial(error.cause),
    platformCode(error.cause) === "EROFS"
      ? "A file system can become read-only after a disk error. Check the kernel log (dmesg) and the disk, then remount it."
      : "Give this user read and write access to the data directory and everything in it (chown, chmod).",
  ];
}

/** Names the file that the system has denied access to. The error of a call on an open file has no path. */
function describeDenial(cause: unknown): string {
  if (cause instanceof Error && "path" in cause) return describePlatformError(cause);
  return `Cannot use the data directory: ${stateOf(cause)}`;
}

/** Removes connection strings from a message that quotes a misplaced argument. */
export function withoutConnectionStrings(message: string, args: readonly string[]): string {
  return args
    .flatMap((arg) => /(?<=postgres[\w+]*:\/\/|\bpassword=).{2,}/is.exec(arg) ?? [])
    .reduce((text, secret) => text.replaceAll(secret, "..."), message);
}

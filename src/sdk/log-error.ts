import {
  type CallFailure,
  isOutcomeOpen,
  isUnknownToServer,
  isVersionRefused,
  SERVER_IS_OLDER,
} from "../client-core/servers.ts";
import { FieldCursor } from "../client-core/wire.ts";
import {
  ERROR_INFO_METADATA_KEY_TAG,
  ERROR_INFO_METADATA_TAG,
  ERROR_INFO_METADATA_VALUE_TAG,
  ERROR_INFO_REASON_TAG,
} from "../gen/fields.ts";
import type { KnownReason } from "./types.ts";

/** @internal */
interface Failed extends Partial<Omit<CallFailure, "message">> {
  readonly code: string;
  readonly metadata?: Readonly<Record<string, string>>;
  readonly appendedCount?: number | undefined;
  readonly cause?: unknown;
}

/** The error thrown when a request fails. Check `reason` or `code` rather than the message, which may change. */
export class LogError extends Error {
  override readonly name = "LogError";
  /** The Connect (gRPC) status code, such as `not_found`. */
  declare readonly code: string;
  /**
   * The reason that the server gave, such as `TOPIC_NOT_FOUND`. Undefined if the error did not come from a server, as
   * with a lost connection. See docs/reference/errors.md.
   */
  declare readonly reason: KnownReason | (string & {}) | undefined;
  /** The values mentioned in the message, such as the topic name, in a form that programs can use. */
  declare readonly metadata: Readonly<Record<string, string>>;
  /** True if the same call may succeed later. */
  declare readonly isRetryable: boolean;
  /**
   * True if the outcome is unknown: the record may have been appended despite the error. False if it was not appended.
   */
  declare readonly mayBeDone: boolean;
  /**
   * For `appendAll`, the number of records, counted from the first, that were appended before the failure. In a
   * partitioned topic, later records may have been appended too, and `mayBeDone` is then true.
   */
  declare readonly appendedCount: number | undefined;

  /** @internal */
  constructor(message: string, failed: Failed) {
    super(message, failed.cause === undefined ? undefined : { cause: failed.cause });
    this.code = failed.code;
    this.reason = failed.reason;
    this.metadata = failed.metadata ?? {};
    this.isRetryable = failed.isRetryable ?? false;
    this.mayBeDone = failed.mayBeDone ?? false;
    this.appendedCount = failed.appendedCount;
  }
}

/** The same error, with more that is known of it. @internal */
export function withMore(error: LogError, more: Partial<Failed>): LogError {
  return new LogError(error.message, { ...error, cause: error.cause, ...more });
}

/**
 * The error to report after an attempt has failed. A timeout, often of a last attempt with little time left, must not hide
 * the limit or transaction that has held up the attempts before it.
 * @param before what this function has returned for the previous attempt
 * @internal
 */
export function toReport(error: LogError, before: LogError | undefined): LogError {
  const wasHeld = before?.code === "resource_exhausted" || before?.reason === "TRANSACTION_PENDING";
  return wasHeld && error.code === "deadline_exceeded"
    ? withMore(before, { mayBeDone: error.mayBeDone })
    : error;
}

/** The caller does not want to wait any more. @internal */
export function canceled({ reason }: AbortSignal, mayBeDone: boolean): LogError {
  const why = reason instanceof Error ? reason.message : `${reason}`;
  return new LogError(`The call was canceled: ${why}`, {
    code: "canceled",
    mayBeDone,
    cause: reason,
  });
}

/** Codes of calls that may succeed later, beside those for which the server says so. @internal */
export const PASSING_CODES: readonly string[] = ["unavailable", "deadline_exceeded", "canceled"];

/** An error as Connect has it in JSON. @returns undefined when it is none: then another program has answered @internal */
export function decodeError(json: unknown): LogError | undefined {
  const { code, message, details } = (json ?? {}) as {
    readonly code?: unknown;
    readonly message?: unknown;
    readonly details?: readonly { readonly type: string; readonly value: string }[];
  };
  if (typeof code !== "string") return undefined;
  const info = details?.find(({ type }) => type === "google.rpc.ErrorInfo");
  const { reason, metadata } = decodeInfo(info?.value ?? "");
  if (isVersionRefused(reason, metadata))
    return new LogError(SERVER_IS_OLDER, {
      code: "failed_precondition",
      reason: "SERVER_TOO_OLD",
      metadata,
    });
  const isToRetry = details?.some(({ type }) => type === "google.rpc.RetryInfo") === true;
  const text = `${message ?? code}`;
  return new LogError(isUnknownToServer(reason, metadata) ? `${SERVER_IS_OLDER} ${text}` : text, {
    code,
    reason,
    metadata,
    isRetryable: isToRetry || PASSING_CODES.includes(code),
    mayBeDone: reason === undefined || isOutcomeOpen(reason, metadata),
  });
}

function decodeInfo(base64: string) {
  const bytes = Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
  const text = (from: FieldCursor) =>
    new TextDecoder().decode(bytes.subarray(from.start, from.end));
  const metadata: Record<string, string> = {};
  let reason: string | undefined;
  const field = new FieldCursor();
  const entry = new FieldCursor();
  field.reset(bytes);
  while (field.next()) {
    if (field.tag === ERROR_INFO_REASON_TAG) reason = text(field);
    if (field.tag !== ERROR_INFO_METADATA_TAG) continue;
    let [key, value] = ["", ""];
    entry.reset(bytes, field.start, field.end);
    while (entry.next()) {
      if (entry.tag === ERROR_INFO_METADATA_KEY_TAG) key = text(entry);
      else if (entry.tag === ERROR_INFO_METADATA_VALUE_TAG) value = text(entry);
    }
    metadata[key] = value;
  }
  return { reason, metadata };
}

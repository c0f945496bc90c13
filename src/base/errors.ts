import type { Reason } from "./reasons.ts";

/** Values of a message, so that programs need not parse it. Keys are lower camel case with the unit. */
export type ErrorMetadata = Readonly<Record<string, string>>;

/** Becomes {@link ErrorMetadata}; what is undefined is left out. */
export type MetadataValues = Readonly<Record<string, string | number | bigint | undefined>>;

export function toMetadata(values: MetadataValues): ErrorMetadata {
  const metadata: Record<string, string> = {};
  for (const [key, value] of Object.entries(values)) {
    if (value !== undefined) metadata[key] = `${value}`;
  }
  return metadata;
}

/**
 * One request can cause thousands of these errors, and a stack trace would be most of their time and memory. Their cause
 * is in the request, so it would explain nothing.
 */
const REASONS_WITHOUT_STACK: ReadonlySet<Reason> = new Set([
  "ACCESS_DENIED",
  "CREDENTIALS_MISSING",
  "FIELD_INVALID",
  "GROUP_NOT_FOUND",
  "NOT_LEADER",
  "RECORD_INVALID",
  "TOPIC_NAME_INVALID",
  "TOPIC_NOT_FOUND",
]);

/**
 * An operating error: expected, handled, and safe to show to a client.
 * A broken invariant is not one of these: see {@link assert}.
 */
export class ProglogError extends Error {
  override readonly name = "ProglogError";
  readonly reason: Reason;
  readonly metadata: ErrorMetadata;

  constructor(
    reason: Reason,
    message: string,
    options: { readonly metadata?: MetadataValues; readonly cause?: unknown } = {},
  ) {
    const stackTraceLimit: unknown = Reflect.get(Error, "stackTraceLimit");
    const omitsStack =
      REASONS_WITHOUT_STACK.has(reason) && Reflect.set(Error, "stackTraceLimit", 0);
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    if (omitsStack) Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
    this.reason = reason;
    this.metadata = toMetadata(options.metadata ?? {});
  }
}

/** Returns a copy of `error` with more metadata. */
export function withMetadata(
  error: ProglogError,
  added: Readonly<Record<string, string>>,
  cause: unknown = error.cause,
): ProglogError {
  const metadata = { ...error.metadata, ...added };
  return new ProglogError(error.reason, error.message, { metadata, cause });
}

/** `error`, with `outcome` in its metadata: whether the write may have been made. */
export function withOutcome(
  error: ProglogError,
  outcome: "none" | "unknown",
  cause: unknown = error.cause,
): ProglogError {
  return withMetadata(error, { outcome }, cause);
}

/** Cuts the middle out of a text that is longer than `charactersMax`, as a quoted request may be. */
export function shortened(text: string, charactersMax: number): string {
  if (text.length <= charactersMax) return text;
  const half = Math.floor(charactersMax / 2);
  return `${text.slice(0, half)}...${text.slice(-half)}`;
}

export function hasReason(thrown: unknown, reason: Reason): thrown is ProglogError {
  return thrown instanceof ProglogError && thrown.reason === reason;
}

export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Code of a platform error, such as `ENOENT`; undefined when it has none. */
export function platformCode(thrown: unknown): string | undefined {
  const code = (thrown as { readonly code?: unknown } | undefined)?.code;
  return typeof code === "string" ? code : undefined;
}

/** What was `found`; undefined when there is no such file or directory. */
export async function ifThere<T>(found: Promise<T>): Promise<T | undefined> {
  try {
    return await found;
  } catch (error) {
    if (platformCode(error) === "ENOENT") return undefined;
    throw error;
  }
}

/**
 * The error for data that only a newer version can read, and that stays unchanged.
 * @param what what cannot be read, `"topics/2/checkpoint"`
 */
export function madeByNewer(
  what: string,
  options: { readonly metadata?: MetadataValues; readonly cause?: unknown } = {},
): ProglogError {
  const message = `Cannot read ${what}: it was written by a newer version of proglog`;
  return new ProglogError("DATA_DIR_INVALID", message, options);
}

/**
 * Checks an invariant. Only a bug may make it fail, never a caller's input or corruption on disk. A server quarantines the
 * partition in which it fails, or exits if it does not concern a single topic (ADR 3).
 *
 * @param values replace each `%s` in `message`. Unlike a template literal, they cost nothing while the invariant holds
 */
export function assert(
  condition: boolean,
  message: string,
  ...values: readonly unknown[]
): asserts condition {
  if (!condition) throw new InvariantError(withValues(message, values));
}

/** Checks an invariant of state that all topics share. If it fails, the server exits, whichever topic was being served. */
export function assertShared(
  condition: boolean,
  message: string,
  ...values: readonly unknown[]
): asserts condition {
  if (!condition) throw new SharedInvariantError(withValues(message, values));
}

/** The element at an index that must exist. A default value would turn a wrong index into a wrong offset or size. */
export function elementAt<T>(array: ArrayLike<T>, index: number): T {
  const element = array[index];
  assert(element !== undefined, "Index %s is outside an array of %s", index, array.length);
  return element;
}

function withValues(message: string, values: readonly unknown[]): string {
  const rest = [...values];
  return message.replaceAll("%s", (mark) => (rest.length > 0 ? String(rest.shift()) : mark));
}

/** A failed assertion. If the process exits because of one, its status is 70. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

class SharedInvariantError extends InvariantError {}

/** Whether `thrown` is a failed assertion whose effects end at the partition in which it was thrown. */
export function isContainable(thrown: unknown): thrown is InvariantError {
  return thrown instanceof InvariantError && !(thrown instanceof SharedInvariantError);
}

/** The end of a `switch` over a union: the compiler proves that nothing gets here. */
export function never(value: never): never {
  throw new InvariantError(`Unexpected value: ${String(value)}`);
}

/**
 * The system calls whose failure ends a server, and why: acknowledged records may be lost. A failure of any other
 * call changes nothing that is on disk.
 */
const FATAL_CALLS: Readonly<Record<string, string>> = {
  write: "any part of it may be in the file",
  writev: "any part of it may be in the file",
  pwritev: "any part of it may be in the file",
  ftruncate: "the file may have any size",
  fsync:
    "the system may have dropped what it could not write, and the next sync would say that all is well",
  fdatasync:
    "the system may have dropped what it could not write, and the next sync would say that all is well",
};

/** A write that found no room may be repeated at the same place. A sync may not, also with these codes. */
const NO_SPACE: readonly (string | undefined)[] = ["ENOSPC", "EDQUOT"];

/** True for "no space left" and "quota exceeded". */
export function isNoSpace(error: unknown): boolean {
  return NO_SPACE.includes(platformCode(error));
}

/**
 * True when a server must end after this error. After others it tries again, refuses meanwhile what needs the
 * disk, and serves the rest: such errors are files that cannot be opened or renamed (too many are open, a virus
 * scanner reads them, their owner has changed), or that were deleted.
 *
 * @param error of the platform, or ours with one as its cause. Any other one is a defect
 */
export function isFatal(error: unknown): boolean {
  if (hasReason(error, "DISK_FULL")) return false;
  if (hasReason(error, "DISK_FAILED")) return isFatal(error.cause);
  if (error instanceof ProglogError) return true;
  const { syscall } = (error ?? {}) as { readonly syscall?: unknown };
  if (typeof syscall !== "string" || platformCode(error) === undefined) return true;
  if (FATAL_CALLS[syscall] === undefined) return false;
  return syscall.endsWith("sync") || !isNoSpace(error);
}

/*
 * What a consumer group stores about the last failure of a record. From feature level 14, `OpenRecord.reason` ends with
 * the time and the member:
 *
 *     [reason] LF US [microseconds since 1970, in decimal digits] SP [member]
 *
 * They are a part of the text, so that every released version can read a backup with dead letters.
 */
import type { OpenRecord } from "./open-record.ts";

/** The bytes of a reason that are stored. */
export const REASON_BYTES_MAX = 1_000;
/** The same below feature level 14, and beyond {@link REASONS_LENGTH_MAX}. */
export const SHORT_REASON_BYTES_MAX = 200;

/** The characters of reasons that the consumer groups of a topic store in full. Each group has an equal share. */
export const REASONS_LENGTH_MAX = 2_000_000;
/** Beyond this, only dead letters have a reason. It is enough for a consumer group whose 10,000 records have all failed. */
export const SHORT_REASONS_LENGTH_MAX = 5_000_000;

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

const SEPARATOR = "\n\u001f";
const DETAILS = /^(\d{1,16}) ([\w.-]{0,64})$/;

export interface Failure {
  readonly reason: string;
  /** It is undefined, and `member` is empty, if they were not stored. */
  readonly failTimeUs: number | undefined;
  readonly member: string;
}

/** What applies to the failures that one command causes. */
export interface FailureContext {
  readonly timeUs: number;
  /** The number of the topic's consumer groups. */
  readonly groupCount: number;
}

export function parseFailure(stored: string): Failure {
  const at = stored.lastIndexOf(SEPARATOR);
  const details = at < 0 ? null : DETAILS.exec(stored.slice(at + SEPARATOR.length));
  if (details === null) return { reason: stored, failTimeUs: undefined, member: "" };
  return { reason: stored.slice(0, at), failTimeUs: Number(details[1]), member: details[2] ?? "" };
}

/** The inverse of {@link parseFailure}. */
export function printFailure({ reason, failTimeUs, member }: Failure): string {
  return failTimeUs === undefined ? reason : `${reason}${SEPARATOR}${failTimeUs} ${member}`;
}

/** Truncates a reason between two characters. The result does not keep a longer original in memory. */
export function shortReason(reason: string, bytesMax: number): string {
  if (reason.length * 3 <= bytesMax) return reason;
  const bytes = new Uint8Array(bytesMax);
  return DECODER.decode(bytes.subarray(0, ENCODER.encodeInto(reason, bytes).written));
}

/** Sets the reasons of one consumer group's records, and bounds their total length. It is a part of `GroupState`. */
export class Reasons {
  /** Invariant: it is the sum over the open records, and no record in flight has a reason. */
  #length = 0;
  readonly #otherLength: () => number;

  /** @param otherLength returns the length of the reasons that are kept outside the open records, and share their budget */
  constructor(otherLength: () => number) {
    this.#otherLength = otherLength;
  }

  /** @param context is undefined below feature level 14, where only a dead letter has a reason */
  store(
    record: OpenRecord,
    { reason, member }: Pick<Failure, "reason" | "member">,
    isDeadLetter: boolean,
    context: FailureContext | undefined,
  ): void {
    this.clear(record);
    if (context === undefined) record.reason = isDeadLetter ? reason : "";
    else {
      const used = (this.#length + this.#otherLength()) * context.groupCount;
      if (used >= SHORT_REASONS_LENGTH_MAX && !isDeadLetter) return;
      const text = used < REASONS_LENGTH_MAX ? reason : shortReason(reason, SHORT_REASON_BYTES_MAX);
      record.reason = printFailure({ reason: text, failTimeUs: context.timeUs, member });
    }
    this.add(record);
  }

  /** Counts the reason that a record has. */
  add({ reason }: OpenRecord): void {
    this.#length += reason.length;
  }

  clear(record: OpenRecord): void {
    this.#length -= record.reason.length;
    record.reason = "";
  }
}

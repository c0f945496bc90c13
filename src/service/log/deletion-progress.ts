/* How far a `DeleteKeys` is, and the token that carries this to the next call. No server stores it. */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../base/bytes.ts";
import { type Decoded, FLAG, INTEGER, listOf, optional, struct } from "../../base/codec.ts";
import { crc32 } from "../../platform/crc32.ts";
import type { KeySelector } from "../../topics/records/reads.ts";
import { fieldError } from "../request-errors.ts";

/** The stages in one partition. Before {@link JOBS} come the parts of the list in `deletable-keys.ts`. */
export const JOBS = 3;
export const ERASURE = 4;

const PLACE = struct({
  partition: INTEGER,
  stage: INTEGER,
  /** The offset as of which the keys are listed, or below which the jobs were appended. It is 0 before a list has begun. */
  endOffset: INTEGER,
  /** A list has covered the records from this offset on, and the search for jobs those below it. */
  offset: INTEGER,
  /** The keys that the present list has found. A count forgets them if the list begins again. */
  listedCount: INTEGER,
});

/** Where a deletion continues in one partition. */
export type Place = Decoded<typeof PLACE>;

/** A part of a request for the whole topic. The server that has sent it adds up the counts, and writes the audit entry. */
const PART = struct({
  /** The part begins no step after this time. */
  workMs: INTEGER,
  /** The part ends before the erasure, which begins when all partitions have their tombstones. */
  defersErasure: FLAG,
});

const PROGRESS = struct({
  topicId: INTEGER,
  keyCount: INTEGER,
  jobCount: INTEGER,
  keepsHistory: FLAG,
  /** The deletion began before the upgrade was finalized. Its tombstones lack their cause, so `erase` hurries all others too. */
  erasesAll: FLAG,
  part: optional(PART),
  /** The partitions from this one on have not begun. The others have finished, unless they have a place. */
  nextPartition: INTEGER,
  places: listOf(PLACE),
  /** The partitions below this one have finished the erasure. */
  erasedCount: INTEGER,
});

export type Progress = Decoded<typeof PROGRESS>;

export const NO_PROGRESS: Progress = {
  topicId: 0,
  keyCount: 0,
  jobCount: 0,
  keepsHistory: false,
  erasesAll: false,
  part: undefined,
  nextPartition: 0,
  places: [],
  erasedCount: 0,
};

export function firstPlaceIn(partition: number): Place {
  return { partition, stage: 0, endOffset: 0, offset: 0, listedCount: 0 };
}

/** The fields of a request that must not change between its calls. */
export interface DeletionScope {
  /** The topic or partition that the caller has named. The service may replace a request's `topic`. */
  readonly named: string;
  readonly selector: Pick<KeySelector, "key" | "isPrefix">;
  readonly validateOnly: boolean;
}

const CHECKSUM_BYTES = 4;

/** It leaves room to add to a count. */
const COUNT_MAX = 2 ** 48;

export function writeResumeToken(progress: Progress, scope: DeletionScope): string {
  const writer = new ByteWriter();
  PROGRESS.write(writer, progress);
  const content = writer.finish();
  const token = new ByteWriter().raw(content).u32(checksumOf(content, scope)).finish();
  return Buffer.from(token).toString("base64url");
}

/** @throws FIELD_INVALID, also for the token of another request */
export function readResumeToken(token: string, scope: DeletionScope): Progress {
  if (token === "") return NO_PROGRESS;
  const bytes = Buffer.from(token, "base64url");
  const content = bytes.subarray(0, -CHECKSUM_BYTES);
  try {
    const reader = new ByteReader(bytes);
    const progress = PROGRESS.read(reader);
    const isIntact = reader.u32() === checksumOf(content, scope) && reader.remaining === 0;
    if (isIntact && isPossible(progress)) return progress;
  } catch (thrown) {
    if (!(thrown instanceof MalformedBytesError)) throw thrown;
  }
  throw invalidResumeToken();
}

/** A caller can compute the checksum of a token, so its numbers are checked too. */
function isPossible({ keyCount, jobCount, places }: Progress): boolean {
  const counts = [keyCount, jobCount, ...places.map(({ listedCount }) => listedCount)];
  return Math.max(...counts) <= COUNT_MAX && places.every(({ stage }) => stage <= ERASURE);
}

export function invalidResumeToken() {
  return fieldError(
    "resume_token",
    "it is not valid for this request; pass the resumeToken of an error, and change no other field",
  );
}

function checksumOf(content: Uint8Array, { named, selector, validateOnly }: DeletionScope): number {
  const flags = Number(validateOnly) + 2 * Number(selector.isPrefix === true);
  return crc32(new ByteWriter().text(named).sized(selector.key).u8(flags).raw(content).finish());
}

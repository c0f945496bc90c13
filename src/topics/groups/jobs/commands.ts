/* The fields of the replicated commands that change one job, and the state that recognizes retries (feature level 18). */
import { type ByteReader, type ByteWriter, MalformedBytesError } from "../../../base/bytes.ts";
import { type Decoded, INTEGER, listOf, optional, struct } from "../../../base/codec.ts";

/** What a change does to the rest of the topic's state if it succeeds. */
export const JOB_EFFECTS = struct({
  /** The offset of the record whose ID the topic forgets. */
  forgetsIdAt: optional(INTEGER),
  /** It is added to {@link RecentRequests}. */
  requestHash: optional(INTEGER),
});
export type JobEffects = Decoded<typeof JOB_EFFECTS>;

/** Cancels or reschedules a job in one consumer group. */
export const JOB_CHANGE = struct({
  offset: INTEGER,
  /** The leader has read it from the record. */
  lane: INTEGER,
  /** Milliseconds since 1970. Without it, the job is canceled. */
  dueMs: optional(INTEGER),
  effects: JOB_EFFECTS,
});
export type JobChange = Decoded<typeof JOB_CHANGE> & {
  /** The leader has no memory for more deferred changes, so their number must not grow. It needs feature level 19. */
  readonly isMemoryFull?: boolean;
  /** If the job is running, its cancellation is requested: see `cancel-requests.ts`. It needs feature level 21. */
  readonly includesRunning?: boolean;
};

/** Outcomes depend on this number, so it never changes. */
const RECENT_REQUESTS_MAX = 4_096;

const HASHES = listOf(INTEGER);

/** The hashes of the last requests that rescheduled a job, oldest first: a part of `PartitionState`. */
export class RecentRequests {
  readonly #hashes = new Set<number>();

  get isEmpty(): boolean {
    return this.#hashes.size === 0;
  }

  has(hash: number | undefined): boolean {
    return hash !== undefined && this.#hashes.has(hash);
  }

  add(hash: number): void {
    const [oldest = hash] = this.#hashes.add(hash);
    if (this.#hashes.size > RECENT_REQUESTS_MAX) this.#hashes.delete(oldest);
  }

  encode(writer: ByteWriter): void {
    HASHES.write(writer, [...this.#hashes]);
  }

  static decode(reader: ByteReader): RecentRequests {
    const requests = new RecentRequests();
    const hashes = HASHES.read(reader);
    if (hashes.length > RECENT_REQUESTS_MAX) {
      throw new MalformedBytesError(`A topic remembers ${hashes.length} requests`);
    }
    for (const hash of hashes) requests.add(hash);
    return requests;
  }
}

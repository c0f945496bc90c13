import { ByteReader, ByteWriter, MalformedBytesError } from "../../../base/bytes.ts";
import { FLAG, INTEGER, optional, struct } from "../../../base/codec.ts";
import { DUE_MS_MAX } from "../../records/append-times.ts";
import type { Lane } from "../lane.ts";
import { type Ending, Endings } from "./endings.ts";

/** The limit on the deferred changes of a topic. Outcomes depend on these limits, so they never change. */
export const DEFERRED_MAX = 100_000;
/** The limits on the ranges of endings: of one consumer group, and of a topic, whose groups have equal shares. */
const GROUP_RANGES_MAX = 20_000;
const TOPIC_RANGES_MAX = 200_000;

/** The memory of a deferred change. */
export const DEFERRED_BYTES = 160;

/** A change that takes effect when its job would be delivered. Without `dueMs`, it cancels the job. */
export interface DeferredChange {
  readonly lane: Lane;
  /** Milliseconds since 1970. */
  readonly dueMs: number | undefined;
}

const DEFERRED = struct({ offset: INTEGER, lane: INTEGER, dueMs: optional(INTEGER) });

/**
 * What the position, the lanes and the open records of a consumer group do not tell about its jobs (ADR 70). It is a part
 * of `GroupState`. A job that is simply done leaves nothing here.
 */
export class JobLedger {
  /** It is undefined until the group's first command of feature level 18. */
  #endings: Endings | undefined;
  /** The changes of jobs that are not yet the first open records of their lanes, by offset. */
  readonly #deferred = new Map<number, DeferredChange>();
  #rescheduledCount = 0;
  /** It is built on demand, and dropped by each change. */
  #rescheduledByLane: Map<Lane, number[]> | undefined;
  /** A job has been canceled or rescheduled at some time. Nothing depends on it, but replicas of the previous release store it too. */
  wasChanged = false;

  get isStarted(): boolean {
    return this.#endings !== undefined;
  }

  get deferred(): ReadonlyMap<number, DeferredChange> {
    return this.#deferred;
  }

  /** The number of deferred changes with a time. */
  get rescheduledCount(): number {
    return this.#rescheduledCount;
  }

  /** The offsets of those changes. */
  get rescheduledByLane(): ReadonlyMap<Lane, readonly number[]> {
    if (this.#rescheduledByLane !== undefined) return this.#rescheduledByLane;
    const byLane = new Map<Lane, number[]>();
    for (const [offset, { lane, dueMs }] of this.#deferred) {
      if (dueMs === undefined) continue;
      const offsets = byLane.get(lane) ?? [];
      offsets.push(offset);
      byLane.set(lane, offsets);
    }
    this.#rescheduledByLane = byLane;
    return byLane;
  }

  /** Begins to record endings. The jobs below `position` have this one until they are delivered. */
  start(position: number, ending: Ending): void {
    this.#endings = new Endings();
    this.#endings.set(0, position, ending);
  }

  /** Returns how a finished job has ended. */
  endingAt(offset: number): Ending | "done" {
    return this.#endings === undefined ? "not-recorded" : (this.#endings.at(offset) ?? "done");
  }

  /** Notes that a job was finished without an acknowledgement. */
  end(offset: number, ending: Ending): void {
    this.defer(offset, undefined);
    this.#endings?.set(offset, offset + 1, ending);
  }

  /** Notes that jobs are in flight, so that they count as done when they finish. @param offsets rising */
  delivered(offsets: readonly number[]): void {
    const endings = this.#endings;
    for (const offset of offsets) {
      if (endings === undefined || offset >= endings.end) return;
      if (endings.at(offset) !== undefined) endings.set(offset, offset + 1, undefined);
    }
  }

  /** Replaces or removes the deferred change of a job. */
  defer(offset: number, change: DeferredChange | undefined): void {
    const wasTimed = this.#deferred.get(offset)?.dueMs !== undefined;
    const isTimed = change?.dueMs !== undefined;
    this.#rescheduledCount += Number(isTimed) - Number(wasTimed);
    if (isTimed || wasTimed) this.#rescheduledByLane = undefined;
    if (change === undefined) this.#deferred.delete(offset);
    else this.#deferred.set(offset, change);
  }

  /** Removes the deferred changes of jobs that are not going to be delivered. */
  dropDeferred(isGone: (offset: number, lane: Lane) => boolean): void {
    for (const [offset, { lane }] of this.#deferred) {
      if (isGone(offset, lane)) this.defer(offset, undefined);
    }
  }

  /** Notes a seek to `to`. Any job from `oldest` on may be unfinished, and so are those in `waiting`. */
  moved(to: number, oldest: number, waiting: readonly { readonly offset: number }[]): void {
    for (const { offset } of waiting) this.#endings?.set(offset, offset + 1, "moved-past");
    this.#endings?.fillTo(oldest, to, "moved-past");
    this.dropDeferred((offset) => offset < to);
    this.limit(1);
  }

  /** Notes a seek back to `to` that has finished no job. */
  rewound(to: number): void {
    this.#endings?.set(to, this.#endings.end, undefined);
  }

  trim(before: number): void {
    this.#endings?.set(0, before, undefined);
    this.dropDeferred((offset) => offset < before);
  }

  /** Forgets what lies beyond a restored topic's end, where other jobs will be. */
  restored(nextOffset: number): void {
    this.#endings?.set(nextOffset, this.#endings.end, undefined);
    this.dropDeferred((offset) => offset >= nextOffset);
  }

  /** Forgets the oldest endings if there are too many. */
  limit(groupCount: number): void {
    this.#endings?.limit(Math.min(GROUP_RANGES_MAX, TOPIC_RANGES_MAX / groupCount));
  }

  /** Bytes: `[was changed u8][endings: see Endings][count]`, then the deferred changes in the order of their arrival. */
  save(): Uint8Array | undefined {
    if (this.#endings === undefined) return undefined;
    const writer = new ByteWriter();
    FLAG.write(writer, this.wasChanged);
    this.#endings.encode(writer);
    writer.varint(this.#deferred.size);
    for (const [offset, change] of this.#deferred) DEFERRED.write(writer, { offset, ...change });
    return writer.finish();
  }

  /** Reads what {@link save} returned into a new ledger. @throws MalformedBytesError */
  load(saved: Uint8Array | undefined): void {
    if (saved === undefined) return;
    const reader = new ByteReader(saved);
    this.wasChanged = FLAG.read(reader);
    this.#endings = Endings.decode(reader, TOPIC_RANGES_MAX);
    for (let left = reader.varint(); left > 0; left -= 1) {
      const { offset, ...change } = DEFERRED.read(reader);
      if (left > DEFERRED_MAX || (change.dueMs ?? 0) > DUE_MS_MAX) {
        throw new MalformedBytesError("A consumer group has invalid changes of jobs");
      }
      this.defer(offset, change);
    }
  }
}

/*
 * The leader deletes the HTTP streams that have expired, also if nobody asks for them again (ADR 33).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | `streams/writer.ts` | The state of a stream that expires begins with the field `timed`. |
 * | 2 | `topics/keys/key-format.ts` | The key index lists such states apart from all others. |
 * | 3 | this file | The leader reads the states that are new to it, and remembers those that expire first. |
 * | 4 | this file | It appends tombstones for a stream and its state, unless either has changed. |
 */

import { pause } from "../../base/pause.ts";
import { TIMED_STATES } from "../../topics/keys/key-format.ts";
import { findLatest, PAGE_RECORDS, readTimedStreams } from "../../topics/keys/stream-search.ts";
import { stateKeyOf } from "../../topics/records/stream-keys.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { deleteKeys } from "./own-tombstones.ts";

/** The timers that a server remembers, of all partitions together, and the least that each partition gets. */
const TIMERS_MAX = 65_536;
const PARTITION_TIMERS_MIN = 64;

/** If there are too many, this part is kept, so that they are not sorted for every page. */
const KEPT_PART = 3 / 4;

/** What the leader of a partition has found out in its term. */
interface Watch {
  readonly term: number;
  readonly sinceUs: number;
  /** The states below this offset were read. */
  readEnd: number;
  /** By the offset of a state: the time before which its stream does not expire. */
  readonly timers: Map<number, number>;
  /** The timers from this time on were dropped, so all states are then read again. */
  horizonUs: number;
}

const NOTHING_READ = { readEnd: 0, horizonUs: Number.POSITIVE_INFINITY };

export class StreamExpiry {
  readonly #node: LocalNode;
  readonly #stopping: AbortSignal;
  readonly #timersMax: number;
  readonly #watches = new WeakMap<LocalReplica, Watch>();

  constructor(node: LocalNode, stopping: AbortSignal, timersMax = TIMERS_MAX) {
    this.#node = node;
    this.#stopping = stopping;
    this.#timersMax = timersMax;
  }

  async deleteExpired(): Promise<void> {
    const { clockWatch, errors, replicaIndex } = this.#node;
    const led: LocalReplica[] = [];
    for (const replica of replicaIndex.using("streams")) {
      if (replica.raft.isLeaderReady && !replica.machine.state.isRestoring) led.push(replica);
      else this.#watches.delete(replica);
    }
    const least = Math.min(PARTITION_TIMERS_MIN, this.#timersMax);
    const timersMax = Math.max(least, Math.floor(this.#timersMax / led.length));
    for (const replica of led) {
      if (this.#stopping.aborted || !clockWatch.isTrusted) return;
      await this.#sweep(replica, timersMax).catch(errors.tolerate(replica.entry.id));
    }
  }

  async #sweep(replica: LocalReplica, timersMax: number): Promise<void> {
    const { machine } = replica;
    const watch = this.#watchOf(replica);
    const nowUs = this.#node.clock.wallUs();
    if (nowUs >= watch.horizonUs) Object.assign(watch, NOTHING_READ).timers.clear();
    const due = [...watch.timers].filter(([, dueUs]) => dueUs <= nowUs).map(([offset]) => offset);
    for (let at = 0; at < due.length; at += PAGE_RECORDS)
      await this.#check(replica, watch, due.slice(at, at + PAGE_RECORDS), timersMax);
    const { stableOffset: end, streamRecords } = machine.state;
    if (streamRecords.end <= watch.readEnd) return;
    const range = { from: watch.readEnd, before: end };
    for await (const offsets of findLatest(machine, TIMED_STATES, range))
      await this.#check(replica, watch, offsets, timersMax);
    watch.readEnd = end;
  }

  /** Deletes those of the streams with these states that have expired, and sets the timers of the others. */
  async #check(replica: LocalReplica, watch: Watch, offsets: readonly number[], timersMax: number) {
    const { clock } = this.#node;
    const { entry, machine } = replica;
    const { stableOffset } = machine.state;
    const streams = await readTimedStreams(machine, offsets, stableOffset);
    const nowUs = clock.wallUs();
    // A restore or an import must not remove the streams whose time has passed in the archive.
    const watched = streams.filter(
      ({ dueUs, topicId }) => topicId === entry.id || dueUs > watch.sinceUs,
    );
    const expired = watched.filter(({ dueUs }) => dueUs <= nowUs);
    const keys = expired.flatMap(({ name }) => [stateKeyOf(name), name]);
    const areDeleted = await deleteKeys(replica, keys, stableOffset);
    const left = watched.filter(({ dueUs }) => dueUs > nowUs || !areDeleted);
    for (const offset of offsets) watch.timers.delete(offset);
    for (const { offset, dueUs } of left)
      if (dueUs < watch.horizonUs) watch.timers.set(offset, dueUs);
    if (watch.timers.size > timersMax) dropLatest(watch, Math.ceil(timersMax * KEPT_PART));
    await pause(clock, 0, this.#stopping);
  }

  #watchOf(replica: LocalReplica): Watch {
    const { term } = replica.raft;
    let watch = this.#watches.get(replica);
    if (watch?.term !== term) {
      watch = { term, sinceUs: this.#node.clock.wallUs(), timers: new Map(), ...NOTHING_READ };
      this.#watches.set(replica, watch);
    }
    return watch;
  }
}

function dropLatest(watch: Watch, keptCount: number): void {
  const sorted = [...watch.timers].sort(([, one], [, other]) => one - other);
  for (const [offset, dueUs] of sorted.slice(keptCount)) {
    watch.timers.delete(offset);
    watch.horizonUs = Math.min(watch.horizonUs, dueUs);
  }
}

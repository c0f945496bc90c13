// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/*
 * The leader's walk through the listing of deadlines (ADR 108). Every record that is the latest of its key and has a deadline
 * is in one of three places: in a span of the listing that is still to be searched, among the timers, or in the hands of a
 * running search. The walk searches a second ahead of the clock, so it usually knows all keys that are overdue.
 */

import type { RecordSpans } from "../../base/bytes.ts";
import { ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { pause } from "../../base/pause.ts";
import { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { SECOND_US, secondOf } from "../keys/deadline-format.ts";
import { DeadlineSearch, type ListedDeadline } from "../keys/deadline-search.ts";
import type { Evictable } from "../keys/memory.ts";
import { deadlineUsOf, NEVER } from "../records/deadlines.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { firstTimedOf, hasTtlAt } from "../state/deadlines.ts";
import { type ExpiringPartition, PAGE_KEYS } from "./host.ts";
import { nameOfListed, Timers } from "./timers.ts";
import { TombstoneWriter } from "./tombstone-writer.ts";

const AHEAD_US = SECOND_US;

/** If the timers have no room, the walk does not search ahead until the seconds that it has searched have passed. */
const CROWDED_MS = 3_000;

/** The least time between two entries that say how far the walk has come. */
const RECORD_MS = 10_000;

/** If keys that should have expired find no timer, the search for them is repeated after so many times its duration. */
const REST_FACTOR = 4;

/** The deadlines from `fromUs` on, of the records from `offset` on. */
interface Span {
  readonly fromUs: number;
  readonly offset: number;
}

const NO_SPAN: Span = { fromUs: NEVER, offset: NEVER };

function joined(one: Span, other: Span): Span {
  return { fromUs: Math.min(one.fromUs, other.fromUs), offset: Math.min(one.offset, other.offset) };
}

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

/** It belongs to one term of a leader. */
export class DeadlineWalk implements Evictable {
  readonly term: number;
  readonly timers = new Timers();
  readonly writer: TombstoneWriter;
  readonly #partition: ExpiringPartition;
  readonly #search: DeadlineSearch;
  /** The end of the last search. */
  #horizonUs: number;
  /** The deadlines from this time on are still to be searched, in all files. */
  #nextUs: number;
  /** The same for new records whose deadlines were below the horizon already. Only the newest files have those. */
  #late: Span;
  /** Where the running search has begun. */
  #searchingUs = NEVER;
  /** Only this replica may have files of 0.22.0, so its first search reads those wherever an earlier leader has stopped. */
  #isFirst = true;
  #crowdedUntilMs = 0;
  /** The running search has left a key that stays beyond its deadline, so a repetition would find the same. */
  #hasLeftOverdue = false;
  #restsUntilMs = 0;
  /** The running search skips the seconds from this one on. They have not passed, and their keys would find no timers. */
  #skipsFromUs = NEVER;
  /** Whether it has passed deadlines since it has last said so. */
  #hasAdvanced = false;
  #recordedMs = Number.NEGATIVE_INFINITY;
  #isEnded = false;

  constructor(partition: ExpiringPartition) {
    const { keys, state } = partition.replica;
    const { beforeUs = 0, endOffset = NEVER } = state.deadlines ?? {};
    this.term = partition.raft.term;
    this.#partition = partition;
    this.#search = new DeadlineSearch(keys);
    this.writer = new TombstoneWriter(partition);
    this.#horizonUs = beforeUs;
    this.#nextUs = beforeUs;
    const hasLater = beforeUs > 0 && endOffset < state.nextOffset;
    this.#late = hasLater ? { fromUs: 0, offset: endOffset } : NO_SPAN;
  }

  /** Every key that is due before this time has a timer. */
  get knownUntilUs(): number {
    return Math.min(this.#nextUs, this.#late.fromUs, this.#searchingUs);
  }

  /** The first deadline that may be open. Before the first search, it is the start of the walk. */
  get dueSinceUs(): number {
    return Math.min(this.knownUntilUs || this.writer.sinceUs, this.timers.dueUs);
  }

  /** Hot: called for the records of every applied entry. */
  appended({ bytes, starts, ends, count }: RecordSpans, firstOffset: number, timeUs: number): void {
    const hasTtl = hasTtlAt(this.#partition.replica.state.deadlines, firstOffset + count - 1);
    for (let at = 0; at < count; at += 1) {
      if (!findKey(bytes, starts[at]!, ends[at]!, key)) continue;
      const fromUs = deadlineUsOf(bytes, starts[at]!, ends[at]!, key, timeUs, hasTtl);
      if (fromUs >= this.#horizonUs) this.#nextUs = Math.min(this.#nextUs, fromUs);
      else if (fromUs < this.#late.fromUs)
        this.#late = joined(this.#late, { fromUs, offset: firstOffset + at });
    }
  }

  /** False if {@link advance} would do nothing. */
  get hasWork(): boolean {
    const nowUs = this.#partition.clock.wallUs();
    return this.#hasAdvanced || this.timers.dueUs <= nowUs || this.knownUntilUs < this.#untilUs();
  }

  /** Expires the keys that are due. Calls must not overlap. @throws as `TombstoneWriter.settle`; NOT_LEADER */
  async advance(): Promise<void> {
    await this.#expireTimers();
    const untilUs = this.#untilUs();
    const isRested = this.#partition.clock.monotonicMs() >= this.#restsUntilMs;
    if (isRested && this.knownUntilUs < untilUs) await this.#searchUntil(untilUs);
    await this.#record();
  }

  evict(): void {
    this.#leave(this.timers.listedUs);
    this.timers.clear();
  }

  end(): void {
    this.#isEnded = true;
    this.#partition.replica.keys.memory.forget(this);
  }

  #untilUs(): number {
    const { clock } = this.#partition;
    const isCrowded = clock.monotonicMs() < this.#crowdedUntilMs;
    return secondOf(clock.wallUs() + (isCrowded ? 0 : AHEAD_US + SECOND_US));
  }

  async #expireTimers(): Promise<void> {
    const { clock, host } = this.#partition;
    const due = this.timers.dueAt(clock.wallUs(), host.doubtOf);
    for (let at = 0; at < due.length; at += PAGE_KEYS)
      await this.#settle(due.slice(at, at + PAGE_KEYS));
    if (due.length > 0) this.timers.refresh();
  }

  async #searchUntil(untilUs: number): Promise<void> {
    const { clock, replica } = this.#partition;
    const startMs = clock.monotonicMs();
    const [nextUs, late] = [this.#nextUs, this.#late];
    const before = replica.state.nextOffset;
    this.#searchingUs = this.knownUntilUs;
    [this.#nextUs, this.#late, this.#horizonUs] = [NEVER, NO_SPAN, untilUs];
    [this.#hasLeftOverdue, this.#skipsFromUs] = [false, NEVER];
    let page: ListedDeadline[] = [];
    const visit = async (found: readonly ListedDeadline[]) => {
      for (const one of found)
        if (one.listedUs < this.#skipsFromUs && !this.timers.has(one.offset)) page.push(one);
      while (page.length >= PAGE_KEYS) {
        const full = page.slice(0, PAGE_KEYS);
        page = page.slice(PAGE_KEYS);
        await this.#settle(full);
        await this.#expireTimers();
      }
    };
    const search = async (fromUs: number, offset: number, isFirst = false) => {
      const from = Math.max(offset, firstTimedOf(replica.state));
      const query = { fromUs, untilUs, from, before, isFirst };
      const isNeeded = fromUs < untilUs || isFirst;
      const restUs = isNeeded ? await this.#search.forEach(query, visit) : fromUs;
      this.#nextUs = Math.min(this.#nextUs, restUs);
    };
    try {
      if (late.fromUs < nextUs) await search(late.fromUs, late.offset);
      await search(nextUs, 0, this.#isFirst);
      await this.#settle(page);
      this.#isFirst = false;
    } catch (error) {
      this.#nextUs = Math.min(this.#nextUs, nextUs);
      this.#late = joined(this.#late, late);
      throw error;
    } finally {
      this.#searchingUs = NEVER;
    }
    if (!this.#hasLeftOverdue) return;
    this.#restsUntilMs = clock.monotonicMs() + REST_FACTOR * (clock.monotonicMs() - startMs);
  }

  /** Expires those of the keys that are due, and gives the others timers. */
  async #settle(page: readonly ListedDeadline[]): Promise<void> {
    if (page.length === 0) return;
    const { clock, host, replica } = this.#partition;
    const { timers } = this;
    const startUs = clock.wallUs();
    const endTurn = await host.turns.take(page.length);
    const settle = async () => {
      this.#checkLed();
      return await this.writer.settle(page, { horizonUs: this.#horizonUs, isFirst: this.#isFirst });
    };
    const remaining = await settle().finally(endTurn);
    this.#checkLed();
    this.#hasAdvanced = true;
    for (const one of page) timers.delete(one);
    const { memory } = replica.keys;
    for (const { candidate, expiring } of remaining) {
      const { offset = candidate.offset, deadlineUs = NEVER } = expiring ?? {};
      // After an abort, the latest record is an earlier one. The walk has yet to reach it if it lives longer.
      if (offset !== candidate.offset && deadlineUs >= this.#horizonUs) continue;
      const listedUs = Math.min(candidate.listedUs, secondOf(deadlineUs));
      // The keys of a page share their memory.
      const { bytes, start, end } = candidate.key;
      const listed = new KeyRange(bytes.slice(start, end));
      const name = expiring?.key ?? nameOfListed(listed);
      const { deadlineUs: dueUs = listedUs, timeUs = listedUs } = expiring ?? {};
      if (timers.bytes < memory.bufferBytesMax)
        timers.add({ key: listed, offset, listedUs, dueUs, timeUs, name });
      else {
        this.#leave(listedUs);
        this.#hasLeftOverdue ||= dueUs <= startUs;
        if (listedUs >= secondOf(startUs))
          this.#skipsFromUs = Math.min(this.#skipsFromUs, listedUs);
      }
    }
    if (timers.bytes > 0) memory.used(this, timers.bytes);
    else memory.forget(this);
    // Reads from memory let no other work run.
    if (page.length === PAGE_KEYS) await pause(clock, 0);
  }

  /** Keys that are listed from this time on have no timer, so they are searched again. */
  #leave(listedUs: number): void {
    this.#nextUs = Math.min(this.#nextUs, listedUs);
    this.#crowdedUntilMs = this.#partition.clock.monotonicMs() + CROWDED_MS;
  }

  async #record(): Promise<void> {
    const { clock, hasLevel, raft, replica } = this.#partition;
    if (!hasLevel(LEVELS.keyExpiry)) this.#hasAdvanced = false;
    if (!this.#hasAdvanced || clock.monotonicMs() < this.#recordedMs + RECORD_MS) return;
    this.#checkLed();
    this.#recordedMs = clock.monotonicMs();
    this.#hasAdvanced = false;
    const beforeUs = secondOf(Math.min(this.#horizonUs, this.knownUntilUs, this.timers.listedUs));
    if (beforeUs === (replica.state.deadlines?.beforeUs ?? 0)) return;
    const endOffset = replica.state.nextOffset;
    await raft.propose({ kind: "walked-deadlines", beforeUs, endOffset }, { bytes: 64 });
  }

  #checkLed(): void {
    const { raft } = this.#partition;
    if (!this.#isEnded && raft.isLeaderReady && raft.term === this.term) return;
    throw new ProglogError("NOT_LEADER", "Cannot expire keys: this server is not the leader");
  }
}

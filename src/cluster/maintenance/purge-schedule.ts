/*
 * When a purge replaces the journal's files (ADR 2). That makes the next appends write each byte once more, so it waits for
 * the ordinary reuse of the files until a deadline. Times are multiples of the retention interval, which is one *round*.
 */

import { MIB } from "../../base/units.ts";
import type { NodeContext } from "../context.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";

/** The longest wait of an erasure, and of a removed replica. */
const ERASURE_ROUNDS = 360;
const REMOVAL_ROUNDS = 60;

/** The callers that wait for a busy journal share a purge within this time. */
const HURRIED_ROUNDS = 0.1;

/** A journal that writes so much in a round counts as busy for the following ones. */
const BUSY_BYTES = MIB;
const BUSY_ROUNDS = 6;

const LONG_AGO_MS = Number.NEGATIVE_INFINITY;

type Context = Pick<NodeContext, "clock" | "journal" | "settings">;

export class PurgeSchedule {
  readonly #context: Context;
  /** Since when each replica, and a removed one, may have needed a purge. */
  #pendingMs = new Map<LocalReplica, number>();
  #removedMs: number | undefined;
  /** What was pending before the start may have used up its time. */
  #updatedMs = LONG_AGO_MS;
  #replacedMs = LONG_AGO_MS;
  #busyMs = LONG_AGO_MS;
  #sample = { atMs: LONG_AGO_MS, writtenBytes: 0 };

  constructor(context: Context) {
    this.#context = context;
  }

  /** Call it in every round, with all replicas that need a purge. */
  update(pending: readonly LocalReplica[], hasRemoved: boolean): void {
    const { clock, journal } = this.#context;
    const [nowMs, lastMs] = [clock.monotonicMs(), this.#updatedMs];
    this.#pendingMs = new Map(pending.map((one) => [one, this.#pendingMs.get(one) ?? lastMs]));
    this.#removedMs = hasRemoved ? (this.#removedMs ?? lastMs) : undefined;
    this.#updatedMs = nowMs;
    const writtenBytes = journal.written.bytes;
    if (writtenBytes - this.#sample.writtenBytes >= BUSY_BYTES) this.#busyMs = nowMs;
    if (this.#roundsSince(this.#sample.atMs) >= 1) this.#sample = { atMs: nowMs, writtenBytes };
  }

  isDue(replica: LocalReplica, isHurried: boolean): boolean {
    const sinceReplaced = this.#roundsSince(this.#replacedMs);
    if (isHurried && (this.#isIdle || sinceReplaced >= HURRIED_ROUNDS)) return true;
    // The erasure itself has had most of the topic's `compaction-max-lag`.
    const waitMs = erasureWaitUsOf(replica.machine) / 4 / 1_000;
    const rounds = Math.min(ERASURE_ROUNDS, waitMs / this.#context.settings.retentionIntervalMs);
    if (this.#isIdle && sinceReplaced >= rounds) return true;
    return this.#roundsSince(this.#pendingMs.get(replica) ?? this.#updatedMs) >= rounds;
  }

  get isRemovalDue(): boolean {
    if (this.#removedMs === undefined) return false;
    return this.#isIdle || this.#roundsSince(this.#removedMs) >= REMOVAL_ROUNDS;
  }

  /** A purge has covered what these replicas had erased at that time, and all earlier removals. */
  completed(replicas: Iterable<LocalReplica>, atMs: number): void {
    for (const replica of replicas) this.#pendingMs.set(replica, atMs);
    this.#removedMs = atMs;
  }

  replaced(): void {
    this.#replacedMs = this.#context.clock.monotonicMs();
  }

  get #isIdle(): boolean {
    return this.#roundsSince(this.#busyMs) >= BUSY_ROUNDS;
  }

  #roundsSince(timeMs: number): number {
    const { clock, settings } = this.#context;
    return (clock.monotonicMs() - timeMs) / settings.retentionIntervalMs;
  }
}

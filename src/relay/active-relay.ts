/*
 * The loop of the relay that holds the lock (ADR 102). Each round reads a page, appends one batch for each partition, and
 * writes the outcomes to the table.
 *
 *     ready ──read──▶ in a batch ──acknowledged──▶ deleted
 *      ▲ ▲                │ │
 *      │ └──unconfirmed───┘ │ refused, delayed too long, behind a held row of its key, or far behind an unfinished batch
 *      │                    ▼
 *      └────retry pass──── held
 *
 * Unconfirmed rows are not held. They stay at the front of the table, so that this relay or its successor repeats them
 * before later rows can evict their IDs.
 */
import { setMaxListeners } from "node:events";
import { Backoff } from "../base/backoff.ts";
import type { Clock } from "../base/environment.ts";
import { waitFor } from "../base/wait.ts";
import { WEB_RANDOM } from "../client-core/random.ts";
import { Appender, type Destination, type Outage } from "./appender.ts";
import { DelayLimits } from "./delay-limits.ts";
import { type Outbox, PAGE_BYTES, PAGE_ROWS, type Row, type RowIdentity } from "./outbox.ts";
import { Outcomes } from "./outcomes.ts";
import { problemOf } from "./records.ts";
import type { RelayServer } from "./relay-server.ts";
import { RetryPass } from "./retry-pass.ts";

/** The longest wait between two statements. A batch that takes longer continues beside the next rounds. */
export const WAIT_MS_MAX = 1_000;

/** No page is read while the unfinished batches exceed one of these. */
const UNFINISHED_ROWS_MAX = 100 * PAGE_ROWS;
const UNFINISHED_BYTES_MAX = 16 * PAGE_BYTES;

/** No page is read while more rows are locked, because a successor would repeat them and needs their IDs. */
const LOCKED_ROWS_MAX = 2 * PAGE_ROWS;

/**
 * An unfinished batch keeps this many rows of its partition from being held. They include the last batch of an earlier
 * relay, which this one may read in several pages.
 */
const RESERVED_ROWS = 2 * PAGE_ROWS;

export interface RelayOptions {
  readonly server: RelayServer;
  readonly clock: Clock;
  readonly pollMs: number;
  readonly timeoutMs: number;
  readonly stop: AbortSignal;
  say(message: string): void;
}

interface Batch {
  readonly to: Destination;
  /** Its own rows and those that it reserves. They are not read until it has finished. */
  readonly rows: RowIdentity[];
  readonly outcomes: Outcomes;
  /** The size of the contents that it still retains. */
  bytes: number;
  /** Later rows were held because it was unfinished. */
  hasHeldRows: boolean;
  isFinished: boolean;
}

export class ActiveRelay {
  readonly #outbox: Outbox;
  readonly #options: RelayOptions;
  readonly #appender: Appender;
  readonly #retries: RetryPass;
  /** Aborted when the loop ends, or with an error that must end it. */
  readonly #ended = new AbortController();
  /** By partition. A batch is removed only between rounds, because a page lacks its rows and must not overtake them. */
  readonly #batches = new Map<string, Batch>();
  /** The partitions whose last attempt failed. */
  readonly #outages = new Map<string, Backoff>();
  #failingSinceMs: number | undefined;

  constructor(outbox: Outbox, options: RelayOptions) {
    const { signal } = this.#ended;
    setMaxListeners(0, signal);
    this.#outbox = outbox;
    this.#options = options;
    const { server, clock, timeoutMs, say } = options;
    const delays = new DelayLimits(clock, say);
    this.#appender = new Appender(server, outbox, delays, { timeoutMs, signal });
    this.#retries = new RetryPass(outbox, clock, delays);
  }

  /** Since when appends have failed without any that succeeded. Undefined if they have not. */
  get failingSinceMs(): number | undefined {
    return this.#failingSinceMs;
  }

  /** Runs one round. @returns the number of rows that were appended @throws {DatabaseError} */
  async step(): Promise<number> {
    await this.#round();
    this.#ended.signal.throwIfAborted();
    const count = await this.#settle();
    if (count > 0) this.#failingSinceMs = undefined;
    return count;
  }

  /** Cancels the unfinished batches, which the next relay repeats. */
  close(): void {
    this.#ended.abort();
  }

  async #round(): Promise<void> {
    const { clock, pollMs, stop } = this.#options;
    const unfinished = [...this.#batches.values()];
    const ids = unfinished.flatMap(({ rows }) => rows.map(({ id }) => id));
    if (ids.length > UNFINISHED_ROWS_MAX || totalBytes(unfinished) > UNFINISHED_BYTES_MAX) {
      return await this.#pause();
    }
    if (this.#outbox.lockedCount > LOCKED_ROWS_MAX) return await this.#pause();
    const startMs = clock.monotonicMs();
    const page = await this.#outbox.read(ids);
    // Dead rows make an empty read slow, and polling must not then occupy a core of the database.
    const idleMs = Math.min(Math.max(pollMs, 2 * (clock.monotonicMs() - startMs)), WAIT_MS_MAX);
    if (page.length === 0 && unfinished.length === 0) this.#failingSinceMs = undefined;
    // If no partition can be served, holding rows would only load the database.
    const isStalled = page.length > 0 && unfinished.length > 0;
    if (isStalled && !(await this.#appender.isServing(WAIT_MS_MAX))) return await this.#pause();
    if (page.length > 0) await this.#dispatch(page, ids.length < UNFINISHED_ROWS_MAX / 2);
    else if (!this.#retries.isRunning) await waitFor(clock, idleMs, stop);
    // Released rows precede new ones, which therefore get the next round to themselves.
    for (const { to, outcomes } of this.#batches.values()) {
      if (outcomes.hasRefusedAgain && !this.#outages.has(to.name)) return this.#retries.slowDown();
    }
    const pageRows = totalBytes(page) < PAGE_BYTES ? PAGE_ROWS : page.length;
    await this.#retries.step(Math.ceil(pageRows / 2));
  }

  /** Waits, and keeps the session from timing out. */
  async #pause(): Promise<void> {
    await this.#outbox.confirmLock();
    await waitFor(this.#options.clock, WAIT_MS_MAX, this.#options.stop);
  }

  async #dispatch(page: readonly Row[], mayReserve: boolean): Promise<void> {
    const unsent = new Outcomes();
    const groups = new Map<string, { to: Destination; rows: Row[] }>();
    for (const row of page) {
      const to = this.#route(row, unsent, mayReserve);
      if (to === undefined) continue;
      const group = groups.get(to.name) ?? { to, rows: [] };
      groups.set(to.name, group);
      group.rows.push(row);
    }
    await this.#outbox.mark(unsent.held, { held: true });
    const started = [...groups.values()].map(({ to, rows }) => this.#start(to, rows));
    await waitFor(this.#options.clock, WAIT_MS_MAX, Promise.all(started));
  }

  /** @returns undefined if it has held or reserved the row instead */
  #route(row: Row, unsent: Outcomes, mayReserve: boolean): Destination | undefined {
    if (unsent.holdIfBlocked(row)) return undefined;
    const problem = problemOf(row);
    if (problem !== undefined) {
      unsent.hold(row, problem);
      if (row.error === null) this.#reportRefusal(row.id, problem);
      return undefined;
    }
    const to = this.#appender.destinationOf(row);
    const earlier = this.#batchBefore(to);
    if (earlier === undefined) return to;
    if (mayReserve && earlier.rows.length < RESERVED_ROWS) {
      earlier.rows.push({ id: row.id, recordId: row.recordId });
      return undefined;
    }
    earlier.hasHeldRows = true;
    unsent.hold(row, `Waiting for an earlier append to ${earlier.to.name}`);
    return undefined;
  }

  /** After the partitions of a topic have changed, any of its older batches can have rows of the same key. */
  #batchBefore({ name, topic, layout }: Destination): Batch | undefined {
    for (const batch of this.#batches.values()) {
      const { to } = batch;
      const isOutdated = to.topic === topic && to.layout?.topicId !== layout?.topicId;
      if (to.name === name || isOutdated) return batch;
    }
    return undefined;
  }

  /** @returns what the round waits for. A new outage is often a short election, so that includes its end */
  #start(to: Destination, rows: readonly Row[]): Promise<unknown> {
    const batch: Batch = {
      to,
      rows: rows.map(({ id, recordId }) => ({ id, recordId })),
      outcomes: new Outcomes(),
      bytes: totalBytes(rows),
      hasHeldRows: false,
      isFinished: false,
    };
    this.#batches.set(to.name, batch);
    const attempt = this.#appender.append(to, rows, batch.outcomes);
    const finished = this.#finish(batch, attempt).catch((error) => this.#ended.abort(error));
    return this.#outages.has(to.name) ? attempt : finished;
  }

  /** After a failed attempt, waits until another one may succeed. */
  async #finish(batch: Batch, attempt: Promise<Outage | undefined>): Promise<void> {
    const { clock, say } = this.#options;
    const { name } = batch.to;
    const { signal } = this.#ended;
    let failure = await attempt;
    batch.bytes = 0;
    // The later attempts have no rows, so they do not tell what has become of these.
    const status = failure?.isUnconfirmed
      ? "is unconfirmed, and will be retried"
      : "will be retried";
    const isRestored = failure === undefined && this.#outages.delete(name);
    if (isRestored) say(`The outage of ${name} has ended`);
    while (failure !== undefined && !signal.aborted) {
      this.#failingSinceMs ??= clock.monotonicMs();
      if (!this.#outages.has(name)) say(`Cannot append to ${name}: ${failure.message}; retrying`);
      const backoff = this.#outages.get(name) ?? new Backoff(WEB_RANDOM);
      this.#outages.set(name, backoff);
      const error = `The append ${status}: ${failure.message}`;
      const rows = batch.rows.map((row) => ({ ...row, error }));
      await this.#outbox.mark(rows, { held: false });
      await waitFor(clock, backoff.nextDelayMs(), signal);
      signal.throwIfAborted();
      // The rows are read again, because an operator may have corrected or deleted them.
      if (failure.isPermanent) break;
      failure = await this.#appender.append(batch.to, [], batch.outcomes);
    }
    batch.isFinished = true;
  }

  /** Writes the outcomes of the finished batches. @returns the number of appended rows */
  async #settle(): Promise<number> {
    const finished = [...this.#batches.values()].filter(({ isFinished }) => isFinished);
    const held = finished.flatMap(({ outcomes }) => outcomes.held);
    const appended = finished.flatMap(({ outcomes }) => outcomes.appended);
    await this.#outbox.retryLockedRows();
    await this.#outbox.delete(appended);
    await this.#outbox.mark(held, { held: true });
    for (const { to, outcomes, hasHeldRows } of finished) {
      this.#batches.delete(to.name);
      const hasCaughtUp = hasHeldRows && !this.#outages.has(to.name);
      if (outcomes.hasRecovered || hasCaughtUp) this.#retries.request();
      // One row stands for the batch, because a missing topic fails all of them.
      const [failed] = outcomes.newlyFailed;
      if (failed?.error) this.#reportRefusal(failed.id, failed.error);
    }
    return appended.length;
  }

  #reportRefusal(id: string, error: string): void {
    this.#options.say(
      `Row ${id} stays in the table, and holds back its key once it is due: ${error}`,
    );
  }
}

function totalBytes(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}

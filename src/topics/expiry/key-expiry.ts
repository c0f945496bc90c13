// biome-ignore-all lint/style/noNonNullAssertion: hot loops use indexes that are within bounds
/* A key has expired when its tombstone is in the log. A call that touches an overdue key waits here for that (ADR 108). */

import type { Abortable } from "../../base/abortable.ts";
import { bytesEqual, type RecordSpans } from "../../base/bytes.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { pause } from "../../base/pause.ts";
import { waitFor } from "../../base/wait.ts";
import { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { recordsOfKey, recordsOfPrefix } from "../keys/key-format.ts";
import { ALWAYS_WAIT, UNKNOWN } from "../keys/key-query.ts";
import { NEVER } from "../records/deadlines.ts";
import { findKey, type RecordKey } from "../records/key-hash.ts";
import { nameOfStateKey, stateKeyOf } from "../records/stream-keys.ts";
import { firstTimedOf, hasStreams, mayHaveDeadlines } from "../state/deadlines.ts";
import { DeadlineWalk } from "./deadline-walk.ts";
import { type ExpiringPartition, PAGE_KEYS, type PassedLog, type TouchedKeys } from "./host.ts";
import type { Candidate } from "./latest-deadlines.ts";

/** The pause before a follower asks the leader again. */
const ASK_AGAIN_MS = 50;

/** Shared by all calls, which are synchronous. */
const key: RecordKey = { start: 0, end: 0, isDeletion: false };

/** The expiry of one partition's keys. */
export class KeyExpiry {
  readonly #partition: ExpiringPartition;
  #walk: DeadlineWalk | undefined;
  #advancing: Promise<void> | undefined;
  /** An offset as of which a leader has found no deadline at all. */
  #untimedEnd = -1;

  constructor(partition: ExpiringPartition) {
    this.#partition = partition;
  }

  /** How far the leader is behind the deadlines. It is 0 on a follower. */
  get lagUs(): number {
    return Math.max(0, this.#partition.clock.wallUs() - (this.#walk?.dueSinceUs ?? NEVER));
  }

  /**
   * Begins to expire the keys that are due, if this server leads the partition.
   * @returns undefined if there is nothing to do, or if that work is running already
   */
  advance(): Promise<void> | undefined {
    const walk = this.#currentWalk();
    if (this.#advancing !== undefined || !walk?.hasWork) return undefined;
    this.#advancing = walk.advance().finally(() => {
      this.#advancing = undefined;
    });
    return this.#advancing;
  }

  /** Frees what this server has kept as the leader. */
  stop(): void {
    this.#walk?.end();
    this.#walk = undefined;
    this.#partition.replica.onAppended = undefined;
  }

  /**
   * Waits until this replica has the tombstones of those of the keys that are overdue. On a follower, it must follow a
   * linearizable read, and only the leader's clock counts.
   * @returns undefined if none can be overdue
   * @throws the caller's reason; the errors of an append, such as DISK_FULL
   */
  pass(touched: TouchedKeys, caller?: Abortable): Promise<void> | undefined {
    if (!mayHaveDeadlines(this.#partition.replica.state)) return undefined;
    const walk = this.#currentWalk();
    if (walk === undefined)
      return this.#isUntimed ? undefined : this.#passElsewhere(touched, caller);
    const nowUs = this.#partition.clock.wallUs();
    if (nowUs < walk.knownUntilUs && nowUs < walk.timers.dueUs) return undefined;
    if (touched.isPrefix) return noneWritten(this.#expireUnder(walk, touched.keys, nowUs, caller));
    const keys = touched.keys.filter((one) => this.#mayBeDue(walk, one, 0, one.length, nowUs));
    return keys.length === 0 ? undefined : noneWritten(this.#expire(walk, keys, caller));
  }

  /** {@link pass} on the leader, for a follower. */
  async passForFollower(touched: TouchedKeys, caller: Abortable): Promise<PassedLog> {
    await this.pass(touched, caller);
    const walk = this.#currentWalk();
    const isUntimed = walk?.knownUntilUs === NEVER && walk.timers.dueUs === NEVER;
    return { endOffset: this.#partition.replica.state.nextOffset, isUntimed };
  }

  /** Hot. As {@link pass}, for the keys of a batch and of its condition. It does nothing unless this server is the leader. */
  passBatch(
    records: RecordSpans,
    watched: readonly Uint8Array[] = [],
    caller?: Abortable,
  ): Promise<void> | undefined {
    const { clock } = this.#partition;
    const walk = this.#currentWalk();
    if (walk === undefined) return undefined;
    const nowUs = clock.wallUs();
    if (nowUs < walk.knownUntilUs && nowUs < walk.timers.dueUs) return undefined;
    const keys = watched.filter((one) => this.#mayBeDue(walk, one, 0, one.length, nowUs));
    const { bytes, starts, ends, count } = records;
    for (let at = 0; at < count; at += 1) {
      const hasKey = findKey(bytes, starts[at]!, ends[at]!, key);
      if (hasKey && this.#mayBeDue(walk, bytes, key.start, key.end, nowUs))
        keys.push(bytes.subarray(key.start, key.end));
    }
    return keys.length === 0 ? undefined : noneWritten(this.#expire(walk, keys, caller));
  }

  #mayBeDue(walk: DeadlineWalk, bytes: Uint8Array, start: number, end: number, nowUs: number) {
    return nowUs >= walk.knownUntilUs || walk.timers.mayBeDue(bytes, start, end, nowUs);
  }

  #currentWalk(): DeadlineWalk | undefined {
    const { raft, replica } = this.#partition;
    const isLed = raft.isLeaderReady && !replica.state.isRestoring;
    if (isLed && this.#walk?.term === raft.term) return this.#walk;
    if (this.#walk !== undefined) this.stop();
    if (!isLed || !mayHaveDeadlines(replica.state)) return undefined;
    const walk = new DeadlineWalk(this.#partition);
    this.#walk = walk;
    replica.onAppended = (part) => walk.appended(part, part.firstOffset, part.appendTimeUs);
    return walk;
  }

  /** The state does not say whether streams expire. The leader's word holds until a stream's state or a `ttl` follows it. */
  get #isUntimed(): boolean {
    const { deadlines, nextOffset, streamRecords } = this.#partition.replica.state;
    if (deadlines?.firstOffset !== undefined) return false;
    return streamRecords.end <= this.#untimedEnd && this.#untimedEnd <= nextOffset;
  }

  async #passElsewhere(touched: TouchedKeys, caller: Abortable | undefined): Promise<void> {
    const { clock, hasLevel, host, raft, replica } = this.#partition;
    // The leader may be of the previous release.
    if (!hasLevel(LEVELS.keyExpiry)) return;
    const knownEnd = replica.state.nextOffset;
    while (!replica.state.isRestoring) {
      if (raft.isLeaderReady) return await this.pass(touched, caller);
      // A former leader may not know of the records that this replica has.
      const { endOffset: end = -1, isUntimed } = (await host.askLeader(touched)) ?? {};
      if (isUntimed) this.#untimedEnd = Math.max(this.#untimedEnd, end);
      if (end >= knownEnd && end <= replica.state.nextOffset) return;
      if (end < knownEnd) await waitFor(clock, ASK_AGAIN_MS, caller);
      await raft.readIndex(caller);
      if (end >= knownEnd) return;
    }
  }

  /** A key may also be the name of an HTTP stream, or its state. */
  async #expire(walk: DeadlineWalk, keys: readonly Uint8Array[], caller: Abortable | undefined) {
    const mayBeStreams = hasStreams(this.#partition.replica.state);
    for (let at = 0; at < keys.length; at += PAGE_KEYS) {
      const page = keys.slice(at, at + PAGE_KEYS);
      const states = mayBeStreams ? page.filter((one) => !nameOfStateKey(one)).map(stateKeyOf) : [];
      const candidates = [...page, ...states].map((one) => ({ key: recordsOfKey(one) }));
      await walk.writer.settle(candidates, { caller });
    }
  }

  /** While the walk is behind, this checks every key under the prefixes, but stops as soon as the walk has caught up. */
  async #expireUnder(
    walk: DeadlineWalk,
    prefixes: readonly Uint8Array[],
    nowUs: number,
    caller: Abortable | undefined,
  ): Promise<void> {
    const { clock, host, replica } = this.#partition;
    const { keys, state } = replica;
    const all = hasStreams(state) ? [...prefixes, ...prefixes.map(stateKeyOf)] : prefixes;
    for (const range of all.map(recordsOfPrefix)) {
      // The prefix itself may be a key.
      let page = [new KeyRange(range.bytes)];
      while (page.length > 0 && nowUs >= walk.knownUntilUs) {
        const candidates: Candidate[] = page.map((one) => ({ key: one }));
        await walk.writer.settle(candidates, { caller });
        if (page.length === PAGE_KEYS) await pause(clock, 0);
        const offsets = { from: firstTimedOf(state), before: state.nextOffset };
        const next = await keys.keysAfter(range, page.at(-1)!, PAGE_KEYS, offsets, ALWAYS_WAIT);
        page = next === UNKNOWN ? [] : next;
      }
    }
    const due = walk.timers
      .dueAt(nowUs, host.doubtOf)
      .filter(({ name }) => prefixes.some((prefix) => mayBeginWith(name, prefix)));
    for (let at = 0; at < due.length; at += PAGE_KEYS)
      await walk.writer.settle(due.slice(at, at + PAGE_KEYS), { caller });
  }
}

/** The name of a timer may lack the end of a long key. */
function mayBeginWith(name: Uint8Array, prefix: Uint8Array): boolean {
  return bytesEqual(name.subarray(0, prefix.length), prefix.subarray(0, name.length));
}

/** The tombstones are not the caller's writes, so their outcome must not look like that of its call. */
export function noneWritten(expiring: Promise<void>): Promise<void> {
  return expiring.catch((thrown: unknown) => {
    throw thrown instanceof ProglogError ? withOutcome(thrown, "none") : thrown;
  });
}

import type { Abortable } from "../../base/abortable.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { INDEXED_KEY_BYTES_MAX, stemOf } from "../keys/key-format.ts";
import { CAUSE_EXPIRY } from "../records/deletion-cause.ts";
import type { RecordFields } from "../records/record.ts";
import { timerValueOf } from "../records/stream-expiry.ts";
import { DELETED_LABEL, stateKeyOf, timerKeyOf } from "../records/stream-keys.ts";
import { type ExpiringPartition, isOver } from "./host.ts";
import {
  type Candidate,
  type Expiring,
  LatestDeadlines,
  UNDECIDED,
  type Verdict,
} from "./latest-deadlines.ts";

/** The attempts for a single key whose condition fails although it stays overdue. */
const ATTEMPTS_MAX = 8;

/** A key that is not due yet, or that is {@link UNDECIDED}. */
export interface Remaining<C extends Candidate> {
  readonly candidate: C;
  /** It has only the first bytes of a long key. */
  readonly expiring: Expiring | undefined;
}

interface Settling {
  /** If it is set, a stream that lives on until then gets a timer record, which lists its new deadline. */
  readonly horizonUs?: number;
  /** An existing timer record is appended again, because a key file of 0.22.0 does not list it. */
  readonly isFirst?: boolean;
  readonly caller?: Abortable | undefined;
}

/** Appends the tombstones of the keys that are due, in one term of a leader. */
export class TombstoneWriter {
  readonly #partition: ExpiringPartition;
  /** When the term began for it. */
  readonly sinceUs: number;

  constructor(partition: ExpiringPartition) {
    this.#partition = partition;
    this.sinceUs = partition.clock.wallUs();
  }

  /**
   * Resolves when the candidates that are due have their tombstones.
   * @returns the others that may still expire
   * @throws as `Partition.produce`; the caller's reason
   */
  async settle<C extends Candidate>(
    candidates: readonly C[],
    options: Settling = {},
    attempt = 1,
  ): Promise<Remaining<C>[]> {
    if (options.caller?.reason !== undefined) throw options.caller.reason;
    if (candidates.length === 0) return [];
    const look = new LatestDeadlines(this.#partition.replica);
    const verdicts = await look.of(candidates);
    if (verdicts !== undefined) {
      const plan = await this.#plan(look, candidates, verdicts, options);
      const unchanged = { since: look.since, keys: plan.keys };
      if (plan.records.length === 0 || (await this.#partition.append(plan.records, unchanged))) {
        this.#partition.expired(plan.expired.size);
        return plan.remaining;
      }
    }
    if (candidates.length === 1) {
      if (attempt < ATTEMPTS_MAX) return await this.settle(candidates, options, attempt + 1);
      const message =
        "Cannot expire a key yet: too many records were appended meanwhile; try again";
      throw new ProglogError("RATE_LIMITED", message);
    }
    // Then one renewal or one long key holds up fewer others.
    const half = candidates.length >>> 1;
    const first = await this.settle(candidates.slice(0, half), options);
    return [...first, ...(await this.settle(candidates.slice(half), options))];
  }

  async #plan<C extends Candidate>(
    look: LatestDeadlines,
    candidates: readonly C[],
    verdicts: readonly Verdict[],
    { horizonUs, isFirst }: Settling,
  ) {
    const { clock, hasLevel, host, partitionIds } = this.#partition;
    const [nowUs, doubt] = [clock.wallUs(), host.doubtOf()];
    const cause = hasLevel(LEVELS.keyExpiry) ? CAUSE_EXPIRY : undefined;
    const [records, keys]: [RecordFields[], Uint8Array[]] = [[], []];
    const remaining: Remaining<C>[] = [];
    /** The offsets of the records and states. Several candidates may lead to one. */
    const expired = new Set<number>();
    const renewed: Expiring[] = [];
    const remove = (key: Uint8Array, label?: string) => {
      records.push({ key, label, isTombstone: true, cause });
      keys.push(key);
    };
    for (const [at, verdict] of verdicts.entries()) {
      const candidate = elementAt(candidates, at);
      if (verdict === UNDECIDED) {
        remaining.push({ candidate, expiring: undefined });
        continue;
      }
      const isTimer = look.timers.has(candidate);
      const { stream, deadlineUs = 0, timeUs = 0 } = verdict ?? {};
      // A restore or an import must not remove the streams whose time has passed in the archive.
      const isSpared =
        stream && partitionIds.every((id) => id !== stream.topicId) && deadlineUs <= this.sinceUs;
      if (verdict === undefined || isSpared) {
        if (isTimer) remove(stemOf(candidate.key), DELETED_LABEL);
        continue;
      }
      if (isOver(timeUs, deadlineUs, nowUs, doubt)) {
        const offset = stream?.stateOffset ?? verdict.offset;
        if (isTimer) remove(stemOf(candidate.key), DELETED_LABEL);
        if (expired.has(offset)) continue;
        expired.add(offset);
        if (stream) remove(stateKeyOf(verdict.key), DELETED_LABEL);
        remove(verdict.key, stream && DELETED_LABEL);
      } else if (stream && horizonUs !== undefined && deadlineUs >= horizonUs) {
        if (isTimer) records.push(timerOf(verdict));
        else renewed.push(verdict);
      } else {
        const key = verdict.key.slice(0, INDEXED_KEY_BYTES_MAX);
        remaining.push({ candidate, expiring: { ...verdict, key } });
      }
    }
    const timers = renewed.map(timerOf);
    const mayExist = timers.length > 0 && !isFirst;
    const exist = mayExist ? await look.exist(timers.map(({ key }) => key)) : [];
    records.push(...timers.filter((_, at) => !exist[at]));
    return { records, keys, expired, remaining };
  }
}

function timerOf({ stream, deadlineUs }: Expiring) {
  return { key: timerKeyOf(stream?.stateOffset ?? 0), value: timerValueOf(deadlineUs) };
}

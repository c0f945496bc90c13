import type { Abortable } from "../../base/abortable.ts";
import { elementAt, ProglogError } from "../../base/errors.ts";
import { LEVELS } from "../../base/features.ts";
import { stemOf } from "../keys/key-format.ts";
import { CAUSE_EXPIRY } from "../records/deletion-cause.ts";
import type { RecordFields } from "../records/record.ts";
import { timerValueOf } from "../records/stream-expiry.ts";
import { DELETED_LABEL, stateKeyOf, timerKeyOf } from "../records/stream-keys.ts";
import type { ExpiringPartition } from "./host.ts";
import { type Candidate, type Expiring, LatestDeadlines, UNDECIDED } from "./latest-deadlines.ts";

/** The attempts for a single key whose condition fails although it stays overdue. */
const ATTEMPTS_MAX = 8;

/** A key that is not due yet, or that is {@link UNDECIDED}. */
export interface Remaining<C extends Candidate> {
  readonly candidate: C;
  readonly expiring: Expiring | undefined;
  /** When it is due by the wall clock. */
  readonly dueUs: number;
}

interface Settling {
  /** If it is set, a stream that lives on until then gets a timer record, which lists its new deadline. */
  readonly horizonUs?: number;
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
    const { records, keys, expired, remaining } = await this.#plan(look, candidates, options);
    const unchanged = { since: look.since, keys };
    if (records.length === 0 || (await this.#partition.append(records, unchanged))) {
      this.#partition.expired(expired.size);
      return remaining;
    }
    if (candidates.length === 1) {
      if (attempt < ATTEMPTS_MAX) return await this.settle(candidates, options, attempt + 1);
      const message =
        "Cannot expire a key yet: too many records were appended meanwhile; try again";
      throw new ProglogError("RATE_LIMITED", message);
    }
    // One renewal must not hold up the other keys again.
    const half = candidates.length >>> 1;
    const first = await this.settle(candidates.slice(0, half), options);
    return [...first, ...(await this.settle(candidates.slice(half), options))];
  }

  async #plan<C extends Candidate>(
    look: LatestDeadlines,
    candidates: readonly C[],
    { horizonUs }: Settling,
  ) {
    const { clock, hasLevel, host, topicId } = this.#partition;
    const verdicts = await look.of(candidates);
    const [nowUs, doubtUsOf] = [clock.wallUs(), host.doubtOf()];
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
        remaining.push({ candidate, expiring: undefined, dueUs: nowUs });
        continue;
      }
      const timerKey = stemOf(candidate.key);
      const isTimer = look.timers.has(candidate);
      const { stream, deadlineUs = 0, timeUs = 0 } = verdict ?? {};
      // A restore or an import must not remove the streams whose time has passed in the archive.
      const isSpared = stream && stream.topicId !== topicId && deadlineUs <= this.sinceUs;
      if (verdict === undefined || isSpared) {
        if (isTimer) remove(timerKey, DELETED_LABEL);
        continue;
      }
      const dueUs = deadlineUs + doubtUsOf(timeUs, (deadlineUs - timeUs) / 1_000);
      if (dueUs <= nowUs) {
        const offset = stream?.stateOffset ?? verdict.offset;
        if (isTimer) remove(timerKey, DELETED_LABEL);
        if (expired.has(offset)) continue;
        expired.add(offset);
        if (stream) remove(stateKeyOf(verdict.key), DELETED_LABEL);
        remove(verdict.key, stream && DELETED_LABEL);
      } else if (stream && horizonUs !== undefined && deadlineUs >= horizonUs) {
        if (isTimer) records.push(timerOf(verdict));
        else renewed.push(verdict);
      } else remaining.push({ candidate, expiring: verdict, dueUs });
    }
    const timers = renewed.map(timerOf);
    const exist = timers.length === 0 ? [] : await look.exist(timers.map(({ key }) => key));
    records.push(...timers.filter((_, at) => !exist[at]));
    return { records, keys, expired, remaining };
  }
}

function timerOf({ stream, deadlineUs }: Expiring) {
  return { key: timerKeyOf(stream?.stateOffset ?? 0), value: timerValueOf(deadlineUs) };
}

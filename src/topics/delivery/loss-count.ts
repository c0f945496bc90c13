/*
 * Counts the undelivered records that a trim takes from consumer groups. The replicated state knows only where the passed
 * records of a lane begin, so the leader counts them in the log, and proposes the result with the trim.
 *
 * The groups continue meanwhile. Each delivery that precedes the trim is subtracted, even if it has no effect, so a race
 * can only lower the result.
 */
import type { Abortable } from "../../base/abortable.ts";
import { pause } from "../../base/pause.ts";
import { waitFor } from "../../base/wait.ts";
import type { DeliverCommand } from "../groups/commands.ts";
import { isUndelivered } from "../groups/jobs/progress.ts";
import { keysBehindOf } from "../groups/lag.ts";
import { IN_FLIGHT } from "../groups/open-record.ts";
import type { PassedRange } from "../groups/passed-tally.ts";
import type { GroupState } from "../groups/state.ts";
import type { LedGroups } from "./led-groups.ts";
import { countLetters } from "./moves.ts";
import { countOwnJobs } from "./own-job-counter.ts";
import { countPassed } from "./passed-counter.ts";
import { findTombstonesBelow } from "./skipped-tombstones.ts";

/** A trim frees the disk and removes corrupt records, so it waits no longer than this for the log. */
const READ_MS_MAX = 1_000;

interface Loss {
  readonly group: string;
  readonly count: number;
  /** `GroupState.overtaken` with these records. Trims that overlap would add the same ones twice, but agree on a total. */
  readonly total: number;
}

/** One consumer group's undelivered records below the trim, as of the start of the count. */
interface Tally extends Pick<GroupState, "overtaken" | "seekCount"> {
  readonly state: GroupState;
  readonly range: PassedRange;
  /** The consumer group's position. */
  readonly position: number;
  /** The passed records that do not fit between the trim and the position. It is used if the range cannot be read. */
  readonly passedMin: number;
  passedCount: number;
  isRead: boolean;
  /** It includes skipped tombstones, and is undefined without a delivery. */
  deliveredCount?: number;
}

export class LossCount {
  readonly #groups: LedGroups;
  readonly #beforeOffset: number;
  readonly #term: number;
  readonly #tallies = new Map<string, Tally>();
  readonly #unwatch: () => void;
  #hasEnded = false;

  /** The caller must call {@link end}. @param spared the names of consumer groups that lose nothing undelivered */
  constructor(groups: LedGroups, beforeOffset: number, spared: readonly string[] = []) {
    this.#groups = groups;
    this.#beforeOffset = beforeOffset;
    this.#term = groups.leaderClock.term;
    const topic = groups.replica.state;
    for (const { name, state } of groups.isLed ? groups.table.all() : []) {
      if (spared.includes(name)) continue;
      const { overtaken, passed, position, seekCount } = state;
      const range = passed.rangeBelow(Math.min(position, beforeOffset));
      if (range.startOffset >= beforeOffset) continue;
      const distance = topic.countDeliverable(position) - topic.countDeliverable(beforeOffset);
      this.#tallies.set(name, {
        state,
        overtaken,
        seekCount,
        range,
        position,
        passedMin: (passed.count ?? 0) + Math.min(0, distance),
        passedCount: 0,
        isRead: range.startOffset === range.endOffset,
      });
    }
    this.#unwatch = groups.watchDeliveries((command) => this.#subtract(command));
  }

  get needsRead(): boolean {
    return [...this.#tallies.values()].some(
      ({ isRead, position, state }) =>
        !isRead ||
        this.#groups.replica.state.ownJobs?.covers(position, this.#endOffset) === false ||
        state.tombstones?.covers(state.position, this.#endOffset) === false,
    );
  }

  get #endOffset(): number {
    return Math.min(this.#beforeOffset, this.#groups.replica.state.stableOffset);
  }

  /** Never rejects. */
  async read(caller: Abortable | undefined): Promise<void> {
    await waitFor(this.#groups.clock, READ_MS_MAX, this.#readAll(), caller);
  }

  /** Returns the losses that the replicas cannot count themselves. They are valid for a trim that is proposed at once. */
  end(): Loss[] {
    this.#hasEnded = true;
    this.#unwatch();
    if (this.#groups.leaderClock.term !== this.#term) return [];
    return [...this.#tallies].flatMap(([group, tally]) => {
      const { state, deliveredCount, isRead } = tally;
      if (!this.#groups.isCurrent(group, state) || state.seekCount !== tally.seekCount) return [];
      const hasGaps = state.position < (this.#groups.replica.state.ownJobs?.end ?? 0);
      const isExact = deliveredCount === undefined && this.#countSkipped(state) === 0 && !hasGaps;
      if (!state.lanes.hasPassed && isExact) return [];
      const passedCount = Math.max(tally.passedCount, isRead ? 0 : tally.passedMin);
      if (!isRead && passedCount < keysBehindOf(state)) return [];
      const count = this.#countUndelivered(tally, passedCount);
      return { group, count, total: tally.overtaken + count };
    });
  }

  /** Counts all jobs that a trim would take from the consumer groups now. Running jobs can still finish. */
  countJobs(): number {
    const before = this.#beforeOffset;
    let delayedCount = 0;
    for (const { offset } of this.#groups.replica.state.delays.waiting) {
      if (offset >= before) break;
      delayedCount += 1;
    }
    let count = 0;
    for (const tally of this.#tallies.values())
      count += this.#countUndelivered(tally, tally.passedCount);
    for (const { state } of this.#groups.table.all()) {
      count += delayedCount + countLetters(state, "dead", before);
      count += countLetters(state, "retried", before);
      for (const { offset, status } of state.keptRecords())
        if (offset < before && status !== IN_FLIGHT) count += 1;
    }
    return count;
  }

  #countUndelivered({ state, position, deliveredCount = 0 }: Tally, passedCount: number): number {
    const topic = this.#groups.replica.state;
    const distance = topic.countDeliverable(position) - topic.countDeliverable(this.#beforeOffset);
    const newCount = Math.max(0, distance);
    return Math.max(0, passedCount + newCount - deliveredCount - this.#countSkipped(state));
  }

  #countSkipped({ tombstones, position }: GroupState): number {
    return tombstones?.offsets.countBetween(position, this.#beforeOffset) ?? 0;
  }

  async #readAll(): Promise<void> {
    const groups = this.#groups;
    await countOwnJobs(groups, () => this.#hasEnded).catch((error) => groups.attemptFailed(error));
    for (const [name, tally] of this.#tallies) {
      if (this.#hasEnded) return;
      await this.#read(name, tally).catch((error) => this.#groups.attemptFailed(error));
    }
  }

  async #read(name: string, tally: Tally): Promise<void> {
    const { clock, reader } = this.#groups;
    for await (const { count, shouldPause } of countPassed(reader, tally.state, tally.range)) {
      tally.passedCount += count;
      if (shouldPause) await pause(clock, 0);
      if (this.#hasEnded) return;
    }
    tally.isRead = true;
    const group = this.#groups.table.get(name);
    if (group !== undefined)
      await findTombstonesBelow(this.#groups, group, this.#beforeOffset, () => this.#hasEnded);
  }

  #subtract({ group, recipients, skippedCount = 0 }: DeliverCommand): void {
    const tally = this.#tallies.get(group);
    if (tally === undefined) return;
    const isBelow = (offset: number) => offset < this.#beforeOffset;
    let count = (tally.deliveredCount ?? 0) + skippedCount;
    for (const { picks, singles } of recipients) {
      count += singles?.offsets.filter(isBelow).length ?? 0;
      for (const { lane, run } of picks)
        count += run.filter((one) => isBelow(one) && isUndelivered(tally.state, one, lane)).length;
    }
    tally.deliveredCount = count;
  }
}

import { pause } from "../../base/pause.ts";
import { oldestOpenOf } from "../groups/lag.ts";
import type { PassedRange } from "../groups/passed-tally.ts";
import type { GroupState } from "../groups/state.ts";
import { jobLanes, SKIPPED } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";

const READ_LIMITS = { recordsMax: 10_000, bytesMax: 1_000_000 };

/** A count is followed by a pause of this many times its duration, so that counting takes little of the leader's time. */
const PAUSE_FACTOR = 10;

/** The factor and the shortest pause for a count that only corrects a known number after compaction. */
const CORRECTION_PAUSE_FACTOR = 100;
const CORRECTION_PAUSE_MS_MIN = 10_000;

/**
 * Counts the passed records of one group in the log, on the topic's leader. The state keeps their number up to date
 * without reading anything, so this is needed only when the number is not known (see `PassedTally.count`), or
 * may include records that compaction has removed.
 */
export class PassedCounter {
  readonly #groups: LedGroups;
  readonly #name: string;
  readonly #state: GroupState;
  #isCounting = false;
  /** When the last count ended, by the monotonic clock, and how long it took. */
  #endedMs = Number.NEGATIVE_INFINITY;
  #durationMs = 0;
  /** The value of `Cleaner.removalCount` when the last count began. */
  #removalCount = 0;

  constructor(groups: LedGroups, name: string, state: GroupState) {
    this.#groups = groups;
    this.#name = name;
    this.#state = state;
  }

  /** Begins a count if one is due. Resolves once it has read {@link READ_LIMITS}: a longer count continues in the background. */
  async refresh(): Promise<void> {
    if (this.#isCounting || !this.#isDue) return;
    const firstRead = Promise.withResolvers<void>();
    void this.#count(firstRead.resolve);
    await firstRead.promise;
  }

  get #isDue(): boolean {
    const { clock, replica } = this.#groups;
    const state = this.#state;
    const pausedMs = clock.monotonicMs() - this.#endedMs;
    if (state.passed.count === undefined) return pausedMs >= PAUSE_FACTOR * this.#durationMs;
    const pauseMs = Math.max(CORRECTION_PAUSE_MS_MIN, CORRECTION_PAUSE_FACTOR * this.#durationMs);
    if (!state.lanes.hasPassed || pausedMs < pauseMs) return false;
    // The consumer group may already have moved past the records that were removed.
    if (replica.cleaner.removalCount !== this.#removalCount) return true;
    return oldestOpenOf(state) < replica.state.compaction.endOffset;
  }

  /** Never rejects. */
  async #count(onRead: () => void): Promise<void> {
    const { clock, replica } = this.#groups;
    const startMs = clock.monotonicMs();
    this.#removalCount = replica.cleaner.removalCount;
    this.#isCounting = true;
    try {
      await this.#read(this.#state.passed.rangeBelow(this.#state.position), onRead);
    } catch (error) {
      // The number stays unknown. Deliveries and the scrubber report records that cannot be read.
      this.#groups.attemptFailed(error);
    }
    this.#isCounting = false;
    this.#endedMs = clock.monotonicMs();
    this.#durationMs = this.#endedMs - startMs;
    onRead();
  }

  async #read(range: PassedRange, onRead: () => void): Promise<void> {
    const { clock, reader } = this.#groups;
    let total = 0;
    for await (const { count, shouldPause } of countPassed(reader, this.#state, range)) {
      total += count;
      if (!shouldPause) continue;
      onRead();
      await pause(clock, 0);
      const isLed = this.#groups.isLed && this.#groups.isCurrent(this.#name, this.#state);
      if (!isLed || !range.isValid()) return;
    }
    range.report(total);
  }
}

/** Yields the number of passed records in each read. Reads from memory let no other work run, so a long count must pause. */
export async function* countPassed(
  reader: LedGroups["reader"],
  { settings }: GroupState,
  { firstOffsets, startOffset, endOffset }: PassedRange,
): AsyncGenerator<{ count: number; shouldPause: boolean }, void, void> {
  const laneAt = jobLanes(settings);
  let bytes = 0;
  for (let from = startOffset; from < endOffset;) {
    const run = await reader.readRun(from, { ...READ_LIMITS, endOffset });
    let count = 0;
    for (let at = 0; at < run.count; at += 1) {
      const offset = run.offsets[at] ?? endOffset;
      const lane = laneAt(run, at);
      if (lane === SKIPPED) continue;
      if (offset >= (firstOffsets.get(lane) ?? endOffset) && offset < endOffset) count += 1;
    }
    from = run.resumeOffset;
    // A read also ends where the files end and the records in memory begin.
    bytes += run.bytes.length;
    const isLong =
      from - startOffset >= READ_LIMITS.recordsMax || 2 * bytes >= READ_LIMITS.bytesMax;
    yield { count, shouldPause: isLong && from < endOffset };
  }
}

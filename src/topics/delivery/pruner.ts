/*
 * Finds the foreign records that a partition's state lists after a split, on the leader (ADR 109). The state has only offsets and
 * lanes, so this reads the records. Nothing is added to these lists meanwhile (`state/prune-commands.ts`), and a new leader
 * begins again with what is left of them.
 */
import { elementAt, hasReason } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { MIB } from "../../base/units.ts";
import { type FoundCopy, findCopy } from "../delays/copies.ts";
import { oldestPassedOf } from "../groups/dead-letters/retention.ts";
import type { ForeignJob } from "../groups/handover.ts";
import type { Lane } from "../groups/lane.ts";
import type { PruneCommand } from "../groups/state/pruning.ts";
import type { Group } from "../groups/table.ts";
import type { RecordRun } from "../records/reads.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { isForeign, type Lineage, parentOf, splitOffsetOf } from "../state/splits.ts";
import { jobLanes, SKIPPED } from "./lane-reader.ts";
import type { LedGroups } from "./led-groups.ts";
import { placeOf } from "./received.ts";

/** The offsets or lanes of one command. Applying it looks each offset up in every consumer group. */
const COMMAND_ITEMS_MAX = 2_048;

const READ_LIMITS = { recordsMax: 10_000, bytesMax: MIB };

/** The time between two looks at an open transaction. */
const TRANSACTION_POLL_MS = 20;

const NOTHING: PruneCommand = { offsets: [], running: [], group: "", lanes: [], isLast: false };

/** Resolves when the state is pruned. @throws NOT_LEADER, and the errors of reads and proposals */
export async function pruneState(groups: LedGroups): Promise<void> {
  const { lineage } = groups.replica.state;
  if (lineage?.isPruned === false) await new Pruner(groups, lineage).run();
}

class Pruner {
  readonly #groups: LedGroups;
  readonly #lineage: Lineage;
  readonly #state: PartitionState;
  readonly #term: number;

  constructor(groups: LedGroups, lineage: Lineage) {
    this.#groups = groups;
    this.#lineage = lineage;
    this.#state = groups.replica.state;
    this.#term = groups.leaderClock.term;
  }

  async run(): Promise<void> {
    const end = splitOffsetOf(this.#lineage);
    // A commit adds its delayed records to the waiting ones.
    while (this.#state.staged.hasDelayBefore(end)) await this.#pause(TRANSACTION_POLL_MS);
    for (const group of [...this.#state.groups.all()]) await this.#pruneLanes(group);
    const unpacked = unpackedOffsetsOf(this.#state);
    for (let from = 0; ;) {
      const offsets = listedFrom(this.#state, unpacked, from).filter((offset) => offset < end);
      const isLast = offsets.length < COMMAND_ITEMS_MAX;
      const foreign = await this.#findForeign(offsets);
      if (isLast || foreign.length > 0) {
        const handovers = Array.from(this.#state.groups.all(), ({ state }) => state.handover);
        const running = foreign.filter((job) =>
          handovers.some((one) => one?.running.has(job.offset)),
        );
        await this.#propose({ offsets: foreign.map(({ offset }) => offset), running, isLast });
      }
      if (isLast) return;
      from = elementAt(offsets, offsets.length - 1) + 1;
      await this.#pause(0);
    }
  }

  /** Reads from memory let no other work run. */
  async #pause(delayMs: number): Promise<void> {
    await pause(this.#groups.clock, delayMs);
    this.#checkLed();
  }

  #checkLed(): void {
    const { isLed, leaderClock } = this.#groups;
    if (!isLed || leaderClock.term !== this.#term) throw this.#groups.notLeader();
  }

  async #propose(some: Partial<PruneCommand>): Promise<void> {
    this.#checkLed();
    await this.#groups.prune({ ...NOTHING, ...some });
  }

  /** Two keys can share a lane, so only a read of all passed records shows that a lane has no own one. */
  async #pruneLanes({ name, state }: Group): Promise<void> {
    if (!state.lanes.hasPassed) return;
    const behind = new Map(state.lanes.behind().map(({ lane, next }) => [lane, next]));
    const packed = state.packed.lanes.snapshot();
    const hasOwn = new Uint8Array(packed.totals.count);
    const laneAt = jobLanes(state.settings);
    const { position } = state;
    const { firstOffset } = this.#groups.replica.committedJobReader;
    for (let from = Math.max(oldestPassedOf(state), firstOffset); from < position;) {
      const limits = { ...READ_LIMITS, endOffset: position };
      const run = await this.#read(() => this.#groups.reader.readRun(from, limits));
      // The dispatcher also notices that a lane has no records, but only when it searches for them.
      if (run === "corrupt" || run.resumeOffset <= from) return;
      for (let at = 0; at < run.count; at += 1) {
        const [lane, offset] = [laneAt(run, at), elementAt(run.offsets, at)];
        if (lane === SKIPPED || lane === 0) continue;
        if (offset >= (behind.get(lane) ?? position)) behind.delete(lane);
        const next = packed.get(lane)?.next ?? -1;
        if (next >= 0 && offset >= next) hasOwn[packed.placeOf(lane)] = 1;
      }
      from = run.resumeOffset;
      await this.#pause(0);
    }
    const lanes = (function* (): Generator<Lane> {
      yield* behind.keys();
      let place = 0;
      for (const { lane, next } of packed.all()) {
        if (next >= 0 && hasOwn[place] === 0) yield lane;
        place += 1;
      }
    })();
    for (let some: Lane[] = []; ; some = []) {
      for (let one = lanes.next(); !one.done; one = lanes.next())
        if (some.push(one.value) === COMMAND_ITEMS_MAX) break;
      if (some.length === 0) return;
      await this.#propose({ group: name, lanes: some });
    }
  }

  /**
   * A record that was removed stays with the parent, unless a restore may have left it out as foreign. A corrupt one stays in all
   * partitions, and only its own can deliver it after a repair.
   */
  async #findForeign(offsets: readonly number[]): Promise<ForeignJob[]> {
    const { foreignJobReader: reader } = this.#groups.replica;
    const dropsMissing = parentOf(this.#lineage) !== undefined || this.#lineage.raftIndex === 0;
    const foreign: ForeignJob[] = [];
    const missing = (offset: number) => {
      if (dropsMissing)
        foreign.push({ offset, originalOffset: undefined, appendTimeUs: undefined });
    };
    for (let at = 0; at < offsets.length;) {
      const first = elementAt(offsets, at);
      const found =
        first < reader.firstOffset
          ? "trimmed"
          : await this.#read(() => reader.readScattered(offsets.slice(at), READ_LIMITS));
      if (found === "trimmed") missing(first);
      if (typeof found === "string") {
        at += 1;
        continue;
      }
      const { run, doneCount } = found;
      for (const offset of offsets.slice(at, at + doneCount)) {
        const place = placeOf(run, offset);
        if (place === run.count || run.offsets[place] !== offset) missing(offset);
        else foreign.push(...this.#ifForeign(run, place));
      }
      at += doneCount;
    }
    return foreign;
  }

  #ifForeign({ bytes, starts, ends, offsets, appendTimesUs }: RecordRun, at: number): ForeignJob[] {
    const [start, end, offset] = [
      elementAt(starts, at),
      elementAt(ends, at),
      elementAt(offsets, at),
    ];
    if (!isForeign(this.#lineage, bytes, start, end, offset)) return [];
    const copy: FoundCopy = { originalOffset: 0, start: 0 };
    return findCopy(bytes, start, end, copy)
      ? [{ offset, originalOffset: copy.originalOffset, appendTimeUs: undefined }]
      : [{ offset, originalOffset: undefined, appendTimeUs: appendTimesUs[at] }];
  }

  async #read<T>(read: () => Promise<T>): Promise<T | "corrupt"> {
    try {
      return await this.#groups.replica.backlogMemory.inTurn(read);
    } catch (error) {
      if (hasReason(error, "STORE_CORRUPT")) return "corrupt";
      throw error;
    }
  }
}

/** The rising offsets of the open records and the deferred changes, whose numbers are bounded. */
function unpackedOffsetsOf({ groups }: PartitionState): Float64Array {
  const offsets = new Set<number>();
  for (const { state } of groups.all()) {
    for (const { offset } of state.openRecords()) offsets.add(offset);
    for (const offset of state.jobs.deferred.keys()) offsets.add(offset);
  }
  return Float64Array.from(offsets).sort();
}

/** Returns the first listed offsets from `from` on, as many as fit into a command. */
function listedFrom(
  { delays, groups }: PartitionState,
  unpacked: Float64Array,
  from: number,
): number[] {
  const first = unpacked.findIndex((offset) => offset >= from);
  const offsets = new Set(first < 0 ? [] : unpacked.subarray(first, first + COMMAND_ITEMS_MAX));
  for (const { offset } of delays.waiting.from(from, COMMAND_ITEMS_MAX)) offsets.add(offset);
  for (const { state } of groups.all()) {
    let count = 0;
    for (const { offset } of state.packed.letters.rows(from)) {
      offsets.add(offset);
      count += 1;
      if (count === COMMAND_ITEMS_MAX) break;
    }
  }
  return [...Float64Array.from(offsets).sort().subarray(0, COMMAND_ITEMS_MAX)];
}

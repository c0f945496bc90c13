import { COUNTED_TOMBSTONES_MAX } from "../../base/erasure-status.ts";
import { LEVELS } from "../../base/features.ts";
import { ERASE_AUTO } from "../../base/setting-definitions.ts";
import { toOffset } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { membersOf } from "../../raft/core.ts";
import { ifSound } from "../../storage/errors.ts";
import { identityAt } from "../../topics/delivery/job-locator.ts";
import { ErasedJobs } from "../../topics/jobs/erased-jobs.ts";
import { HeldTombstones, type HoldingJob, isHolding } from "../../topics/jobs/postponed-erasure.ts";
import { UNKNOWN, type WaitForIndex } from "../../topics/keys/key-query.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import {
  coveredCountOf,
  type ErasureStep,
  erasesKeys,
  erasingRangeOf,
  isPostponed,
  type KeyErasure,
  keyErasureAfter,
  uncoveredRangeOf,
  unmarkedEndOf,
  waitingRangeOf,
  wholeStep,
  widens,
} from "../../topics/state/erasure-point.ts";
import type { ArchivedOffsets } from "../backup/archived-offsets.ts";
import type { KeyErasureStatus, NamedJob } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";
import { planLeftovers } from "./leftover-erasure.ts";
import type { ReplicaReports } from "./replica-reports.ts";
import { SplitErasure } from "./split-erasure.ts";
import { StreamRemnants } from "./stream-remnants.ts";

/** How long a search waits for the newest records to be indexed. The other topics of a round wait meanwhile. */
const INDEX_WAIT_MS = 200;

/** How long a round waits for the search for held tombstones, which then continues by itself. */
const SEARCH_WAIT_MS = 5_000;

/** A partition's state lists at most so many postponed tombstones. Its erasures end at the next one that a job holds. */
export const POSTPONED_TOMBSTONES_MAX = 1_000;

/** The jobs that a status names. */
const NAMED_JOBS_MAX = 10;

/** What keeps an erasure from being proposed. With "servers", a replica is being copied. */
type Hold = "transaction" | "archive" | "servers" | "index" | "job";

/** The tombstones that an erasure is for. The postponed ones belong to both. */
export type Scope = "all" | "requested";

/** What the leader keeps from one erasure to the next, in its term. */
interface Planning {
  readonly remnants: StreamRemnants;
  /** The result of the last search for held tombstones, by their offsets. */
  holders: ReadonlyMap<number, HoldingJob>;
  /** The `RunningDeletions.uncanceledEnd` of that search. If it has risen since, the jobs may hold nothing any more. */
  uncanceledEnd?: number;
  /** That search may take longer than a round. */
  proposing: Promise<Hold | undefined> | undefined;
  /** The `coveredCountOf` up to which the other replicas have rewritten their files and purged their journals, by their IDs. */
  readonly reached: Map<number, number>;
  /** The erasure whose jobs are being canceled. If that takes several rounds, the later erasures must not restart it. */
  canceling?: KeyErasure | undefined;
  /** The log says that a job makes an erasure late. */
  isReported?: boolean;
}

/** What the leader of a topic has found out in its term. */
interface Known {
  readonly term: number;
  readonly point: KeyErasure;
  mode: number | undefined;
  /** No tombstone that waits is older. A topic is therefore searched only when one could be due. */
  oldestUs: number | undefined;
  readonly jobs: ErasedJobs;
  readonly planning: Planning;
}

/** The leader's part in the erasure of deleted keys: see `topics/state/erasure-point.ts`. */
export class KeyErasurePlanner {
  readonly splits: SplitErasure;
  readonly #node: LocalNode;
  readonly #archived: ArchivedOffsets;
  readonly #known = new WeakMap<LocalReplica, Known>();

  constructor(node: LocalNode, archived: ArchivedOffsets) {
    this.#node = node;
    this.#archived = archived;
    this.splits = new SplitErasure(node);
  }

  /**
   * Proposes an erasure if one is due, asks the other replicas about the last one, and cancels the jobs that it has removed.
   * @returns false if something keeps a due erasure waiting
   */
  async plan(replica: LocalReplica, reports: ReplicaReports): Promise<boolean> {
    const isOn = erasesKeys(replica.machine.state);
    // An erasure frees disk space, so it does not depend on an append.
    await this.deleteRemnants(replica).catch(this.#node.errors.tolerate(replica.entry.id));
    const isOnTime = !isOn || (await this.#proposeIfDue(replica, reports));
    await planLeftovers(replica, this.#node.clock.wallUs());
    await this.#reportLate(replica);
    const { point: latest, planning } = this.#knownOf(replica);
    if (latest.endOffset > 0) await this.splits.ask(replica, false);
    const point = planning.canceling ?? latest;
    // The cancellations make the replicas purge their journals again.
    planning.canceling = (await this.cancelJobs(replica, point)) ? undefined : point;
    if (planning.canceling !== undefined) return isOnTime;
    for (const replicaId of this.#unfinishedOthers(replica)) {
      const report = await reports.compactedOf(replica.entry.id, replicaId);
      const isOutdated = widens(point, replica.machine.state.keyErasure);
      if (report === undefined || isOutdated) continue;
      const count = Math.min(report.keysErasedOffset ?? 0, coveredCountOf(point));
      planning.reached.set(replicaId, count);
    }
    return isOnTime;
  }

  /** Cancels some of the jobs that erasures have removed. @returns true if none of those up to `point` were left */
  cancelJobs(replica: LocalReplica, point: KeyErasure): Promise<boolean> {
    return this.#knownOf(replica).jobs.cancelSome(point);
  }

  /** These replicas have no records of the erasure up to `point` any more. */
  noteFinished(replica: LocalReplica, point: KeyErasure, replicaIds: Iterable<number>): void {
    const known = this.#knownOf(replica);
    if (known.point !== point) return;
    known.planning.canceling = undefined;
    for (const id of replicaIds) known.planning.reached.set(id, coveredCountOf(point));
  }

  /** Proposes an erasure now if a tombstone below `offset` waits, and no job holds it. @returns why such a tombstone still waits */
  async eraseBelow(
    replica: LocalReplica,
    reports: ReplicaReports,
    offset: number,
    scope: Scope,
  ): Promise<Hold | undefined> {
    const { state } = replica.machine;
    for (;;) {
      const found = await this.findWaiting(replica, scope);
      if (found === UNKNOWN) return "index";
      const waiting = found.filter((one) => one < offset);
      const first = waiting.find((one) => this.holderOf(replica, one) === undefined);
      if (first === undefined)
        return waiting.every((one) => isPostponed(state.keyErasure, one)) ? undefined : "job";
      const hold = await this.#propose(replica, reports, first, scope);
      if (hold !== undefined) return hold;
    }
  }

  /** The postponed tombstones, and the first of those that no erasure has reached. */
  findWaiting(replica: LocalReplica, scope: Scope): Promise<number[] | typeof UNKNOWN> {
    return this.#findWaiting(replica.machine, 1, scope);
  }

  /** The unfinished job for which the tombstone is known to wait. */
  holderOf(replica: LocalReplica, tombstone: number): HoldingJob | undefined {
    const { holders, uncanceledEnd } = this.#knownOf(replica).planning;
    if (uncanceledEnd !== replica.handle.deletions.uncanceledEnd) return undefined;
    const job = holders.get(tombstone);
    return job && isHolding(replica.handle.groups.led, job) ? job : undefined;
  }

  async nameOf({ handle }: LocalReplica, { group, offset }: HoldingJob): Promise<NamedJob> {
    return { group, jobId: (await ifSound(identityAt(handle.groups.led, offset))) ?? "" };
  }

  /** See {@link StreamRemnants.delete}. */
  deleteRemnants(replica: LocalReplica): Promise<boolean> {
    return this.#knownOf(replica).planning.remnants.delete();
  }

  async #proposeIfDue(replica: LocalReplica, reports: ReplicaReports): Promise<boolean> {
    const { machine, handle } = replica;
    const { clock, errors } = this.#node;
    const known = this.#knownOf(replica);
    const nowUs = clock.wallUs();
    // Erasing early does no harm, so a time that a wrong clock has put into the future counts as well.
    const isDue = (timeUs: number) => Math.abs(nowUs - timeUs) >= erasureWaitUsOf(machine);
    const isFree = (offset: number) => this.holderOf(replica, offset) === undefined;
    const { postponed, promised, deferredFrom } = known.point;
    const isUnknown = postponed?.some(isFree) || promised !== undefined;
    if (!isUnknown && known.oldestUs !== undefined && !isDue(known.oldestUs)) return true;
    const found = await this.#findWaiting(machine, 1);
    if (found === UNKNOWN) return false;
    const next = found.find((offset) => !isPostponed(known.point, offset));
    known.oldestUs = next === undefined ? nowUs : await appendTimeOf(machine, next);
    if (promised !== undefined && (next ?? promised.endOffset) >= promised.endOffset)
      await handle.endPromise(promised);
    const first = found.find(isFree);
    const isFirstDue = first !== undefined && isDue(await appendTimeOf(machine, first));
    // If the deferred tombstones are gone, a step without them ends the deferral.
    const from = isFirstDue ? first : next === undefined ? deferredFrom : undefined;
    if (from === undefined) return true;
    const proposing = this.#propose(replica, reports, from, isFirstDue ? "all" : "requested").then(
      (hold) => hold === undefined || hold === "job",
    );
    proposing.catch(errors.tolerate(replica.entry.id));
    return (await waitFor(clock, SEARCH_WAIT_MS, proposing)) ?? false;
  }

  /** Logs when a job begins to keep a key beyond the topic's `compaction-max-lag`. */
  async #reportLate(replica: LocalReplica): Promise<void> {
    const { entry, machine } = replica;
    const { planning } = this.#knownOf(replica);
    const held = [...planning.holders.keys()].filter((offset) => this.holderOf(replica, offset));
    const first = Math.min(...held);
    const job = this.holderOf(replica, first);
    const waitedUs = job ? this.#node.clock.wallUs() - (await appendTimeOf(machine, first)) : 0;
    const isLate = job !== undefined && waitedUs > 2 * erasureWaitUsOf(machine);
    if (isLate && !planning.isReported) {
      const fields = { topic: entry.name, ...(await this.nameOf(replica, job)) };
      this.#node.logger.warn("An unfinished job keeps a deleted key from being erased", fields);
    }
    planning.isReported = isLate;
  }

  /** Proposes an erasure that covers or postpones the tombstone at `first`, or waits for the one in progress. */
  #propose(
    replica: LocalReplica,
    reports: ReplicaReports,
    first: number,
    scope: Scope,
  ): Promise<Hold | undefined> {
    const { planning } = this.#knownOf(replica);
    planning.proposing ??= this.#searchAndPropose(replica, reports, first, scope).finally(() => {
      planning.proposing = undefined;
    });
    return planning.proposing;
  }

  /** @returns what prevents the erasure */
  async #searchAndPropose(
    replica: LocalReplica,
    reports: ReplicaReports,
    first: number,
    scope: Scope,
  ): Promise<Hold | undefined> {
    const { machine, handle } = replica;
    const { state } = machine;
    // If a record is erased before it is archived, the times at which it existed cannot be restored.
    const isOutOfSpace = await reports.isOutOfSpace(replica);
    const { keyErasure: last, settings, stableOffset } = state;
    const { before, markedFrom = before } = erasingRangeOf(state);
    const isAll = first < markedFrom && markedFrom > unmarkedEndOf(last);
    const isAuto = settings.eraseDeletedKeys === ERASE_AUTO;
    const archivedEnd = isOutOfSpace ? Infinity : this.#archived.of(replica);
    const runningFrom = scope === "requested" ? handle.deletions.firstOffset : Infinity;
    if (runningFrom <= first) return "index";
    const end = Math.min(
      stableOffset,
      runningFrom,
      archivedEnd,
      isAll ? markedFrom : isAuto ? Infinity : before,
    );
    if (end <= first) return stableOffset <= first ? "transaction" : "archive";
    const step = wholeStep(end, isAll);
    const whole = scope === "all" ? step : await this.#deferring(machine, step);
    if (whole === UNKNOWN) return "index";
    const postponedMax = this.#node.hasLevel(LEVELS.heldErasure) ? POSTPONED_TOMBSTONES_MAX : 0;
    const { uncanceledEnd } = handle.deletions;
    const held = new HeldTombstones(handle.groups.led, postponedMax, uncanceledEnd);
    await held.search(last, keyErasureAfter(last, whole, 0));
    Object.assign(this.#knownOf(replica).planning, { holders: held.jobs, uncanceledEnd });
    if (held.limit <= first) return "job";
    const endOffset = Math.min(end, held.limit);
    if (!isOutOfSpace && !(await this.#archived.confirm(replica, state.startOffset, endOffset)))
      return "archive";
    if (machine.copies.holdsPlans) return "servers";
    if (!held.isCurrent || state.keyErasure !== last || state.settings !== settings) return "index";
    const isFree = (offset: number) => offset < held.limit && !held.jobs.has(offset);
    await handle.eraseKeys({
      ...whole,
      endOffset,
      postponed: [...held.jobs.keys()].filter((one) => one < endOffset && !isPostponed(last, one)),
      released: last.postponed?.filter(isFree) ?? [],
    });
    return undefined;
  }

  /** Makes the step defer the tombstones that are not requested. */
  async #deferring({ state, tombstones }: PartitionMachine, step: ErasureStep) {
    const { deferredFrom, endOffset, postponed } = state.keyErasure;
    const uncovered = uncoveredRangeOf(state);
    if (uncovered === undefined) return step;
    const range = { ...uncovered, postponed };
    const found = await tombstones.listUnrequested(range, Infinity, 1, this.#indexWait());
    if (found === UNKNOWN) return UNKNOWN;
    const [first] = found;
    if (first === undefined) return step;
    // The replicas repeat their work when a deferral moves, so it stays even if its first tombstone is gone.
    const isKept = deferredFrom !== undefined && first < endOffset;
    return isKept ? { ...step, isAll: false, deferredFrom } : { ...step, deferredFrom: first };
  }

  /** The replicas that are not known to have finished what the present erasure covers below `before`. */
  unfinishedIds(replica: LocalReplica, before = Infinity): number[] {
    const wanted = wantedCountOf(replica, before);
    const isOwnLeft = this.#node.purge.erasedOffsetOf(replica) < wanted;
    const others = this.#unfinishedOthers(replica, wanted);
    return isOwnLeft ? [replica.checkpointer.replicaId, ...others] : others;
  }

  /** Whether no replica needs the tombstones below `offset` for an erasure. */
  async isFinishedBelow(replica: LocalReplica, offset: number): Promise<boolean> {
    const { machine } = replica;
    if ((waitingRangeOf(machine.state)?.from ?? offset) < offset) {
      const found = await this.#findWaiting(machine, 1);
      if (found === UNKNOWN || (found[0] ?? offset) < offset) return false;
    }
    return this.unfinishedIds(replica, offset).length === 0;
  }

  /** @returns undefined unless this server leads the topic, and that erases keys or has not finished doing so */
  async statusOf(partitionId: number): Promise<KeyErasureStatus | undefined> {
    const replica = this.#node.replicas.get(partitionId);
    if (replica?.raft.isLeaderReady !== true) return undefined;
    const { machine } = replica;
    const { state } = machine;
    const isOn = erasesKeys(state);
    if (!isOn && state.keyErasure.endOffset === 0) return undefined;
    const found = isOn ? await this.#findWaiting(machine, COUNTED_TOMBSTONES_MAX) : [];
    const waiting = found === UNKNOWN ? [] : found;
    const requested = isOn ? await this.#findWaiting(machine, 1, "requested") : [];
    const isNew = (offset: number) => !isPostponed(state.keyErasure, offset);
    const urgent = requested === UNKNOWN ? undefined : requested.find(isNew);
    const first = urgent ?? waiting[0];
    const timeUs = first === undefined ? undefined : await appendTimeOf(machine, first);
    const rewritingNodeIds = this.#rewritingNodeIds(replica);
    if (!isOn && rewritingNodeIds.length === 0) return undefined;
    const waitUs = urgent === undefined ? erasureWaitUsOf(machine) : 0;
    const dueTimeUs = timeUs === undefined ? undefined : timeUs + waitUs;
    const holders = waiting.flatMap((offset) => this.holderOf(replica, offset) ?? []);
    const jobs: NamedJob[] = [];
    for (const job of holders.slice(0, NAMED_JOBS_MAX)) jobs.push(await this.nameOf(replica, job));
    const cause = jobs.length > 0 ? "job" : this.#causeOf(replica, first, dueTimeUs);
    const { compaction, removesTombstones } = state.settings;
    const keepsTombstones = compaction !== 1 && removesTombstones === undefined;
    return {
      erasedOffset: state.keyErasure.endOffset,
      waitingCount: found === UNKNOWN ? undefined : Math.min(found.length, COUNTED_TOMBSTONES_MAX),
      waitingFor: found === UNKNOWN ? "index" : cause,
      dueTimeUs,
      rewritingNodeIds,
      jobs,
      ...(keepsTombstones && { keepsTombstones }),
    };
  }

  #causeOf(replica: LocalReplica, first: number | undefined, dueTimeUs = 0) {
    if (first === undefined) return "nothing";
    if (this.#node.clock.wallUs() < dueTimeUs) return "due-time";
    if (first >= replica.machine.state.stableOffset) return "transaction";
    return first >= this.#archived.of(replica) ? "archive" : "due-time";
  }

  /** The postponed tombstones and up to `max` others, ascending. */
  async #findWaiting({ state, tombstones }: PartitionMachine, max: number, scope: Scope = "all") {
    const { endOffset, postponed = [] } = state.keyErasure;
    const uncovered = uncoveredRangeOf(state);
    if (uncovered === undefined) return [...postponed];
    const [range, wait] = [{ ...uncovered, postponed }, this.#indexWait()];
    const found = await (scope === "all"
      ? tombstones.listUnrequested(range, endOffset, max, wait)
      : tombstones.list({ ...range, from: endOffset, deferredFrom: 0 }, max, wait));
    return found === UNKNOWN ? found : [...postponed, ...found].sort((left, right) => left - right);
  }

  #indexWait(): WaitForIndex {
    const { clock } = this.#node;
    const dueMs = clock.monotonicMs() + INDEX_WAIT_MS;
    return async (indexing) => {
      const leftMs = dueMs - clock.monotonicMs();
      if (leftMs <= 0) return false;
      const isIndexed = indexing.then(() => true);
      return (await waitFor(clock, leftMs, isIndexed)) === true;
    };
  }

  #rewritingNodeIds(replica: LocalReplica): string[] {
    const { raft, server } = this.#node;
    const nodeOf = (id: number) =>
      id === replica.checkpointer.replicaId ? server.nodeId : raft.nodeOf(replica.entry.id, id);
    const own = this.unfinishedIds(replica).map((id) => nodeOf(id) ?? "");
    const hasErased = replica.machine.state.keyErasure.endOffset > 0;
    const ofRelatives = hasErased ? this.splits.unfinishedNodeIds(replica) : [];
    return [...own, ...ofRelatives.filter((id) => !own.includes(id))].sort();
  }

  #unfinishedOthers(replica: LocalReplica, wanted = wantedCountOf(replica)): number[] {
    const { reached } = this.#knownOf(replica).planning;
    const isLeft = (id: number) =>
      id !== replica.checkpointer.replicaId && (reached.get(id) ?? 0) < wanted;
    return [...membersOf(replica.raft.conf)].filter(isLeft);
  }

  #knownOf(replica: LocalReplica): Known {
    const { term } = replica.raft;
    const { keyErasure: point, settings } = replica.machine.state;
    const mode = settings.eraseDeletedKeys;
    let known = this.#known.get(replica);
    if (known?.term !== term || known.point !== point) {
      const jobs = known?.jobs ?? new ErasedJobs(replica.handle.groups);
      const planning =
        known?.term === term
          ? known.planning
          : {
              remnants: new StreamRemnants(replica),
              holders: new Map(),
              proposing: undefined,
              reached: new Map(),
            };
      if (known !== undefined && widens(known.point, point)) planning.reached.clear();
      known = { term, point, mode, oldestUs: undefined, jobs, planning };
      this.#known.set(replica, known);
    }
    // With another mode, older tombstones may count.
    if (known.mode !== mode) Object.assign(known, { mode, oldestUs: undefined });
    return known;
  }
}

/** The progress with which a replica has finished the present erasure below that offset. */
function wantedCountOf({ machine: { state } }: LocalReplica, before = Infinity): number {
  return coveredCountOf(state.keyErasure, Math.min(before, state.keyErasure.endOffset));
}

/** A corrupt record may be a tombstone of any age. */
async function appendTimeOf({ reader }: PartitionMachine, offset: number): Promise<number> {
  return (await ifSound(reader.appendTimeAt(toOffset(offset)))) ?? 0;
}

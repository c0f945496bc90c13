import { COUNTED_TOMBSTONES_MAX } from "../../base/erasure-status.ts";
import { toOffset } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import { membersOf } from "../../raft/core.ts";
import { ifSound } from "../../storage/errors.ts";
import { ErasedJobs } from "../../topics/jobs/erased-jobs.ts";
import { UNKNOWN, type WaitForIndex } from "../../topics/keys/key-query.ts";
import type { PartitionMachine } from "../../topics/replica/partition-machine.ts";
import {
  erasesKeys,
  erasingRangeOf,
  type KeyErasure,
  waitingRangeOf,
} from "../../topics/state/erasure-point.ts";
import type { ArchivedOffsets } from "../backup/archived-offsets.ts";
import type { KeyErasureStatus } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { erasureWaitUsOf } from "./erasure-wait.ts";
import type { ReplicaReports } from "./replica-reports.ts";
import { StreamRemnants } from "./stream-remnants.ts";

/** How long a search waits for the newest records to be indexed. The other topics of a round wait meanwhile. */
const INDEX_WAIT_MS = 200;

/** What keeps an erasure from being proposed. With "servers", a replica is being copied. */
type Hold = "transaction" | "archive" | "servers";

/** What the leader of a topic has found out in its term. */
interface Known {
  readonly term: number;
  readonly point: KeyErasure;
  mode: number | undefined;
  /** No tombstone that waits is older. A topic is therefore searched only when one could be due. */
  oldestUs: number | undefined;
  /** The replicas that have rewritten their files and purged their journals for the erasure up to `endOffset`. */
  finished: { readonly endOffset: number; readonly replicaIds: Set<number> };
  readonly jobs: ErasedJobs;
  readonly remnants: StreamRemnants;
}

/** The leader's part in the erasure of deleted keys: see `topics/state/erasure-point.ts`. */
export class KeyErasurePlanner {
  readonly #node: LocalNode;
  readonly #archived: ArchivedOffsets;
  readonly #known = new WeakMap<LocalReplica, Known>();

  constructor(node: LocalNode, archived: ArchivedOffsets) {
    this.#node = node;
    this.#archived = archived;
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
    const { point, finished } = this.#knownOf(replica);
    const { endOffset, replicaIds } = finished;
    // The cancellations make the replicas purge their journals again.
    if (!(await this.cancelJobs(replica, point))) return isOnTime;
    for (const replicaId of this.#unfinishedOthers(replica)) {
      const report = await reports.compactedOf(replica.entry.id, replicaId);
      if ((report?.keysErasedOffset ?? 0) >= endOffset) replicaIds.add(replicaId);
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
    if (known.point === point) for (const id of replicaIds) known.finished.replicaIds.add(id);
  }

  /** Proposes an erasure now if a tombstone below `offset` waits. @returns why such a tombstone still waits */
  async eraseBelow(
    replica: LocalReplica,
    reports: ReplicaReports,
    offset: number,
  ): Promise<Hold | "index" | undefined> {
    for (;;) {
      const found = await this.#findWaiting(replica.machine, 1);
      if (found === UNKNOWN) return "index";
      const [first = offset] = found;
      if (first >= offset) return undefined;
      const hold = await this.#propose(replica, reports, first);
      if (hold !== undefined) return hold;
    }
  }

  /** See {@link StreamRemnants.delete}. */
  deleteRemnants(replica: LocalReplica): Promise<boolean> {
    return this.#knownOf(replica).remnants.delete();
  }

  async #proposeIfDue(replica: LocalReplica, reports: ReplicaReports): Promise<boolean> {
    const { machine } = replica;
    const known = this.#knownOf(replica);
    const nowUs = this.#node.clock.wallUs();
    // Erasing early does no harm, so a time that a wrong clock has put into the future counts as well.
    const isDue = (timeUs: number) => Math.abs(nowUs - timeUs) >= erasureWaitUsOf(machine);
    if (known.oldestUs !== undefined && !isDue(known.oldestUs)) return true;
    const found = await this.#findWaiting(machine, 1);
    if (found === UNKNOWN) return false;
    const [first] = found;
    known.oldestUs = first === undefined ? nowUs : await appendTimeOf(machine, first);
    if (first === undefined || !isDue(known.oldestUs)) return true;
    return (await this.#propose(replica, reports, first)) === undefined;
  }

  /** Proposes an erasure that covers at least the tombstone at `first`. @returns what prevents that */
  async #propose(
    replica: LocalReplica,
    reports: ReplicaReports,
    first: number,
  ): Promise<Hold | undefined> {
    const { machine, handle } = replica;
    const { state } = machine;
    // If a record is erased before it is archived, the times at which it existed cannot be restored.
    const isOutOfSpace = await reports.isOutOfSpace(replica);
    const endOffset = Math.min(
      state.stableOffset,
      isOutOfSpace ? Infinity : this.#archived.of(replica),
    );
    if (endOffset <= first) return state.stableOffset <= first ? "transaction" : "archive";
    if (!isOutOfSpace && !(await this.#archived.confirm(replica, state.startOffset, endOffset)))
      return "archive";
    if (machine.copies.holdsPlans) return "servers";
    const isAll = erasingRangeOf(state).markedFrom === undefined;
    await handle.eraseKeys({ endOffset, isAll, postponed: [], released: [] });
    return undefined;
  }

  /** Whether no replica needs the tombstones below `offset` for an erasure. */
  async isFinishedBelow(replica: LocalReplica, offset: number): Promise<boolean> {
    const { machine } = replica;
    if ((waitingRangeOf(machine.state)?.from ?? offset) < offset) {
      const found = await this.#findWaiting(machine, 1);
      if (found === UNKNOWN || (found[0] ?? offset) < offset) return false;
    }
    return this.#rewritingNodeIds(replica).length === 0;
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
    const first = found === UNKNOWN ? undefined : found[0];
    const timeUs = first === undefined ? undefined : await appendTimeOf(machine, first);
    const rewritingNodeIds = this.#rewritingNodeIds(replica);
    if (!isOn && rewritingNodeIds.length === 0) return undefined;
    const dueTimeUs = timeUs === undefined ? undefined : timeUs + erasureWaitUsOf(machine);
    return {
      erasedOffset: state.keyErasure.endOffset,
      waitingCount: found === UNKNOWN ? undefined : found.length,
      waitingFor: found === UNKNOWN ? "index" : this.#causeOf(replica, first, dueTimeUs),
      dueTimeUs,
      rewritingNodeIds,
    };
  }

  #causeOf(replica: LocalReplica, first: number | undefined, dueTimeUs = 0) {
    if (first === undefined) return "nothing";
    if (this.#node.clock.wallUs() < dueTimeUs) return "due-time";
    if (first >= replica.machine.state.stableOffset) return "transaction";
    return first >= this.#archived.of(replica) ? "archive" : "due-time";
  }

  async #findWaiting({ state, tombstones }: PartitionMachine, max: number) {
    const { clock } = this.#node;
    const dueMs = clock.monotonicMs() + INDEX_WAIT_MS;
    const wait: WaitForIndex = async (indexing) => {
      const leftMs = dueMs - clock.monotonicMs();
      if (leftMs <= 0) return false;
      const isIndexed = indexing.then(() => true);
      return (await waitFor(clock, leftMs, isIndexed)) === true;
    };
    const range = waitingRangeOf(state);
    return range === undefined ? [] : await tombstones.list(range, max, wait);
  }

  #rewritingNodeIds(replica: LocalReplica): string[] {
    const { purge, raft, server } = this.#node;
    const { entry, machine } = replica;
    const isOwnLeft = purge.erasedOffsetOf(replica) < machine.state.keyErasure.endOffset;
    const others = this.#unfinishedOthers(replica).map((id) => raft.nodeOf(entry.id, id) ?? "");
    return [...(isOwnLeft ? [server.nodeId] : []), ...others].sort();
  }

  #unfinishedOthers(replica: LocalReplica): number[] {
    const { endOffset, replicaIds } = this.#knownOf(replica).finished;
    const isLeft = (id: number) => id !== replica.checkpointer.replicaId && !replicaIds.has(id);
    return endOffset === 0 ? [] : [...membersOf(replica.raft.conf)].filter(isLeft);
  }

  #knownOf(replica: LocalReplica): Known {
    const { term } = replica.raft;
    const { keyErasure: point, settings } = replica.machine.state;
    const [{ endOffset }, mode] = [point, settings.eraseDeletedKeys];
    const finished = { endOffset, replicaIds: new Set<number>() };
    let known = this.#known.get(replica);
    if (known?.term !== term || known.point !== point) {
      const jobs = known?.jobs ?? new ErasedJobs(replica.handle.groups);
      const remnants = known?.term === term ? known.remnants : new StreamRemnants(replica);
      known = { term, point, mode, oldestUs: undefined, finished, jobs, remnants };
      this.#known.set(replica, known);
    }
    // With another mode, older tombstones may count.
    if (known.mode !== mode) Object.assign(known, { mode, oldestUs: undefined });
    return known;
  }
}

/** A corrupt record may be a tombstone of any age. */
async function appendTimeOf({ reader }: PartitionMachine, offset: number): Promise<number> {
  return (await ifSound(reader.appendTimeAt(toOffset(offset)))) ?? 0;
}

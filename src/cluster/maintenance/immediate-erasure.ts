/*
 * `TopicService.EraseDeletedKeys`, and the option `erase` of `DeleteKeys`, at the leader of one partition. They only hurry the steps
 * of `topics/state/erasure-point.ts`: the first for all tombstones, and the second for the requested ones.
 */

import type { Abortable } from "../../base/abortable.ts";
import { Backoff, NO_JITTER } from "../../base/backoff.ts";
import { bytesEqual, EMPTY_BYTES } from "../../base/bytes.ts";
import { printJob } from "../../base/erasure-status.ts";
import { hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { ERASE_OFF } from "../../base/setting-definitions.ts";
import { waitFor } from "../../base/wait.ts";
import { membersOf } from "../../raft/core.ts";
import { erasureOff } from "../../topics/definitions/errors.ts";
import { UNKNOWN } from "../../topics/keys/key-query.ts";
import type { KeySelector } from "../../topics/records/reads.ts";
import { isPostponed } from "../../topics/state/erasure-point.ts";
import { hasRemovedRecords } from "../../topics/state/leftovers.ts";
import type { Archiver } from "../backup/archiver.ts";
import type { ErasureCall, NamedJob } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { askReplica } from "./ask-replica.ts";
import type { WantedErasure } from "./journal-purge.ts";
import type { KeyErasurePlanner, Scope } from "./key-erasure.ts";
import { allowTrimmedErasure, eraseAborted } from "./leftover-erasure.ts";
import { ReplicaReports } from "./replica-reports.ts";

const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 500;

const CAUSES = {
  index: "the topic is being searched for tombstones",
  transaction: "an open transaction precedes a tombstone or an aborted record",
  archive: "the continuous archive does not have the tombstones yet",
  job: "a deleted key has an unfinished job",
  servers: "erased records may remain in the files of",
} as const;

type Cause = keyof typeof CAUSES;

interface Parts {
  readonly node: LocalNode;
  readonly planner: KeyErasurePlanner;
  readonly archiver: Archiver;
  readonly stopping: AbortSignal;
}

/** One call. */
export class ImmediateErasure {
  readonly #parts: Parts;
  readonly #replica: LocalReplica;
  readonly #caller: Abortable;
  readonly #endMs: number;
  readonly #term: number;
  readonly #partitionCount: number;
  /** The replicas that have finished. */
  readonly #finishedIds = new Set<number>();
  readonly #selector: KeySelector;
  readonly #scope: Scope;
  /** Whether the tombstones that were read have one of the caller's keys, by their offsets. */
  readonly #isSelected = new Map<number, boolean>();
  /** The job for which the call waits. */
  #job: NamedJob | undefined;

  /** @throws as `Reconciler.find` */
  constructor(
    parts: Parts,
    { topic, topicId, selector, scope = "all", caller, endMs }: ErasureCall,
  ) {
    this.#selector = selector ?? { key: EMPTY_BYTES };
    this.#scope = scope;
    this.#parts = parts;
    this.#replica = parts.node.replicas.find(topic, topicId);
    this.#caller = caller;
    this.#endMs = endMs;
    this.#term = this.#replica.raft.term;
    this.#partitionCount = this.#replica.handle.splitGate.partitionCount;
  }

  /** See `ClusterView.eraseDeletedKeys`. */
  async run(): Promise<void> {
    try {
      await this.#run();
    } catch (error) {
      // The next leader can repeat every step.
      throw hasReason(error, "NOT_LEADER") ? withOutcome(error, "none") : error;
    }
  }

  async #run(): Promise<void> {
    const { planner } = this.#parts;
    const { entry, handle, machine, raft } = this.#replica;
    const { state } = machine;
    await handle.confirm({ caller: this.#caller });
    // The streams of the tombstones behind an open transaction are found only after it has ended.
    if (state.stableOffset < state.nextOffset) await this.#erase();
    await this.#erase();
    const abortedEnd = state.transactions.aborted.end;
    await this.#repeat(() => this.#eraseAborted(abortedEnd));
    await this.#repeat(async () =>
      (await allowTrimmedErasure(this.#replica)) ? undefined : "servers",
    );
    if (state.keyErasure.endOffset === 0 && !hasRemovedRecords(state)) return;
    const point = state.keyErasure;
    await this.#repeat(async () => {
      if (await planner.cancelJobs(this.#replica, point)) return undefined;
      return "servers";
    });
    const wanted = { partitionId: entry.id, endOffset: point.endOffset, index: raft.appliedIndex };
    await this.#repeat(() => this.#askReplicas(wanted));
    planner.noteFinished(this.#replica, point, this.#finishedIds);
    await this.#repeat(async () =>
      (await planner.splits.ask(this.#replica, true, this.#parts.stopping)) ? undefined : "servers",
    );
  }

  /** Logs an erasure for the present tombstones, and for the bookkeeping of the HTTP streams that they delete. */
  async #erase(): Promise<void> {
    const { planner } = this.#parts;
    await this.#repeat(async () =>
      (await planner.deleteRemnants(this.#replica)) ? undefined : "index",
    );
    const before = this.#replica.machine.state.nextOffset;
    await this.#repeat(() => this.#propose(before));
  }

  /** A key that has only aborted records is in no list, and so gets no tombstone. */
  async #eraseAborted(before: number): Promise<Cause | undefined> {
    const endOffset = await eraseAborted(this.#replica, this.#caller);
    const { aborted } = this.#replica.machine.state.transactions;
    return aborted.nextFrom(endOffset) < before ? "transaction" : undefined;
  }

  /** Repeats a step until it returns no cause. */
  async #repeat(step: () => Promise<Cause | undefined>): Promise<void> {
    const { node, stopping } = this.#parts;
    const { clock } = node;
    const backoff = new Backoff(NO_JITTER, PAUSE_MS_MIN, PAUSE_MS_MAX);
    for (let cause: Cause | undefined; ;) {
      this.#requireLeader();
      const stepping = step().then((found) => ({ found }));
      // A step may wait for a silent server or store. The caller should still learn the cause in time.
      const leftMs = () => Math.max(0, this.#endMs - clock.monotonicMs());
      const result = await waitFor(clock, leftMs(), stepping, this.#caller, stopping);
      this.#requireLeader();
      if (result !== undefined && result.found === undefined) return;
      cause = result?.found ?? cause ?? "servers";
      const pauseMs = backoff.nextDelayMs();
      if (result === undefined || pauseMs >= leftMs()) throw this.#pending(cause);
      await waitFor(clock, pauseMs, this.#caller, stopping);
    }
  }

  async #propose(before: number): Promise<Cause | undefined> {
    const { archiver, node, planner, stopping } = this.#parts;
    const { entry, machine } = this.#replica;
    const cause = await planner.eraseBelow(
      this.#replica,
      new ReplicaReports(node, stopping),
      before,
      this.#scope,
    );
    if ((machine.state.settings.eraseDeletedKeys ?? ERASE_OFF) === ERASE_OFF)
      throw erasureOff(entry.name);
    if (cause === "archive") {
      const timeoutMs = Math.max(0, this.#endMs - node.clock.monotonicMs()) / 2;
      await archiver.lastUploads.flush({ topicIds: [entry.id], timeoutMs });
    }
    return cause === undefined || cause === "job" ? await this.#findHeld(before) : cause;
  }

  /** Tells whether a tombstone of the caller's keys still waits. Those of other keys may. */
  async #findHeld(before: number): Promise<Cause | undefined> {
    const { planner } = this.#parts;
    const { machine } = this.#replica;
    const waiting = await planner.findWaiting(this.#replica, this.#scope);
    if (waiting === UNKNOWN) return "index";
    for (const offset of waiting.filter((one) => one < before)) {
      // One that is not postponed also keeps all later ones waiting.
      if (isPostponed(machine.state.keyErasure, offset) && !(await this.#selects(offset))) continue;
      const job = planner.holderOf(this.#replica, offset);
      this.#job = job && (await planner.nameOf(this.#replica, job));
      return job === undefined ? "index" : "job";
    }
    return undefined;
  }

  async #selects(tombstone: number): Promise<boolean> {
    const { key: wanted, isPrefix } = this.#selector;
    if (wanted.length === 0) return true;
    if (!this.#isSelected.has(tombstone)) {
      const [key] = await this.#replica.machine.tombstones.firstKeysAt([tombstone]);
      const part = isPrefix ? key?.subarray(0, wanted.length) : key;
      this.#isSelected.set(tombstone, part !== undefined && bytesEqual(part, wanted));
    }
    return this.#isSelected.get(tombstone) === true;
  }

  async #askReplicas(wanted: Omit<WantedErasure, "replicaId">): Promise<Cause | undefined> {
    const { node, stopping: signal } = this.#parts;
    const ask = async (replicaId: number) => {
      const request = { ...wanted, replicaId };
      if (replicaId === this.#replica.entry.replicaId) return node.purge.finish(request);
      return await askReplica(node, { ...request, signal }, "finishErasure", request);
    };
    await Promise.all(
      this.#unfinishedIds().map(async (replicaId) => {
        if (await ask(replicaId)) this.#finishedIds.add(replicaId);
      }),
    );
    return this.#unfinishedIds().length === 0 ? undefined : "servers";
  }

  #unfinishedIds(): number[] {
    return [...membersOf(this.#replica.raft.conf)].filter((id) => !this.#finishedIds.has(id));
  }

  #requireLeader(): void {
    const { entry, checkpointer, handle, raft } = this.#replica;
    if (this.#caller.reason !== undefined) throw this.#caller.reason;
    // The children have their own copies of the records, and may be the heirs of the caller's keys.
    handle.splitGate.check(this.#partitionCount);
    const isStopped = checkpointer.isStopped || this.#parts.stopping.aborted;
    if (!isStopped && raft.isLeaderReady && raft.term === this.#term) return;
    const message = `Cannot finish the erasure in topic "${entry.name}": this server does not lead it any more`;
    throw new ProglogError("NOT_LEADER", message, { metadata: { topic: entry.name } });
  }

  #describe(nodeId: string): string {
    const { directory, purge, server, space } = this.#parts.node;
    if (directory.isUp(nodeId) === false) return `${nodeId} (down)`;
    const isShort =
      space.roomBytesOf(nodeId) <= 0 || (nodeId === server.nodeId && purge.lacksSpace);
    return isShort ? `${nodeId} (too little free disk space)` : nodeId;
  }

  #pending(waitingFor: Cause): ProglogError {
    const { id, name: topic } = this.#replica.entry;
    const unfinishedIds = waitingFor === "servers" ? this.#unfinishedIds() : [];
    const nodeIds = unfinishedIds.flatMap((one) => this.#parts.node.raft.nodeOf(id, one) ?? []);
    if (waitingFor === "servers" && nodeIds.length === 0)
      nodeIds.push(...this.#parts.planner.splits.unfinishedNodeIds(this.#replica));
    const servers = nodeIds.sort().join(",");
    const { group = "", jobId = "" } = (waitingFor === "job" && this.#job) || {};
    const details: Partial<Record<Cause, string>> = {
      servers: ` ${nodeIds.length === 1 ? "server" : "servers"} ${nodeIds.map((one) => this.#describe(one)).join(", ")}`,
      job: `, which must run or be canceled first: ${printJob({ group, jobId })}`,
    };
    return new ProglogError(
      "ERASURE_PENDING",
      `The erasure of deleted keys in topic "${topic}" has not finished: ${CAUSES[waitingFor]}${details[waitingFor] ?? ""}`,
      { metadata: { topic, waitingFor, servers, group, jobId } },
    );
  }
}

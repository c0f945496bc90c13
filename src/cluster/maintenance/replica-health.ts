import { ProglogError } from "../../base/errors.ts";
import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import type { PartitionPlacement, ReplicaPlace } from "../../metadata/members.ts";
import type { CoreStatus } from "../../raft/core.ts";
import { NODE_FILE_NAME, topicDir } from "../../storage/layout.ts";
import { rewrittenCountOf } from "../../topics/state/erasure-point.ts";
import { type Behind, TOPIC_IDS_MAX } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import { splitTag } from "../peers/protocol.ts";
import { askStanding, REPLICA_PROTOCOL, type ReplicaHandlers } from "../peers/replica-calls.ts";
import type { DamagedReplica, LocalReplica } from "../replicas/reconciler.ts";
import { splitGroupHandlers } from "../splits/consumer-groups.ts";
import { pendingBytesOf } from "../splits/progress.ts";
import { findObstacle } from "../splits/readiness.ts";
import { CatalogueCheck } from "./catalogue-check.ts";
import { HistoryChecks } from "./history-checks.ts";
import { expiryHandlers } from "./key-expiry.ts";
import { keyIndexHandlers } from "./key-indexer.ts";
import { type LaggingReplica, missingBytesOf } from "./missing-bytes.ts";
import type { OtherReplica } from "./open-cases.ts";
import { OutcomeChecks } from "./outcome-checks.ts";
import { finishSplit } from "./split-erasure.ts";
import { Verdicts } from "./verdicts.ts";

/** Topics that one look takes, in turn: each costs a system call. */
const TOPICS_AT_ONCE = 100;

/** Between two attempts to replace what is damaged: the others may be starting. */
const REPLACE_MS = 5_000;
const ASK_TIMEOUT_MS = 5_000;

/** Between two lines about servers that are waited for. */
const WAITING_MS = 60_000;
/** Others need some seconds to elect a leader. */
const FIRST_WAITING_MS = 15_000;

/**
 * Finds out what is wrong with the replicas here: files that are gone, damage, followers that stay behind, entries
 * that a power cut took. The control loop calls each method again and again.
 */
export class ReplicaHealth {
  readonly verdicts: Verdicts;
  readonly histories: HistoryChecks;
  readonly outcomes: OutcomeChecks;
  readonly catalogue: CatalogueCheck;
  readonly #node: LocalNode;
  /** Topics whose files were looked at in this turn. */
  #lookedAt = 0;
  /** How far the replicas were that lacked something at the last look, by topic and replica. */
  #behind = new Map<string, number>();
  /** Topics that are led here of which a replica is behind and stays so, as one whose disk is full. */
  stuck: ReadonlySet<number> = new Set();
  /** What each partition that is led here had committed at the last look. */
  #committed = new Map<number, number>();
  /** The status of the leaders that had quiesced without a replica at the last look. It costs a call of the core. */
  #quiesced = new Map<number, CoreStatus>();
  /** Nodes with replicas that lack what was committed at the look before the last one. */
  behind: readonly Behind[] = [];
  #replaceDueMs = 0;
  /** Topics that are damaged here and have no majority elsewhere either: no server serves them. */
  readonly unserved = new Set<number>();
  #waitingDueMs: number;

  constructor(node: LocalNode) {
    this.#node = node;
    this.catalogue = new CatalogueCheck(node);
    this.verdicts = new Verdicts(node);
    this.histories = new HistoryChecks(node, this.verdicts);
    this.outcomes = new OutcomeChecks(node, this.verdicts);
    this.#waitingDueMs = node.clock.monotonicMs() + FIRST_WAITING_MS;
  }

  /**
   * Call it before another replica copies this one. The copy would agree with its source, and so turn a wrong outcome into
   * that of a majority.
   * @throws NO_QUORUM if the replica differs from another one, and no majority agrees with it
   */
  async checkSource(replica: LocalReplica): Promise<void> {
    const { entry, checkpointer } = replica;
    await this.outcomes.compare([replica]);
    if (!this.verdicts.isInDoubt(replica) && !checkpointer.isStopped) return;
    const message = `Cannot copy topic "${entry.name}": its replicas differ, and no majority agrees with the one on this server`;
    throw new ProglogError("NO_QUORUM", message, { metadata: { topicId: entry.id } });
  }

  /** See `NodeListener.checkSnapshotSource`. */
  async checkSnapshotSource(
    partitionId: number,
    source: OtherReplica,
    signal: AbortSignal,
  ): Promise<void> {
    const { cases } = await askStanding(this.#node.peers, partitionId, source, signal);
    const isInDoubt = cases.some(({ hasMajority }) => !hasMajority);
    if (!isInDoubt && !this.verdicts.differsFrom(partitionId, source.replicaId)) return;
    const message = `Cannot install a snapshot before a majority decides: its source on server ${source.nodeId} differs from another replica`;
    throw new ProglogError("NO_QUORUM", message, { metadata: { topicId: partitionId } });
  }

  /** See `PeerHost.callReplicas`. */
  serve(request: Uint8Array): Promise<Uint8Array> {
    const handlers: ReplicaHandlers = {
      fingerprints: (replicas) =>
        replicas.map(({ partitionId, replicaId }) => this.outcomes.share(partitionId, replicaId)),
      checkRecord: ({ partitionId, replicaId, offset }) =>
        this.histories.checkRecord(partitionId, replicaId, offset),
      standing: ({ partitionId, replicaId }) => this.verdicts.standingOf(partitionId, replicaId),
      endOffsets: (replicas) =>
        replicas.map(({ partitionId, replicaId }) => {
          const here = this.#node.replicas.get(partitionId);
          return here?.entry.replicaId === replicaId ? here.machine.history.nextOffset : undefined;
        }),
      keyErasure: (id) => this.#node.replicas.get(id)?.machine.state.keyErasure.endOffset,
      rewritten: (id) => {
        const here = this.#node.replicas.get(id);
        return here && rewrittenCountOf(here.machine);
      },
      tombstones: ({ partitionId, replicaId }) => {
        const here = this.#node.replicas.get(partitionId);
        if (here?.entry.replicaId !== replicaId) return undefined;
        const { erasedTombstones: erased, state } = here.machine;
        return { erased, removedMark: state.tombstoneRemoval.removed.mark };
      },
      finishErasure: (wanted) => this.#node.purge.finish(wanted),
      finishSplit: (request) => finishSplit(this.#node, request),
      splitObstacle: (asked) => findObstacle(this.#node, asked),
      splitProgress: (asked) => pendingBytesOf(this.#node, asked),
      ...keyIndexHandlers(this.#node),
      ...expiryHandlers(this.#node),
      ...splitGroupHandlers(this.#node),
    };
    return REPLICA_PROTOCOL.serve(splitTag(request), (kind, fields) => handlers[kind](fields));
  }

  /**
   * Looks whether the files that are written to are there: those that are open take writes also after they were deleted,
   * and no start would find what is acknowledged then. Without the journal, the catalogue or `node.json` the server ends; a
   * topic whose file is gone is served no longer. Rejects when it cannot be looked at now, which says nothing about them.
   */
  async checkFiles(): Promise<void> {
    const { fs, journal, listener } = this.#node;
    const needed = [NODE_FILE_NAME, topicDir(CATALOGUE_PARTITION_ID)];
    const areThere = await Promise.all(needed.map((path) => fs.exists(path)));
    const lost = needed[areThere.indexOf(false)] ?? (await journal.lostFile());
    if (lost === undefined) await this.#checkTopicFiles();
    else {
      const message =
        `The data directory is gone: "${lost}" no longer exists. If the directory was moved or its disk was unmounted, ` +
        "put it back. If it was deleted, data that had no other replica is lost, and the next start either creates a new server or reports what is missing";
      listener.failed(new ProglogError("DISK_FAILED", message, { metadata: { file: lost } }));
    }
  }

  async #checkTopicFiles(): Promise<void> {
    const topics = this.#node.replicas
      .list()
      .slice(this.#lookedAt, this.#lookedAt + TOPICS_AT_ONCE);
    this.#lookedAt = topics.length < TOPICS_AT_ONCE ? 0 : this.#lookedAt + TOPICS_AT_ONCE;
    for (const { entry, machine, checkpointer } of topics) {
      await this.#node.errors.isolateAsync(entry.id, async () => {
        const lost = await machine.lostFile();
        if (lost !== undefined && !checkpointer.isStopped) {
          this.#node.replicas.giveUp(entry.id, `"${lost}" no longer exists`);
        }
      });
    }
  }

  /** Continues the work on diverged replicas, and notices those that the operator has removed. */
  async checkDiverged(): Promise<void> {
    this.#node.replicas.keepDiverged();
    await this.#node.replicas.diverged.refresh();
    const { catalogue } = this.#node;
    await catalogue.padLeaderLog(catalogue.replica.raft.divergence?.missingEntries ?? 0);
  }

  /**
   * Finds followers that are stuck: their servers are up, and all the same there is one copy less of what is new. A replica
   * that gets nothing further between two looks is stuck, or copies records.
   */
  async checkProgress(signal: AbortSignal): Promise<void> {
    const { directory, raft: raftNode } = this.#node;
    const behind = new Map<string, number>();
    const stuck = new Set<number>();
    const committed = new Map<number, number>();
    const quiesced = new Map<number, CoreStatus>();
    const nodes = new Map<string, Behind & { readonly topicIds: number[] }>();
    const lagging: (LaggingReplica & { readonly nodeId: string })[] = [];
    for (const leader of this.#node.replicas.list()) {
      const { entry, raft } = leader;
      const mayLack = raftNode.isAwake(raft) || raftNode.isAwaiting(raft);
      // A leader does not become ready while its majority depends on a copy.
      if (raft.role !== "leader" || !mayLack) continue;
      const known = this.#quiesced.get(entry.id);
      const isSame = known?.hardState.commit === raft.hardState.commit;
      const isQuiesced = !raftNode.isAwake(raft);
      const status =
        isQuiesced && isSame ? known : this.#node.errors.isolate(entry.id, () => raft.status());
      if (isQuiesced && status !== undefined) quiesced.set(entry.id, status);
      const before = this.#committed.get(entry.id) ?? 0;
      committed.set(entry.id, status?.hardState.commit ?? 0);
      for (const { replicaId, match } of status?.progress ?? []) {
        if (match >= (status?.hardState.commit ?? 0)) continue;
        const key = `${entry.id} ${replicaId}`;
        behind.set(key, match);
        if (this.#behind.get(key) === match) stuck.add(entry.id);
        if (match >= before) continue;
        const nodeId = directory.nodeOf(entry.id, replicaId) ?? "";
        const { replicas = 0, entries = 0, topicIds = [] } = nodes.get(nodeId) ?? {};
        const lag = (status?.hardState.commit ?? 0) - match;
        if (topicIds.length < TOPIC_IDS_MAX) topicIds.push(entry.id);
        lagging.push({ leader, replicaId, nodeId });
        nodes.set(nodeId, {
          nodeId,
          replicas: replicas + 1,
          entries: Math.max(entries, lag),
          topicIds,
        });
      }
    }
    this.#behind = behind;
    this.#committed = committed;
    this.#quiesced = quiesced;
    this.stuck = stuck;
    // The restart gate must not wait for the followers' responses, so their last ones count meanwhile.
    const lastBytes = new Map(this.behind.map(({ nodeId, bytes }) => [nodeId, bytes]));
    this.behind = [...nodes.values()].map((one) => ({ ...one, bytes: lastBytes.get(one.nodeId) }));
    const measured = this.behind.map(async (one) => {
      const followers = lagging.filter(({ nodeId }) => nodeId === one.nodeId);
      return { ...one, bytes: await missingBytesOf(this.#node, one.nodeId, followers, signal) };
    });
    this.behind = await Promise.all(measured);
  }

  /**
   * Replaces corrupt replicas with new ones, which copy everything from the others. This happens only while a majority of the
   * topic's voters serves it, because the corrupt replica may otherwise be the last copy. A quarantined replica is kept.
   */
  async replaceDamaged(signal: AbortSignal): Promise<void> {
    const nowMs = this.#node.clock.monotonicMs();
    const damaged = this.#node.replicas.damagedReplicas();
    if (damaged.length === 0) this.unserved.clear();
    if (damaged.length === 0 || nowMs < this.#replaceDueMs) return;
    this.#replaceDueMs = nowMs + REPLACE_MS;
    for (const replica of damaged) await this.#replace(replica, signal);
  }

  async #replace(
    { partitionId, replicaId, isCorrupt }: DamagedReplica,
    signal: AbortSignal,
  ): Promise<void> {
    const { state } = this.#node.catalogue;
    const entry = state.byId(partitionId);
    if (entry === undefined) return;
    const isServedBy = (voters: readonly ReplicaPlace[]) =>
      this.#isServedBy(voters, partitionId, replicaId, signal);
    // Also during a replacement, which cannot finish if the majority is lost meanwhile.
    if (!(await isServedBy(votersBeforeChange(entry)))) {
      this.unserved.add(partitionId);
      return;
    }
    this.unserved.delete(partitionId);
    const isWanted = entry.replicas.some((place) => place.replicaId === replicaId);
    if (!isCorrupt || !isWanted || !state.allowsReplacement(entry)) return;
    // The change may have taken effect already, and then its new voters have the last records.
    if (entry.leaving.length > 0 && !(await isServedBy(entry.replicas.filter(isVoter)))) return;
    // A server that errs again and again would fill its disk with kept copies.
    if (this.#node.replicas.diverged.countOutvoted(partitionId) > 1) return;
    const { placementVersion, name } = entry;
    this.#node.logger.warn("Replacing a corrupt replica with a new copy from the other replicas", {
      topic: name,
    });
    await this.#node.catalogue.submit({
      kind: "replace",
      partitionId,
      placementVersion,
      replicaId,
    });
  }

  /** A majority of the voters is open elsewhere. */
  async #isServedBy(
    voters: readonly ReplicaPlace[],
    partitionId: number,
    fromReplica: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    const others = voters.filter(({ replicaId }) => replicaId !== fromReplica);
    const answers = await Promise.all(
      others.map(async ({ nodeId, replicaId: toReplica }) => {
        // None of its records is asked for: only whether they could be.
        const request = { partitionId, fromReplica, toReplica, firstOffset: 0, endOffset: 0 };
        const options = { timeoutMs: ASK_TIMEOUT_MS, signal };
        try {
          for await (const _ of this.#node.peers.copyRange(nodeId, request, options)) break;
          return true;
        } catch (error) {
          this.#node.errors.reportBug(error, "attempt");
          return false;
        }
      }),
    );
    return answers.filter((isOpen) => isOpen).length > voters.length / 2;
  }

  /** After a power cut that may have taken entries: sees to the end of it, and says which servers are waited for. */
  async checkRejoining(): Promise<void> {
    const { unsynced, clock, logger, directory } = this.#node;
    if (!unsynced.mayHaveLost || this.#node.replicas.damagedReplicas().length > 0) return;
    const rejoining = this.#node.replicas.list().filter(({ raft }) => raft.isRejoining);
    if (rejoining.length === 0) {
      await unsynced.settle();
      logger.info(
        "All replicas on this server have recovered what they acknowledged before the power failure",
      );
      return;
    }
    if (clock.monotonicMs() < this.#waitingDueMs) return;
    this.#waitingDueMs = clock.monotonicMs() + WAITING_MS;
    for (const { entry, raft } of rejoining) {
      const { leaderReplicaId, unknownVoters } = raft;
      if (leaderReplicaId !== undefined || unknownVoters.length === 0) continue;
      const servers = unknownVoters.map(
        (replicaId) => directory.nodeOf(entry.id, replicaId) ?? `${replicaId}`,
      );
      logger.warn(
        "A topic has no leader after a power failure, because only the listed servers may have its last acknowledged records. Start them, or remove them from the cluster if they are lost",
        { topic: entry.name, servers: servers.join(", ") },
      );
    }
  }
}

function isVoter({ role }: ReplicaPlace): boolean {
  return role === "voter";
}

/** A replacement is open before it may vote, so the older replica counts until it has left. */
function votersBeforeChange({ replicas, leaving }: PartitionPlacement): ReplicaPlace[] {
  return [...replicas, ...leaving]
    .filter(isVoter)
    .sort((left, right) => left.replicaId - right.replicaId)
    .slice(0, replicas.filter(isVoter).length);
}

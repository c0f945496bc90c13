import type { FailureTolerance } from "../../base/failure-tolerance.ts";
import { countTopics } from "../../base/partitions.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import { waitFor } from "../../base/wait.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";
import type { Group } from "../../topics/groups/table.ts";
import type { Archiver } from "../backup/archiver.ts";
import {
  type ClusterSurvey,
  type CompactedPartition,
  type DiskState,
  type Histories,
  type ServerReport,
  type StoppedGroup,
  type TopicSet,
  topicSetOf,
} from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import { keyIndexBuildsOf, unindexedVoterCountOf } from "../maintenance/key-indexer.ts";
import type { OverdueMaintenance } from "../maintenance/overdue.ts";
import type { ReplicaHealth } from "../maintenance/replica-health.ts";
import type { NodeView } from "../node-view.ts";
import { holdersOf } from "../partition-leaders.ts";
import { describeDivergence } from "../replicas/divergence-file.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { AddressClaim } from "../startup/address-claim.ts";
import { reportOldTransactions } from "../transactions/descriptions.ts";
import { LagHistory } from "./lag-history.ts";
import { LoadMeter } from "./load.ts";
import { LoadHistory } from "./load-history.ts";
import { catalogueProblemsOf, misplacementProblemsOf } from "./placement-problems.ts";
import { type Answer, externalProblemsOf, problemsOf, retentionProblemsOf } from "./problems.ts";
import { type Quarantine, quarantinesOf } from "./quarantines.ts";
import { addressTakenProblem, secondClusterWarningsOf } from "./second-cluster.ts";
import { SpaceHolder } from "./space-holder.ts";
import { clusterTolerance, localTolerance } from "./tolerance.ts";

const ANSWER_MS = 1_000;
/** Callers within this time get the same survey. */
const KEPT_MS = 500;

/** A report waits so long for the disk, and then uses what was read before. */
const DISK_WAIT_MS = 250;
const STOPPED_GROUPS_MAX = 20;
const DIVERGED_MAX = 20;
const KEY_INDEX_BUILDS_MAX = 20;

/** Reports the state of this server, and collects the reports of all members. */
export class Survey {
  isReady = false;
  disk: DiskState | undefined;
  readonly holder: SpaceHolder;
  readonly loadHistory: LoadHistory;
  readonly addressClaim: AddressClaim;
  readonly histories: Histories = {
    load: async (topic) => {
      const { state } = this.#node.catalogue;
      const topicId = topic === "" ? 0 : (state.partitioned(topic) ?? state.get(topic))?.id;
      if (topicId === undefined || isServerTopic(topic)) throw topicNotFound(topic);
      return await this.loadHistory.ofCluster(topicId);
    },
    lag: (topicId, group) => this.#lagHistory.of(topicId, group),
  };
  readonly #lagHistory: LagHistory;
  readonly #node: LocalNode;
  readonly #view: NodeView;
  readonly #health: ReplicaHealth;
  readonly #archiver: Archiver;
  readonly #overdue: OverdueMaintenance;
  readonly #meter: LoadMeter;
  #last: { readonly atMs: number; readonly survey: Promise<ClusterSurvey> } | undefined;
  #diskRead: Promise<unknown> | undefined;

  constructor(
    node: LocalNode,
    view: NodeView,
    health: ReplicaHealth,
    archiver: Archiver,
    overdue: OverdueMaintenance,
    callCount: () => number,
    addressClaim: AddressClaim,
  ) {
    this.#meter = new LoadMeter(node, callCount);
    this.loadHistory = new LoadHistory(node, view, this.#meter);
    this.holder = new SpaceHolder(node);
    this.addressClaim = addressClaim;
    this.#lagHistory = new LagHistory(node);
    this.#node = node;
    this.#view = view;
    this.#health = health;
    this.#archiver = archiver;
    this.#overdue = overdue;
  }

  /** The failures that the cluster tolerates, as far as this server knows. Undefined if it cannot tell. */
  tolerance(): FailureTolerance | undefined {
    return this.#view.freshness.isStale
      ? undefined
      : localTolerance(this.#node, this.#health.behind);
  }

  /** The number of replicas here that are known to differ from another one that has not been set aside. */
  get disagreementCount(): number {
    return this.#health.verdicts.disagreements.length;
  }

  async report(): Promise<ServerReport> {
    const { clock, fitness, replicas } = this.#node;
    // All reports share one read, so that they do not pile up on a stalled disk.
    this.#diskRead ??= Promise.all([this.measureDisk(), replicas.diverged.refresh()]).finally(
      () => {
        this.#diskRead = undefined;
      },
    );
    await waitFor(clock, DISK_WAIT_MS, this.#diskRead);
    const { slowDisk } = fitness;
    const down = this.#view.members().filter(({ isUp }) => isUp === false);
    const archiveFailure = this.#archiver.failure;
    const archive = this.#archiver.verification;
    const missingTopics = this.#view.kafka.missingTopics.list();
    const oldTransactions = reportOldTransactions(this.#node);
    const { expiringAuthorities, renewalProblems } = this.#node.server;
    const overdueMaintenance = this.#overdue.describe();
    const keyIndexBuilds = keyIndexBuildsOf(this.#node).slice(0, KEY_INDEX_BUILDS_MAX);
    const unindexedVoterCount = unindexedVoterCountOf(this.#node);
    const failedGroups = this.#ledGroups(({ name }, { handle }) => handle.groups.isFailed(name));
    const quarantined = this.#node.replicas
      .damagedReplicas()
      .filter(({ isCorrupt }) => !isCorrupt)
      .map(({ partitionId }) => ({ id: partitionId }));
    const diverged = this.#diverged();
    const disagreements = this.#health.verdicts.disagreements.slice(0, DIVERGED_MAX);
    const tolerance = this.tolerance();
    const catalogue = this.#health.catalogue.fingerprint;
    return {
      isReady: this.isReady,
      disk: this.disk,
      ...(this.holder.largest && { hold: this.holder.largest }),
      ...(slowDisk && { slowDisk }),
      ...(this.#view.freshness.isStale && { isStale: true }),
      ...(this.#node.server.bootstrapsAlone && { bootstrapsAlone: true }),
      ...(this.addressClaim.isActive && { isAddressClaimed: true }),
      certificateExpireMs: this.#node.server.certificateExpireMs,
      ...(expiringAuthorities.length > 0 && { expiringAuthorities }),
      ...(renewalProblems.length > 0 && { renewalProblems }),
      downNodes: down.map(({ nodeId }) => nodeId),
      leaderless: topicSetOf(this.#view.leaderless()),
      underReplicated: topicSetOf(this.#view.underReplicated()),
      ...(quarantined.length > 0 && { quarantined: topicSetOf(quarantined) }),
      ...(diverged.length > 0 && { diverged }),
      ...(disagreements.length > 0 && { disagreements }),
      ...(catalogue && { catalogue }),
      behind: this.#health.behind,
      ...(tolerance && { tolerance }),
      load: this.#meter.load(),
      compacted: this.#compacted(),
      stoppedGroups: this.#ledGroups(
        (group, { handle }) => handle.groups.haltOf(group) === "dead-letters",
      ),
      ...(failedGroups.length > 0 && { failedGroups }),
      ...(archiveFailure !== undefined && { archiveFailure }),
      ...(archive !== undefined && { archive }),
      ...(missingTopics.length > 0 && { missingTopics }),
      ...(oldTransactions.length > 0 && { oldTransactions }),
      ...(overdueMaintenance.length > 0 && { overdueMaintenance }),
      ...(keyIndexBuilds.length > 0 && { keyIndexBuilds }),
      ...(unindexedVoterCount > 0 && { unindexedVoterCount }),
    };
  }

  #diverged(): readonly string[] {
    const { diverged } = this.#node.replicas;
    const named = diverged.all.slice(0, DIVERGED_MAX).map(describeDivergence);
    const more = diverged.all.length - named.length;
    const others = `has ${more} more replicas with lost records: list them with proglog doctor DATA-DIR`;
    return more > 0 ? [...named, others] : named;
  }

  /** Returns the first consumer groups that `isStopped` selects, of the topics that this server leads. */
  #ledGroups(isStopped: (group: Group, topic: LocalReplica) => boolean): readonly StoppedGroup[] {
    const stopped: StoppedGroup[] = [];
    for (const topic of this.#node.replicas.list()) {
      const { entry, checkpointer: replica } = topic;
      if (!replica.raft.isLeaderReady) continue;
      for (const group of replica.machine.state.groups.all()) {
        if (isStopped(group, topic)) stopped.push({ topic: entry.name, group: group.name });
        if (stopped.length === STOPPED_GROUPS_MAX) return stopped;
      }
    }
    return stopped;
  }

  /** How far the replicas here are compacted, for the leaders of their topics. */
  #compacted(): readonly CompactedPartition[] {
    return this.#node.replicas
      .list()
      .filter(
        ({ machine: { state } }) =>
          state.compaction.endOffset > 0 ||
          state.transactions.abortedErasedEnd > 0 ||
          state.keyErasure.endOffset > 0,
      )
      .map((replica) => ({
        replicaId: replica.checkpointer.replicaId,
        cleanOffset: replica.machine.savedCleanOffset,
        abortedErasedEnd: replica.machine.abortedEraser.savedEnd,
        keysErasedOffset: this.#node.purge.erasedOffsetOf(replica),
      }));
  }

  /** The state of the cluster by the reports of its members. Takes at most {@link ANSWER_MS}. */
  async ask(): Promise<ClusterSurvey> {
    const atMs = this.#node.clock.monotonicMs();
    if (this.#last === undefined || atMs - this.#last.atMs >= KEPT_MS) {
      this.#last = { atMs, survey: this.#ask() };
    }
    const survey = await this.#last.survey;
    const { topicsLeaderless, topicsUnderReplicated } = survey.status;
    const { partitionsLeaderless, partitionsUnderReplicated } = survey.status;
    // From the catalogue of this node, so that callers see their own changes.
    const status = {
      ...this.#view.status(),
      topicsLeaderless,
      topicsUnderReplicated,
      partitionsLeaderless,
      partitionsUnderReplicated,
    };
    const problems = [...survey.problems, ...catalogueProblemsOf(this.#view)];
    return { ...survey, status, problems };
  }

  sampleLoad(): void {
    this.#meter.sample();
    this.loadHistory.sample();
  }

  /** Call it several times in each interval of the histories, so that none is missed. */
  sampleLag(): void {
    this.#lagHistory.sample();
    this.#node.kafkaLag.sample(this.#node.clock.monotonicMs());
  }

  async measureDiskIfOutdated(): Promise<void> {
    if (this.disk?.isFull === !this.#node.space.isFull) await this.measureDisk();
  }

  async measureDisk(): Promise<void> {
    const { fs, replicas } = this.#node;
    const space = await fs.space();
    const isFull = replicas.isDiskFull || this.#node.space.isFull;
    this.disk = space && { ...space, isFull };
  }

  async #ask(): Promise<ClusterSurvey> {
    const members = this.#view.members();
    const answers = new Map<string, Answer>();
    await Promise.all(
      members
        .filter(({ isUp }) => isUp !== false)
        .map(async ({ nodeId }) => answers.set(nodeId, await this.#askMember(nodeId))),
    );
    const known = this.#view.status();
    const statusOf = (leaderless: Affected, underReplicated: Affected) => ({
      ...known,
      topicsLeaderless: leaderless.topicCount,
      topicsUnderReplicated: underReplicated.topicCount,
      partitionsLeaderless: leaderless.count,
      partitionsUnderReplicated: underReplicated.count,
    });
    const status = statusOf(this.#leaderless(answers), this.#underReplicated(answers));
    const nowMs = this.#node.clock.wallUs() / 1_000;
    const reports = new Map([...answers].filter((answer) => isReport(answer)));
    const quarantines = quarantinesOf(this.#node.catalogue.state, reports, (id) => answers.has(id));
    const withoutQuorum = quarantines.filter(({ quorum }) => quorum === "lost");
    const leaderless = this.#leaderless(answers, withoutQuorum);
    const underReplicated = this.#underReplicated(answers, quarantines);
    const unexplained = statusOf(leaderless, underReplicated);
    const names = { leaderless: leaderless.names, underReplicated: underReplicated.names };
    const taken = members.filter(({ nodeId }) => this.#node.network.isAddressTaken(nodeId));
    const problems = [
      ...taken.map(addressTakenProblem),
      ...problemsOf(unexplained, members, answers, nowMs, quarantines, names),
      ...misplacementProblemsOf(this.#view.layout()),
      ...externalProblemsOf(members, this.#view),
      ...retentionProblemsOf(members, this.#node.catalogue.state),
      ...secondClusterWarningsOf(members, reports),
    ];
    const tolerance = clusterTolerance(this.#node, reports);
    // Without a leader, nobody has confirmed that the planned voters of a partition are its actual ones.
    const isConfirmed = status.partitionsLeaderless === 0 && status.leader !== undefined;
    const isKnown = isConfirmed || tolerance?.servers === 0;
    return { status, problems, reports, tolerance: isKnown ? tolerance : undefined };
  }

  async #askMember(nodeId: string): Promise<Answer> {
    if (nodeId === this.#view.nodeId) return await this.report();
    try {
      return await this.#node.peers.report(nodeId, { timeoutMs: ANSWER_MS });
    } catch (error) {
      this.#node.errors.reportBug(error, "attempt");
      return "silent";
    }
  }

  /** A topic has no leader when none of the servers with a replica that have answered knows one. */
  #leaderless(answers: ReadonlyMap<string, Answer>, except: readonly Quarantine[] = []): Affected {
    const sets = setsOf(answers, ({ leaderless }) => leaderless, except);
    /** False when a server with a replica knows a leader. Those that it could not name are only counted. */
    const isLeaderless = (topicId: number) => {
      const entry = this.#node.catalogue.state.byId(topicId);
      return (entry === undefined ? [] : holdersOf(entry)).every((nodeId) => {
        const said = sets.get(nodeId);
        return said === undefined || said.topicIds.has(topicId) || isCut(said);
      });
    };
    const ids = new Set([...sets.values()].flatMap(({ topicIds }) => [...topicIds]));
    const cut = [...sets.values()].filter(isCut);
    return this.#affected([...ids].filter(isLeaderless), cut);
  }

  /** Some replicas are known to be behind by their leader alone. */
  #underReplicated(
    answers: ReadonlyMap<string, Answer>,
    except: readonly Quarantine[] = [],
  ): Affected {
    const sets = [...setsOf(answers, ({ underReplicated }) => underReplicated, except).values()];
    const ids = new Set(sets.flatMap(({ topicIds }) => [...topicIds]));
    return this.#affected([...ids], sets);
  }

  /** @param sets may count more partitions than they name. Each of those is assumed to belong to another topic */
  #affected(ids: readonly number[], sets: readonly NamedTopics[]): Affected {
    const { state } = this.#node.catalogue;
    const count = Math.max(ids.length, ...sets.map((set) => set.count));
    const entries = ids
      .toSorted((left, right) => left - right)
      .flatMap((id) => state.byId(id) ?? []);
    const topicCount = Math.min(countTopics(entries) + count - entries.length, state.topicCount);
    return { count, topicCount, names: entries.map(({ name }) => name) };
  }
}

/** The partitions that have a problem. */
interface Affected {
  readonly count: number;
  readonly topicCount: number;
  /** Of those that the reports name. */
  readonly names: readonly string[];
}

interface NamedTopics {
  readonly topicIds: ReadonlySet<number>;
  readonly count: number;
}

/** Not all of them are named. */
function isCut({ count, topicIds }: NamedTopics): boolean {
  return count > topicIds.size;
}

function setsOf(
  answers: ReadonlyMap<string, Answer>,
  setOf: (report: ServerReport) => TopicSet,
  except: readonly Quarantine[],
): ReadonlyMap<string, NamedTopics> {
  const sets = new Map<string, NamedTopics>();
  for (const [nodeId, report] of [...answers].filter((answer) => isReport(answer))) {
    const { topicIds, count } = setOf(report);
    const kept = new Set(topicIds);
    for (const { topicId } of except) kept.delete(topicId);
    sets.set(nodeId, { topicIds: kept, count: count - (topicIds.length - kept.size) });
  }
  return sets;
}

function isReport(answer: [string, Answer]): answer is [string, ServerReport] {
  return typeof answer[1] === "object";
}

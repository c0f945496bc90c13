/*
 * The periodic tasks of a node. `task-runner.ts` runs them, and `error-policy.ts` handles their errors (ADR 3).
 *
 * Three timers are separate, because they detect failures and must not be retried or postponed: Raft's tick
 * (`raft/raft-node.ts`), `fitness/fitness-monitor.ts` and `server-freshness.ts`. Checkpoints are not periodic: they
 * follow the growth of the journal (`replicas/checkpoints.ts`).
 */

import type { ControlLoop } from "./control/control-loop.ts";
import { announceReplicationFactors } from "./control/replication-factors.ts";
import { WORKER_SIZE_FACTORS } from "./maintenance/cleaner-workers.ts";
import { expireKeys } from "./maintenance/key-expiry.ts";
import { KeyIndexer } from "./maintenance/key-indexer.ts";
import { OVERDUE_CHECK_MS } from "./maintenance/overdue.ts";
import type { ReplicaHealth } from "./maintenance/replica-health.ts";
import { REQUESTED_ERASURE_MS, RequestedErasures } from "./maintenance/requested-erasures.ts";
import { scrubberOf } from "./maintenance/scrubber.ts";
import type { NodeView } from "./node-view.ts";
import { SplitGroups } from "./splits/consumer-groups.ts";
import type { NodeWork } from "./status/metrics.ts";
import { SOON_MS, type Task } from "./task-runner.ts";
import { SWEEP_MS } from "./transactions/sweeper.ts";
import { callerOf } from "./waiting.ts";

type Options = Omit<Task, "name" | "run">;

const CONTROL: Options = { everyMs: 500, firstMs: SOON_MS, followsChanges: true };
const SAMPLING: Options = { ...CONTROL, bugScope: "attempt" };
/** A request to a silent file server may never end, so the archiver limits its own wait at a stop. */
const ARCHIVE: Options = { everyMs: 1_000, bugScope: "attempt", isDetached: true };
const INDEXING: Options = { everyMs: 1_000, firstMs: SOON_MS };
export const SCRUBBING: Options = { everyMs: 7 * 24 * 3_600_000, firstMs: 600_000 };

export interface NodeTasks {
  /** These start before the topics are recovered, because a recovery may need the disk space that they free. */
  readonly fromRecovery: readonly Task[];
  readonly afterRecovery: readonly Task[];
}

interface Parts extends NodeWork {
  readonly view: NodeView;
  readonly control: ControlLoop;
  readonly health: ReplicaHealth;
}

export function nodeTasks(node: Parts, signal: AbortSignal): NodeTasks {
  const { archiver, control, health, retention, survey, view } = node;
  const { producers } = node.stateMemory;
  const scrubber = scrubberOf(node, signal);
  const indexer = new KeyIndexer(node, signal);
  const requested = new RequestedErasures(node, retention.keyErasure, signal);
  const splitGroups = new SplitGroups(node);
  const cleanup = every(node.settings.retentionIntervalMs);
  // Slightly later, so that a compaction can begin in the round that has planned it.
  const rewriting = { ...cleanup, firstMs: cleanup.everyMs + SOON_MS };
  // Most erasures have rewritten their files by then.
  const purging = { ...cleanup, firstMs: 1.5 * cleanup.everyMs, canHurry: true };
  const comparison = every(node.settings.comparisonIntervalMs ?? 10_000);
  const withProducers = () => node.replicaIndex.using("kafkaProducers");
  return {
    fromRecovery: [
      task("announce the archive", ARCHIVE, () => archiver.announce()),
      task("track the archive's lag", ARCHIVE, () => archiver.watch()),
      ...(archiver.intervalMs === undefined
        ? []
        : [
            task("find the latest usable cut", ARCHIVE, () => archiver.watchCuts()),
            task("archive", { ...ARCHIVE, everyMs: archiver.intervalMs }, () => archiver.round()),
          ]),
      task("forget idle producers", cleanup, () => {
        if (node.clockWatch.isTrusted) producers.forgetIdle(withProducers(), node.errors);
      }),
      task("apply retention", cleanup, () => retention.trimAll()),
      task("plan compaction", cleanup, () => retention.planner.planCompaction()),
      ...WORKER_SIZE_FACTORS.map((factor) =>
        task("compact topics", { ...rewriting, canHurry: true, followsErasures: true }, () =>
          retention.workers.cleanAll(factor),
        ),
      ),
      task("compress segments", rewriting, () => retention.workers.compressAll()),
      task("pack finished producers", every(SWEEP_MS), () =>
        producers.packFinished(withProducers(), node.errors),
      ),
      task("sweep transactions", every(SWEEP_MS), () => view.transactions.sweeper.sweep()),
      task("check files for corruption", SCRUBBING, () => scrubber.scrubAll()),
    ],
    afterRecovery: [
      task("check connections", CONTROL, () => control.checkConnections()),
      task("check the data directory", every(5_000), () => health.checkFiles()),
      task("purge the journal", purging, () => node.purge.run()),
      task("check for overdue maintenance", every(OVERDUE_CHECK_MS), () =>
        retention.checkOverdue(),
      ),
      task("check replicas that are behind", every(5_000), () => health.checkProgress(signal)),
      task("compare replicas with their leaders", CONTROL, () => health.histories.run(signal)),
      task("compare the outcomes of replicas", comparison, () => health.outcomes.run(signal)),
      task("compare the cluster metadata", CONTROL, () => health.catalogue.run(signal)),
      task("skip the tombstones of queues", every(5_000), () => {
        for (const { handle } of node.replicaIndex.using("groups")) handle.groups.passTombstones();
      }),
      task("expire keys", CONTROL, () => expireKeys(node)),
      task("begin requested erasures", every(REQUESTED_ERASURE_MS), () => requested.beginAll()),
      task("announce reads by key", INDEXING, () => indexer.announce()),
      task("index keys", INDEXING, () => indexer.catchUp()),
      task("move leaders without a key index", INDEXING, () => control.leaders.leaveUnindexed()),
      task("check diverged replicas", every(1_000), () => health.checkDiverged()),
      task("sample the load", { everyMs: 2_000, bugScope: "attempt" }, () => survey.sampleLoad()),
      task("sample the lag of groups", SAMPLING, () => survey.sampleLag()),
      task("forget missing Kafka topics", CONTROL, () => view.kafka.missingTopics.prune()),
      task("measure the disk", { everyMs: 10_000, firstMs: SOON_MS }, () => survey.measureDisk()),
      task("report a full or freed disk", CONTROL, () => survey.measureDiskIfOutdated()),
      task("find what holds a full disk", every(500), () =>
        survey.holder.update(survey.disk?.isFull),
      ),
      // An election takes less time.
      task("check for leaders", every(5_000), () => control.checkLeaders()),
      task("create the cluster", CONTROL, () => control.createCluster()),
      task("create and delete replicas", CONTROL, () => control.reconcile()),
      task("split partitions", CONTROL, () => control.splits.retry()),
      task("divide consumer groups after a split", CONTROL, () => splitGroups.advance()),
      task("finish splits", every(500), () => control.splits.finishAll()),
      task("change the members of Raft groups", CONTROL, () => control.settleMembers()),
      task("place replicas", CONTROL, () => control.place()),
      task("announce replication factors", every(10_000), () =>
        announceReplicationFactors(node, callerOf(signal)),
      ),
      task("repair placements", every(2_000), () => control.placer.repair()),
      task("move leaders off an unfit server", CONTROL, () => control.leaders.evacuate()),
      // In this time, elections end and all servers see their results.
      task("balance leaders", every(10_000), () => control.balanceLeaders()),
      task("replace corrupt replicas", CONTROL, async () => {
        if (control.isCatalogueCurrent) await health.replaceDamaged(signal);
      }),
      task("check the feature level", CONTROL, () => control.checkLevel()),
      task("recover after a power failure", CONTROL, async () => {
        if (control.isCatalogueCurrent) await health.checkRejoining();
      }),
      task("announce the address", CONTROL, () => control.announce(signal)),
      task("announce the Kafka address", CONTROL, () => control.announceKafkaAddress()),
      task("announce the external address", CONTROL, () => control.announceExternalAddress()),
      task("announce the default retention", CONTROL, () => control.announceRetention()),
    ],
  };
}

function task(name: string, options: Options, run: Task["run"]): Task {
  return { name, ...options, run };
}

function every(everyMs: number): Options {
  return { everyMs };
}

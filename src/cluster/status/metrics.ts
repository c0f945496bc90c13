import type {
  Clock,
  Histogram,
  MetricInfo,
  MetricSource,
  Reading,
} from "../../base/environment.ts";
import type { FailureTolerance } from "../../base/failure-tolerance.ts";
import { topicOfName } from "../../base/partitions.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import { countBlocking } from "../../topics/groups/dead-letters/listing.ts";
import { type Lag, lagOf, oldestLaggingOf } from "../../topics/groups/lag.ts";
import type { GroupState } from "../../topics/groups/state.ts";
import type { Group } from "../../topics/groups/table.ts";
import { hasBlockers } from "../../topics/jobs/blocking.ts";
import { firstIdOf, partitionOf } from "../../topics/records/partitioning.ts";
import { countOverdue } from "../../topics/schedules/status.ts";
import type { Archiver } from "../backup/archiver.ts";
import type { ClusterStatus, ClusterView } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import type { Retention } from "../maintenance/retention.ts";
import { Fitness } from "../peers/vitals.ts";
import type { Checkpoints } from "../replicas/checkpoints.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { KAFKA_GROUP_METRICS, readKafkaGroups } from "./kafka-group-metrics.ts";
import { CounterSums } from "./partition-sums.ts";
import type { Survey } from "./survey.ts";
import { readTransactions, TRANSACTION_METRICS } from "./transaction-metrics.ts";

/** An open node, with the parts that count what they do. */
interface MeasuredNode {
  readonly cluster: ClusterView;
  readonly work: NodeWork;
}

export interface NodeWork extends LocalNode {
  readonly archiver: Archiver;
  readonly checkpoints: Checkpoints;
  readonly retention: Retention;
  readonly survey: Survey;
}

interface Measure<T, V> extends MetricInfo {
  /** Absent: it has a reading for each value of its labels, which are made elsewhere. Undefined: not known yet. */
  readonly value?: (from: T) => V | undefined;
  /** A partitioned topic has the largest value of its partitions, and not their sum. */
  readonly isLargest?: boolean;
}

/** Metrics by name, as `MetricTable`. */
type Measures<T, V = number> = Readonly<Record<string, Measure<T, V>>>;

function counter<T>(help: string, value: (from: T) => number): Measure<T, number> {
  return { kind: "counter", help, value };
}

function gauge<T>(help: string, value: (from: T) => number | undefined): Measure<T, number> {
  return { kind: "gauge", help, value };
}

function largest<T>(help: string, value: (from: T) => number | undefined): Measure<T, number> {
  return { ...gauge(help, value), isLargest: true };
}

function labelled<T>(labels: readonly string[], measures: Measures<T>): Measures<T> {
  const all = Object.entries(measures).map(([name, measure]) => [name, { ...measure, labels }]);
  return Object.fromEntries(all);
}

function readAll<T, V>(
  measures: Measures<T, V>,
  from: T,
  labels?: Reading["labels"],
): readonly Reading<string, V>[] {
  return Object.entries(measures).flatMap(([name, measure]) => {
    const value = measure.value?.(from);
    return value === undefined ? [] : [{ name, value, ...(labels && { labels }) }];
  });
}

interface NodeNow extends NodeWork {
  readonly status: ClusterStatus;
  readonly tolerance: FailureTolerance | undefined;
  readonly isStale: boolean;
  readonly verification: Archiver["verification"];
  readonly topics: readonly LocalReplica[];
}

export const NODE_METRICS: Measures<NodeNow, number | Histogram> = {
  proglog_log_append_batches_total: counter(
    "Batches that this server has acknowledged as a topic leader.",
    ({ usage }) => usage.appendedBatches,
  ),
  proglog_log_append_records_total: counter(
    "Records that this server has acknowledged as a topic leader.",
    ({ usage }) => usage.appendedRecords,
  ),
  proglog_log_append_bytes_total: counter(
    "Bytes of records, as sent by clients, that this server has acknowledged as a topic leader.",
    ({ usage }) => usage.appendedBytes,
  ),
  proglog_deduplication_duplicate_records_total: counter(
    "Records that this server, as a topic leader, has not appended because they repeat an ID.",
    ({ usage }) => usage.duplicateRecords,
  ),
  proglog_deduplication_ids: gauge(
    "Record IDs that the replicas on this server have in memory.",
    ({ topics }) => sumOf(topics, ({ handle }) => handle.deduplication?.ids ?? 0),
  ),
  proglog_expired_keys_total: counter(
    "Keys and HTTP streams that this server, as a topic leader, has deleted because they expired.",
    ({ usage }) => usage.expiredKeys,
  ),
  proglog_log_read_records_total: counter(
    "Records that this server has sent to readers, counted once per reader.",
    ({ usage }) => usage.readRecords,
  ),
  proglog_log_read_bytes_total: counter(
    "Bytes of read responses that this server has sent.",
    ({ usage }) => usage.readBytes,
  ),
  proglog_log_size_bytes: gauge("Total size of all topic files on this server.", ({ topics }) =>
    sumOf(topics, ({ machine }) => machine.status.diskBytes),
  ),
  proglog_tails: gauge(
    "Client streams that are tailing a topic on this server, counted once for each partition.",
    ({ topics }) => sumOf(topics, ({ handle }) => handle.usage.tails.size),
  ),
  proglog_tail_lag_records: gauge(
    "Largest number of records that any tailing stream on this server has yet to receive.",
    ({ topics }) => Math.max(0, ...topics.map(tailLagOf)),
  ),
  proglog_journal_size_bytes: gauge(
    "Bytes of the journal that a restart would replay. Appends are throttled when checkpoints cannot keep the journal short.",
    ({ journal }) => journal.usedBytes,
  ),
  proglog_flow_control_window_bytes: gauge(
    "Bytes of appends that the leaders on this server may have in flight. It follows the rate that the disks and links achieve.",
    ({ raft }) => Math.round(raft.options.flowControl.window.bytes),
  ),
  proglog_flow_control_target_seconds: gauge(
    "Time in which the appends in flight should finish. It follows the latency of the disks and links that commits wait for.",
    ({ raft }) => raft.options.flowControl.window.targetMs / 1_000,
  ),
  proglog_journal_written_bytes_total: counter(
    "Bytes written to the journal.",
    ({ journal }) => journal.written.bytes,
  ),
  proglog_journal_writes_total: counter(
    "Writes by topics to the journal. Divide by the number of syncs to get the average number of writes per sync.",
    ({ journal }) => journal.written.writes,
  ),
  proglog_journal_sync_duration_seconds: {
    kind: "histogram",
    help: "Time to write a batch to the journal and sync it to disk. With --sync none, only the write is timed.",
    value: ({ journal }) => journal.written.durations,
  },
  proglog_checkpoint_duration_seconds: {
    kind: "histogram",
    help: "Time to write the checkpoint of one topic.",
    value: ({ checkpoints }) => checkpoints.durations,
  },
  proglog_checkpoint_failures_total: counter(
    "Checkpoints that failed for lack of disk space or had to be retried.",
    ({ checkpoints }) => checkpoints.failureCount,
  ),
  proglog_compaction_removed_records_total: counter(
    "Records that compaction has removed from replicas on this server.",
    ({ retention }) => retention.workers.removedRecords,
  ),
  proglog_compaction_freed_bytes_total: counter(
    "Bytes of disk space that compaction has freed on this server.",
    ({ retention }) => retention.workers.freedBytes,
  ),
  proglog_compaction_due_topics: gauge(
    "Topics whose replica on this server has not yet been compacted up to the offset that the leader chose.",
    ({ topics }) => sumOf(topics, ({ machine }) => Number(machine.isCompacting)),
  ),
  proglog_splitting_replicas: gauge(
    "Replicas on this server whose partition has not finished its last split.",
    ({ topics }) =>
      sumOf(topics, ({ handle, machine }) =>
        Number(handle.splitGate.isClosed || machine.state.isSplitUnfinished),
      ),
  ),
  proglog_maintenance_overdue_replicas: gauge(
    "Replicas on this server whose retention, compaction, compression or split is due, but has made no progress for at least 15 minutes, or 2 if requests wait for the split.",
    ({ retention }) => retention.overdue.replicaCount,
  ),
  proglog_archive_lag_seconds: gauge(
    "Largest archive lag among the topics that this server leads: the time span that a restore from the archive would lose.",
    ({ archiver }) => archiver.lag.seconds,
  ),
  proglog_archive_lag_records: gauge(
    "Largest number of records not yet archived in any one topic that this server leads.",
    ({ archiver }) => archiver.lag.records,
  ),
  proglog_archive_cut_age_seconds: gauge(
    "Time since the latest usable consistent cut was last known to have all transactions: 0 if none has run after it. Only the server that saves the cuts reports it, and only if it knows such a cut.",
    ({ verification }) => verification?.cut?.latest && verification.cut.latest.ageMs / 1_000,
  ),
  proglog_archive_cut_missing: gauge(
    "1 if topics have transactions and the archive is not known to have a usable consistent cut, and otherwise 0. Only the server that saves the cuts reports it.",
    ({ verification }) =>
      verification?.cut && Number(["missing", "unknown"].includes(verification.cut.state)),
  ),
  proglog_archive_cut_delaying_partitions: gauge(
    "Partitions that keep a later consistent cut from being usable. `proglog cluster status` names them. Only the server that saves the cuts reports it.",
    ({ verification }) => verification?.cut?.delayingCount,
  ),
  proglog_archive_mismatch: gauge(
    "1 if this server has no archive or a different one than the cluster, and otherwise 0.",
    ({ archiver }) => Number(archiver.isMismatched),
  ),
  proglog_archive_lost: gauge(
    "1 for an hour after this server has found that the archive was emptied or replaced, and otherwise 0.",
    ({ archiver }) => Number(archiver.wasLost),
  ),
  proglog_archive_damaged_partitions: gauge(
    "Partitions that this server leads whose archive has damage that could not be repaired. Absent without an archive.",
    ({ verification }) => verification?.damagedCount,
  ),
  proglog_archive_unverified_partitions: gauge(
    "Partitions that this server leads whose archive is not known to have ever been verified. Absent without an archive.",
    ({ verification }) => verification?.unverifiedCount,
  ),
  proglog_archive_verification_overdue_partitions: gauge(
    "Partitions that this server leads whose archive was not verified within twice the `--archive-verify-interval`. Absent without an archive.",
    ({ verification }) => verification?.overdueCount,
  ),
  proglog_archive_uploaded_bytes_total: counter(
    "Bytes of records that this server has uploaded to the archive.",
    ({ archiver }) => archiver.uploadedBytes,
  ),
  proglog_archive_failures_total: counter(
    "Failed uploads, cleanups and verifications of the archive. They are retried.",
    ({ archiver }) => archiver.failureCount,
  ),
  proglog_archive_skipped_records_total: counter(
    "Records that were removed before they were archived, because the disk was full or their topic was deleted.",
    ({ archiver }) => archiver.skippedRecords,
  ),
  proglog_key_index_waits_total: counter(
    "Times that a read by key has waited for a scan, because a part of the key index was missing.",
    ({ keyMemory }) => keyMemory.scanWaitCount,
  ),
  proglog_raft_entries_applied_total: counter(
    "Committed Raft entries that the replicas on this server have applied.",
    ({ raft }) => raft.counts.appliedEntries,
  ),
  proglog_raft_apply_lag_entries: gauge(
    "Committed Raft entries that the replicas on this server have not applied yet.",
    ({ replicas }) =>
      sumOf(replicas.checkpointers(), ({ raft }) =>
        Math.max(0, raft.hardState.commit - raft.appliedIndex),
      ),
  ),
  proglog_raft_elections_won_total: counter(
    "Leader elections that replicas on this server have won.",
    ({ raft }) => raft.counts.electionsWon,
  ),
  proglog_raft_messages_sent_total: counter(
    "Raft messages sent to other servers.",
    ({ raft }) => raft.counts.sentMessages,
  ),
  proglog_raft_messages_dropped_total: counter(
    "Raft messages dropped because the destination server was unreachable or too slow.",
    ({ raft }) => raft.counts.droppedMessages,
  ),
  proglog_raft_peer_lag_entries: {
    kind: "gauge",
    help: "Committed Raft entries that another server has not confirmed, summed over the topics that this server leads.",
    labels: ["server_id"],
  },
  proglog_cluster_members: {
    kind: "gauge",
    help: "Servers in the cluster, by state (active or draining).",
    labels: ["state"],
  },
  proglog_cluster_member_up: {
    kind: "gauge",
    help: "1 if this server and the given server can reach each other, 0 after either direction has failed for 3 seconds. A server that is down is not removed automatically.",
    labels: ["server_id"],
  },
  proglog_cluster_has_leader: gauge(
    "1 if this server knows the cluster leader. While it is 0, topics and servers cannot be changed.",
    ({ status }) => Number(status.leader !== undefined),
  ),
  proglog_cluster_topics: gauge("Topics in the cluster.", ({ status }) => status.topics),
  proglog_cluster_partitions: gauge(
    "Partitions in the cluster. A topic that is not partitioned has one.",
    ({ status }) => status.partitions,
  ),
  proglog_cluster_partitions_leaderless: gauge(
    "As proglog_cluster_topics_leaderless, but every affected partition of a topic counts. Both include the partitions of partitioned topics whose servers are all down.",
    ({ status }) => status.partitionsLeaderless,
  ),
  proglog_cluster_partitions_under_replicated: gauge(
    "As proglog_cluster_topics_under_replicated, but every affected partition of a topic counts.",
    ({ status }) => status.partitionsUnderReplicated,
  ),
  proglog_cluster_tolerated_server_failures: gauge(
    "Servers that may still fail without any partition losing its quorum, as far as this server knows. Use the minimum of all servers. It is absent while it is unknown.",
    ({ tolerance }) => tolerance?.servers,
  ),
  proglog_cluster_tolerated_zone_failures: gauge(
    "As proglog_cluster_tolerated_server_failures, for whole zones. It is absent unless every server has a zone.",
    ({ tolerance }) => tolerance?.zones,
  ),
  proglog_cluster_topics_led: gauge(
    "Topics that this server leads. Each partition of a partitioned topic counts as one.",
    ({ topics }) => sumOf(topics, isLed),
  ),
  proglog_cluster_topics_leaderless: gauge(
    "Topics with a replica on this server that cannot accept writes, because they have no known leader or are corrupt on too many servers.",
    ({ status }) => status.topicsLeaderless,
  ),
  proglog_cluster_topics_under_replicated: gauge(
    "Topics with a replica that is down, being moved, corrupt or lagging, or with fewer voters than the available servers allow. A new replica becomes a voter when it has caught up.",
    ({ status }) => status.topicsUnderReplicated,
  ),
  proglog_cluster_topics_lacking_servers: gauge(
    "Topics with fewer replicas than their replication factor because the cluster has too few active servers. On a single server, only topics that set their own replication factor are counted.",
    ({ status }) => status.topicsWantingServers,
  ),
  proglog_raft_groups_awake: gauge(
    "Raft groups with a replica on this server that are active (not quiesced) and exchange heartbeats.",
    ({ raft }) => raft.awakeCount,
  ),
  proglog_server_stale: gauge(
    "1 while this server is out of date or cannot reach a majority of its cluster, and is therefore not ready.",
    ({ isStale }) => Number(isStale),
  ),
  proglog_disk_slow: gauge(
    "1 while this server's disk has stalled, or is much slower than those of the other servers.",
    ({ fitness }) => Number(fitness.slowDisk !== undefined),
  ),
  proglog_server_unfit: gauge(
    "1 while this server avoids leaderships because of its disk or a broken link, and for 30 seconds afterwards.",
    ({ fitness }) => Number(fitness.own !== Fitness.fit),
  ),
  proglog_disk_full: gauge(
    "1 while this server's disk is full or has no space for another journal file.",
    ({ replicas, survey }) => Number(replicas.isDiskFull || survey.disk?.isFull === true),
  ),
  proglog_log_append_time_ahead_seconds: gauge(
    "How far the newest append time of any topic on this server is ahead of this server's clock. More than a minute means that a clock is or was wrong.",
    ({ topics, clock }) =>
      Math.max(0, Math.max(0, ...topics.map(lastAppendUs)) - clock.wallUs()) / 1e6,
  ),
  proglog_log_scrubbed_bytes_total: counter(
    "Bytes of the data directory checked for corruption since the server started.",
    ({ damage }) => damage.scrubbedBytes,
  ),
  proglog_log_damaged_ranges_total: counter(
    "Ranges of corrupt records, and corrupt files that a start needs, found since the server started.",
    ({ damage }) => damage.found,
  ),
  proglog_diverged_replicas: gauge(
    "Replicas that this server has set aside, because the other servers have lost their records or they differed from the majority. They count until the operator removes their directories.",
    ({ replicas }) => replicas.diverged.all.length,
  ),
  proglog_disagreeing_replicas: gauge(
    "Replicas on this server that are known to differ from another replica which has not been set aside.",
    ({ survey }) => survey.disagreementCount,
  ),
  proglog_log_repaired_ranges_total: counter(
    "Ranges of corrupt records repaired from another replica, and corrupt files replaced, since the server started.",
    ({ damage }) => damage.repaired,
  ),
  proglog_raft_entries_refused_total: counter(
    "Committed Raft entries skipped since the server started because no server can decode them. The server logs each one.",
    ({ raft }) => raft.refusedEntryCount,
  ),
  ...TRANSACTION_METRICS,
};

/** @param node undefined as long as it is not open */
export function nodeMetrics(node: () => MeasuredNode | undefined): MetricSource {
  return {
    table: NODE_METRICS,
    read() {
      const open = node();
      if (open === undefined) return [];
      const { cluster, work } = open;
      const { verification } = work.archiver;
      const isHealthKnown = cluster.members().every(({ isUp }) => isUp !== undefined);
      const now = {
        ...work,
        verification,
        status: cluster.status(),
        tolerance: isHealthKnown ? work.survey.tolerance() : undefined,
        isStale: cluster.freshness.isStale,
        topics: work.replicas.list().filter(isOfClients),
      };
      return [
        ...readAll(NODE_METRICS, now),
        ...readServers(open),
        ...readTransactions(work, cluster.transactions),
      ];
    },
  };
}

function readServers({ cluster, work }: MeasuredNode): readonly Reading[] {
  const members = cluster.members();
  const lags = peerLags(work);
  const readings: Reading[] = (["active", "draining"] as const).map((state) => ({
    name: "proglog_cluster_members",
    value: members.filter((member) => member.state === state).length,
    labels: { state },
  }));
  for (const { nodeId, isUp } of members) {
    const labels = { server_id: nodeId };
    const add = (name: string, value: number) => readings.push({ name, value, labels });
    if (isUp !== undefined) add("proglog_cluster_member_up", Number(isUp));
    if (nodeId !== cluster.nodeId) add("proglog_raft_peer_lag_entries", lags.get(nodeId) ?? 0);
  }
  return readings;
}

/** By server. A quiesced partition need not be asked, unless it has quiesced without a server that is down. */
function peerLags({ raft: node, replicas }: NodeWork): ReadonlyMap<string, number> {
  const lags = new Map<string, number>();
  for (const { raft } of replicas.checkpointers()) {
    if (raft.role !== "leader" || !(node.isAwake(raft) || node.isAwaiting(raft))) continue;
    const status = raft.status();
    for (const { match, replicaId } of status?.progress ?? []) {
      const nodeId = node.nodeOf(raft.partitionId, replicaId);
      if (nodeId === undefined || replicaId === raft.replicaId) continue;
      const lag = Math.max(0, (status?.hardState.commit ?? 0) - match);
      lags.set(nodeId, (lags.get(nodeId) ?? 0) + lag);
    }
  }
  return lags;
}

function sumOf<T>(items: readonly T[], numberOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + numberOf(item), 0);
}

function isOfClients({ entry }: LocalReplica): boolean {
  return !isServerTopic(entry.name);
}

function isLed({ raft }: LocalReplica): number {
  return Number(raft.role === "leader");
}

function lastAppendUs({ machine }: LocalReplica): number {
  return machine.state.lastAppendTimeUs ?? 0;
}

/** Records that the tail which is furthest behind has yet to get; 0 without tails. */
function tailLagOf({ machine, handle }: LocalReplica): number {
  const { nextOffset } = machine.status;
  let lag = 0;
  for (const { offset } of handle.usage.tails) lag = Math.max(lag, nextOffset - offset);
  return lag;
}

const TOPICS = labelled<LocalReplica>(["topic"], {
  proglog_topic_append_records_total: counter(
    "Records that this server has acknowledged as the topic's leader.",
    ({ handle }) => handle.usage.appendedRecords,
  ),
  proglog_topic_append_bytes_total: counter(
    "Bytes of records, as sent by clients, that this server has acknowledged as the topic's leader.",
    ({ handle }) => handle.usage.appendedBytes,
  ),
  proglog_topic_read_records_total: counter(
    "Records of the topic that this server has sent to readers, counted once per reader.",
    ({ handle }) => handle.usage.readRecords,
  ),
  proglog_topic_read_bytes_total: counter(
    "Bytes of read responses that this server has sent for the topic.",
    ({ handle }) => handle.usage.readBytes,
  ),
  proglog_topic_size_bytes: gauge(
    "Size of the topic's files on this server. During a split, a shared file counts for each of its partitions.",
    ({ machine }) => machine.status.diskBytes,
  ),
  proglog_topic_led_size_bytes: gauge(
    "Size of the files of the topic's partitions that this server leads. The sum over all servers is the size of one copy of the topic.",
    (replica) => isLed(replica) * replica.machine.status.diskBytes,
  ),
  proglog_topic_led_partitions: gauge("Partitions of the topic that this server leads.", isLed),
  proglog_topic_delayed_records: gauge(
    "Delayed records of the topic that consumer groups cannot receive yet. They do not count in any lag.",
    (replica) => ifPruned(replica, replica.machine.state.delays.waiting.count),
  ),
  proglog_topic_delayed_removed_records_total: counter(
    "Delayed records that a trim, retention by size or a repair removed before they were due.",
    ({ machine }) => machine.state.delays.removedCount,
  ),
  proglog_topic_expiry_lag_seconds: largest(
    "Time since the oldest deadline of a key that this server, as the leader, has yet to check or to expire.",
    ({ handle }) => handle.expiry.lagUs / 1e6,
  ),
  proglog_topic_tails: gauge(
    "Client streams that are tailing the topic on this server, counted once for each partition.",
    ({ handle }) => handle.usage.tails.size,
  ),
  proglog_topic_tail_lag_records: largest(
    "Largest number of records that any stream tailing the topic on this server has yet to receive.",
    tailLagOf,
  ),
});

/** How old records of a group are, in seconds; 0 when there is none. */
interface GroupAges {
  /** The first one that is neither done nor skipped. */
  readonly oldestOpen: number;
  /** The first one that counts in the lag. */
  readonly lag: number;
  /** The first one that could start. It is undefined if that is unknown. */
  readonly wait: number | undefined;
  /** The blocked records, including those that the group has not read. It is undefined if that is unknown. */
  readonly blockedCount: number | undefined;
}

/** After a split, a count includes the jobs of other partitions until the state is pruned. */
function ifPruned({ machine }: Pick<LocalReplica, "machine">, count: number): number | undefined {
  return machine.state.lineage?.isPruned === false ? undefined : count;
}

interface GroupNow extends Pick<LocalReplica, "entry" | "machine"> {
  readonly lag: Lag;
  readonly state: GroupState;
  readonly ages: GroupAges | undefined;
  /** Records from the position on may be blocked, which `lag` does not tell. */
  readonly mayBlockUnread: boolean;
  readonly isStopped: boolean;
  readonly workerCount: number | undefined;
}

const GROUPS = labelled<GroupNow>(["topic", "group"], {
  proglog_group_lag_records: gauge(
    "Records that the consumer group still has to process, including records in flight and records of blocked keys, but not dead letters. Absent while blocked records are being counted. Reported for at most 200 consumer groups, on the reported topics that this server leads.",
    ({ lag }) => (lag.blockedRecords === undefined ? undefined : lag.lagRecords),
  ),
  proglog_group_blocked_records: gauge(
    "Records in the lag that are waiting for an earlier record of their key, or for that key's turn. It is a lower bound while the group has unread records: those are counted as of the previous scrape, and only if a dead letter blocks a key. Absent while the number is unknown, for example after a restart.",
    ({ lag: { blockedRecords }, mayBlockUnread, ages }) => {
      if (blockedRecords === undefined || !mayBlockUnread) return blockedRecords;
      if (ages?.blockedCount === undefined) return blockedRecords || undefined;
      return Math.max(blockedRecords, ages.blockedCount);
    },
  ),
  proglog_group_lag_seconds: largest(
    "Age of the oldest record in the lag, as of the previous scrape. 0 if there is no lag.",
    ({ ages }) => ages?.lag,
  ),
  proglog_group_wait_seconds: largest(
    "How long the oldest job that could start has been due, as of the previous scrape. Jobs behind an earlier one of their key do not count, nor do those of a paused or stopped consumer group. 0 if there is none.",
    ({ ages }) => ages?.wait,
  ),
  proglog_group_workers: largest(
    "Processes that hold a lease, wait for records, or have asked for records in the last 10 seconds. Use the maximum of all servers. It is a lower bound if some wait without a name, and is absent while a new leader has not had the time to hear from any.",
    ({ workerCount }) => workerCount,
  ),
  proglog_group_done_records_total: counter(
    "Records that workers have acknowledged while this server was the leader.",
    ({ state }) => state.outcomes.done,
  ),
  proglog_group_failed_attempts_total: counter(
    "Attempts that workers have reported as failed, including permanent failures.",
    ({ state }) => state.outcomes.failed,
  ),
  proglog_group_postponed_attempts_total: counter(
    "Attempts that workers have postponed without a failure, such as after a 429 or for an unknown job.",
    ({ state }) => state.outcomes.postponed,
  ),
  proglog_group_expired_attempts_total: counter(
    "Attempts whose lease has expired, usually because the worker crashed or froze.",
    ({ state }) => state.outcomes.expired,
  ),
  proglog_group_dead_lettered_records_total: counter(
    "Records that have become dead letters.",
    ({ state }) => state.outcomes.deadLettered,
  ),
  proglog_group_running_records: gauge("Records that are leased to workers.", (group) =>
    ifPruned(group, group.state.running),
  ),
  proglog_group_in_flight_records: gauge(
    "Records that members of the consumer group hold or that are waiting for redelivery.",
    ({ state, ...group }) =>
      ifPruned(group, state.running + state.waiting + state.packed.retriedCount),
  ),
  proglog_group_aside_records: gauge(
    "Dead letters: records that the consumer group has stopped retrying, and that have not been retried or skipped.",
    (group) => ifPruned(group, group.state.deadLetterCount),
  ),
  proglog_group_blocking_aside_records: gauge(
    "Dead letters that block the later records of their keys.",
    (group) => ifPruned(group, countBlocking(group.state)),
  ),
  proglog_group_aside_bytes: gauge(
    "Memory that the consumer group's dead letters use of their budget, without their reasons.",
    ({ state }) => state.packed.bytes.rowBytes,
  ),
  proglog_group_discarded_aside_records_total: counter(
    "Dead letters that the consumer group has discarded for lack of memory.",
    ({ state }) => state.packed.discardedCount,
  ),
  proglog_group_aside_records_max: gauge(
    "Maximum number of dead letters for the consumer group. At this limit, it stops delivering records.",
    ({ state }) => state.settings.deadLettersMax,
  ),
  proglog_group_stopped_partitions: gauge(
    "Partitions in which the consumer group has reached its maximum number of dead letters or the memory for them, and delivers no records.",
    ({ isStopped }) => Number(isStopped),
  ),
  proglog_group_paused_partitions: gauge(
    "Partitions in which the consumer group is paused.",
    ({ state }) => state.settings.paused,
  ),
  proglog_group_oldest_open_age_seconds: largest(
    "Age of the oldest record that the consumer group has neither completed nor skipped, as of the previous scrape. 0 if all records are done.",
    ({ ages }) => ages?.oldestOpen,
  ),
  proglog_group_overtaken_records_total: counter(
    "Records that retention removed before the consumer group had processed them. It is a lower bound, because a very large trim may not count all blocked records.",
    ({ state }) => state.overtaken,
  ),
});

interface ArchiveNow extends Pick<LocalReplica, "entry"> {
  /** Undefined: never verified, or not known. */
  readonly ageSeconds: number | undefined;
  readonly damagedObjects: number | undefined;
}

const ARCHIVES = labelled<ArchiveNow>(["topic"], {
  proglog_topic_archive_verification_age_seconds: largest(
    "Time since the last complete verification of the topic's archive began, for the partitions that this server leads. Absent if one has never been verified, or if that is unknown.",
    ({ ageSeconds }) => ageSeconds,
  ),
  proglog_topic_archive_damaged_objects: gauge(
    "Objects in the topic's archive that could not be repaired, for the partitions that this server leads. Absent until they have been verified or damage has been found.",
    ({ damagedObjects }) => damagedObjects,
  ),
});

const SCHEDULES = labelled<Pick<LocalReplica, "entry"> & { readonly overdueCount: number }>(
  ["topic"],
  {
    proglog_topic_overdue_schedules: gauge(
      "Schedules whose next occurrence was due more than a minute ago and has not been appended, in the partitions that this server leads. Absent if those have no schedule. It is also reported for idle topics.",
      ({ overdueCount }) => overdueCount,
    ),
  },
);

export const TOPIC_METRICS = {
  ...TOPICS,
  ...SCHEDULES,
  ...ARCHIVES,
  ...GROUPS,
  ...KAFKA_GROUP_METRICS,
};

function mayBlockUnread({ machine: { state: topic } }: LocalReplica, { state }: Group): boolean {
  return state.position < topic.stableOffset && hasBlockers(state, topic.groups.counters.nowMs);
}

async function agesOf(open: LocalReplica, group: Group, nowUs: number): Promise<GroupAges> {
  const { machine, handle } = open;
  const { name, state } = group;
  const status = await handle.groups.progressOf(name);
  const { lagRecords, oldestOpenOffset, oldestOpenTimeUs = nowUs } = status;
  const secondsSince = (timeUs: number) => Math.max(0, nowUs - timeUs) / 1e6;
  const oldestOpen = secondsSince(oldestOpenTimeUs);
  const waitMs = await handle.groups.waitMs(group);
  const wait = waitMs && waitMs / 1_000;
  let blockedCount: number | undefined = 0;
  // Retrying jobs change so often that each scrape would read the backlog again.
  const hasLastingBlockers = countBlocking(state) > 0 || state.jobs.rescheduledCount > 0;
  if (mayBlockUnread(open, group))
    blockedCount = hasLastingBlockers ? await handle.groups.blockedCount(group) : undefined;
  const known = { oldestOpen, wait, blockedCount };
  const first = machine.state.skipHidden(oldestLaggingOf(state), "originals");
  if (lagRecords === 0 || first >= machine.state.nextOffset) return { ...known, lag: 0 };
  if (oldestOpenOffset === first) return { ...known, lag: oldestOpen };
  const firstUs = await machine.committedJobReader.appendTimeAt(first);
  return { ...known, lag: secondsSince(firstUs) };
}

const GROUPS_MAX = 200;

const NO_AGES: GroupAges = { oldestOpen: 0, lag: 0, wait: 0, blockedCount: 0 };

/** The replicas of one topic on this server. */
type Replicas = readonly [topic: string, partitions: readonly LocalReplica[]];

/** Most topics in the metrics that no setting names. */
export const BUSIEST_TOPICS_MAX = 100;

/** After so long what a topic did counts half when the busiest ones are sought. */
const HALF_LIFE_MS = 10 * 60_000;

/** Metrics of single topics: of those that are named, and of the busiest others. */
export class TopicMetrics implements MetricSource<number> {
  readonly table = TOPIC_METRICS;
  readonly #node: () => MeasuredNode | undefined;
  readonly #named: ReadonlySet<string>;
  readonly #othersMax: number;
  readonly #clock: Clock;
  /** By group, of the last reading: append times have to be read from the topic. */
  #ages = new Map<string, GroupAges>();
  /** How much each topic was used, the last minutes most. */
  #activities = new Map<number, { readonly bytes: number; readonly score: number }>();
  #readMs = 0;
  readonly #sums = new CounterSums();

  /**
   * @param node undefined as long as it is not open
   * @param named topics that are always shown
   * @param othersMax how many others are
   */
  constructor(
    node: () => MeasuredNode | undefined,
    named: readonly string[],
    othersMax: number,
    clock: Clock,
  ) {
    this.#othersMax = othersMax;
    this.#node = node;
    this.#named = new Set(named);
    this.#clock = clock;
  }

  read(): readonly Reading<string, number>[] {
    const topics = this.#busiest();
    const isNamed = ([topic]: Replicas) => this.#named.has(topic);
    const others = topics.filter((one) => !isNamed(one)).slice(0, this.#othersMax);
    const shown = [...topics.filter(isNamed), ...others];
    this.#sums.begin();
    const readings = shown.flatMap(([topic, all]) => this.#combine(TOPICS, all, { topic }));
    const archives = shown.flatMap(([topic, all]) => this.#readArchive(topic, all));
    // A topic whose scheduler has stopped is not among the busiest, so these are chosen by their values.
    const schedules = [
      ...this.#readSchedules(topics.filter(isNamed)),
      ...this.#readSchedules(topics.filter((one) => !isNamed(one))).slice(0, this.#othersMax),
    ];
    return [
      ...readings,
      ...archives,
      ...schedules,
      ...this.#readGroups(shown),
      ...readKafkaGroups(shown),
    ];
  }

  /** The topics with the most overdue schedules come first. */
  #readSchedules(topics: readonly Replicas[]): readonly Reading<string, number>[] {
    const nowUs = this.#clock.wallUs();
    const readings = topics.flatMap(([topic, all]) => {
      const parts = all
        .filter(({ raft, machine }) => raft.isLeaderReady && machine.state.schedules.count > 0)
        .map(({ entry, machine }) => ({
          entry,
          overdueCount: countOverdue(machine.state.schedules, nowUs),
        }));
      return this.#combine(SCHEDULES, parts, { topic });
    });
    return readings.sort((left, right) => right.value - left.value);
  }

  #readArchive(topic: string, all: readonly LocalReplica[]): readonly Reading<string, number>[] {
    const parts = all.filter(isLed).map(({ entry }): ArchiveNow => {
      const status = this.#node()?.work.archiver.verificationOf(entry.id);
      const { verifiedUs, damage = [] } = typeof status === "object" ? status : {};
      const ageUs = verifiedUs === undefined ? undefined : this.#clock.wallUs() - verifiedUs;
      const isKnown = verifiedUs !== undefined || damage.length > 0;
      const ageSeconds = ageUs && Math.max(0, ageUs) / 1e6;
      return { entry, ageSeconds, damagedObjects: isKnown ? damage.length : undefined };
    });
    return this.#combine(ARCHIVES, parts, { topic });
  }

  #readGroups(topics: readonly Replicas[]): readonly Reading<string, number>[] {
    const nowUs = this.#clock.wallUs();
    const before = this.#ages;
    const next = new Map<string, GroupAges>();
    this.#ages = next;
    const groups = topics.flatMap(([topic, partitions]) => {
      const led = partitions.filter(({ raft }) => raft.isLeaderReady);
      const all = led.flatMap((open) => {
        return [...open.machine.state.groups.all()].map((group) => ({ open, ...group }));
      });
      return [...Map.groupBy(all, ({ name }) => name)].map(([group, parts]) => {
        return { labels: { topic, group }, parts };
      });
    });
    const look = (open: LocalReplica, group: Group): GroupNow => {
      const { name, state } = group;
      const isStopped = open.handle.groups.haltOf(group) === "dead-letters";
      const workerCount = open.handle.groups.workerCount(group);
      const { entry, machine, raft } = open;
      const lag = lagOf(state, machine.state);
      const now = {
        entry,
        machine,
        lag,
        state,
        isStopped,
        workerCount,
        mayBlockUnread: mayBlockUnread(open, group),
      };
      // Asking thousands of partitions for the ages of no records would keep them awake.
      const isDone = lag.lagRecords + state.inFlight + state.waiting + state.deadLetterCount === 0;
      if (isDone && lag.blockedRecords !== undefined && partitionOf(entry) !== undefined)
        return { ...now, ages: NO_AGES };
      const key = `${entry.id} ${name}`;
      const ages = before.get(key);
      // Another reading may come before the answer.
      if (ages !== undefined) next.set(key, ages);
      agesOf(open, group, nowUs).then(
        (found) => next.set(key, found),
        (error) => {
          // Usually another server leads now.
          raft.attemptFailed(error);
          next.delete(key);
        },
      );
      return { ...now, ages };
    };
    return groups.slice(0, GROUPS_MAX).flatMap(({ labels, parts }) => {
      const all = parts.map(({ open, ...group }) => look(open, group));
      return this.#combine(GROUPS, all, labels);
    });
  }

  /** One reading of each measure for the partitions of a topic. It is absent if the value of one of them is unknown. */
  #combine<T extends Pick<LocalReplica, "entry">>(
    measures: Measures<T>,
    parts: readonly T[],
    labels: Readonly<Record<string, string>>,
  ): readonly Reading<string, number>[] {
    const [first] = parts;
    if (first === undefined) return [];
    const topic = partitionOf(first.entry)?.topic;
    if (topic === undefined) return readAll(measures, first, labels);
    return Object.entries(measures).flatMap(([name, { kind, isLargest, value: read }]) => {
      const byId = new Map<number, number>();
      for (const part of parts) {
        const value = read?.(part);
        if (value === undefined) return [];
        byId.set(part.entry.id, value);
      }
      if (kind === "counter") {
        const series = `${name} ${firstIdOf(topic)} ${labels["group"] ?? ""}`;
        return [{ name, value: this.#sums.sum(series, byId), labels }];
      }
      const values = [...byId.values()];
      return [{ name, value: isLargest ? Math.max(...values) : sumOf(values, Number), labels }];
    });
  }

  /** Topics with a replica here, the one first that was used most in the last minutes. */
  #busiest(): readonly Replicas[] {
    const all = this.#node()?.work.replicas.list().filter(isOfClients) ?? [];
    this.#lookAtUse(all);
    const scoreOf = ({ entry }: LocalReplica) => this.#activities.get(entry.id)?.score ?? 0;
    const byId = all.toSorted((left, right) => left.entry.id - right.entry.id);
    return [...Map.groupBy(byId, ({ entry }) => topicOfName(entry.name))]
      .map((replicas) => ({ replicas, score: sumOf(replicas[1], scoreOf) }))
      .sort((left, right) => right.score - left.score)
      .map(({ replicas }) => replicas);
  }

  #lookAtUse(topics: readonly LocalReplica[]): void {
    const nowMs = this.#clock.monotonicMs();
    const kept = 0.5 ** ((nowMs - this.#readMs) / HALF_LIFE_MS);
    this.#readMs = nowMs;
    const before = this.#activities;
    this.#activities = new Map();
    for (const { entry, handle } of topics) {
      const bytes = handle.usage.appendedBytes + handle.usage.readBytes;
      const last = before.get(entry.id);
      const score = (last?.score ?? 0) * kept + Math.max(0, bytes - (last?.bytes ?? 0));
      this.#activities.set(entry.id, { bytes, score });
    }
  }
}

import type { Abortable } from "../../base/abortable.ts";
import type { ProglogError } from "../../base/errors.ts";
import { partitionName } from "../../base/partitions.ts";
import { waitFor } from "../../base/wait.ts";
import type { LeaderPlace } from "../../cluster/cluster-view.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";

/** Asks one server which of these partitions are ready for a consumer group. */
export interface ReadinessQuery {
  readonly topic: string;
  readonly topicId: number;
  readonly partitionCount: number;
  readonly group: string;
  readonly member: string;
  /** Of a Receive by that member, or 0. */
  readonly sequence: number;
  readonly partitions: readonly number[];
  readonly waitMs: number;
}

export interface UnavailablePartition {
  readonly partition: number;
  readonly error: Pick<ProglogError, "message"> & { readonly reason: string };
  /** The server to ask instead. */
  readonly leader?: LeaderPlace | undefined;
}

export interface ReadinessReport {
  readonly ready: readonly number[];
  readonly unavailable: readonly UnavailablePartition[];
  /** The partitions that have seen the query's `sequence`: see `PartitionGroups.hasSeen`. */
  readonly delivered: readonly number[];
  /** All available partitions are settled. Like `delivered`, it is reported only if the query does not wait. */
  readonly allSettled: boolean;
}

export const NOTHING_READY: ReadinessReport = {
  ready: [],
  unavailable: [],
  delivered: [],
  allSettled: false,
};

/** The name by which the partition is routed. */
export function nameOf(
  { topic, partitionCount }: Pick<ReadinessQuery, "topic" | "partitionCount">,
  partition: number,
): string {
  return partitionCount === 1 ? topic : partitionName(topic, partition);
}

/** Whether partitions have been added since the query was made. */
export function hasGrown({ view }: NodeSource, { topic, topicId }: ReadinessQuery): boolean {
  const { id, generations = [] } = view.partitioned(topic) ?? {};
  return id !== topicId && generations.some((earlier) => earlier.id === topicId);
}

/** Waits until one of the partitions is ready on this server, or is unavailable here, or the wait is over. */
export async function watchLocalPartitions(
  node: NodeSource,
  query: ReadinessQuery,
  { method, server }: RequestContext,
  caller: Abortable,
): Promise<ReadinessReport> {
  const { group, partitions, topicId, waitMs } = query;
  const sequence = waitMs === 0 ? query.sequence : 0;
  const groupsOf = (topic: string) => node.topicOf({ topic, topicId }).groups;
  const look = (member?: string): ReadinessReport => {
    const ready: number[] = [];
    const unavailable: UnavailablePartition[] = [];
    const delivered: number[] = [];
    let allSettled = waitMs === 0;
    for (const partition of partitions) {
      const topic = nameOf(query, partition);
      try {
        const groups = groupsOf(topic);
        // One partition is enough to list the worker, so a call stores its name only once.
        if (member !== undefined)
          groups.noteCaller(group, partition === partitions[0] ? member : "");
        if (groups.isReady(group) || groups.hasCancellationFor(group, query.member))
          ready.push(partition);
        if (sequence !== 0 && groups.hasSeen(group, query.member, sequence))
          delivered.push(partition);
        allSettled &&= groups.isSettled(group);
      } catch (thrown) {
        const error = server.errors.toProglogError(thrown, method, undefined, { topic });
        const route = node.view.routePartition({ topic }, "leader");
        const isLedElsewhere = route.kind === "there" && route.leader.term > 0;
        unavailable.push({ partition, error, leader: isLedElsewhere ? route.leader : undefined });
      }
    }
    return { ready, unavailable, delivered, allSettled };
  };
  const report = look(query.member);
  if (waitMs === 0 || report.ready.length + report.unavailable.length > 0) return report;
  const events = partitions.map((partition) => {
    const groups = groupsOf(nameOf(query, partition));
    return (wake: () => void) => groups.whenReady(group, wake);
  });
  await waitFor(server.clock, waitMs, ...events, caller);
  return look();
}

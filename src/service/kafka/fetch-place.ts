/* Decides whether this server serves a Fetch of one partition, or which one does (ADR 92). */
import { pause } from "../../base/pause.ts";
import { outOfRange } from "../../topics/definitions/errors.ts";
import type { PartitionStatus } from "../../topics/records/reads.ts";
import type { Partition } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { AT_LEADER_ONLY, type Rule, type TopicRequest } from "../operation.ts";
import { notLeader } from "../routing/errors.ts";
import { reachableIds } from "./reachable-brokers.ts";
import { confirmedStatus } from "./read.ts";

/** A consumer that comes from the leader may be slightly ahead. A Fetch waits this long for the follower to catch up. */
const CATCH_UP_MS = 250;
const POLL_MS = 10;

export interface PlacedRequest extends TopicRequest {
  readonly offset: number;
  /** The consumer's `client.rack`. If it is empty or absent, only the leader serves the request. */
  readonly rack?: string;
}

export const AT_LEADER_OR_IN_ZONE: Rule<PlacedRequest> = {
  ...AT_LEADER_ONLY,
  targetOf: ({ topic, rack }) => ({ topic, need: rack ? "replica" : "leader", onlyHere: true }),
};

export function isInRange(offset: number, { firstOffset, logEndOffset }: PartitionStatus): boolean {
  return offset >= firstOffset && offset <= logEndOffset;
}

/**
 * @returns the broker that the consumer should read from instead of this one
 * @throws OFFSET_OUT_OF_RANGE only on the leader, because it resets the consumer; NOT_LEADER on a follower
 */
export async function placeFetch(
  node: NodeSource,
  topic: Partition,
  request: PlacedRequest,
  context: RequestContext,
): Promise<number | undefined> {
  const { offset, rack } = request;
  if (rack && !isLedHere(node, request)) {
    const serves = () => node.view.kafka.readReplicas.servesHere(topic.info.id, rack);
    const { clock } = context.server;
    const endMs = context.startMs + CATCH_UP_MS;
    while (offset > topic.status().logEndOffset && serves() && clock.monotonicMs() < endMs)
      await pause(clock, POLL_MS);
    if (serves() && isInRange(offset, topic.status())) return undefined;
    throw notLeader(request.topic, undefined);
  }
  if (!isInRange(offset, topic.status())) {
    const status = await confirmedStatus(topic, context);
    if (!isInRange(offset, status)) throw outOfRange(request.topic, offset, status);
  }
  const { kafka } = node.view;
  const chosen = rack ? await kafka.readReplicas.choose(topic.info.id, rack) : undefined;
  return chosen === undefined ? undefined : reachableIds(kafka, context)(chosen);
}

function isLedHere(node: NodeSource, request: TopicRequest): boolean {
  return node.view.routePartition(request, "leader").kind === "here";
}

import type { HasLevel } from "../base/features.ts";
import type { PartitionAddress, TopicNeed } from "../cluster/cluster-view.ts";
import { CLUSTER_TOPIC_NAME } from "../topics/definitions/names.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import type { CallerMeter } from "./access/caller-meter.ts";
import type { Resource } from "./access/rules.ts";
import { NO_TOPIC, topicResource } from "./access/rules.ts";
import type { TopicUse } from "./access/topic-use.ts";
import type { RequestContext } from "./context.ts";
import type { RequestLimits } from "./limits.ts";
import type { NodeSource } from "./node-source.ts";
import type { Forwarded } from "./routing/errors.ts";
import type { ChosenPartition } from "./routing/partition-choice.ts";

/** The partition of a request, and which server can serve it. */
export interface Target extends PartitionAddress {
  readonly need: TopicNeed;
  /** Any server can serve it, and does if the leader cannot be reached. */
  readonly orHere?: true;
  /** The client finds the leader itself, so the request is neither forwarded nor kept waiting. It names a partition. */
  readonly onlyHere?: true;
  /** An older server would ignore a field of the request, so it must refuse the forwarded request. */
  readonly needsOwnVersion?: boolean;
  /** The request returns records and positions, so its errors report a split as `splitFrom`. */
  readonly readsRecords?: true;
}

/** One attempt to have another server serve a request. */
export interface Attempt extends Forwarded {
  readonly context: RequestContext;
}

/** What an operation's requests are about, and which server serves them. */
export interface Rule<Request> {
  /** The operation changes something, so it is not repeated when its outcome is unknown. */
  readonly isWrite: boolean;
  /** What the request reads or changes. The caller is authorized for it before the request is served or forwarded. */
  readonly resourceOf: (request: Request, hasLevel: HasLevel) => Resource;
  /** Undefined if every server can serve the request. */
  readonly targetOf: (request: Request) => Target | undefined;
  /**
   * Selects the partition of a request that names a partitioned topic. Without it, the request has to name a partition.
   * @throws PARTITION_REQUIRED, KEYS_SPAN_PARTITIONS
   */
  readonly partitionOf?:
    | ((request: Request, topic: PartitionedTopic) => ChosenPartition)
    | undefined;
  /** The request changes something that all partitions of its topic share, so it must not name one of them. */
  readonly isForWholeTopic?: true | undefined;
  /** Partition 0 orders such a change and a growth, so it is asked first. If it refuses the change, no other gets it. */
  readonly mayPreventGrowth?: ((request: Request) => boolean) | undefined;
  /** A request for the whole topic may have an ID that the topic had before it grew. */
  readonly followsGrowth?: true | undefined;
  /** If its content selects the partition, the request may have the ID of one from which that was split. */
  readonly followsKey?: true | undefined;
  /** Producers learn the layout of a topic from this request's PARTITION_REQUIRED: see `withGroupHint`. */
  readonly informsProducers?: true | undefined;
}

/**
 * Something that a caller can ask of a server, whatever the protocol. A front end passes an operation to `Service.run`.
 * It cannot call {@link serve} itself, because it does not have the node.
 */
export interface Operation<Request, Result> extends Rule<Request> {
  /**
   * Validates and serves a request on this server. The node is open if the request has a target.
   * @param need with "leader", a read first confirms that it sees everything that was acknowledged
   */
  readonly serve: (
    node: NodeSource,
    request: Request,
    context: RequestContext,
    need: TopicNeed,
  ) => Promise<Result>;
  /** Its result continues to read, and checks the `SplitGate` at each step. */
  readonly staysOpen?: true | undefined;
  /** Counts the records of a request, for a caller that has limits. */
  readonly meterRequest?: ((request: Request, meter: CallerMeter) => void) | undefined;
  /** Counts the records of a result. @returns the result, or a stream that counts its records as they pass */
  readonly meterResult?:
    | ((result: Result, meter: CallerMeter, context: RequestContext) => Result)
    | undefined;
}

/** Defines an operation whose records are not metered, because it has none. */
export function operation<Ruled, Request extends Ruled, Result>(
  rule: Rule<Ruled>,
  serve: Operation<Request, Result>["serve"],
): Operation<Request, Result> {
  return { ...rule, serve };
}

/** Lets a caller with a narrow action use a rule. @param useOf see `TopicResource.use` */
export function withUse<Ruled, Request extends Ruled & TopicRequest>(
  rule: Rule<Ruled>,
  useOf: (request: Request, limits: RequestLimits, hasLevel: HasLevel) => TopicUse,
): Rule<Request> {
  return {
    ...rule,
    resourceOf: (request, hasLevel) => ({
      kind: "topic",
      topic: request.topic,
      use: (limits) => useOf(request, limits, hasLevel),
    }),
  };
}

/** A request about one topic. */
export interface TopicRequest {
  readonly topic: string;
  /** Accepts only the topic with this ID. 0 or absent accepts any topic of that name. */
  readonly topicId?: number;
  /** The request is refused if it would cover several partitions. */
  readonly onePartition?: boolean | undefined;
  /** Set by the service when it has replaced the name of this topic with that of one of its partitions. */
  readonly routedIn?: PartitionedTopic;
}

/** A read that may choose between the leader and any replica. */
export interface ConsistentRead extends TopicRequest {
  /** Undefined selects the default of the operation. */
  readonly consistency: TopicNeed | undefined;
}

/** A request for part of a sorted list. */
export interface PageRequest {
  /** Only items whose key is above this one. */
  readonly after: string | undefined;
  readonly limit: number;
}

function ofTopic(need: TopicNeed, isWrite: boolean): Rule<TopicRequest> {
  return { isWrite, resourceOf: topicResource, targetOf: ({ topic }) => ({ topic, need }) };
}

function ofCatalogue(isWrite: boolean): Rule<unknown> {
  const target: Target = { topic: CLUSTER_TOPIC_NAME, need: "leader" };
  return { isWrite, resourceOf: () => NO_TOPIC, targetOf: () => target };
}

/** Changes of a topic. */
export const TO_LEADER = ofTopic("leader", true);
/** Changes that every partition of a topic makes alike. */
export const TO_ALL_LEADERS: Rule<TopicRequest> = { ...TO_LEADER, isForWholeTopic: true };
/** Reads that only the leader of a topic can serve. */
export const FROM_LEADER = ofTopic("leader", false);
/** Reads that this server refuses at once unless it leads the partition. */
export const AT_LEADER_ONLY: Rule<TopicRequest> = {
  ...FROM_LEADER,
  targetOf: ({ topic }) => ({ topic, need: "leader", onlyHere: true }),
};
/** Reads that every replica of a topic can serve. */
export const FROM_REPLICA = ofTopic("replica", false);
/** Changes of servers and of access. */
export const TO_CATALOGUE = ofCatalogue(true);
/** Changes of the catalogue that create or delete the named topic. */
export const TOPIC_TO_CATALOGUE: Rule<TopicRequest> = {
  ...TO_CATALOGUE,
  resourceOf: topicResource,
};
/** Reads of the catalogue that must be up to date. */
export const FROM_CATALOGUE = ofCatalogue(false);

/** Reads that depend on the end of a topic. The leader serves them unless the request accepts a replica. */
export const OF_END: Rule<ConsistentRead> = {
  ...FROM_LEADER,
  targetOf: ({ topic, consistency = "leader" }) => ({ topic, need: consistency }),
};

/** Reads that every server can serve. */
export const ANYWHERE: Rule<unknown> = {
  isWrite: false,
  resourceOf: () => NO_TOPIC,
  targetOf: () => undefined,
};

/** Only authorizes a request that the front end serves itself without any topic, such as a health check. */
export const AUTHORIZE = operation(ANYWHERE, async (_node, _request: unknown) => {});

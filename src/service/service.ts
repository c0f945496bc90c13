import { unknownAccess } from "../access/access-control.ts";
import { assert, InvariantError, type ProglogError } from "../base/errors.ts";
import { type HasLevel, LEVELS } from "../base/features.ts";
import { hasSplit } from "../base/generations.ts";
import { partitionIdOf, partitionName } from "../base/partitions.ts";
import { KIB } from "../base/units.ts";
import type { Ancestry } from "../cluster/cluster-view.ts";
import { topicNotFound } from "../topics/definitions/errors.ts";
import {
  checkNotGrown,
  firstIdOf,
  type PartitionedTopic,
  type PartitionOfTopic,
  partitionRequired,
} from "../topics/records/partitioning.ts";
import { serveUnlessSplit } from "./across-splits.ts";
import type { Change, RequestContext } from "./context.ts";
import { KafkaDirectory } from "./kafka/directory.ts";
import type { RemoteLog } from "./log/remote-log.ts";
import type { NodeSource } from "./node-source.ts";
import type { Attempt, Operation, Target, TopicRequest } from "./operation.ts";
import { onAllPartitions, type PartitionOutcome } from "./routing/all-partitions.ts";
import { notLeader } from "./routing/errors.ts";
import { LeaderSearch, sharedWaitEndMs } from "./routing/leader-search.ts";
import { PartContext } from "./routing/part-context.ts";
import {
  checkNotReplaced,
  checkWholeTopic,
  hasAncestorId,
  isIdOf,
  mayBeMisrouted,
  mayHaveGrown,
  needsSeveral,
  PartitionRouter,
  toPartition,
  withGroupHint,
} from "./routing/partition-router.ts";
import type { RunStep, SteppedOperation } from "./stepped-operation.ts";
import { type WholeOperation, WholeTopic } from "./whole-topic.ts";

/** The memory of a request for one of many partitions, and of its decoded response. */
export const SPANNED_PARTITION_BYTES = 4 * KIB;

/** Another server's response, which the front end passes on without decoding it. */
export class Relayed<Response> {
  readonly response: Response;

  constructor(response: Response) {
    this.response = response;
  }
}

/**
 * Sends a request to another server. Front ends supply this, because a request is forwarded as the gRPC message that
 * servers of all versions understand.
 * @throws AttemptError if no response arrived; otherwise the other server's error
 */
export type Forward<Outcome> = (attempt: Attempt) => Promise<Outcome>;

/** A request that has been authorized for a partitioned topic, and that concerns all of its partitions. */
export interface SpanningRequest<Request, Value> {
  readonly topic: PartitionedTopic;
  readonly request: Request;
  /** Serves the request for one partition, here or at its leader. It never rejects. */
  serve(partition: number): Promise<PartitionOutcome<Value>>;
  /** The same for all partitions, many at a time. */
  serveAll(): Promise<PartitionOutcome<Value>[]>;
}

/** Combines the responses of partitions. Front ends supply this, because they decode the responses of other servers. */
export type Span<Request, Result, Other> = (
  spanning: SpanningRequest<Request, Result | Other>,
) => Promise<Other>;

interface AuthorizedCall<Request, Result, Other> {
  readonly operation: Operation<Request, Result> &
    Partial<WholeOperation<Request, Result> & SteppedOperation<Request, Result>>;
  readonly request: Request;
  readonly context: RequestContext;
  readonly forward: Forward<Other>;
  readonly span: Span<Request, Result, Other> | undefined;
  /**
   * The partitions that a write has changed before it started again because its topic had grown. They would refuse
   * to create or delete the same thing twice, so their outcomes are kept.
   */
  changed?: {
    readonly firstTopicId: number;
    readonly outcomes: readonly (PartitionOutcome<Result | Other> | undefined)[];
  };
}

interface Failed {
  readonly error: unknown;
}

interface SearchOptions {
  /** Set if this server has selected the partition. */
  readonly partition?: PartitionOfTopic | undefined;
  /** The error of an attempt on this server. */
  readonly failed?: Failed | undefined;
  /** When the wait for a leader ends, if the partitions of a request share that. */
  readonly waitEndMs?: number | undefined;
}

/** The fields that long polls and tails have. */
interface WaitingRequest {
  readonly waitMs?: number;
  readonly heartbeatMs?: number;
  readonly endOffset?: number | undefined;
}

function mayWait({ waitMs = 0, heartbeatMs, endOffset }: WaitingRequest): boolean {
  return waitMs > 0 || (heartbeatMs !== undefined && endOffset === undefined);
}

/** The `forward` of an operation that every server serves itself. */
export const neverForward: Forward<never> = () => {
  throw new InvariantError("An operation without a target was forwarded");
};

/**
 * The only way from a front end to the topics and the cluster. Every request passes through the same steps:
 *
 * | step | where | what happens |
 * | --- | --- | --- |
 * | admit | `admission/admission.ts` | Before the body is read: authentication, deadline, limits and memory budgets. |
 * | authorize | `access/guard.ts` | The caller must have the entrance's action on the resource of the request. |
 * | meter | `access/caller-meter.ts` | Records count against the caller's limits. The front end counts the bytes. |
 * | partition | `routing/partition-router.ts` | If the request names a partitioned topic, its keys select a partition. If they select none or several, `whole-topic.ts` serves it in parts. |
 * | route | `routing/leader-search.ts` | The request is served here, or forwarded once to the leader. |
 * | validate, serve | the operation | The operation checks its limits, and calls the topic. |
 *
 * The front end does the first step when a request begins, and {@link run} does the others.
 */
export class Service {
  readonly kafka: KafkaDirectory;
  readonly #node: NodeSource;
  readonly #router = new PartitionRouter();
  readonly #remote: RemoteLog | undefined;

  /** @param remote reaches the partitions of other servers. Without it, a request has to select one partition */
  constructor(node: NodeSource, remote?: RemoteLog) {
    this.kafka = new KafkaDirectory(node);
    this.#node = node;
    this.#remote = remote;
  }

  /** The ID of this server; undefined while it is starting. */
  get nodeId(): string | undefined {
    return this.#node.cluster?.nodeId;
  }

  /** Whether that feature level is in force. While the server is starting, it is false. */
  readonly hasLevel: HasLevel = (level) => (this.#node.cluster?.access.featureLevel ?? 0) >= level;

  /** See `ClusterView.ancestryOf`. This authorizes nothing. */
  async ancestryOf(partitionId: number, caller: RequestContext): Promise<Ancestry> {
    const { view } = this.#node;
    const known = view.ancestryOf(partitionId);
    if (known !== undefined) return known;
    await view.confirmCatalogue({ caller });
    return view.ancestryOf(partitionId) ?? { ids: [partitionId], createTimeUs: 0 };
  }

  /** Empty while the server is starting. */
  get clusterId(): string {
    return this.#node.cluster?.clusterId ?? "";
  }

  /** @throws ACCESS_UNKNOWN if this server's copy of the tokens and grants may be out of date */
  async checkAccessIsCurrent(): Promise<void> {
    const { access } = this.#node.view;
    await access.awaitFirstLease?.();
    if (!access.isCurrent) throw unknownAccess();
  }

  /**
   * Authorizes a request, and serves it here or at the server that can.
   * @param context must have been admitted; otherwise the request is refused
   * @param span serves a request that concerns all partitions of a partitioned topic. Without it, that is refused
   * @throws ProglogError
   */
  async run<Request, Result, Other extends Result | Relayed<unknown> = Result>(
    operation: Operation<Request, Result>,
    request: NoInfer<Request>,
    context: RequestContext,
    forward: Forward<Other>,
    span?: Span<NoInfer<Request>, NoInfer<Result>, NoInfer<Other>>,
  ): Promise<Result | Other> {
    const change = operation.isWrite ? (request as Change) : undefined;
    const audited = change?.validateOnly ? undefined : change;
    context.server.guard?.allow(context, operation.resourceOf(request, this.hasLevel), audited);
    if (operation.isForWholeTopic) checkWholeTopic(change?.topic ?? "");
    const { meter } = context;
    if (meter !== undefined) operation.meterRequest?.(request, meter);
    const node = this.#node;
    const { cluster } = node;
    const target = operation.targetOf(request);
    context.partition = target;
    let outcome: Result | Other;
    if (target === undefined) {
      outcome = await operation.serve(node, request, context, "replica");
    } else if (target.onlyHere === true) {
      const route = node.view.routePartition(target, target.need);
      if (route.kind === "missing") throw topicNotFound(target.topic);
      if (route.kind !== "here")
        throw notLeader(target.topic, route.kind === "there" ? route.leader : undefined);
      try {
        outcome = await serveUnlessSplit(node, operation, request, context, target);
      } catch (thrown) {
        throw context.toError(thrown, target);
      }
    } else if (
      cluster?.routePartition(target, target.need).kind !== "here" ||
      cluster.partitioned(target.topic) !== undefined
    ) {
      outcome = await this.#route({ operation, request, context, forward, span }, target);
    } else if (context.forwardedPartitionId !== undefined) {
      // Only the forwarding server takes the topic for a partitioned one. It tries again until the two agree.
      throw notLeader(target.topic, undefined);
    } else {
      // Nearly all requests are served here at the first attempt, without the cost of a search.
      try {
        outcome = await serveUnlessSplit(node, operation, request, context, target);
      } catch (error) {
        const call = { operation, request, context, forward, span };
        outcome = await this.#route(call, target, { error });
      }
    }
    if (meter === undefined || outcome instanceof Relayed) return outcome;
    return operation.meterResult?.(outcome as Result, meter, context) ?? outcome;
  }

  /**
   * Finds the partition of a request, and then its server. It starts again if the search has shown that the topic was
   * created, created again or grown, and has other partitions than this server knew.
   * @param failed the error of an attempt on this server
   */
  async #route<Request, Result, Other>(
    call: AuthorizedCall<Request, Result, Other>,
    target: Target,
    failed?: Failed,
  ): Promise<Result | Other> {
    const node = this.#node;
    await node.get(call.context);
    if (mayHaveGrown(call.request as TopicRequest, node.view.partitioned(target.topic)))
      await node.view.confirmCatalogue({ caller: call.context });
    const topic = failed === undefined ? node.view.partitioned(target.topic) : undefined;
    try {
      if (topic === undefined) return await this.#search(call, target, { failed });
      return await this.#routeIn(topic, call, target);
    } catch (thrown) {
      const isKnown = node.view.partitioned(target.topic)?.id === topic?.id;
      if (!isKnown && mayBeMisrouted(thrown)) return await this.#route(call, target);
      if (topic === undefined || call.operation.informsProducers !== true) throw thrown;
      throw await withGroupHint(thrown, topic, node.view);
    }
  }

  #routeIn<Request, Result, Other>(
    topic: PartitionedTopic,
    call: AuthorizedCall<Request, Result, Other>,
    target: Target,
  ): Promise<Result | Other> {
    const { context, operation, request, span } = call;
    const isFollowed = operation.followsGrowth && isIdOf(request as TopicRequest, topic);
    const isOfAncestor = !isFollowed && hasAncestorId(operation, request, topic);
    if (!isFollowed && !isOfAncestor) checkNotReplaced(request as TopicRequest, topic);
    const addressOf = (partition: number) => ({
      ...target,
      topic: partitionName(topic.name, partition),
    });
    const serve = (partition: number, waitEndMs?: number) => {
      const own = isOfAncestor ? { ...request, topicId: topic.id } : request;
      const routed = { ...call, request: toPartition(own, topic, partition) };
      return this.#search(routed, addressOf(partition), {
        partition: { topic, index: partition },
        waitEndMs,
      });
    };
    const remote = this.#remote;
    const mayBeWhole = !(request as TopicRequest).onePartition && this.#allowsWhole(context);
    const serveWhole = remote && mayBeWhole ? operation.serveWhole : undefined;
    const choose = () => {
      try {
        return operation.partitionOf?.(request, topic);
      } catch (thrown) {
        if (serveWhole === undefined || !needsSeveral(thrown)) throw thrown;
        return undefined;
      }
    };
    const chosen = this.#router.select(
      topic,
      context.forwardedPartitionId,
      this.#node.view,
      choose,
    );
    if (chosen !== undefined) {
      context.partition = addressOf(chosen);
      return serve(chosen);
    }
    // An earlier attempt may have selected a partition of a topic that has since been replaced.
    context.partition = target;
    if (serveWhole !== undefined && remote !== undefined) {
      // A request is forwarded only once. The other server tries again when it knows the partitions.
      if (context.origin.isForwarded) throw notLeader(topic.name, undefined);
      const whole = this.#wholeOf(topic, context, remote);
      return whole.serve(request as TopicRequest, () => serveWhole(whole, request));
    }
    // Every server can serve such a request for the whole topic.
    if (target.orHere === true) return operation.serve(this.#node, request, context, "replica");
    if (span === undefined) throw partitionRequired(topic);
    // The forwarding server does not know the partitions yet, and this one could change only those that it leads.
    if (operation.isWrite && context.origin.isForwarded) throw notLeader(topic.name, undefined);
    const settle = async (
      partition: number,
      waitEndMs?: number,
    ): Promise<PartitionOutcome<Result | Other>> => {
      try {
        return { partition, value: await serve(partition, waitEndMs) };
      } catch (thrown) {
        return { partition, error: context.toError(thrown, addressOf(partition)) };
      }
    };
    const serveAll = async () => {
      const waitEndMs = sharedWaitEndMs(context);
      const firstTopicId = firstIdOf(topic);
      const changed = call.changed?.firstTopicId === firstTopicId ? call.changed.outcomes : [];
      // A child has what was changed in its parent before the split.
      const isInherited = operation.isForWholeTopic && hasSplit(topic.generations);
      const outcomeOf = async (partition: number, error?: ProglogError) => {
        const kept = changed[isInherited ? partition % changed.length : partition];
        if (kept) return { ...kept, partition };
        return error ? { partition, error } : await settle(partition, waitEndMs);
      };
      const first = operation.mayPreventGrowth?.(request) ? await outcomeOf(0) : undefined;
      const isRefused = first?.error?.reason === "SETTING_INVALID" || mayBeMisrouted(first?.error);
      const outcomes = await onAllPartitions(topic, async (partition) =>
        first?.partition === partition
          ? first
          : await outcomeOf(partition, isRefused ? first?.error : undefined),
      );
      if (!outcomes.some(({ error }) => mayBeMisrouted(error))) return outcomes;
      if (operation.isWrite)
        call.changed = {
          firstTopicId,
          outcomes: outcomes.map((one) => (one.error ? undefined : one)),
        };
      // If the topic has grown meanwhile, `#route` starts again.
      checkNotGrown(this.#node.view.partitioned(topic.name), topic.id);
      return outcomes;
    };
    const items = context.entrance.reservesOnce === true ? undefined : context.items;
    const run = async () => {
      await items?.reserve(topic.partitionCount * SPANNED_PARTITION_BYTES);
      await items?.takeTurn();
      return await span({ topic, request, serve: settle, serveAll });
    };
    return run().finally(() => items?.release());
  }

  /** The libraries of 0.22.0 learn of partitions from PARTITION_REQUIRED. Later ones state their version (ADR 106). */
  #allowsWhole({ origin }: RequestContext): boolean {
    return this.hasLevel(LEVELS.wholeTopics) || origin.addressee?.includes(";") === true;
  }

  #wholeOf(topic: PartitionedTopic, context: RequestContext, remote: RemoteLog): WholeTopic {
    return new WholeTopic(
      topic,
      this.#node,
      context,
      remote,
      (operation, request, part, forward) => {
        const target = operation.targetOf(request);
        assert(target !== undefined, "An operation without a target was run for a partition");
        part.partition = target;
        const call = { operation, request, context: part, forward, span: undefined };
        return this.#search(call, target, {});
      },
    );
  }

  #stepsOf<Request, Result>(
    operation: Operation<Request, Result>,
    whole: RequestContext,
    target: Target,
    partition: SearchOptions["partition"],
    remote: RemoteLog,
  ): RunStep<Request, Result> {
    return (request, send) => {
      const context = new PartContext(whole);
      context.partition = target;
      const forward = (attempt: Attempt) => send(remote, attempt);
      const call = { operation, request, context, forward, span: undefined };
      return this.#search(call, target, { partition }).finally(() => context.end());
    };
  }

  async #search<Request, Result, Other>(
    { operation, request, context, forward }: AuthorizedCall<Request, Result, Other>,
    target: Target,
    { partition, failed, waitEndMs }: SearchOptions,
  ): Promise<Result | Other> {
    const { isWrite, serveInSteps } = operation;
    const node = this.#node;
    const search = new LeaderSearch(target, isWrite, context, node.view, waitEndMs);
    return await search.run<Result | Other>(async (found) => {
      // If the search has brought this server's catalogue up to date, `#route` starts again.
      const name = partition?.topic.name ?? target.topic;
      if (node.view.partitioned(name)?.id !== partition?.topic.id) throw topicNotFound(name);
      if (found === undefined)
        return await serveUnlessSplit(node, operation, request, context, target, search.need);
      if (serveInSteps && context.meter !== undefined && this.#remote !== undefined) {
        const runStep = this.#stepsOf(operation, context, target, partition, this.#remote);
        const inSteps = serveInSteps(node, request, context, runStep);
        if (inSteps !== undefined) return await inSteps;
      }
      const leader: Attempt["leader"] = {
        ...found,
        ...(partition && { partitionId: partitionIdOf(partition.topic.id, partition.index) }),
        ...(target.needsOwnVersion === true && { needsOwnVersion: true }),
      };
      // The other server cannot see this client's connection.
      if (mayWait(request as WaitingRequest)) context.cancelIfClientEnds();
      return await forward({ leader, topic: target.topic, isWrite, context });
    }, failed);
  }
}

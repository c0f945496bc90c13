import { earlierIdOf } from "../base/cursor.ts";
import { hasReason, type ProglogError, withMetadata } from "../base/errors.ts";
import { forEachOf } from "../base/for-each.ts";
import { hasSplit } from "../base/generations.ts";
import { partitionName } from "../base/partitions.ts";
import { topicNotFound, topicReplaced } from "../topics/definitions/errors.ts";
import type { PartitionedTopic } from "../topics/records/partitioning.ts";
import type { RequestContext } from "./context.ts";
import { CALL_BYTES, OBJECT_BYTES } from "./limits.ts";
import type { RemoteLog } from "./log/remote-log.ts";
import type { NodeSource } from "./node-source.ts";
import type { Attempt, Operation, TopicRequest } from "./operation.ts";
import { PARTITIONS_AT_ONCE } from "./routing/all-partitions.ts";
import { PartContext } from "./routing/part-context.ts";

/** An operation that can cover all partitions of a topic. */
export interface WholeOperation<Request, Result> extends Operation<Request, Result> {
  /**
   * Serves a request that names a partitioned topic, if `partitionOf` selects no partition or refuses to. It runs on the
   * server that the client has called, and the request has been authorized and metered.
   */
  readonly serveWhole: (whole: WholeTopic, request: Request) => Promise<Result>;
}

/** Sends a request for one partition to another server, as the methods of {@link RemoteLog} do. */
export type ForwardPart<Request, Result> = (attempt: Attempt, request: Request) => Promise<Result>;

type Route = <Request, Result>(
  operation: Operation<Request, Result>,
  request: Request,
  context: RequestContext,
  forward: (attempt: Attempt) => Promise<Result>,
) => Promise<Result>;

/**
 * A partitioned topic, for a request that the server splits into requests for its partitions (ADR 106). The parts are not
 * authorized or metered again on this server, so they must ask for nothing that the request has not asked for.
 */
export class WholeTopic {
  readonly topic: PartitionedTopic;
  readonly node: NodeSource;
  readonly context: RequestContext;
  readonly remote: RemoteLog;
  readonly #route: Route;
  /** The memory of the objects of one part. It decides how many parts begin in one turn of the event loop. */
  #partBytes = CALL_BYTES;

  constructor(
    topic: PartitionedTopic,
    node: NodeSource,
    context: RequestContext,
    remote: RemoteLog,
    route: Route,
  ) {
    this.topic = topic;
    this.node = node;
    this.context = context;
    this.remote = remote;
    this.#route = route;
  }

  /**
   * Runs `serveWhole`. The parts have the topic's ID instead of the caller's, so this checks the latter, and notices when this
   * server has split the request by the partitions of a topic that was deleted or has grown.
   * @throws TOPIC_NOT_FOUND, after which the service routes the request again
   */
  async serve<Result>(
    { topicId = 0 }: TopicRequest,
    serve: () => Promise<Result>,
  ): Promise<Result> {
    const { id, name, partitionCount } = this.topic;
    try {
      if (topicId > id + partitionCount) throw topicReplaced(name, id, topicId);
      return await serve();
    } catch (thrown) {
      const isOutdated =
        hasReason(thrown, "TOPIC_REPLACED") ||
        hasReason(thrown, "TOPIC_NOT_FOUND") ||
        (hasReason(thrown, "PARTITION_REQUIRED") && earlierIdOf(thrown.metadata) !== undefined);
      if (!isOutdated || (thrown as ProglogError).metadata["outcome"] === "unknown") throw thrown;
      const { view } = this.node;
      await view.confirmCatalogue({ caller: this.context });
      throw view.partitioned(name)?.id === id ? thrown : topicNotFound(name);
    }
  }

  /** The same request, for the partitions of another generation. */
  inLayout(topic: PartitionedTopic): WholeTopic {
    return new WholeTopic(topic, this.node, this.context, this.remote, this.#route);
  }

  /** The topic as it is now, if a part has failed without an effect because its partition was split. */
  async afterSplit(thrown: unknown): Promise<PartitionedTopic | undefined> {
    const { id, isByKey, name } = this.topic;
    const isRefused =
      hasReason(thrown, "PARTITION_REQUIRED") && thrown.metadata["outcome"] !== "unknown";
    if (!isByKey || !isRefused) return undefined;
    const { view } = this.node;
    await view.confirmCatalogue({ caller: this.context });
    const now = view.partitioned(name);
    const isLater = now?.id !== id && now?.generations?.some((one) => one.id === id);
    return isLater && hasSplit(now?.generations) ? now : undefined;
  }

  /**
   * Serves a request for one partition, here or at the server that can. The request gets the topic's ID, so it fails with
   * PARTITION_REQUIRED if the topic has grown. If `serveWhole` lets that error pass, the service calls it again.
   *
   * @param part the context of a result that stays open, such as a tail. The caller ends it
   * @throws ProglogError, whose metadata names the `partition`
   */
  async run<Request extends TopicRequest, Result>(
    operation: Operation<Request, Result>,
    partition: number,
    request: NoInfer<Request>,
    forward: ForwardPart<Request, NoInfer<Result>>,
    part?: PartContext,
  ): Promise<Result> {
    const { topic } = this;
    const own = { ...request, topic: partitionName(topic.name, partition), topicId: topic.id };
    const context = part ?? new PartContext(this.context);
    try {
      // Parts that need no I/O would otherwise keep the event loop until all requests have read all partitions.
      const turn = context.budgets.items?.turns.take(this.#partBytes, context);
      if (turn !== undefined) await turn;
      return await this.#route(operation, own, context, (attempt) => forward(attempt, own));
    } catch (thrown) {
      throw withMetadata(context.toError(thrown), { partition: `${partition}` });
    } finally {
      if (part === undefined) context.end();
    }
  }

  /**
   * Calls `work` when the memory for items has room for so many parts. Only a few large requests then run at a time, so they
   * finish instead of all missing their deadlines.
   * @param itemCount the items of each part, such as its keys
   * @throws RATE_LIMITED
   */
  async reserving<Result>(
    partCount: number,
    work: () => Promise<Result>,
    itemCount = 0,
  ): Promise<Result> {
    const { items } = this.context;
    this.#partBytes = CALL_BYTES + itemCount * OBJECT_BYTES;
    try {
      await items.reserve(items.bytes + partCount * CALL_BYTES);
      return await work();
    } finally {
      items.release();
    }
  }

  /** Calls `work` for many items at a time. After a failure it begins no more. @returns the results, in the order of the items */
  each<Item, Result>(
    items: readonly Item[],
    work: (item: Item) => Promise<Result>,
  ): Promise<Result[]> {
    return forEachOf(items, PARTITIONS_AT_ONCE, work);
  }
}

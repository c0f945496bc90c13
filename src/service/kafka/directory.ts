import type { Abortable } from "../../base/abortable.ts";
import type { Freshness } from "../../base/freshness.ts";
import { partitionName } from "../../base/partitions.ts";
import type { KafkaBroker, KafkaTopic } from "../../cluster/kafka/kafka-cluster.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { RequestContext } from "../context.ts";
import type { NodeSource } from "../node-source.ts";
import { storedShareTopics } from "./groups/share-group.ts";
import { reachableIds } from "./reachable-brokers.ts";

/**
 * What Kafka's front end may look up without an operation. This authorizes nothing, so no fact about a topic may reach a
 * caller before `Service.run` has allowed its request.
 */
export class KafkaDirectory {
  readonly #node: NodeSource;

  constructor(node: NodeSource) {
    this.#node = node;
  }

  /** This server as Kafka's clients see it. @throws STARTING */
  get broker(): KafkaBroker {
    return this.#node.view.kafka.self;
  }

  /** The freshness of this server. @throws STARTING */
  get freshness(): Freshness {
    return this.#node.view.freshness;
  }

  /** Looks up a topic by its name or ID, so that the front end can address its partitions. */
  findTopic(key: string | number): KafkaTopic | undefined {
    return this.#node.cluster?.kafka.topic(key);
  }

  /** The other broker that leads a partition, or knows its leader. Undefined if there is none that the client can reach. */
  leadingBroker(topic: string, context: RequestContext): number | undefined {
    const { view } = this.#node;
    const route = view.routePartition({ topic }, "leader");
    if (route.kind !== "there") return undefined;
    const id = view.kafka.readReplicas.brokerIdOf(route.leader.nodeId);
    return reachableIds(view.kafka, context)(id);
  }

  /** The partitions of all topics together, for estimates of memory. */
  get partitionCount(): number {
    return this.#node.cluster?.kafka.partitionCount ?? 0;
  }

  /** The producers of a partition here, for estimates of memory. */
  producerCount(topic: string, partition: number): number {
    if (this.findTopic(topic) === undefined) return 0;
    const state = this.#stateOf(partitionName(topic, partition)) ?? this.#stateOf(topic);
    return state?.kafkaProducers.count ?? 0;
  }

  /** For estimates of memory. */
  get transactionalIdCount(): number {
    return this.#stateOf(TRANSACTIONS_TOPIC_NAME)?.transactionalIds.all.size ?? 0;
  }

  /** The partitions of the ID's open transaction, for estimates of memory. */
  participantCount(transactionalId: string): number {
    const id = this.#stateOf(TRANSACTIONS_TOPIC_NAME)?.transactionalIds.all.get(transactionalId);
    return id?.open?.partitionIds.length ?? 0;
  }

  #stateOf(name: string) {
    const { kafka, transactions } = this.#node.view;
    const id = transactions.partitionIdOf(name);
    return id === undefined ? undefined : kafka.producerState(id);
  }

  /** The topics that a share group has read. Any other group has none. */
  shareTopics(group: string): readonly string[] {
    return storedShareTopics(this.#node.cluster?.kafka.storedGroup(group));
  }

  /** As `KafkaCluster.backlogProgress`, for all topics of a share group. */
  backlogProgress(group: string, member: string): number {
    const { kafka } = this.#node.view;
    return this.shareTopics(group).reduce(
      (sum, topic) => sum + kafka.backlogProgress(topic, group, member),
      0,
    );
  }

  /** Waits for a server that is starting. @throws STARTING; the caller's reason */
  async whenServed(caller: Abortable): Promise<void> {
    await this.#node.get(caller);
  }
}

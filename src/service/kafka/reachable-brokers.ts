/* As in Kafka, a client learns only of the brokers that have the listener by which it has connected. */
import type { KafkaBroker, KafkaCluster } from "../../cluster/kafka/kafka-cluster.ts";
import type { RequestContext } from "../context.ts";

/** The broker with the address at which the client reaches it, which is empty if there is none. */
export function brokerForClient(broker: KafkaBroker, context: RequestContext): KafkaBroker {
  const address = context.externalAddresses?.(broker.nodeId);
  return address === undefined ? broker : { ...broker, address };
}

export function reachableBrokers(kafka: KafkaCluster, context: RequestContext) {
  if (context.externalAddresses === undefined) return kafka.brokers();
  const brokers = kafka.brokers().map((broker) => brokerForClient(broker, context));
  return brokers.filter(({ address }) => address !== "");
}

/** Returns a function that replaces the ID of a broker with undefined if the client cannot reach it. */
export function reachableIds(
  kafka: KafkaCluster,
  context: RequestContext,
): (id: number | undefined) => number | undefined {
  if (context.externalAddresses === undefined) return (id) => id;
  const ids = new Set(reachableBrokers(kafka, context).map(({ id }) => id));
  return (id) => (id !== undefined && ids.has(id) ? id : undefined);
}

import type { LocalNode } from "../local-node.ts";

/** Whether Kafka's clients may be sent to a server. A stale server resets their connections, so it counts as down. */
export function isBrokerUp({ directory, fitness }: LocalNode, nodeId: string): boolean {
  return directory.isUp(nodeId) !== false && !fitness.isPeerStale(nodeId);
}

import type { LocalNode } from "../replicas/reconciler.ts";

/** Whether Kafka's clients may be sent to a server. A stale server resets their connections, so it counts as down. */
export function isBrokerUp({ directory, fitness, server }: LocalNode, nodeId: string): boolean {
  if (nodeId === server.nodeId) return true;
  return directory.isUp(nodeId) !== false && !fitness.isStalled(nodeId);
}

/* Finds the topics that the restart of a server would stop, for `cluster status --check` and the console. */
import { printFirst } from "../base/text.ts";
import { type Replica, ReplicaRole, type Server } from "../gen/proglog/v1/cluster_service_pb.ts";

const TOPICS_NAMED_MAX = 5;

/** One line for each server in question without which a topic has no majority. */
export function interruptionsOf(question: {
  readonly servers: readonly Server[];
  readonly replicas: readonly Replica[];
  /** Without it, all servers are in question. */
  readonly serverId?: string | undefined;
}): readonly string[] {
  const { servers, replicas, serverId } = question;
  const voters = replicas.filter(({ role }) => role !== ReplicaRole.LEARNER);
  const memberIds = new Set(servers.map(({ id }) => id));
  const stopped = new Map<string, string[]>();
  for (const [topic, ofTopic] of Map.groupBy(voters, (voter) => voter.topic)) {
    // A server that was removed counts for the majority until it is replaced, but never votes.
    const present = ofTopic.filter((voter) => memberIds.has(voter.serverId));
    if (present.length - 1 > ofTopic.length / 2) continue;
    for (const voter of present) {
      const topics = stopped.get(voter.serverId) ?? [];
      topics.push(topic);
      stopped.set(voter.serverId, topics);
    }
  }
  return servers.flatMap(({ id, address }) => {
    const topics = stopped.get(id);
    if (topics === undefined || (serverId !== undefined && id !== serverId)) return [];
    const names = printFirst(topics.slice(0, TOPICS_NAMED_MAX), topics.length);
    return [`Server ${id} at ${address} is needed by ${names}`];
  });
}

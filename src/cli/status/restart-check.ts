import { printFirst } from "../../base/text.ts";
import {
  type GetStatusResponse,
  type Replica,
  ReplicaRole,
  type Server,
  ServerState,
} from "../../gen/proglog/v1/cluster_service_pb.ts";

/** With fewer servers every topic has a single voter, so that no restart is possible without an interruption. */
const TOLERANT_SERVERS_MIN = 3;

const TOPICS_NAMED_MAX = 5;

export interface RestartQuestion {
  readonly status: GetStatusResponse;
  readonly servers: readonly Server[];
  readonly replicas: readonly Replica[];
  /** Id of the server to restart; undefined: any server. */
  readonly serverId: string | undefined;
  readonly allowsInterruption: boolean;
}

/** The verdict of `cluster status --check`, and its text. */
export function checkRestart(question: RestartQuestion): { isRefused: boolean; text: string } {
  const { status, servers, serverId, allowsInterruption } = question;
  const subject = serverId === undefined ? "The next server" : `Server ${serverId}`;
  const verdict = (isRefused: boolean, ...lines: readonly string[]) => {
    return { isRefused, text: `${lines.join("\n  ")}\n` };
  };
  const reasons = status.problems.filter((one) => one.blocksRestart).map(({ message }) => message);
  if (reasons.length > 0) return verdict(true, `${subject} must not be restarted yet:`, ...reasons);
  const problems = status.problems.map(({ message }) => message);
  const stops = interruptionsOf(question);
  if (stops.length === 0) return verdict(false, `${subject} may be restarted`, ...problems);
  const activeCount = servers.filter(({ state }) => state !== ServerState.DRAINING).length;
  if (allowsInterruption || activeCount < TOLERANT_SERVERS_MIN) {
    const title = "Waiting will not help: a restart will interrupt these topics:";
    return verdict(false, title, ...stops, ...problems);
  }
  const fix = "Raise their replication factor to 3, or accept this with --allow-interruption";
  return verdict(true, `${subject} cannot be restarted without stopping topics:`, ...stops, fix);
}

/** One line for each server in question without which a topic has no majority. */
function interruptionsOf({ servers, replicas, serverId }: RestartQuestion): readonly string[] {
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

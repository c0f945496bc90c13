import { interruptionsOf } from "../../client-core/interruptions.ts";
import {
  type GetStatusResponse,
  type Replica,
  type Server,
  ServerState,
} from "../../gen/proglog/v1/cluster_service_pb.ts";

/** With fewer servers every topic has a single voter, so that no restart is possible without an interruption. */
const TOLERANT_SERVERS_MIN = 3;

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

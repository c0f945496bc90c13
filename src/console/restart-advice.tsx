import { interruptionsOf } from "../client-core/interruptions.ts";
import type { GetStatusResponse, Replica, Server } from "../gen/proglog/v1/cluster_service_pb.ts";
import { asSentence } from "./text.ts";

interface Props {
  readonly status: GetStatusResponse;
  readonly servers: readonly Server[];
  /** Empty if they are not known. */
  readonly replicas: readonly Replica[];
}

/** The problems of the cluster, and what the restart of one server would do. */
export function RestartAdvice(props: Props) {
  const { problems } = props.status;
  return (
    <div class="advice">
      {problems.length > 0 && (
        <ul class="problems">
          {problems.map(({ message, serverId, blocksRestart }) => (
            <li key={`${serverId} ${message}`}>
              {asSentence(message)}
              {blocksRestart && (
                <strong> Do not restart another server until this is resolved.</strong>
              )}
            </li>
          ))}
        </ul>
      )}
      {!problems.some(({ blocksRestart }) => blocksRestart) && <Verdict {...props} />}
    </div>
  );
}

/** A topic with a single voter is not among the problems, so only the failure tolerance shows that a restart is safe. */
function Verdict({ status, servers, replicas }: Props) {
  const { problems, failureTolerance } = status;
  if (failureTolerance === undefined)
    return <p class="warning">It is not known yet whether a restart would interrupt a topic.</p>;
  const health = problems.length === 0 ? "The cluster is healthy. " : "";
  if (failureTolerance.servers > 0)
    return <p class="notice">{health}It is safe to restart one server.</p>;
  if (status.servers === 1) {
    return (
      <p class="notice">
        {health}This is the only server, so reads and appends are unavailable while it restarts.
      </p>
    );
  }
  return (
    <div class="warning">
      {health}A restart interrupts the topics that need that server for a majority. To avoid this, a
      topic needs a replication factor of 3 and three servers.
      <ul>
        {interruptionsOf({ servers, replicas }).map((line) => (
          <li key={line}>{line}.</li>
        ))}
      </ul>
    </div>
  );
}

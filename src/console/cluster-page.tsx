import { describeAllVerified, describeCut, MISSING_RETENTION } from "../base/archive-status.ts";
import { describeTolerance } from "../base/failure-tolerance.ts";
import {
  type Replica,
  ReplicaRole,
  ServerHealth,
  ServerState,
} from "../gen/proglog/v1/cluster_service_pb.ts";
import { usePolled } from "./hooks.ts";
import { LoadCharts, useLoads } from "./load-charts.tsx";
import { Figures, Heading, Table } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { RestartAdvice } from "./restart-advice.tsx";
import { cluster } from "./session.ts";
import { ago, count, orUnknown, rate, size, UNKNOWN } from "./text.ts";
import { sumText } from "./topic-state.ts";

const EVERY_MS = 3_000;
const REPLICAS_MS = 10_000;
const REPLICAS_MAX = 100_000;

const COLUMNS = [
  ...["Server", "State", "Leader of", "Replicas", "Calls/s", "Appended/s", "Lag (entries)"],
  ...["Disk", "Version"],
];
const MORE_COLUMNS = ["Replicas", "Calls/s", "Appended/s", "Version"];

const NO_REPLICAS = { held: 0, led: 0, mayLeadMore: false };

export function ClusterPage() {
  const loads = useLoads();
  const status = usePolled((signal) => cluster.getStatus({}, { signal }), EVERY_MS, "");
  const { value } = status;
  const counted = usePolled(countReplicas, REPLICAS_MS, "");
  const replicas = counted.error === undefined ? counted.value : undefined;
  const { servers = [] } = loads;
  return (
    <>
      <Heading title="Cluster" />
      <PollFailure of={status.error === undefined ? loads : status} />
      {value !== undefined && (
        <Figures
          all={[
            ["Servers", `${value.servers - value.serversDown} of ${value.servers} up`],
            ["Can lose", describeTolerance(value.failureTolerance)],
            ["Topics", count(value.topics)],
            ...(value.partitions > value.topics
              ? [["Partitions", count(value.partitions)] as const]
              : []),
            ["Metadata leader", value.leader?.address ?? "none"],
            ...(value.archive === undefined
              ? []
              : [
                  ["Archive verified", describeAllVerified(value.archive, ago)] as const,
                  ["Consistent cut", describeCut(value.archive.cut, ago)] as const,
                ]),
          ]}
        />
      )}
      {value?.archive?.retentionMissing && (
        <p class="notice advice">
          In the archive, {MISSING_RETENTION.text}. {MISSING_RETENTION.fix}
        </p>
      )}
      {value !== undefined && (
        <RestartAdvice status={value} servers={servers} replicas={replicas?.all ?? []} />
      )}
      <Table columns={COLUMNS} more={MORE_COLUMNS}>
        {servers.map((server) => {
          const { id, address, zone, disk, load } = server;
          const own = replicas && (replicas.counts.get(id) ?? NO_REPLICAS);
          const isLedPartial = own?.mayLeadMore === true && server.health !== ServerHealth.DOWN;
          const portAt = address.lastIndexOf(":") + 1;
          const lag = load?.lagEntries;
          return (
            <tr key={id}>
              <th scope="row">
                {address.slice(0, portAt)}
                <wbr />
                {address.slice(portAt)} {zone !== "" && <span class="soft">{zone}</span>}
              </th>
              <td>
                <span class={server.health === ServerHealth.DOWN ? "badge bad" : "badge accent"}>
                  {server.health === ServerHealth.DOWN
                    ? "down"
                    : server.state === ServerState.DRAINING
                      ? "draining"
                      : "up"}
                </span>
              </td>
              <td class={isLedPartial ? "wrapped" : ""}>{sumText(own?.led, isLedPartial)}</td>
              <td class="more">{orUnknown(own?.held, count)}</td>
              <td class="more">{orUnknown(load?.callsPerSecond, rate)}</td>
              <td class="more">{orUnknown(load?.rates?.appendedRecords, rate)}</td>
              <td class={lag ? "behind" : ""}>{orUnknown(lag, count)}</td>
              <td class={disk?.isFull ? "wrapped behind" : "wrapped"}>
                {disk === undefined
                  ? UNKNOWN
                  : disk.isFull
                    ? "full"
                    : `${size(disk.freeBytes)} free of ${size(disk.totalBytes)}`}
              </td>
              <td class="more">{server.version || UNKNOWN}</td>
            </tr>
          );
        })}
      </Table>
      <LoadCharts topic="" loads={loads} />
    </>
  );
}

/** The replicas of partitions, and their numbers by server. Undefined when there are too many to count. */
async function countReplicas(signal: AbortSignal) {
  const found: Replica[] = [];
  let pageToken = "";
  do {
    const page = await cluster.listReplicas({ pageSize: 1_000, pageToken }, { signal });
    found.push(...page.replicas);
    pageToken = page.nextPageToken;
  } while (pageToken !== "" && found.length < REPLICAS_MAX);
  if (pageToken !== "") return undefined;
  // The responding server knows the leaders only of partitions of which it has a replica.
  const withLeader = new Set(
    found.flatMap(({ topic, role }) => (role === ReplicaRole.LEADER ? topic : [])),
  );
  const counts = new Map<string, typeof NO_REPLICAS>();
  for (const { topic, serverId, role } of found) {
    const { held, led, mayLeadMore } = counts.get(serverId) ?? NO_REPLICAS;
    counts.set(serverId, {
      held: held + 1,
      led: led + Number(role === ReplicaRole.LEADER),
      mayLeadMore: mayLeadMore || !withLeader.has(topic),
    });
  }
  return { all: found, counts };
}

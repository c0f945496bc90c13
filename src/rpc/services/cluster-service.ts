import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { MemberInfo, Problem, ReplicaRoleInfo } from "../../cluster/cluster-view.ts";
import {
  ClusterService,
  ProblemKind,
  ReplicaRole,
  ServerHealth,
  ServerState,
  type UpdateServerRequest,
} from "../../gen/proglog/v1/cluster_service_pb.ts";
import type { MemberState } from "../../metadata/members.ts";
import type { ServerDetails } from "../../service/cluster.ts";
import {
  ADD_SERVER,
  GET_LOAD_HISTORY,
  GET_STATUS,
  LIST_REPLICAS,
  LIST_SERVERS,
  MOVE_REPLICA,
  RAISE_FEATURE_LEVEL,
  REBALANCE,
  REMOVE_SERVER,
  TRANSFER_LEADERSHIP,
  UPDATE_SERVER,
} from "../../service/cluster.ts";
import { fieldError } from "../../service/request-errors.ts";
import { pageOf, readPage } from "../fields.ts";
import { messages, toLeaderHint } from "../message-method.ts";
import { toCutMessage } from "../messages/cut-messages.ts";
import { toDiskMessage, toLoadHistoryMessage, toLoadMessage } from "../messages/load-messages.ts";
import type { Method } from "../method.ts";

/** Separates the topic and the server in the key of a page. Neither name contains it. */
const BETWEEN = "\n";

/** `proglog.v1.ClusterService`, by the local names of its methods. */
export function clusterService(): Readonly<Record<string, Method>> {
  const { method } = ClusterService;
  const toResponse = (member: MemberInfo) => ({ server: toServerMessage({ member }) });
  return {
    getStatus: messages(
      method.getStatus,
      GET_STATUS,
      () => ({}),
      ({ status, problems, missingTopics, keyIndexBuilds, archive, tolerance }) => {
        const { clusterId, nodeId: serverId, leader, featureLevel, members, membersDown } = status;
        const { topics, topicsLeaderless, topicsUnderReplicated } = status;
        const { partitions, partitionsLeaderless, partitionsUnderReplicated } = status;
        return {
          clusterId,
          serverId,
          featureLevel,
          servers: members,
          serversDown: membersDown,
          topics,
          topicsLeaderless,
          topicsUnderReplicated,
          partitions,
          partitionsLeaderless,
          partitionsUnderReplicated,
          ...(leader !== undefined && { leader: toLeaderHint(leader) }),
          problems: problems.map(({ kind, nodeId, ...same }) => ({
            ...same,
            kind: PROBLEMS[kind],
            serverId: nodeId,
          })),
          missingTopics,
          keyIndexBuilds: keyIndexBuilds.map(({ topic, nodeId, remainingRecords }) => ({
            topic,
            serverId: nodeId,
            remainingRecords: BigInt(remainingRecords),
          })),
          ...(tolerance && { failureTolerance: tolerance }),
          ...(archive && {
            archive: {
              unverifiedPartitions: archive.unverifiedCount,
              damagedPartitions: archive.damagedCount,
              retentionMissing: archive.retentionMissing,
              ...(archive.cut && { cut: toCutMessage(archive.cut) }),
              ...(archive.oldestVerifiedUs !== undefined && {
                oldestVerifyTimeUnixUs: BigInt(Math.floor(archive.oldestVerifiedUs)),
              }),
            },
          }),
        };
      },
    ),

    getLoadHistory: messages(
      method.getLoadHistory,
      GET_LOAD_HISTORY,
      ({ topic }) => ({ topic }),
      toLoadHistoryMessage,
    ),

    listServers: messages(
      method.listServers,
      LIST_SERVERS,
      (message) => ({ ...readPage(message, "servers"), isDetailed: message.isDetailed }),
      (found, page) => {
        const { items, nextPageToken } = pageOf(found, page, ({ member }) => member.nodeId);
        return { servers: items.map(toServerMessage), nextPageToken };
      },
    ),

    listReplicas: messages(
      method.listReplicas,
      LIST_REPLICAS,
      (message) => {
        const { topic, serverId } = message;
        const { after, ...page } = readPage(
          message,
          `replicas${BETWEEN}${topic}${BETWEEN}${serverId}`,
        );
        const [lastTopic = "", nodeId = ""] = after?.split(BETWEEN) ?? [];
        return {
          ...page,
          ...(topic !== "" && { topic }),
          ...(serverId !== "" && { nodeId: serverId }),
          ...(after !== undefined && { after: { topic: lastTopic, nodeId } }),
        };
      },
      (found, page) => {
        const { items, nextPageToken } = pageOf(
          found,
          page,
          ({ topic, nodeId }) => `${topic}${BETWEEN}${nodeId}`,
        );
        const replicas = items.map(({ nodeId, role, topicId, lagEntries, ...same }) => ({
          ...same,
          topicId: BigInt(topicId),
          serverId: nodeId,
          role: ReplicaRole[role.toUpperCase() as Uppercase<ReplicaRoleInfo>],
          ...(lagEntries !== undefined && { lagEntries: BigInt(lagEntries) }),
        }));
        return { replicas, nextPageToken };
      },
    ),

    addServer: messages(method.addServer, ADD_SERVER, ({ address }) => ({ address }), toResponse),

    updateServer: messages(
      method.updateServer,
      UPDATE_SERVER,
      (message) => ({ serverId: message.server?.id ?? "", change: toServerChange(message) }),
      toResponse,
    ),

    removeServer: messages(
      method.removeServer,
      REMOVE_SERVER,
      ({ serverId, force }) => ({ serverId, force }),
      () => ({}),
    ),

    transferLeadership: messages(
      method.transferLeadership,
      TRANSFER_LEADERSHIP,
      ({ topic, serverId }) => ({ topic, serverId }),
      (leader) => ({ leader: toLeaderHint(leader) }),
    ),

    moveReplica: messages(
      method.moveReplica,
      MOVE_REPLICA,
      ({ topic, sourceServerId, targetServerId }) => ({
        topic,
        sourceNodeId: sourceServerId,
        targetNodeId: targetServerId,
      }),
      () => ({}),
    ),

    rebalance: messages(
      method.rebalance,
      REBALANCE,
      ({ validateOnly }) => ({ validateOnly }),
      ({ moves, transfers }) => ({
        moves: moves.map(({ topic, sourceNodeId, targetNodeId }) => ({
          topic,
          sourceServerId: sourceNodeId,
          targetServerId: targetNodeId,
        })),
        transfers: transfers.map(({ topic, targetNodeId: serverId }) => ({ topic, serverId })),
      }),
    ),

    raiseFeatureLevel: messages(
      method.raiseFeatureLevel,
      RAISE_FEATURE_LEVEL,
      ({ featureLevel }) => ({ featureLevel }),
      (featureLevel) => ({ featureLevel }),
    ),
  };
}

/** The methods that `proglog cluster remove` calls. They need only the catalogue. */
export function removalMethods(): Readonly<Record<string, Method>> {
  const names = ["listServers", "listReplicas", "removeServer"];
  return Object.fromEntries(
    Object.entries(clusterService()).filter(([name]) => names.includes(name)),
  );
}

function toServerMessage({ member, report, lagEntries = 0 }: ServerDetails) {
  const { nodeId: id, state, isUp, ...rest } = member;
  const { certificateExpireMs, disk, load } = report ?? {};
  return {
    ...rest,
    id,
    state: ServerState[state.toUpperCase() as Uppercase<MemberState>],
    health: healthOf(isUp),
    ...(disk && { disk: toDiskMessage(disk) }),
    ...(load && { load: { ...toLoadMessage(load), lagEntries: BigInt(lagEntries) } }),
    ...(certificateExpireMs !== undefined && {
      certificateExpireTime: timestampFromMs(certificateExpireMs),
    }),
  };
}

const PROBLEMS = {
  serverDown: ProblemKind.SERVER_DOWN,
  diskSlow: ProblemKind.DISK_SLOW,
  serversSeparated: ProblemKind.SERVERS_SEPARATED,
  serverNotReady: ProblemKind.SERVER_NOT_READY,
  clusterLeaderless: ProblemKind.CLUSTER_LEADERLESS,
  topicsLeaderless: ProblemKind.TOPICS_LEADERLESS,
  topicsUnderReplicated: ProblemKind.TOPICS_UNDER_REPLICATED,
  replicasMisplaced: ProblemKind.REPLICAS_MISPLACED,
  replicasBehind: ProblemKind.REPLICAS_BEHIND,
  diskFull: ProblemKind.DISK_FULL,
  certificateExpires: ProblemKind.CERTIFICATE_EXPIRES,
  groupStopped: ProblemKind.GROUP_STOPPED,
  archiveDamaged: ProblemKind.ARCHIVE_DAMAGED,
  transactionOpen: ProblemKind.TRANSACTION_OPEN,
  maintenanceOverdue: ProblemKind.MAINTENANCE_OVERDUE,
  retentionDiffers: ProblemKind.RETENTION_DIFFERS,
  addressTaken: ProblemKind.ADDRESS_TAKEN,
  addressClaimed: ProblemKind.ADDRESS_CLAIMED,
  joinMissing: ProblemKind.JOIN_MISSING,
  externalAddressMissing: ProblemKind.EXTERNAL_ADDRESS_MISSING,
  archiveFailing: ProblemKind.ARCHIVE_FAILING,
  replicasDiffer: ProblemKind.REPLICAS_DIFFER,
  keyIndexMissing: ProblemKind.KEY_INDEX_MISSING,
  recordsLost: ProblemKind.RECORDS_LOST,
  replicasQuarantined: ProblemKind.REPLICAS_QUARANTINED,
} as const satisfies Record<Problem["kind"], ProblemKind>;

function healthOf(isUp: boolean | undefined): ServerHealth {
  if (isUp === undefined) return ServerHealth.UNSPECIFIED;
  return isUp ? ServerHealth.UP : ServerHealth.DOWN;
}

/** The changes of a server. Without a mask: what is not empty. @throws FIELD_INVALID */
function toServerChange({ server, updateMask }: UpdateServerRequest) {
  const { state = ServerState.UNSPECIFIED, zone = "" } = server ?? {};
  const given = [...(state === ServerState.UNSPECIFIED ? [] : ["state"]), ...(zone && ["zone"])];
  const paths = updateMask?.paths ?? [];
  const names = paths.length > 0 ? paths : given;
  const unknown = names.find((name) => name !== "state" && name !== "zone");
  if (unknown !== undefined) {
    throw fieldError("update_mask", `"${unknown}" cannot be changed; only "state" and "zone" can`);
  }
  if (names.length === 0) throw fieldError("server", "set state or zone to specify what to change");
  return {
    ...(names.includes("state") && { state: toState(state) }),
    ...(names.includes("zone") && { zone }),
  };
}

function toState(state: ServerState): MemberState {
  if (state === ServerState.UNSPECIFIED) throw fieldError("server.state", "a value is required");
  return state === ServerState.DRAINING ? "draining" : "active";
}

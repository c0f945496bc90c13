import { mayKnow } from "../access/caller.ts";
import { topicOfName } from "../base/partitions.ts";
import type {
  ClusterSurvey,
  MemberInfo,
  ReplicaFilter,
  ReplicaMove,
  ServerReport,
} from "../cluster/cluster-view.ts";
import { HISTORY_INTERVAL_MS } from "../cluster/cluster-view.ts";
import { behindOf } from "../cluster/status/problems.ts";
import type { MemberState } from "../metadata/members.ts";
import { checkKnownTopicName } from "../topics/definitions/names.ts";
import type { PageRequest, Rule, TopicRequest } from "./operation.ts";
import { ANYWHERE, operation, TO_CATALOGUE, TO_LEADER } from "./operation.ts";
import { fieldError } from "./request-errors.ts";

/** Untrusted callers get these instead of the messages that name a transaction's owner, a path or a consumer group. */
const PUBLIC_MESSAGES: Readonly<Record<string, string>> = {
  transactionOpen: "A transaction has been open for several minutes",
  diskFull: "The disk of a server is full",
  diskSlow: "The disk of a server is slow or has stalled",
};

export const GET_STATUS = operation(ANYWHERE, async (node, _request: unknown, context) => {
  await node.get(context);
  const survey = await node.view.survey();
  const { caller } = context.access;
  const reported = [...survey.reports.values()].flatMap(({ missingTopics = [] }) => missingTopics);
  // A report can be older than a topic that the caller has just created.
  const missingTopics = [...new Set(reported)]
    .filter((name) => node.view.kafka.topic(name) === undefined)
    .filter((name) => caller === undefined || mayKnow(caller, name));
  const problems = survey.problems.map((problem) =>
    context.isUntrusted
      ? { ...problem, message: PUBLIC_MESSAGES[problem.kind] ?? problem.message }
      : problem,
  );
  const isVisible = (name: string) => caller === undefined || mayKnow(caller, topicOfName(name));
  let { tolerance } = survey;
  if (tolerance && !isVisible(tolerance.limitedBy)) tolerance = { ...tolerance, limitedBy: "" };
  const keyIndexBuilds = [...survey.reports]
    .flatMap(([nodeId, report]) => (report.keyIndexBuilds ?? []).map((one) => ({ ...one, nodeId })))
    .filter(({ topic }) => isVisible(topic));
  const archive = archiveOf(survey, isVisible);
  return { ...survey, problems, tolerance, missingTopics, keyIndexBuilds, archive };
});

/** Sums up what the leaders know. A partition whose leader has not reported is unverified. */
function archiveOf({ status, reports }: ClusterSurvey, isVisible: (name: string) => boolean) {
  const all = [...reports.values()].flatMap(({ archive }) => archive ?? []);
  if (all.length === 0) return undefined;
  const times = all.flatMap(({ oldestVerifiedUs }) => oldestVerifiedUs ?? []);
  const verifiedCount = all.reduce((sum, one) => sum + one.verifiedCount, 0);
  const [cut] = all.flatMap((one) => one.cut ?? []);
  const missing = all.flatMap((one) => one.retentionMissing ?? []);
  return {
    cut: cut && { ...cut, delaying: cut.delaying.filter(isVisible) },
    unverifiedCount: Math.max(0, status.partitions - verifiedCount),
    oldestVerifiedUs: times.length === 0 ? undefined : Math.min(...times),
    damagedCount: all.reduce((sum, one) => sum + one.damagedCount, 0),
    // A server that knows a retention saves it in the archive, where the others find it later.
    retentionMissing: missing.length === 0 ? undefined : missing.every(Boolean),
  };
}

export interface ServerDetails {
  readonly member: MemberInfo;
  /** Absent if no details were requested, or if the server did not respond. */
  readonly report?: ServerReport | undefined;
  readonly lagEntries?: number | undefined;
}

interface ServersRequest extends PageRequest {
  /** Asks every server for its report, which takes up to a second. */
  readonly isDetailed: boolean;
}

export const LIST_SERVERS = operation(
  ANYWHERE,
  async (node, { after = "", limit, isDetailed }: ServersRequest, context) => {
    await node.get(context);
    const members = node.view
      .members()
      .filter(({ nodeId }) => nodeId > after)
      .slice(0, limit);
    const reports = isDetailed
      ? (await node.view.survey()).reports
      : new Map<string, ServerReport>();
    const lags = new Map(behindOf(reports).map(({ nodeId, entries }) => [nodeId, entries]));
    return members.map((member): ServerDetails => {
      return { member, report: reports.get(member.nodeId), lagEntries: lags.get(member.nodeId) };
    });
  },
);

/** An empty `topic` selects all topics. */
export const GET_LOAD_HISTORY = operation(
  ANYWHERE,
  async (node, { topic }: TopicRequest, context) => {
    if (topic !== "") checkKnownTopicName(topic);
    await node.get(context);
    return { intervalMs: HISTORY_INTERVAL_MS, history: await node.view.histories.load(topic) };
  },
);

interface ServerRequest {
  readonly serverId: string;
}

/** Returns the address of another server of the cluster; undefined for this server and for an unknown one. */
export const LOCATE_SERVER = operation(
  ANYWHERE,
  async ({ cluster }, { serverId }: ServerRequest) => {
    if (serverId === cluster?.nodeId) return undefined;
    return cluster?.members().find(({ nodeId }) => nodeId === serverId)?.address;
  },
);

/** Every server can list replicas, but the leader of a topic also knows how far behind they are. */
const BEST_BY_LEADER: Rule<ReplicaFilter> = {
  ...ANYWHERE,
  targetOf: ({ topic }) =>
    topic === undefined ? undefined : { topic, need: "leader", orHere: true },
};

export const LIST_REPLICAS = operation(
  BEST_BY_LEADER,
  async (node, filter: ReplicaFilter, context) => {
    await node.get(context);
    return node.view.replicas(filter);
  },
);

export const ADD_SERVER = operation(
  TO_CATALOGUE,
  (node, { address }: { readonly address: string }, caller) =>
    node.view.addServer(address, { caller }),
);

interface UpdateRequest extends ServerRequest {
  readonly change: { readonly state?: MemberState; readonly zone?: string };
}

export const UPDATE_SERVER = operation(
  TO_CATALOGUE,
  (node, { serverId, change }: UpdateRequest, caller) =>
    node.view.updateServer(serverId, change, { caller }),
);

export const REMOVE_SERVER = operation(
  TO_CATALOGUE,
  (node, { serverId, force }: ServerRequest & { readonly force: boolean }, caller) =>
    node.view.removeServer(serverId, force, { caller }),
);

export const TRANSFER_LEADERSHIP = operation(
  TO_LEADER,
  (node, { topic, serverId }: TopicRequest & ServerRequest, caller) =>
    node.view.transferLeadership(topic, serverId, { caller }),
);

export const MOVE_REPLICA = operation(TO_CATALOGUE, async (node, move: ReplicaMove, caller) => {
  if (move.sourceNodeId === move.targetNodeId) {
    throw fieldError("target_server_id", "the target must differ from the source server");
  }
  await node.view.moveReplica(move, { caller });
});

export const REBALANCE = operation(
  TO_CATALOGUE,
  (node, { validateOnly }: { readonly validateOnly: boolean }, caller) =>
    node.view.rebalance(validateOnly, { caller }),
);

export const RAISE_FEATURE_LEVEL = operation(
  TO_CATALOGUE,
  (node, { featureLevel }: { readonly featureLevel: number }, caller) =>
    node.view.raiseFeatureLevel(featureLevel, { caller }),
);

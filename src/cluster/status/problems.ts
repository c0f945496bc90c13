import { parsePartitionName } from "../../base/partitions.ts";
import { describeHold } from "../../base/retention-hold.ts";
import { serverName } from "../../base/server-names.ts";
import { isServerTopic } from "../../base/topic-names.ts";
import { DAY_MS, printRoundedSize } from "../../base/units.ts";
import type { CatalogueState } from "../../metadata/catalogue-state.ts";
import { longestRetention } from "../../metadata/retention-defaults.ts";
import type {
  Behind,
  ClusterStatus,
  ClusterView,
  MemberInfo,
  Problem,
  ServerReport,
  SlowDisk,
} from "../cluster-view.ts";
import { DIFFERENCE_RUNBOOK } from "../replicas/divergence-file.ts";
import type { Quarantine } from "./quarantines.ts";

export const EXPIRES_SOON_MS = 14 * DAY_MS;
const PROBLEMS_MAX = 100;
const TOPICS_NAMED_MAX = 5;
const IS_STALE = "is stale: it is not ready for clients, and what it reports may be out of date";
const RETENTION_FLAGS = [
  ["retentionAgeMs", "--topic-retention-age"],
  ["retentionBytes", "--topic-retention-bytes"],
] as const;

/** The report of a member, if there is one. */
export type Answer = ServerReport | "silent";

/**
 * The problems of the cluster, the worst first. Those that block a restart are states in which one server less may leave a
 * topic without a majority, or without a leader that can serve it promptly.
 *
 * @param status its counts leave out the topics whose state `quarantines` explain
 * @param answers by node id, of all members that are not down
 * @param nowMs since 1970
 * @param affected the names of the partitions that `status` counts, as far as they are known
 */
export function problemsOf(
  status: ClusterStatus,
  members: readonly MemberInfo[],
  answers: ReadonlyMap<string, Answer>,
  nowMs: number,
  quarantines: readonly Quarantine[] = [],
  affected?: Readonly<Record<"leaderless" | "underReplicated", readonly string[]>>,
): readonly Problem[] {
  const problems: Problem[] = [];
  const add = (kind: Problem["kind"], message: string, nodeId = "", blocksRestart = true) =>
    problems.push({ kind, nodeId, message: sentence(message), blocksRestart });
  const { leader, topicsLeaderless, topicsUnderReplicated, topicsWantingServers } = status;
  for (const member of members) {
    const answer = answers.get(member.nodeId);
    if (typeof answer !== "object") continue;
    for (const what of answer.diverged ?? [])
      add("recordsLost", `${serverName(member)} ${what}`, member.nodeId);
  }
  const names = new Map(members.map((member) => [member.nodeId, serverName(member)]));
  for (const { message, nodeId } of describeDisagreements(answers, (id) => names.get(id) ?? id))
    add("replicasDiffer", message, nodeId, false);
  if (topicsLeaderless > 0) {
    const who = whoHas(topicsLeaderless, status.partitionsLeaderless, affected?.leaderless);
    const what = `${who} no leader and cannot accept writes`;
    add("topicsLeaderless", `${what}: start the servers that are down`);
  }
  if (leader === undefined) {
    add("clusterLeaderless", "The cluster has no leader, so topics and servers cannot be changed");
  }
  for (const [nodeId, ofNode] of Map.groupBy(quarantines, ({ nodeId }) => nodeId)) {
    const message = describeQuarantines(names.get(nodeId) ?? nodeId, ofNode);
    const isAtRisk = ofNode.some(({ quorum }) => quorum === "atRisk");
    add("replicasQuarantined", message, nodeId, isAtRisk);
  }
  for (const member of members) {
    const { nodeId, isUp } = member;
    const name = serverName(member);
    if (isUp === false) {
      const how = "it and the server that reports this cannot connect in one or both directions";
      add("serverDown", `${name} is down: ${how}`, nodeId);
    }
    const answer = answers.get(nodeId);
    if (isUp === undefined || answer === "silent") {
      add("serverNotReady", `${name} has not reported its status: try again in a moment`, nodeId);
    }
    if (typeof answer !== "object") continue;
    if (!answer.isReady) add("serverNotReady", `${name} is still recovering`, nodeId);
    if (answer.disk?.isFull === true) {
      const remedy = answer.hold
        ? `. ${describeHold(answer.hold)}`
        : ": free up space or trim topics";
      add("diskFull", `The disk of ${name} is full${remedy}`, nodeId);
    }
    // A disk that explains the staleness is the only problem, so that its server may be restarted.
    if (answer.slowDisk) {
      const effect = answer.isStale ? `. The server ${IS_STALE}` : "";
      add("diskSlow", describeSlowDisk(name, answer.slowDisk) + effect, nodeId);
    } else if (answer.isStale) add("serverNotReady", `${name} ${IS_STALE}`, nodeId);
    if (answer.unindexedVoterCount) {
      const count = answer.unindexedVoterCount;
      const what = count === 1 ? "1 replica" : `${count} replicas`;
      add("keyIndexMissing", `${name} is still building the key index of ${what}`, nodeId);
    }
    for (const other of answer.downNodes) {
      // A server that is down here has a line already.
      if (!answers.has(other)) continue;
      const otherName = names.get(other) ?? other;
      add("serversSeparated", `${name} and ${otherName} cannot reach each other`, nodeId);
    }
  }
  for (const { nodeId, replicas, entries, bytes } of behindOf(answers, quarantines)) {
    if (!answers.has(nodeId)) continue;
    const [what, name] = [
      replicas === 1 ? "replica is" : "replicas are",
      names.get(nodeId) ?? nodeId,
    ];
    // The number of entries does not fall while records are copied. Some entries have no records.
    const rest =
      bytes === undefined || bytes === 0
        ? `up to ${entries} entries behind`
        : `with about ${printRoundedSize(bytes)} of records left`;
    add("replicasBehind", `${replicas} ${what} catching up on ${name}, ${rest}`, nodeId);
  }
  if (topicsUnderReplicated > 0) {
    const { partitionsUnderReplicated: count } = status;
    const what = whoHas(topicsUnderReplicated, count, affected?.underReplicated);
    add(
      "topicsUnderReplicated",
      `${what} too few healthy replicas: some replicas are down or still being copied`,
    );
  }
  if (topicsWantingServers > 0) {
    const what = topicsHave(topicsWantingServers);
    const why = "because the cluster has too few servers: add a server";
    // A restart does not wait for it.
    add(
      "topicsUnderReplicated",
      `${what} fewer replicas than the replication factor ${why}`,
      "",
      false,
    );
  }
  for (const member of members) {
    const answer = answers.get(member.nodeId);
    if (typeof answer !== "object" || answer.archiveFailure === undefined) continue;
    add("archiveFailing", `${serverName(member)} ${answer.archiveFailure}`, member.nodeId, false);
  }
  for (const member of members) {
    const answer = answers.get(member.nodeId);
    if (typeof answer !== "object" || answer.archive?.damage === undefined) continue;
    add("archiveDamaged", `${serverName(member)} ${answer.archive.damage}`, member.nodeId, false);
  }
  for (const answer of answers.values()) {
    if (typeof answer !== "object") continue;
    for (const [groups, why] of [
      [
        answer.failedGroups ?? [],
        "an internal check failed: restart the topic's leader or move the group",
      ],
      [answer.stoppedGroups, "it has too many dead letters: retry or skip some of them"],
    ] as const) {
      for (const { topic, group } of groups) {
        const named = parsePartitionName(topic);
        const where = named === undefined ? "" : ` in partition ${named.partition}`;
        const message = `Consumer group ${group} of topic ${named?.topic ?? topic} has stopped delivering records${where} because ${why}`;
        add("groupStopped", message, "", false);
      }
    }
  }
  for (const member of members) {
    const answer = answers.get(member.nodeId);
    if (typeof answer !== "object") continue;
    for (const what of answer.expiringAuthorities ?? []) {
      add(
        "certificateExpires",
        `${what}: replace it on ${serverName(member)}`,
        member.nodeId,
        false,
      );
    }
    // A restart of either server would end the only connections that work.
    for (const what of answer.renewalProblems ?? []) {
      const message = `${serverName(member)} still uses connections with its previous certificate, because the new one does not work with ${what}`;
      add("certificateExpires", message, member.nodeId);
    }
    const expireMs = answer.certificateExpireMs;
    if (expireMs === undefined || expireMs - nowMs > EXPIRES_SOON_MS) continue;
    const isOver = expireMs <= nowMs;
    const when = `${isOver ? "expired" : "expires"} at ${new Date(expireMs).toISOString()}`;
    // Connections that are open live on: a server that starts again gets none.
    const message = `The certificate of ${serverName(member)} ${when}: replace it`;
    add("certificateExpires", message, member.nodeId, isOver);
  }
  for (const [nodeId, answer] of answers) {
    if (typeof answer !== "object") continue;
    for (const message of answer.oldTransactions ?? [])
      add("transactionOpen", message, nodeId, false);
  }
  for (const member of members) {
    const answer = answers.get(member.nodeId);
    if (typeof answer !== "object") continue;
    for (const what of answer.overdueMaintenance ?? [])
      add("maintenanceOverdue", `${serverName(member)} ${what}`, member.nodeId, false);
  }
  return problems.slice(0, PROBLEMS_MAX);
}

/** Names a server whose default retention keeps records that the default of another one would remove. */
export function retentionProblemsOf(
  members: readonly MemberInfo[],
  catalogue: Pick<CatalogueState, "retentionOf">,
): Problem[] {
  const limitsOf = ({ nodeId }: MemberInfo) => catalogue.retentionOf(nodeId);
  const longest = longestRetention(members.map(limitsOf));
  return RETENTION_FLAGS.flatMap(([name, flag]) => {
    const generous = members.find((member) => limitsOf(member)[name] === longest[name]);
    const strict = members.find((member) => limitsOf(member)[name] !== longest[name]);
    if (generous === undefined || strict === undefined) return [];
    const what = longest[name] === 0 ? "no limit" : "a higher limit";
    const message = `The ${flag} of ${serverName(strict)} does not apply, because ${serverName(generous)} has ${what}: give all servers the same value`;
    return { kind: "retentionDiffers", nodeId: generous.nodeId, message, blocksRestart: false };
  });
}

/** Names a server without an external address of its own, if another one has one. */
export function externalProblemsOf(
  members: readonly MemberInfo[],
  view: Pick<ClusterView, "externalAddressOf">,
): Problem[] {
  const missing = members.filter(({ nodeId }) => view.externalAddressOf(nodeId) === "");
  const [first] = missing;
  if (first === undefined) return sharedAddressProblemsOf(members, view);
  if (missing.length === members.length) return [];
  const more = missing.length > 1 ? ` and ${missing.length - 1} more` : "";
  const message = `External clients have no address for ${serverName(first)}${more}: set --external-listen on all servers`;
  return [{ kind: "externalAddressMissing", nodeId: first.nodeId, message, blocksRestart: false }];
}

function sharedAddressProblemsOf(
  members: readonly MemberInfo[],
  view: Pick<ClusterView, "externalAddressOf">,
): Problem[] {
  // A replacement may take the address of a server that is down.
  const running = members.filter(({ isUp }) => isUp !== false);
  const byAddress = Map.groupBy(running, ({ nodeId }) => view.externalAddressOf(nodeId));
  return [...byAddress].flatMap(([address, [first, second]]) => {
    if (first === undefined || second === undefined) return [];
    const message = `External clients cannot choose between servers ${first.nodeId} and ${second.nodeId}, because both advertise ${address}: give each server its own --external-advertise`;
    return { kind: "externalAddressMissing", nodeId: second.nodeId, message, blocksRestart: false };
  });
}

/** All replicas of a topic report the same difference. The report of a majority is preferred. */
function describeDisagreements(
  answers: ReadonlyMap<string, Answer>,
  nameOf: (nodeId: string) => string,
): Pick<Problem, "message" | "nodeId">[] {
  const reports = [...answers].flatMap(([reporter, answer]) =>
    typeof answer === "object"
      ? (answer.disagreements ?? []).map((one) => ({ ...one, reporter }))
      : [],
  );
  return [...Map.groupBy(reports, ({ topic }) => topic)].flatMap(([topic, ofTopic]) => {
    const outvoted = ofTopic.find(({ hasMajority }) => hasMajority)?.nodeIds;
    if (outvoted !== undefined) {
      return outvoted.map((nodeId) => ({
        nodeId,
        message: `The replica of topic "${topic}" on ${nameOf(nodeId)} differs from the majority, and is still in service: see ${DIFFERENCE_RUNBOOK}`,
      }));
    }
    const nodeIds = new Set(ofTopic.flatMap(({ reporter, nodeIds }) => [reporter, ...nodeIds]));
    const servers = [...nodeIds].sort().map(nameOf).join(" and ");
    const message = `The replicas of topic "${topic}" on ${servers} differ, and no majority decides between them: see ${DIFFERENCE_RUNBOOK}`;
    return { nodeId: "", message };
  });
}

function describeSlowDisk(server: string, { directory, syncMs, isStalled }: SlowDisk): string {
  const state = isStalled
    ? `has stalled: a sync in ${directory} has not finished for ${Math.round(syncMs / 1_000)} s`
    : `is much slower than those of the other servers: a sync in ${directory} takes ${syncMs} ms`;
  return `The disk of ${server} ${state}`;
}

function describeQuarantines(server: string, quarantines: readonly Quarantine[]): string {
  const named = quarantines
    .slice(0, TOPICS_NAMED_MAX)
    .map(({ topic, quorum }) => (quorum === "lost" ? `"${topic}" (no quorum)` : `"${topic}"`));
  const more = quarantines.length - named.length;
  const what = quarantines.length === 1 ? "replica of topic" : "replicas of topics";
  const topics = `${named.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
  return `${server} has quarantined its ${what} ${topics} because an internal check failed: restart this server first`;
}

function sentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}`;
}

/** `2 topics have`, or if a partitioned or internal topic is among them, `2 partitions (events~3, orders) have`. */
function whoHas(topicCount: number, partitionCount: number, names: readonly string[] = []): string {
  if (!names.some((name) => parsePartitionName(name) || isServerTopic(name)))
    return topicsHave(topicCount);
  const named = names.slice(0, TOPICS_NAMED_MAX);
  const more = partitionCount - named.length;
  const list = `${named.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
  return partitionCount === 1
    ? `Partition ${list} has`
    : `${partitionCount} partitions (${list}) have`;
}

function topicsHave(count: number): string {
  return count === 1 ? "1 topic has" : `${count} topics have`;
}

/** What all leaders say together of each node that is behind, without the replicas in `except`. */
export function behindOf(
  answers: ReadonlyMap<string, Answer>,
  except: readonly Quarantine[] = [],
): readonly Behind[] {
  const found = new Map<string, Behind>();
  for (const answer of answers.values()) {
    if (typeof answer !== "object") continue;
    for (const { nodeId, replicas: all, entries, bytes, topicIds } of answer.behind) {
      const named = new Set(topicIds);
      const replicas =
        all - except.filter((one) => one.nodeId === nodeId && named.has(one.topicId)).length;
      if (replicas === 0) continue;
      const known = found.get(nodeId);
      const knownBytes = known === undefined ? 0 : known.bytes;
      found.set(nodeId, {
        nodeId,
        replicas: (known?.replicas ?? 0) + replicas,
        entries: Math.max(known?.entries ?? 0, entries),
        bytes: knownBytes === undefined || bytes === undefined ? undefined : knownBytes + bytes,
      });
    }
  }
  return [...found.values()];
}

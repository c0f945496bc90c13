/*
 * Decides which archived cluster and topics a command line means. `archive/restoring/topic-choice.ts` knows only the archive. That
 * is not enough if the target cluster writes to the same archive, because a restore then adds another topic of the same
 * name to it. A topic is therefore chosen by the first of these:
 *
 * 1. `--topic-id`.
 * 2. The source that the target has recorded in an earlier run.
 * 3. Its name, unless that leaves several topics.
 */

import { archivedClusters, archivedTopics } from "../../archive/format/archived-topics.ts";
import { isContinuous } from "../../archive/format/identity.ts";
import {
  membersOf,
  type WholeTopic,
  wholeTopics,
} from "../../archive/format/partitioned-topics.ts";
import { isContinuation } from "../../archive/restoring/restore-source.ts";
import type { ChosenTopic, TopicChoice } from "../../archive/restoring/topic-choice.ts";
import type { UnreadablePartition } from "../../archive/restoring/unreadable-topics.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { printTime } from "../time.ts";
import { advise, type RestoreLine } from "./remedies.ts";
import type { PresentTopic, TargetCluster } from "./target-cluster.ts";

/** The most topics of one name that a message lists. */
const NAMESAKES_MAX = 10;

export interface RestoreRequest {
  readonly store: ArchiveStore;
  readonly target: TargetCluster;
  readonly line: RestoreLine;
  /** The topics and partitions that the arguments name. Empty for all topics. */
  readonly given: readonly string[];
  /** `--except` */
  readonly skipped: readonly string[];
  /** `--as` */
  readonly name: string | undefined;
  readonly topicId: number | undefined;
  readonly untilUs: number | undefined;
  readonly undoesDeletions: boolean;
  readonly mayBeInexact: boolean;
  readonly allowsMissing: boolean;
}

/** A request whose cluster has been chosen. */
export interface ClusterRequest extends RestoreRequest {
  readonly clusterId: string;
  readonly choice: TopicChoice;
  readonly unreadable: readonly UnreadablePartition[];
}

/** @param wanted `--cluster` */
export async function chooseCluster(
  wanted: string | undefined,
  request: RestoreRequest,
): Promise<string> {
  const { store, line } = request;
  let clusters = (await archivedClusters(store)).filter((id) => id === (wanted ?? id));
  if (clusters.length > 1) clusters = await possibleClusters(clusters, request);
  const [first] = clusters;
  if (first === undefined) {
    const of = wanted === undefined ? "" : ` of cluster ${wanted}`;
    throw new CommandError(`There is no archive${of} in ${store.name}`, {
      exitCode: EXIT.notFound,
    });
  }
  if (clusters.length === 1) return first;
  const lines = [
    `${store.name} contains archives of several clusters. ${advise("list", line.printList())}`,
    ...clusters.map((cluster) => `${cluster}: ${advise("selectCluster", line.print({ cluster }))}`),
  ];
  throw new UsageError(lines.join("\n"));
}

async function possibleClusters(
  clusters: readonly string[],
  request: RestoreRequest,
): Promise<string[]> {
  const { target, given, name } = request;
  const resumed = new Set<string | undefined>();
  for (const one of given.length === 0 ? await target.names() : given) {
    const present = await target.find(renamed(one, name));
    if (present?.isRestoring === true) resumed.add(present.source?.clusterId);
  }
  if (clusters.some((id) => resumed.has(id))) return clusters.filter((id) => resumed.has(id));
  const ownId = await target.id();
  const isIgnored = ownId !== undefined && !(await hasOwnTopics(ownId, request));
  return clusters.filter((id) => id !== ownId || !isIgnored);
}

/** False if the target cluster has archived only topics that it still has, and that are empty or come from another cluster. */
async function hasOwnTopics(
  clusterId: string,
  { store, target, given, name }: RestoreRequest,
): Promise<boolean> {
  for (const topic of wholeTopics(await archivedTopics(store, clusterId))) {
    if (topic.name === DEFAULT_TOPIC_NAME && isEmpty(topic)) continue;
    if (name !== undefined && given.map(topicOfName).includes(topic.name)) return true;
    const present = await target.find(topic.name);
    if (present?.topicId !== topic.topicId) return true;
    const { source } = present;
    if (source === undefined ? !isEmpty(topic) : source.clusterId === clusterId) return true;
  }
  return false;
}

function isEmpty(topic: WholeTopic): boolean {
  return membersOf(topic).every(({ state }) => (state?.nextOffset ?? 0) === 0);
}

/** The name in the target cluster of an archived topic or partition. */
export function renamed(archived: string, name: string | undefined): string {
  return name === undefined ? archived : name + archived.slice(topicOfName(archived).length);
}

/** The arguments that mean this topic or its partitions. */
function argumentsFor(named: string, { given }: RestoreRequest): readonly string[] {
  return given.length === 0 ? [named] : given.filter((one) => topicOfName(one) === named);
}

/** The topic to which an archived topic of this name is restored, if it exists. */
export function findTarget(
  named: string,
  request: RestoreRequest,
): Promise<PresentTopic | undefined> {
  const [first = named] = argumentsFor(named, request);
  return request.target.find(renamed(first, request.name));
}

/** The command line that restores only this name. With an ID, later changes of the archive do not affect its choice. */
export function lineFor(
  { name, topicId }: { readonly name: string; readonly topicId?: number },
  request: ClusterRequest,
): RestoreLine {
  return request.line.with({ "topic-id": topicId, access: false }, argumentsFor(name, request));
}

/** The archived topic from which a present one is restored. */
export async function sourceTopicOf(
  present: PresentTopic | undefined,
  { choice, clusterId }: ClusterRequest,
): Promise<WholeTopic | undefined> {
  const source = present?.source;
  if (source === undefined || (source.clusterId ?? clusterId) !== clusterId) return undefined;
  return await choice.topicWithId(source.topicId);
}

/**
 * @returns undefined if the archive lacks the topic of that name
 * @throws CommandError if the name is ambiguous, or does not fit `--topic-id`; ARCHIVE_INEXACT
 */
export async function chooseTopic(
  named: string,
  request: ClusterRequest,
): Promise<ChosenTopic | undefined> {
  const { choice, clusterId, topicId, given, untilUs, mayBeInexact } = request;
  if (topicId !== undefined) return await chooseById(named, topicId, request);
  const present = await findTarget(named, request);
  const ownId = present?.clusterId === clusterId ? present.topicId : undefined;
  const source = await sourceTopicOf(present, request);
  const isResumed = source?.name === named && present?.source?.untilUs === untilUs;
  // A finished restore does not stand for a later topic of that name, unless that is the restored topic itself.
  const isLast = untilUs === undefined && choice.lastId(named) === ownId;
  if (isResumed && (present?.isRestoring === true || isLast)) return source;
  if (given.length === 0) return await choice.topicNamed(named, true, mayBeInexact);
  const remaining = choice.without(await findPlaceholder(named, ownId, request));
  const topic = await remaining.topicNamed(named, false, mayBeInexact);
  if (topic === undefined || (isResumed && source.topicId === topic.topicId)) return topic;
  const candidates = remaining.topicsNamed(named).filter((one) => one.topicId <= topic.topicId);
  const isAlternative = (one: WholeTopic) =>
    !isEmpty(one) && !candidates.some((later) => isContinuation(later, one));
  if (!candidates.slice(0, -1).some(isAlternative) || !(await isDeleted(topic, request)))
    return topic;
  const lines = [
    `Cannot restore topic "${named}": the archive has ${candidates.length} deleted topics with this name`,
    ...(await offerTopics(candidates, request, present !== undefined)),
  ];
  throw new CommandError(lines.join("\n"), { exitCode: EXIT.refused });
}

/**
 * Whether a topic had been deleted at the requested time. Without `--until`, that is the time of the last manual backup,
 * or the present for a continuous archive, whose list may be an interval behind.
 */
export async function isDeleted(
  topic: WholeTopic,
  { choice, store, target, clusterId, untilUs }: ClusterRequest,
): Promise<boolean> {
  if (await choice.isDeleted(topic)) return true;
  if (untilUs !== undefined || !(await isContinuous(store, clusterId))) return false;
  return (await target.hasDeleted(clusterId, topic.topicId)) === true;
}

async function chooseById(
  named: string,
  topicId: number,
  { choice, unreadable, store, line }: ClusterRequest,
): Promise<WholeTopic> {
  const topic = await choice.topicWithId(topicId);
  if (topic?.name === named) return topic;
  if (unreadable.some((one) => one.topicId === topicId))
    throw notArchived(named, topicId, unreadable, store);
  const message = `There is no topic "${named}" with ID ${topicId} in ${store.name}. ${advise("list", line.printList())}`;
  throw new CommandError(message, { exitCode: EXIT.notFound });
}

/**
 * The ID of a topic without archived records that only hides an older one of its name: the target of this restore or of an
 * unfinished one, or a deleted topic that the cluster's list still has.
 */
async function findPlaceholder(
  named: string,
  ownId: number | undefined,
  { choice, target, clusterId, unreadable, untilUs }: ClusterRequest,
): Promise<number | undefined> {
  const topics = choice.topicsNamed(named);
  const id = choice.lastId(named);
  const archived = topics.find(({ topicId }) => topicId === id);
  const hasRecords = archived ? !isEmpty(archived) : unreadable.some((one) => one.topicId === id);
  if (hasRecords || topics.every((one) => one === archived)) return undefined;
  if (id === ownId) return id;
  if (untilUs !== undefined) return undefined;
  if (archived === undefined && (await target.hasDeleted(clusterId, id))) return id;
  const holder = await target.find(named);
  const isSame = holder?.clusterId === clusterId && holder.topicId === id;
  return isSame && holder.isRestoring ? id : undefined;
}

/**
 * A line for each topic that has a complete backup, with the command that restores it.
 * @param isNameTaken the commands restore under other names
 */
export async function offerTopics(
  topics: readonly WholeTopic[],
  request: ClusterRequest,
  isNameTaken: boolean,
): Promise<string[]> {
  const lines: string[] = [];
  for (const topic of topics.slice(-NAMESAKES_MAX)) {
    const { name, topicId, state } = topic;
    if (state === undefined) {
      lines.push(`ID ${topicId} has no complete backup`);
      continue;
    }
    const as = isNameTaken
      ? await request.target.unusedName(request.name ?? name, `${topicId}`)
      : request.name;
    const command = lineFor(topic, request).print({ as, until: undefined });
    lines.push(
      `ID ${topicId} was last saved at ${printTime(state.timeUs)}. ${advise("selectTopic", command)}`,
    );
  }
  if (topics.length > NAMESAKES_MAX)
    lines.push(`There are older ones too. ${advise("list", request.line.printList())}`);
  return lines;
}

/** Says which other topics have had the name, and when the chosen one did not exist yet. */
export async function describeChoice(
  topic: WholeTopic,
  request: ClusterRequest,
): Promise<readonly string[]> {
  const { choice, untilUs } = request;
  const { name, topicId, createTimeUs } = topic;
  const lines: string[] = [];
  const others = choice.topicsNamed(name).filter((other) => other.topicId !== topicId);
  if (others.length > 0 && request.topicId === undefined) {
    const head = `Restoring topic ${name} with ID ${topicId}. The archive has other topics with this name:`;
    lines.push([head, ...(await offerTopics(others, request, true))].join("\n"));
  }
  if (untilUs !== undefined && (await choice.isCreatedAfter(topic, untilUs))) {
    const created = createTimeUs === undefined ? "later" : `at ${printTime(createTimeUs)}`;
    lines.push(`Topic ${name} did not exist at ${printTime(untilUs)}: it was created ${created}`);
  }
  return lines;
}

/** The error for a name for which {@link chooseTopic} has found nothing. */
export async function missingTopic(named: string, request: ClusterRequest): Promise<CommandError> {
  const { choice, unreadable, store, line } = request;
  const listedId = choice.listedId(named);
  if (listedId === undefined) {
    const message = `There is no topic "${named}" in ${store.name}. ${advise("list", line.printList())}`;
    return new CommandError(message, { exitCode: EXIT.notFound });
  }
  const { message, exitCode } = notArchived(named, listedId, unreadable, store);
  const isNameTaken = (await findTarget(named, request)) !== undefined;
  const offers = await offerTopics(choice.topicsNamed(named), request, isNameTaken);
  if (offers.length > 0) offers.unshift("The archive has other topics with this name:");
  return new CommandError([message, ...offers].join("\n"), { exitCode });
}

/** The error for a topic that the cluster had, but that has no intact head. */
export function notArchived(
  topic: string,
  topicId: number,
  unreadable: readonly UnreadablePartition[],
  { name }: ArchiveStore,
): CommandError {
  const { damage } = unreadable.find((one) => one.topicId === topicId) ?? {};
  if (damage !== undefined)
    return new CommandError(`Topic "${topic}" with ID ${topicId} has no intact backup. ${damage}`);
  const message = `The cluster had a topic "${topic}" with ID ${topicId}, but there is no backup of it in ${name}`;
  return new CommandError(message, { exitCode: EXIT.notFound });
}

import { type FoundList, findList } from "../../archive/cluster-archive.ts";
import {
  lostPartitionIds,
  membersOf,
  printPartitions,
  type WholeTopic,
  wholeTopics,
} from "../../archive/partitioned-topics.ts";
import {
  archivedClusters,
  archivedTopicIds,
  archivedTopics,
  type RestoredTopic,
  type RestoreOptions,
  restoreTopic,
} from "../../archive/restore.ts";
import { restorePartitions } from "../../archive/restore-partitions.ts";
import type { ArchiveStore } from "../../archive/store.ts";
import type { ArchivedTopic } from "../../archive/topic-archive.ts";
import { type ChosenTopic, TopicChoice } from "../../archive/topic-choice.ts";
import {
  findListedDamage,
  type UnreadableTopic,
  unlistedEnd,
  unreadableTopics,
} from "../../archive/unreadable-topics.ts";
import { topicIdsOf } from "../../base/generations.ts";
import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/names.ts";
import { ARCHIVE_HELP, each, withStore } from "../backup/archive-commands.ts";
import { remotePartitions, remoteTarget } from "../backup/backup-client.ts";
import {
  describePartitions,
  printArchive,
  printRestored,
  withProgress,
} from "../backup/backup-output.ts";
import { restoreAccess } from "../backup/restore-access.ts";
import { describeDifferences, describeRetention, describeSplit } from "../backup/restore-report.ts";
import { type Command, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, EXIT, endingOf, UsageError } from "../errors.ts";
import { SERVER_FLAGS, type ServerConnection, withServer } from "../server-connection.ts";
import { printTime, time } from "../time.ts";

export const restoreCommand: Command = {
  words: ["restore"],
  summary: "Restore topics from an archive to a running cluster.",
  examples: {
    "proglog restore /mnt/backup": "Restore all topics in the archive.",
    "proglog restore /mnt/backup orders --as orders-before --until 2026-11-25T12:00:00Z":
      "Restore an earlier state of one topic under a new name (point-in-time recovery).",
  },
  arguments: [
    { name: "SOURCE", help: ARCHIVE_HELP },
    {
      name: "TOPIC",
      help: "Topics to restore, or single partitions such as events~3. Default: all topics.",
      isOptional: true,
      isRepeatable: true,
    },
  ],
  flags: [
    flag("--until TIME", "Restore only the records appended up to this time."),
    flag(
      "--inexact",
      "If a topic cannot be restored exactly as it was, restore what the archive has instead of failing. This also skips damaged objects, and names the lost offsets.",
    ),
    flag(
      "--allow-missing",
      "If the archive lacks partitions of a topic, restore the others and leave these empty, instead of failing. A restore of all topics then also succeeds without the topics that the archive lacks.",
    ),
    flag(
      "--as NAME",
      "Restore the topic under this name. Requires exactly one TOPIC, or partitions of one.",
    ),
    flag(
      "--cluster ID",
      "Cluster whose topics to restore. Required if the archive contains several clusters.",
    ),
    flag(
      "--keep-records",
      "Turn off retention on the restored topics. Otherwise it may remove old records immediately.",
    ),
    flag(
      "--access",
      "Add missing tokens and grants from the archive, even if the cluster already has its own.",
    ),
    flag("--list", "List the contents of the archive without restoring anything."),
    OUTPUT_FLAG,
    ...SERVER_FLAGS,
  ],
  details: [
    "A restored topic has the same records, offsets and append times as the original, but a new ID. Consumer groups resume from their saved positions. Idempotent producers must be opened again.",
    "Before a topic becomes available, the server reads its records back, and their offsets, count and checksum are compared with the archive. The command prints the result for each topic and partition, and fails if they differ.",
    "If the archive lacks records that a topic had at the --until time, the topic is not restored, and the error gives the nearest times that can be restored exactly.",
    "A partitioned topic is restored only if the archive has all of its partitions, and the topic must not exist yet. If you name single partitions, the others stay unavailable until you restore them too, for example from the backup of another stopped server.",
    "A topic cannot be used until it is completely restored. To resume an interrupted restore, run the command again. To abandon it, run `proglog topic delete`.",
  ],
  async run(input, context) {
    const name = input.value("as");
    const given = input.repeatedArgument("TOPIC");
    if (name !== undefined && new Set(given.map(topicOfName)).size !== 1)
      throw new UsageError("--as requires exactly one TOPIC");
    const untilUs = input.read("until", time());
    const keepsRecords = input.has("keep-records");
    const mayBeInexact = input.has("inexact");
    const allowsMissing = input.has("allow-missing");
    await withStore(input.argument("SOURCE"), context, async (store) => {
      const wanted = input.value("cluster");
      if (input.has("list")) return await list(store, wanted, context);
      const clusterId = await chosenCluster(store, wanted, () => {
        return withServer(input, context, clusterIdOf);
      });
      const found = await findList(store, clusterId, untilUs);
      const topics = wholeTopics(await archivedTopics(store, clusterId));
      const unreadable = await unreadableTopics(store, clusterId, topics);
      const choice = new TopicChoice(store, topics, found.cluster, untilUs);
      const isAll = given.length === 0;
      const names = isAll ? await choice.names() : given.map(topicOfName);
      const unknown = unknownTopics(unreadable, found);
      if (names.length === 0 && unknown.length === 0 && untilUs !== undefined)
        throw noTopicYet(untilUs, store);
      const acceptsLoss = isAll && (allowsMissing || mayBeInexact);
      await withServer(input, context, async (server) => {
        if (found.damage !== undefined) {
          context.say(
            `A list of the cluster's topics is damaged, so the choice of topics may be out of date. ${found.damage.message}`,
          );
        }
        for (const { topicId, damage } of unknown) {
          context.say(
            `The topic with ID ${topicId} cannot be restored, and its name is unknown. ${damage}`,
          );
          if (isAll && !acceptsLoss) context.exitCode = EXIT.failed;
        }
        for (const { name: left, topicId, why } of isAll ? await choice.omitted(names) : []) {
          const reason =
            why === "deleted" ? "it had been deleted" : "it was created after the requested time";
          context.say(
            `Topic ${left} with ID ${topicId} is left out, because ${reason}. To restore it, name it`,
          );
        }
        const lostIds = lostPartitionIds(topics);
        const options = { name, untilUs, mayBeInexact, allowsMissing, keepsRecords, lostIds };
        const restored: RestoredTopic[] = [];
        await each([...new Set(names)], context, async (named) => {
          const topic = await choice.topicNamed(named, isAll, mayBeInexact);
          if (topic === undefined) {
            const error = notArchived(named, choice.listedId(named), unreadable, store);
            if (acceptsLoss) return context.say(error.message);
            throw error;
          }
          if (topic.state === undefined && acceptsLoss)
            return context.say(`Topic ${named} is left out, because it has no complete backup`);
          for (const line of await describeChoice(topic, choice, untilUs)) context.say(line);
          const only = namedPartitions(topic, given);
          restored.push(
            ...(await restoreChosen(topic, { ...options, store, server, only }, context)),
          );
        });
        const split = describeSplit(restored);
        if (split !== undefined) context.say(split);
        if (!isAll) return;
        // Last, since the caller may not exist in the restored access.
        const access = { isAdded: input.has("access"), mayBeInexact };
        await restoreAccess(await findList(store, clusterId), server, access, context);
      });
    });
  },
};

/** The unreadable topics that are newer than the cluster's list. The others are in it, or had been deleted. */
function unknownTopics(
  unreadable: readonly UnreadableTopic[],
  { cluster }: FoundList,
): UnreadableTopic[] {
  const listed = cluster?.topics ?? [];
  return unreadable.filter(({ topicId }) => listed.every((topic) => topic.topicId < topicId));
}

interface Restore extends RestoreOptions {
  readonly store: ArchiveStore;
  readonly server: ServerConnection;
  readonly keepsRecords: boolean;
  readonly allowsMissing: boolean;
  /** See {@link lostPartitionIds}. */
  readonly lostIds: number;
  /** See {@link namedPartitions}. */
  readonly only: readonly number[] | undefined;
}

/** The partitions of a topic that the arguments name, rising. Undefined if they mean the whole topic. */
function namedPartitions(
  { name, partitionCount = 0 }: WholeTopic,
  given: readonly string[],
): number[] | undefined {
  if (given.length === 0 || given.includes(name)) return undefined;
  const named = [...new Set(given)]
    .flatMap((one) => parsePartitionName(one) ?? [])
    .filter(({ topic }) => topic === name);
  const partitions = named.map(({ partition }) => partition).sort((left, right) => left - right);
  const unknown = partitions.find((partition) => partition >= partitionCount);
  if (unknown === undefined) return partitions;
  throw new CommandError(`The archived topic "${name}" has no partition ${unknown}`, {
    exitCode: EXIT.notFound,
  });
}

async function restoreChosen(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<RestoredTopic[]> {
  const { store, server, keepsRecords, untilUs, name = topic.name } = restore;
  const work = topic.partitions === undefined ? restorePlain : restorePartitioned;
  const restored = await work(topic, restore, context);
  for (const line of describeDifferences(name, restored, topic.doubt, untilUs)) context.say(line);
  for (const archived of membersOf(topic)) {
    const number = parsePartitionName(archived.name)?.partition;
    const own = restored.find((one) => parsePartitionName(one.name)?.partition === number);
    const end = own?.isAtEnd ? await unlistedEnd(store, archived) : undefined;
    if (end === undefined) continue;
    context.say(
      `The archive has records of topic ${archived.name} up to offset ${end - 1} that belong to no complete backup, and were not restored. Either an upload has not finished, or the newest head is missing`,
    );
  }
  const isNew = restored.some(({ wasRestored }) => !wasRestored);
  const warning = isNew && !keepsRecords && (await describeRetention(name, restored, server));
  if (warning) context.say(warning);
  printRestored(name, restored, topic.partitions && topic.partitionCount, context);
  return restored;
}

async function restorePlain(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<RestoredTopic[]> {
  const { store, server, keepsRecords, lostIds } = restore;
  const target = remoteTarget(server.transport, keepsRecords, server.callOptions, lostIds);
  return await withProgress(topic.name, "records restored", context, async (show) => {
    const onProgress = (progress: RestoredTopic) => show(progress.restoredRecords);
    return [await restoreTopic(store, topic, target, { ...restore, onProgress })];
  });
}

async function restorePartitioned(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<RestoredTopic[]> {
  const { store, server, keepsRecords, lostIds, only, name = topic.name } = restore;
  const target = remotePartitions(server.transport, keepsRecords, server.callOptions, lostIds);
  const partitions = await withProgress(topic.name, "records restored", context, (show) => {
    const counts = new Map<string, number>();
    let total = 0;
    const onProgress = ({ name: partition, restoredRecords }: RestoredTopic) => {
      total += restoredRecords - (counts.get(partition) ?? 0);
      counts.set(partition, restoredRecords);
      show(total);
    };
    return restorePartitions(store, topic, target, { ...restore, onProgress });
  });
  for (const line of describePartitions(name, partitions)) context.say(line);
  if (only !== undefined && only.length !== topic.partitionCount) {
    context.say(
      `Topic ${name}: this command has restored only ${printPartitions(only)}. Any other partition is unavailable until it is restored too`,
    );
  }
  return partitions;
}

/** @param targetId the id of the cluster that is restored to, if the caller may know it */
async function chosenCluster(
  store: ArchiveStore,
  wanted: string | undefined,
  targetId: () => Promise<string | undefined>,
): Promise<string> {
  let clusters = await archivedClusters(store);
  if (wanted === undefined && clusters.length > 1) {
    // A new cluster with --archive has already written its own, empty part of the archive.
    const empty: string[] = [];
    for (const id of clusters) if (await hasOnlyEmptyDefault(store, id)) empty.push(id);
    const ownId = empty.length > 0 ? await targetId() : undefined;
    clusters = clusters.filter((id) => id !== ownId || !empty.includes(id));
  }
  const [first, ...others] =
    wanted === undefined ? clusters : clusters.filter((id) => id === wanted);
  if (first === undefined) {
    const of = wanted === undefined ? "" : ` of cluster ${wanted}`;
    throw new CommandError(`There is no archive${of} in ${store.name}`, {
      exitCode: EXIT.notFound,
    });
  }
  if (others.length === 0) return first;
  throw new UsageError(
    `${store.name} contains archives of several clusters. Select one with --cluster: ${clusters.join(", ")}`,
  );
}

async function hasOnlyEmptyDefault(store: ArchiveStore, clusterId: string): Promise<boolean> {
  if ((await archivedTopicIds(store, clusterId)).length > 1) return false;
  return (await archivedTopics(store, clusterId)).every(({ name, state }) => {
    return name === DEFAULT_TOPIC_NAME && (state?.nextOffset ?? 0) === 0;
  });
}

async function clusterIdOf({ cluster }: ServerConnection): Promise<string | undefined> {
  try {
    return (await cluster.getStatus({})).clusterId;
  } catch (thrown) {
    if (endingOf(thrown).exitCode !== EXIT.notAllowed) throw thrown;
    return undefined;
  }
}

/** Most topics of one name that a message lists. */
const NAMESAKES_MAX = 10;

/** Says which other topics have had the name, and when the chosen one did not exist yet. */
async function describeChoice(
  topic: WholeTopic,
  choice: TopicChoice,
  untilUs: number | undefined,
): Promise<readonly string[]> {
  const { name, topicId, createTimeUs } = topic;
  const lines: string[] = [];
  const others = choice.namesakesOf(topic);
  if (others.length > 0) {
    const listed = others.slice(-NAMESAKES_MAX).map(({ topicId: id, state }) => {
      return `ID ${id} (${state === undefined ? "unfinished" : `last saved at ${printTime(state.timeUs)}`})`;
    });
    const more = others.length > NAMESAKES_MAX ? ", and older ones that --list shows" : "";
    lines.push(
      `Restoring topic ${name} with ID ${topicId}. The archive has other topics with this name: ${listed.join(", ")}${more}. To select one, pass its time to --until`,
    );
  }
  if (untilUs !== undefined && (await choice.isCreatedAfter(topic, untilUs))) {
    const created = createTimeUs === undefined ? "later" : `at ${printTime(createTimeUs)}`;
    lines.push(`Topic ${name} did not exist at ${printTime(untilUs)}: it was created ${created}`);
  }
  return lines;
}

/** @param listedId its ID in the cluster's list, if it is there */
function notArchived(
  topic: string,
  listedId: number | undefined,
  unreadable: readonly UnreadableTopic[],
  { name }: ArchiveStore,
): CommandError {
  const { damage } = unreadable.find(({ topicId }) => topicId === listedId) ?? {};
  if (damage !== undefined)
    return new CommandError(`Topic "${topic}" with ID ${listedId} has no intact backup. ${damage}`);
  if (listedId !== undefined) {
    const message = `The cluster had a topic "${topic}" with ID ${listedId}, but there is no backup of it in ${name}`;
    return new CommandError(message, { exitCode: EXIT.notFound });
  }
  const message = `There is no topic "${topic}" in ${name}. Use --list to see the archived topics`;
  return new CommandError(message, { exitCode: EXIT.notFound });
}

function noTopicYet(untilUs: number, { name }: ArchiveStore): CommandError {
  const message = `No topic in ${name} had been created by ${printTime(untilUs)}. If a topic was itself restored from a backup, specify it by name to get its older records`;
  return new CommandError(message, { exitCode: EXIT.notFound });
}

async function list(
  store: ArchiveStore,
  wanted: string | undefined,
  context: CommandContext,
): Promise<void> {
  const clusters: WholeTopic[][] = [];
  const problems: string[] = [];
  for (const clusterId of await archivedClusters(store)) {
    if (wanted !== undefined && clusterId !== wanted) continue;
    const archived: ArchivedTopic[] = [];
    for (const topic of await archivedTopics(store, clusterId)) {
      archived.push({ ...topic, damage: await findListedDamage(store, topic) });
    }
    const topics = wholeTopics(archived);
    clusters.push(topics);
    const { cluster, damage } = await findList(store, clusterId);
    if (damage !== undefined)
      problems.push(
        `The newest list of topics, tokens and grants of cluster ${clusterId} is damaged. ${damage.message}`,
      );
    const unreadable = await unreadableTopics(store, clusterId, topics);
    const readable = new Set(topics.flatMap((one) => topicIdsOf(one.topicId, one.generations)));
    for (const { name, topicId } of cluster?.topics ?? []) {
      if (!readable.has(topicId))
        problems.push(notArchived(name, topicId, unreadable, store).message);
      readable.add(topicId);
    }
    for (const { topicId, damage: why } of unreadable) {
      if (!readable.has(topicId))
        problems.push(
          `The topic with ID ${topicId} in cluster ${clusterId} has no intact backup. ${why}`,
        );
    }
  }
  printArchive(clusters.flat(), context);
  for (const problem of problems) context.say(problem);
}

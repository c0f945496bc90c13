import { archivedCluster } from "../../archive/cluster-archive.ts";
import {
  lostPartitionIds,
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
import { type ChosenTopic, TopicChoice } from "../../archive/topic-choice.ts";
import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/names.ts";
import { ARCHIVE_HELP, each, withStore } from "../archive-commands.ts";
import { remotePartitions, remoteTarget } from "../backup-client.ts";
import { describePartitions, printArchive, printRestored, withProgress } from "../backup-output.ts";
import { type Command, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, EXIT, endingOf, UsageError } from "../errors.ts";
import { restoreAccess } from "../restore-access.ts";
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
      "If a topic cannot be restored exactly as it was, restore what the archive has instead of failing.",
    ),
    flag(
      "--allow-missing",
      "If the archive lacks partitions of a topic, restore the others and leave these empty, instead of failing.",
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
      const cluster = await archivedCluster(store, clusterId, untilUs);
      const topics = wholeTopics(await archivedTopics(store, clusterId));
      const choice = new TopicChoice(store, topics, cluster, untilUs);
      const names = given.length > 0 ? given.map(topicOfName) : await choice.names();
      if (names.length === 0 && untilUs !== undefined) throw noTopicYet(untilUs, store);
      await withServer(input, context, async (server) => {
        const lostIds = lostPartitionIds(topics);
        const options = { name, untilUs, mayBeInexact, allowsMissing, keepsRecords, lostIds };
        await each([...new Set(names)], context, async (named) => {
          const topic = await choice.topicNamed(named, given.length === 0, mayBeInexact);
          if (topic === undefined) throw notArchived(named, store);
          for (const line of await describeChoice(topic, choice, untilUs)) context.say(line);
          const restore = { ...options, store, server, only: namedPartitions(topic, given) };
          await (topic.partitions === undefined ? restorePlain : restorePartitioned)(
            topic,
            restore,
            context,
          );
          if (!keepsRecords) await warnOfRetention(name ?? named, server, context);
        });
        // Last, since the caller may not exist in the restored access. Always the newest one, whatever --until
        // says: what was revoked since stays revoked.
        const latest = given.length === 0 ? await archivedCluster(store, clusterId) : undefined;
        await restoreAccess(latest?.access, server, input.has("access"), context);
      });
    });
  },
};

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

async function restorePlain(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<void> {
  const { store, server, keepsRecords, lostIds, untilUs } = restore;
  const target = remoteTarget(server.transport, keepsRecords, server.callOptions, lostIds);
  const done = await withProgress(topic.name, "records restored", context, (show) => {
    const onProgress = (progress: RestoredTopic) => show(progress.restoredRecords);
    return restoreTopic(store, topic, target, { ...restore, onProgress });
  });
  const flaws = [topic.doubt, done.flaw].filter((flaw) => flaw !== undefined);
  sayDifferences({ ...done, flaw: flaws.join("; ") || undefined }, untilUs, context);
  printRestored(done.name, [done], undefined, context);
}

async function restorePartitioned(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<void> {
  const { store, server, keepsRecords, lostIds, untilUs, only, name = topic.name } = restore;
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
  const latestOf = (timeOf: (partition: RestoredTopic) => number) =>
    Math.max(...partitions.map(timeOf));
  const flaws = partitions.flatMap(({ partition, flaw }) =>
    flaw === undefined ? [] : `in partition ${partition}, ${flaw}`,
  );
  const whole = {
    name,
    wasRestored: partitions.every(({ wasRestored }) => wasRestored),
    flaw: [...(topic.doubt === undefined ? [] : [topic.doubt]), ...flaws].join("; ") || undefined,
    stateTimeUs: latestOf(({ stateTimeUs }) => stateTimeUs),
    newestTimeUs: latestOf(({ newestTimeUs }) => newestTimeUs),
  };
  sayDifferences(whole, untilUs, context);
  for (const line of describePartitions(name, partitions)) context.say(line);
  if (only !== undefined && only.length !== topic.partitionCount) {
    context.say(
      `Topic ${name}: this command has restored only ${printPartitions(only)}. Any other partition is unavailable until it is restored too`,
    );
  }
  printRestored(name, partitions, topic.partitionCount, context);
}

/** Says how a restored topic differs, or may differ, from what was asked for. */
function sayDifferences(
  {
    name,
    wasRestored,
    flaw,
    stateTimeUs,
    newestTimeUs,
  }: Pick<RestoredTopic, "name" | "wasRestored" | "flaw" | "stateTimeUs" | "newestTimeUs">,
  untilUs: number | undefined,
  context: CommandContext,
): void {
  if (wasRestored) {
    context.say(
      `Topic ${name} was already restored from this archive and was left unchanged. To restore it again under another name, use --as`,
    );
    return;
  }
  if (flaw !== undefined) context.say(`Topic ${name} may differ from the original: ${flaw}`);
  if (untilUs === undefined) return;
  if (untilUs > newestTimeUs) {
    context.say(
      `Topic ${name} was restored to its last backup, at ${printTime(newestTimeUs)}: the archive has no later changes`,
    );
  } else if (untilUs < stateTimeUs) {
    context.say(
      `Topic ${name} has its settings and consumer groups as of ${printTime(stateTimeUs)}: the archive has no earlier ones`,
    );
  }
}

/** Warns when retention is about to remove all records of a topic. */
async function warnOfRetention(
  topic: string,
  { topics }: ServerConnection,
  context: CommandContext,
): Promise<void> {
  // The restore is complete even when the caller may not ask for the topic.
  const found = await topics.getTopic({ topic, includePartitions: true }).catch(() => undefined);
  const retentionMs = Number(found?.topic?.effectiveSettings?.retentionAge?.seconds ?? 0) * 1_000;
  const statuses = [found?.status, ...(found?.partitions ?? []).map(({ status }) => status)];
  const lastMs =
    Math.max(...statuses.map((status) => Number(status?.lastAppendTimeUnixUs ?? 0))) / 1_000;
  if (retentionMs === 0 || lastMs === 0 || Date.now() - lastMs < retentionMs) return;
  context.say(
    `All records of topic ${topic} are older than its retention age and will be removed. To keep them, delete the topic and restore it with --keep-records`,
  );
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

function notArchived(topic: string, { name }: ArchiveStore): CommandError {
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
  for (const clusterId of await archivedClusters(store)) {
    if (wanted !== undefined && clusterId !== wanted) continue;
    clusters.push(wholeTopics(await archivedTopics(store, clusterId)));
  }
  printArchive(clusters.flat(), context);
}

import type { ArchivedCut } from "../../archive/cuts/archived-cuts.ts";
import { hasTransactions } from "../../archive/cuts/cut-choice.ts";
import { archivedClusters, archivedTopics } from "../../archive/format/archived-topics.ts";
import { type FoundList, findList } from "../../archive/format/cluster-archive.ts";
import type { ArchivedTopic } from "../../archive/format/partition-archive.ts";
import {
  lostPartitionIds,
  membersOf,
  printPartitions,
  type WholeTopic,
  wholeTopics,
} from "../../archive/format/partitioned-topics.ts";
import {
  type RestoredPartition,
  type RestoreOptions,
  restoreTopic,
} from "../../archive/restore.ts";
import { restorePartitions } from "../../archive/restore-partitions.ts";
import { findAccess } from "../../archive/restoring/archived-access.ts";
import {
  type ChosenTopic,
  type OmittedTopic,
  openSuccessors,
  TopicChoice,
} from "../../archive/restoring/topic-choice.ts";
import {
  findListedDamage,
  type UnreadablePartition,
  unlistedEnd,
  unreadableTopics,
} from "../../archive/restoring/unreadable-topics.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { hasReason } from "../../base/errors.ts";
import { topicIdsOf } from "../../base/generations.ts";
import { parsePartitionName, partitionName, topicOfName } from "../../base/partitions.ts";
import { splitList } from "../../base/text.ts";
import { ARCHIVE_HELP, each, withStore } from "../backup/archive-commands.ts";
import { remotePartitions, remoteTarget } from "../backup/backup-client.ts";
import { describePartitions, printArchive, printRestored } from "../backup/backup-output.ts";
import { advise, flagsOf, RestoreLine } from "../backup/remedies.ts";
import { refuseOpenRestore, restoreAccess } from "../backup/restore-access.ts";
import {
  type ClusterRequest,
  chooseCluster,
  chooseTopic,
  describeChoice,
  lineFor,
  missingTopic,
  notArchived,
  type RestoreRequest,
} from "../backup/restore-choice.ts";
import {
  chooseCut,
  describeTransactions,
  isSplitUnexpectedly,
  type WantedTopic,
} from "../backup/restore-cut.ts";
import { adviseRename, withRemedies } from "../backup/restore-remedies.ts";
import { describeDifferences } from "../backup/restore-report.ts";
import { confirmExpiry } from "../backup/restore-retention.ts";
import { TargetCluster } from "../backup/target-cluster.ts";
import { RESTORE_STEPS, type TopicTurn, withProgress } from "../backup/topic-progress.ts";
import { COUNT, type Command, flag, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { endingOf } from "../errors.ts";
import { SERVER_FLAGS, type ServerConnection, withServer } from "../server-connection.ts";
import { printTime } from "../time.ts";
import { time } from "../time-flag.ts";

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
      "--undo-deletions",
      "Also restore the records of keys that were deleted after the restored time or cut. By default, they are left out.",
    ),
    flag(
      "--inexact",
      "If a topic cannot be restored exactly as it was, restore what the archive has instead of failing. This also skips damaged objects, and names the lost offsets.",
    ),
    flag(
      "--ignore-cuts",
      "Restore each partition to its own last backup, or to the --until time, instead of a consistent cut. This restores newer records, but may split transactions.",
    ),
    flag(
      "--allow-missing",
      "If the archive lacks partitions of a topic, restore the others and leave these empty, instead of failing. One that a split has added gets its records from the last backup before the split. A restore of all topics then also succeeds without the topics that the archive lacks.",
    ),
    flag(
      "--as NAME",
      "Restore the topic under this name. A copy under another name has neither retention nor compaction, so that its records stay. Requires exactly one TOPIC, or partitions of one.",
    ),
    flag(
      "--except TOPIC,...",
      "Skip these topics or partitions, for example because they come from another archive.",
    ),
    flag(
      "--topic-id ID",
      "Restore the archived topic with this ID, if several have had the name. --list shows the IDs. Requires exactly one TOPIC, or partitions of one.",
    ),
    flag(
      "--cluster ID",
      "Cluster whose topics to restore. Required if the archive contains several clusters.",
    ),
    flag(
      "--keep-records",
      "Turn off retention on the topics that keep their names. Otherwise, if retention would remove restored records at once, the command says how many at most, and asks for confirmation.",
    ),
    flag(
      "--access",
      "Add missing tokens and grants from the archive, even if the cluster already has its own.",
    ),
    flag("--list", "List the contents of the archive without restoring anything."),
    YES_FLAG,
    OUTPUT_FLAG,
    ...SERVER_FLAGS,
  ],
  details: [
    "A restored topic has the same records, offsets and append times as the original, but a new ID. Consumer groups resume from their saved positions. Idempotent producers must be opened again.",
    "If the archive has a later deletion that erases a key, the key's records and jobs are left out, and the command says how many keys that affects.",
    "Topics with transactions are restored to the latest consistent cut, or with --until to the latest one before that time. Each transaction is then either complete or absent. Restore related topics with one command. If the archive has cuts, but a transaction may be split between the restored topics, the command fails unless you pass --inexact or --ignore-cuts.",
    "Before a topic becomes available, the server reads its records back, and their offsets, count and checksum are compared with the archive. The command prints the result for each topic and partition, and fails if they differ.",
    "If the archive lacks records that a topic had at the --until time, the topic is not restored, and the error gives the nearest times that can be restored exactly.",
    "A partitioned topic is restored only if the archive has all of its partitions, and the topic must not exist yet. If you name single partitions, the others stay unavailable until you restore them too, for example from the backup of another stopped server.",
    "A topic cannot be used until it is completely restored. To resume an interrupted restore, run the command again: it continues with the same archived topic. To abandon it, run `proglog topic delete`.",
  ],
  async run(input, context) {
    const name = input.value("as");
    const given = input.repeatedArgument("TOPIC");
    const isOneTopic = new Set(given.map(topicOfName)).size === 1;
    if (name !== undefined && !isOneTopic) throw new UsageError("--as requires exactly one TOPIC");
    const topicId = input.read("topic-id", COUNT);
    if (topicId !== undefined && !isOneTopic)
      throw new UsageError("--topic-id requires exactly one TOPIC");
    const untilUs = input.read("until", time());
    const archive = input.argument("SOURCE");
    // A time such as -1h would mean another time in the next run.
    const until = untilUs === undefined ? undefined : printTime(untilUs);
    const skipped = input.values("except").flatMap(splitList);
    const except = skipped.join(",") || undefined;
    const line = new RestoreLine(archive, given, { ...flagsOf(input), until, except });
    const options = {
      line,
      given,
      skipped,
      name,
      topicId,
      untilUs,
      keepsRecords: input.has("keep-records"),
      isConfirmed: input.has("yes"),
      undoesDeletions: input.has("undo-deletions"),
      mayBeInexact: input.has("inexact"),
      allowsMissing: input.has("allow-missing"),
      ignoresCuts: input.has("ignore-cuts"),
      addsAccess: input.has("access"),
    };
    await withStore(archive, context, async (store) => {
      const wanted = input.value("cluster");
      if (input.has("list")) return await list(store, wanted, context);
      await withServer(input, context, async (server) => {
        const request = { ...options, store, server, target: new TargetCluster(server) };
        const cluster = await chooseCluster(wanted, request);
        await restoreCluster(cluster, { ...request, line: line.with({ cluster }) }, context);
      });
    });
  },
};

interface Request extends RestoreRequest {
  readonly server: ServerConnection;
  readonly keepsRecords: boolean;
  readonly isConfirmed: boolean;
  readonly addsAccess: boolean;
  readonly ignoresCuts: boolean;
}

async function restoreCluster(
  clusterId: string,
  options: Request,
  context: CommandContext,
): Promise<void> {
  const { store, server, given, skipped, untilUs, mayBeInexact, allowsMissing } = options;
  const found = await findList(store, clusterId, untilUs);
  const archived = await archivedTopics(store, clusterId);
  const topics = wholeTopics(archived);
  const unreadable = await unreadableTopics(store, clusterId, topics);
  const choice = new TopicChoice(store, topics, found.cluster, untilUs);
  const request = { ...options, clusterId, choice, unreadable, lostIds: lostPartitionIds(topics) };
  const isAll = given.length === 0;
  const wanted = isAll ? await choice.names() : [...new Set(given.map(topicOfName))];
  const names = wanted.filter((name) => !skipped.includes(name));
  const unknown = unknownTopics(unreadable, found);
  const acceptsLoss = isAll && (allowsMissing || mayBeInexact);
  const access = { isAdded: options.addsAccess, mayBeInexact, line: options.line };
  if (isAll) await refuseOpenRestore(await findAccess(store, clusterId), server, access, names);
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
  for (const topic of isAll ? await choice.omitted(wanted) : [])
    context.say(describeOmitted(topic, request));
  if (wanted.length === 0 && unknown.length === 0 && untilUs !== undefined)
    throw noTopicYet(untilUs, store);
  const lastId = isAll ? archived.at(-1)?.topicId : undefined;
  const needsCut = !options.ignoresCuts && archived.some(hasTransactions);
  const chosen = needsCut
    ? await chooseCut(await findWanted(names, request), topics, lastId, request, context)
    : undefined;
  const restored: RestoredPartition[] = [];
  await each(names, context, async (named, turn) => {
    let topic: ChosenTopic | undefined;
    try {
      topic = await chooseTopic(named, request);
      if (topic === undefined) {
        const error = await missingTopic(named, request);
        if (acceptsLoss) return context.say(error.message);
        throw error;
      }
      if (topic.state === undefined && acceptsLoss)
        return context.say(`Topic ${named} is left out, because it has no complete backup`);
      for (const line of await describeChoice(topic, request)) context.say(line);
      const only = wantedPartitions(topic, request);
      if (only?.length === 0) return;
      const cut = chosen?.topicIds.has(topic.topicId) ? chosen.cut : undefined;
      const keepsRecords = request.keepsRecords || (request.name ?? topic.name) !== topic.name;
      const asks = !keepsRecords && !request.isConfirmed;
      const confirm = asks ? confirmExpiry(topic.name, request.target, context) : undefined;
      const restore = { ...request, keepsRecords, confirm, only, cut, turn };
      restored.push(...(await restoreChosen(topic, restore, context)));
    } catch (thrown) {
      const { aborted } = context.interrupted;
      if (topic !== undefined && (aborted || endingOf(thrown).exitCode === EXIT.unavailable)) {
        const line = isAll || names.length > 1 ? request.line : lineFor(topic, request);
        context.say(`Topic ${named} is unfinished. ${advise("resume", line.print())}`);
      }
      throw await withRemedies(thrown, topic ?? named, request);
    }
  });
  for (const line of describeTransactions(chosen, restored)) context.say(line);
  if (needsCut && !mayBeInexact && (await isSplitUnexpectedly(chosen, restored, request))) {
    context.say(
      `The restore has failed, because no consistent cut covers all of these topics. They have been restored nevertheless: before clients append to them, delete them and choose other topics or another time, or accept the result with --inexact`,
    );
    if (context.exitCode === EXIT.fine) context.exitCode = EXIT.failed;
  }
  if (!isAll) return;
  // Last, since the caller may not exist in the restored access.
  await restoreAccess(await findAccess(store, clusterId), server, access, context);
}

/** The topics that the names mean. The restore of each name reports why it has none. */
async function findWanted(
  names: readonly string[],
  request: Request & ClusterRequest,
): Promise<WantedTopic[]> {
  const wanted: WantedTopic[] = [];
  for (const name of names) {
    try {
      const topic = await chooseTopic(name, request);
      if (topic === undefined) continue;
      const only = wantedPartitions(topic, request);
      const partitions = only?.flatMap((at) => topic.partitions?.[at] ?? []) ?? membersOf(topic);
      wanted.push({ topic, partitions });
    } catch (thrown) {
      const isOfArchive =
        hasReason(thrown, "ARCHIVE_INEXACT") || hasReason(thrown, "ARCHIVE_DAMAGED");
      if (!isOfArchive && !(thrown instanceof CommandError)) throw thrown;
    }
  }
  return wanted;
}

function describeOmitted(topic: OmittedTopic, request: ClusterRequest): string {
  const { name, topicId, why, state } = topic;
  const reason =
    why === "deleted" ? "it had been deleted" : "it was created after the requested time";
  const omission = `Topic ${name} with ID ${topicId} is left out, because ${reason}`;
  if (state === undefined) return omission;
  return `${omission}. ${advise("selectTopic", lineFor(topic, request).print({ until: undefined }))}`;
}

/** The unreadable topics that are newer than the cluster's list. The others are in it, or had been deleted. */
function unknownTopics(
  unreadable: readonly UnreadablePartition[],
  { cluster }: FoundList,
): UnreadablePartition[] {
  const listed = cluster?.topics ?? [];
  return unreadable.filter(({ topicId }) => listed.every((topic) => topic.topicId < topicId));
}

interface Restore
  extends Request,
    ClusterRequest,
    Pick<RestoreOptions, "confirm" | "openSuccessors"> {
  /** See {@link lostPartitionIds}. */
  readonly lostIds: number;
  /** See {@link wantedPartitions}. */
  readonly only: readonly number[] | undefined;
  readonly cut: ArchivedCut | undefined;
  readonly turn: TopicTurn;
}

/** As {@link namedPartitions}, without those of `--except`. */
function wantedPartitions(topic: WholeTopic, { given, skipped }: Request): number[] | undefined {
  const named = namedPartitions(topic, given);
  const all = named ?? [...(topic.partitions?.keys() ?? [])];
  const wanted = all.filter((at) => !skipped.includes(partitionName(topic.name, at)));
  return wanted.length === all.length ? named : wanted;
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
): Promise<RestoredPartition[]> {
  const { store, untilUs, name = topic.name } = restore;
  const work = topic.partitions === undefined ? restorePlain : restorePartitioned;
  const restored = await work(
    topic,
    { ...restore, openSuccessors: (id) => openSuccessors(store, topic, id) },
    context,
  );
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
  if (!isNew) {
    context.say(
      `Topic ${name} was already restored from this archive and was left unchanged. ${await adviseRename(topic, restore)}`,
    );
  }
  printRestored(name, restored, topic.partitions && topic.partitionCount, context);
  return restored;
}

async function restorePlain(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<RestoredPartition[]> {
  const { store, server, keepsRecords, lostIds } = restore;
  const target = remoteTarget(server.transport, keepsRecords, server.callOptions, lostIds);
  return await withProgress(restore.turn, RESTORE_STEPS, context, async (progress) => [
    await restoreTopic(store, topic, target, { ...restore, progress }),
  ]);
}

async function restorePartitioned(
  topic: ChosenTopic,
  restore: Restore,
  context: CommandContext,
): Promise<RestoredPartition[]> {
  const { store, server, keepsRecords, lostIds, only, name = topic.name } = restore;
  const target = remotePartitions(server.transport, keepsRecords, server.callOptions, lostIds);
  const partitions = await withProgress(restore.turn, RESTORE_STEPS, context, (progress) =>
    restorePartitions(store, topic, target, { ...restore, progress }),
  );
  for (const line of describePartitions(name, partitions)) context.say(line);
  if (only !== undefined && only.length !== topic.partitionCount) {
    context.say(
      `Topic ${name}: this command has restored only ${printPartitions(only)}. Any other partition is unavailable until it is restored too`,
    );
  }
  return partitions;
}

function noTopicYet(untilUs: number, { name }: ArchiveStore): CommandError {
  const message = `No topic in ${name} had been created by ${printTime(untilUs)}. A topic that was itself restored counts from that restore, although its records are older`;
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

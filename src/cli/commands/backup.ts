import { tidyCuts } from "../../archive/cuts/cut-cleanup.ts";
import { backUpCluster, nextListedTopics } from "../../archive/format/cluster-archive.ts";
import type { PartitionSource } from "../../archive/format/partition-source.ts";
import {
  CONCURRENT_PARTITIONS_MAX,
  printPartitions,
} from "../../archive/format/partitioned-topics.ts";
import { describeHeld } from "../../archive/restoring/transaction-cuts.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import { type BackedUpPartition, backUpTopic } from "../../archive/upload.ts";
import { readBackCluster } from "../../archive/verifying/read-back.ts";
import { describeDamage } from "../../archive/verifying/verify.ts";
import { purgeDeletedTopics } from "../../archive/writing/purge.ts";
import { RETENTION_MS_MAX } from "../../archive/writing/retention.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { partitionName } from "../../base/partitions.ts";
import { duration } from "../../base/setting-types.ts";
import { DAY_MS } from "../../base/units.ts";
import type { Topic } from "../../gen/proglog/v1/topic_service_pb.ts";
import { ARCHIVE_HELP, each, withStore } from "../backup/archive-commands.ts";
import { remoteTopic, repeating } from "../backup/backup-client.ts";
import { BackupCut } from "../backup/backup-cut.ts";
import { backUpDirectory, openBackupSource } from "../backup/backup-directory.ts";
import { printSaved } from "../backup/backup-output.ts";
import { type BackupRetention, backupRetention } from "../backup/backup-retention.ts";
import { BACKUP_STEPS, type BackupProgress, withProgress } from "../backup/topic-progress.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { endingOf } from "../errors.ts";
import { plural } from "../results.ts";
import { SERVER_FLAGS, type ServerConnection, withServer } from "../server-connection.ts";

const RETENTION = duration({ min: 0, max: RETENTION_MS_MAX });
const CUT_TIMEOUT = duration({ min: 0, max: DAY_MS });
/** The default timeout of Kafka's transactions. */
const CUT_TIMEOUT_MS = 60_000;

/** Reasons of a topic that was deleted since all were listed. */
const GONE: readonly string[] = ["TOPIC_NOT_FOUND", "TOPIC_REPLACED"];

export const backupCommand: Command = {
  words: ["backup"],
  summary: "Back up topics from a running cluster or a stopped server to an archive.",
  examples: {
    "proglog backup /mnt/backup": "Back up all topics. Later runs copy only new data.",
    "proglog backup /mnt/backup orders clicks": "Back up two topics.",
    "proglog backup /mnt/rescue --from-dir /var/lib/proglog":
      "Back up everything on a stopped server, after its cluster has lost its quorum.",
  },
  arguments: [
    { name: "TARGET", help: ARCHIVE_HELP },
    {
      name: "TOPIC",
      help: "Topics to back up. Default: all topics.",
      isOptional: true,
      isRepeatable: true,
      offers: "topics",
    },
  ],
  flags: [
    flag(
      "--retention DURATION",
      "How long the archive keeps records that have been removed from the topic. `restore --until` needs them to restore an earlier state. The archive remembers it, but only a backup of all topics by an admin shortens it for later runs. Default: the archive's retention, which is 7d for a new one.",
    ),
    flag(
      "--verify",
      "Read everything that the archive already has of these topics, and repair what is damaged. Otherwise each run reads only a share, so that everything is read within 30 days.",
    ),
    flag(
      "--cut-timeout DURATION",
      "How long to wait for open transactions that hold back records of the consistent cut. After that, the next backup completes the cut.",
      { fallback: "1m" },
    ),
    flag(
      "--from-dir DATA-DIR",
      "Read the data directory of a stopped server instead of connecting to a server. The directory is not modified.",
    ),
    OUTPUT_FLAG,
    ...SERVER_FLAGS,
  ],
  details: [
    "Each topic is saved as a consistent snapshot of its records, settings, consumer groups, producers and fencing tokens. Topics are saved one after another, so their snapshots can be minutes apart. The partitions of a topic are saved at different times too.",
    "If the topics have transactions, the backup also saves a consistent cut across all of their partitions, at which each transaction is either complete or absent.",
    "A snapshot omits aborted records, and ends before the first record of an open transaction. The command reports the acknowledged records after it, which a later run saves.",
    "To resume an interrupted backup, run the command again.",
    "With --from-dir, the backup includes the journal, even entries that the server did not know were committed. The backup gets its own cluster ID, so it never modifies the cluster's archive in TARGET. The command reports what may be missing. If it has to skip a topic, it exits with code 1, and the other topics can still be restored.",
  ],
  async run(input, context) {
    const given = [...new Set(input.repeatedArgument("TOPIC"))];
    const options = {
      requestedMs: input.read("retention", RETENTION),
      cutTimeoutMs: input.read("cut-timeout", CUT_TIMEOUT) ?? CUT_TIMEOUT_MS,
      verifiesAll: input.has("verify"),
      withoutList: given.length > 0,
    };
    const [target, dir] = [input.argument("TARGET"), input.value("from-dir")];
    if (dir === undefined) {
      return await withServer(input, context, (server) =>
        withStore(target, context, (store) =>
          backUpRunning(server, store, given, options, context),
        ),
      );
    }
    if (input.value("server") !== undefined) {
      throw new UsageError("Cannot use --from-dir with --server: set one of them");
    }
    const directory = await openBackupSource(dir, target);
    await withStore(target, context, (store) => {
      const { requestedMs, withoutList: isPartial } = options;
      const retention = backupRetention(store, { requestedMs, isPartial }, context);
      const save = (topic: string, source: PartitionSource, progress?: BackupProgress) =>
        saveTopic(store, topic, source, { ...options, retention, progress }, context);
      return backUpDirectory(directory, { store, target, names: given, retention, save }, context);
    });
  },
};

interface BackupOptions {
  /** The value of `--retention`. */
  readonly requestedMs: number | undefined;
  readonly cutTimeoutMs: number;
  readonly verifiesAll: boolean;
  readonly withoutList: boolean;
}

interface SaveOptions extends BackupOptions {
  readonly retention: BackupRetention;
  readonly progress?: BackupProgress | undefined;
}

/** @param given empty: all topics */
async function backUpRunning(
  server: ServerConnection,
  store: ArchiveStore,
  given: readonly string[],
  flags: BackupOptions,
  context: CommandContext,
): Promise<void> {
  const { requestedMs } = flags;
  const withoutList = flags.withoutList || (await isAccessHidden(server));
  const retention = backupRetention(store, { requestedMs, isPartial: withoutList }, context, true);
  const options = { ...flags, withoutList, retention };
  const cut = new BackupCut(server, store, { ...options, given }, context);
  // Before the topics are listed, so that the list has all topics of the cut.
  await cut.begin();
  const topics = given.length === 0 ? await server.listTopics() : [];
  const names = given.length === 0 ? topics.map(({ name }) => name) : given;
  const save = (some: readonly string[]) =>
    saveTopics(server, store, some, { ...options, isNamed: given.length > 0 }, context);
  const all = await save(names);
  await cut.finish(all, save);
  const clusterId = all[0]?.clusterId;
  if (clusterId === undefined) return;
  const { ms, archiveMs = ms } = await retention(clusterId);
  if (given.length === 0) {
    await backUpList(topics, clusterId, store, server, ms, context);
    await purge(clusterId, store, server, ms, context);
  }
  // The cuts also serve the topics that this run has not saved.
  await tidyCuts(store, clusterId, Date.now(), archiveMs);
}

/** Saves and reports topics of a running cluster. One that is gone is an error only if the arguments name it. */
async function saveTopics(
  server: ServerConnection,
  store: ArchiveStore,
  names: readonly string[],
  options: SaveOptions & { readonly isNamed: boolean },
  context: CommandContext,
): Promise<BackedUpPartition[]> {
  const all: BackedUpPartition[] = [];
  await each(names, context, async (topic, turn) => {
    const byId = new Map<number, BackedUpPartition>();
    try {
      await withProgress(turn, BACKUP_STEPS, context, (progress) =>
        withPartitions(topic, server, context, progress, async (name, topicId) => {
          const source = remoteTopic(server.transport, name, server.callOptions, topicId);
          const done = await saveTopic(store, name, source, { ...options, progress }, context);
          byId.set(done.topicId, done);
          return done;
        }),
      );
    } catch (thrown) {
      if (options.isNamed || !isGone(thrown)) throw thrown;
      context.say(`Topic ${topic} was deleted during the backup`);
    } finally {
      const saved = [...byId.values()].sort((left, right) => left.topicId - right.topicId);
      all.push(...saved);
      printSaved(topic, saved, context);
    }
  });
  return all;
}

/** True if the caller may not read tokens and grants. Any other failure is left to the step that saves them. */
function isAccessHidden({ access }: ServerConnection): Promise<boolean> {
  return access.captureAccess({}).then(
    () => false,
    (thrown) => endingOf(thrown).exitCode === EXIT.notAllowed,
  );
}

function isGone(thrown: unknown): boolean {
  return GONE.includes(failureOf(thrown).reason ?? "");
}

/** None if the server does not say. */
async function findPartitions(server: ServerConnection, topic: string) {
  return (await server.topics.getTopic({ topic }).catch(() => undefined))?.partitions ?? [];
}

async function findLeaderless(server: ServerConnection, topic: string): Promise<Set<number>> {
  const leaderless = (await findPartitions(server, topic)).filter(
    ({ status }) => status === undefined,
  );
  return new Set(leaderless.map(({ partition }) => partition));
}

/** The sizes of all partitions by their names; none if one is unknown. */
async function findSizes(server: ServerConnection, topic: string): Promise<Map<string, number>> {
  const sizes = new Map<string, number>();
  for (const { partition, status } of await findPartitions(server, topic)) {
    if (status === undefined) return new Map();
    sizes.set(partitionName(topic, partition), Number(status.diskBytes));
  }
  return sizes;
}

/** Runs `save` for a topic, or for each of its partitions. A partition that fails does not stop the others. */
async function withPartitions(
  topic: string,
  server: ServerConnection,
  context: CommandContext,
  progress: BackupProgress | undefined,
  save: (name: string, topicId: bigint) => Promise<BackedUpPartition>,
): Promise<void> {
  const metadata = await save(topic, 0n).then(
    () => undefined,
    (thrown) => {
      const failure = failureOf(thrown);
      if (failure.reason !== "PARTITION_REQUIRED") throw thrown;
      return failure.metadata;
    },
  );
  if (metadata === undefined) return;
  progress?.expect(await findSizes(server, topic));
  const failed: number[] = [];
  let ending: ReturnType<typeof endingOf> | undefined;
  // After one partition has waited for a leader in vain, the others without one do not each wait again.
  let leaderless = new Set<number>();
  let hasGrown = false;
  const last = Number(metadata["partitionCount"]) - 1;
  const savePartition = async (partition: number) => {
    if (leaderless.has(partition)) return void failed.push(partition);
    try {
      const done = await save(partitionName(topic, partition), BigInt(metadata["topicId"] ?? 0));
      // After a split, some of its records are only in the new partitions.
      hasGrown ||= (done.partitionCount ?? 0) > last + 1;
    } catch (thrown) {
      if (isGone(thrown) || context.interrupted.aborted) throw thrown;
      hasGrown ||= failureOf(thrown).reason === "PARTITION_REQUIRED";
      failed.push(partition);
      ending ??= endingOf(thrown);
      if (failureOf(thrown).reason === "NO_QUORUM")
        leaderless = await findLeaderless(server, topic);
    }
  };
  await forEachOf([...Array(last).keys()], CONCURRENT_PARTITIONS_MAX, savePartition);
  // After all others, because its time stands for the whole backup (`RestorePlanner.planPartition`).
  await savePartition(last);
  if (hasGrown) return await withPartitions(topic, server, context, progress, save);
  failed.sort((left, right) => left - right);
  if (ending === undefined) return;
  const lines = [`Cannot back up ${printPartitions(failed)} of topic "${topic}"`, ...ending.lines];
  throw new CommandError(lines.join("\n"), { exitCode: ending.exitCode });
}

/** Uploads one topic or partition. */
async function saveTopic(
  store: ArchiveStore,
  name: string,
  source: PartitionSource,
  { retention, verifiesAll, withoutList, progress }: SaveOptions,
  context: CommandContext,
): Promise<BackedUpPartition> {
  const done = await backUpTopic(
    store,
    source,
    retention,
    ({ doneOffsets, offsets, doneRecords }) =>
      progress?.report(name, "copied", doneOffsets / offsets, doneRecords),
    {
      verifiesAll,
      withoutList,
      onReadBack(doneBytes, bytes) {
        if (bytes > 0) progress?.report(name, "verified", doneBytes / bytes, doneBytes);
      },
    },
  );
  progress?.report(name, "copied", 1);
  const held = describeHeld(done);
  if (held !== undefined) context.say(`Topic ${name} was saved without ${held}`);
  if (done.fault !== undefined) {
    context.say(`Topic ${name} was copied again where its archive did not match it. ${done.fault}`);
  }
  if (done.readBackFailure !== undefined) {
    context.say(
      `Topic ${name} was saved, but its archive was not verified. ${done.readBackFailure}`,
    );
    context.exitCode = EXIT.failed;
  }
  if (done.cleanUpRefusal !== undefined) {
    context.say(
      `Topic ${name} was saved, but expired data was not removed from its archive. ${done.cleanUpRefusal.message}`,
    );
    if (context.exitCode === EXIT.fine) context.exitCode = endingOf(done.cleanUpRefusal).exitCode;
  }
  const worst = done.damage.find(({ isCurrent }) => isCurrent) ?? done.damage[0];
  if (worst !== undefined) {
    const count = plural(done.damage.length, "object");
    context.say(`Topic ${name} has ${count} that cannot be repaired: ${describeDamage(worst)}`);
    if (worst.isCurrent) context.exitCode = EXIT.failed;
  }
  return done;
}

/**
 * Saves the list of topics, and access: a restore of everything uses it. A caller without the right to see access
 * leaves the list as it is, since it may not see all topics either.
 * @param saved topics of this backup; later ones are for the next
 */
async function backUpList(
  saved: readonly Topic[],
  clusterId: string,
  store: ArchiveStore,
  server: ServerConnection,
  retentionMs: number,
  context: CommandContext,
): Promise<void> {
  try {
    await backUpCluster(store, clusterId, retentionMs, async (newest) => {
      const { state } = await server.access.captureAccess({});
      const known = new Set([
        ...saved.map(({ id }) => Number(id)),
        ...(newest?.topics ?? []).map(({ topicId }) => topicId),
      ]);
      const present = (await server.listTopics())
        .map(({ name, id }) => ({ name, topicId: Number(id) }))
        .filter(({ topicId }) => known.has(topicId));
      const deleted = await findDeletedTopics(server, clusterId, [...known]);
      const topics = nextListedTopics(newest?.topics ?? [], present, new Set(deleted));
      const text = Buffer.from(state).toString("base64");
      const timeUs = Date.now() * 1_000;
      return { clusterId, timeUs, topics, ...(text !== "" && { access: text }) };
    });
    // The newest list is intact now.
    const options = { nowUs: Date.now() * 1_000, retentionMs, repair: async () => {} };
    const [damage] = (await readBackCluster(store, clusterId, options)).damage;
    if (damage) context.say(`An earlier list of topics is lost: ${describeDamage(damage)}`);
  } catch (thrown) {
    if (endingOf(thrown).exitCode !== EXIT.notAllowed) throw thrown;
    context.say(
      "Tokens and grants are not in the backup: saving them requires the admin permission",
    );
  }
}

/** Most topics in one call of FindDeletedTopics. */
const FOUND_TOPICS_MAX = 1_000;

/** The IDs among `ids` whose deletion the cluster confirms. */
async function findDeletedTopics(
  { transport, callOptions }: ServerConnection,
  clusterId: string,
  ids: readonly number[],
): Promise<readonly number[]> {
  const repeat = repeating(transport, callOptions);
  const deleted: number[] = [];
  for (let at = 0; at < ids.length; at += FOUND_TOPICS_MAX) {
    const topicIds = ids.slice(at, at + FOUND_TOPICS_MAX).map(BigInt);
    const found = await repeat((client) => client.findDeletedTopics({ clusterId, topicIds }));
    deleted.push(...found.topicIds.map(Number));
  }
  return deleted;
}

/** Removes the topics from the archive whose deletion the cluster confirms, when their retention has passed. */
async function purge(
  clusterId: string,
  store: ArchiveStore,
  server: ServerConnection,
  retentionMs: number,
  context: CommandContext,
): Promise<void> {
  const findDeleted = async (ids: readonly number[]) => {
    try {
      return await findDeletedTopics(server, clusterId, ids);
    } catch (thrown) {
      if (endingOf(thrown).exitCode !== EXIT.notAllowed) throw thrown;
      context.say(
        "Deleted topics were not removed from the archive: removing them requires the admin permission",
      );
      return [];
    }
  };
  for (const id of await purgeDeletedTopics(
    store,
    clusterId,
    findDeleted,
    Date.now(),
    retentionMs,
  )) {
    context.say(`The deleted topic with ID ${id} has expired and can no longer be restored`);
  }
}

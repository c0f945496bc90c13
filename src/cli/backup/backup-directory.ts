import { realpath } from "node:fs/promises";
import { dirname, isAbsolute, relative, resolve, sep } from "node:path";
import { CutWriter } from "../../archive/cuts/cut-writer.ts";
import { archivedTopics } from "../../archive/format/archived-topics.ts";
import { backUpCluster, listedTopics, topicOf } from "../../archive/format/cluster-archive.ts";
import type { PartitionSource } from "../../archive/format/partition-source.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import type { BackedUpPartition } from "../../archive/upload.ts";
import { markDeleted } from "../../archive/writing/purge.ts";
import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { type LogFields, SILENT_LOGGER } from "../../base/environment.ts";
import { hasReason, ifThere } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { printNames } from "../../base/text.ts";
import {
  readStoppedServer,
  type StoppedPartition,
  type StoppedServer,
} from "../../cluster/backup/stopped-server.ts";
import { isAlive, processIdentity } from "../../platform/process.ts";
import { SystemClock, SystemRandom } from "../../platform/runtime.ts";
import { openRaftCore } from "../../server/raft-core.ts";
import type { CommandContext } from "../context.ts";
import { type DataDirectory, isInUse, openDirectory } from "../offline/data-directory.ts";
import { printTime } from "../time.ts";
import { printSaved } from "./backup-output.ts";
import type { BackupRetention } from "./backup-retention.ts";
import { advise, RestoreLine } from "./remedies.ts";
import {
  BACKUP_STEPS,
  type BackupProgress,
  type TopicTurn,
  withProgress,
} from "./topic-progress.ts";

const RUNBOOK = "docs/operations/corruption.md";

interface DirectoryBackup {
  readonly store: ArchiveStore;
  /** The argument that names the store. */
  readonly target: string;
  /** Empty: all topics, with their list and access. */
  readonly names: readonly string[];
  readonly retention: BackupRetention;
  /** Uploads one topic or partition. */
  save(
    name: string,
    source: PartitionSource,
    progress?: BackupProgress,
  ): Promise<BackedUpPartition>;
}

/**
 * Opens the source of `proglog backup --from-dir`. Call it before the target is opened, which may create directories.
 * @throws DATA_DIR_INVALID; UsageError when the backup would write into the directory
 */
export async function openBackupSource(name: string, target: string): Promise<DataDirectory> {
  const directory = await openDirectory(name);
  if (directory.kind !== "data") {
    throw new UsageError(
      `Cannot back up ${name}: it contains a single log. Specify the whole data directory`,
    );
  }
  const path = relative(await realpath(name), await nearestExisting(resolve(target)));
  const isInside = path.split(sep)[0] !== ".." && !isAbsolute(path);
  if (isInside && !target.includes("://")) {
    throw new UsageError(`Cannot write to ${target}: it is inside the data directory ${name}`);
  }
  return directory;
}

/** The real path of `path`, or of its nearest ancestor that exists. */
async function nearestExisting(path: string): Promise<string> {
  const real = await ifThere(realpath(path));
  return real ?? (dirname(path) === path ? path : await nearestExisting(dirname(path)));
}

/** Archives the topics of a stopped server, and says what the archive lacks or may lack. */
export async function backUpDirectory(
  directory: DataDirectory,
  backup: DirectoryBackup,
  context: CommandContext,
): Promise<void> {
  // Recovery logs an error when it goes on without a part of a topic's state.
  const error = (message: string, fields?: LogFields, cause?: unknown) => {
    const topic = fields?.["topic"];
    if (topic !== undefined && cause === undefined) context.say(`Topic ${topic}: ${message}`);
  };
  const options = {
    fs: directory.fs,
    clock: new SystemClock(),
    random: new SystemRandom(),
    logger: { ...SILENT_LOGGER, error },
    identity: processIdentity(),
    isAlive,
    core: () => openRaftCore(SILENT_LOGGER, () => {}),
  };
  await readStoppedServer(options, (server) => backUpServer(server, backup, context));
  // A directory that is read-only here, or was last used by release 0.1.0, cannot be locked.
  if (await isInUse(directory)) {
    throw new CommandError(
      `A server started on ${directory.name} during the backup, so the archive may be incomplete. Stop the server and run the backup again`,
    );
  }
}

async function backUpServer(
  server: StoppedServer,
  { store, target, names, retention, save }: DirectoryBackup,
  context: CommandContext,
): Promise<void> {
  const { archiveId: clusterId, access } = server;
  const unknown = names.find((name) => !server.topics.some((topic) => isNamed(topic.name, name)));
  if (unknown !== undefined) {
    const message = `There is no topic "${unknown}" in the data directory`;
    throw new CommandError(message, { exitCode: EXIT.notFound });
  }
  const isWanted = ({ name }: { name: string }) =>
    names.length === 0 || names.some((given) => isNamed(name, given));
  /** The next offset of each saved topic, by its id. */
  const saved = new Map<number, number>();
  const byTopic = Map.groupBy(server.topics.filter(isWanted), (topic) => topicOf(topic).topicId);
  for (const [at, partitions] of [...byTopic.values()].entries()) {
    const topic = topicOfName(partitions[0]?.name ?? "");
    const turn = { topic, number: at + 1, count: byTopic.size };
    for (const done of await backUpPartitions(turn, partitions, save, context))
      saved.set(done.topicId, done.nextOffset);
  }
  await saveCut(store, server, saved, context);
  if (names.length === 0) {
    for (const { topicId, isDeleted } of server.topics) {
      if (isDeleted && saved.has(topicId)) await markDeleted(store, clusterId, topicId, Date.now());
    }
    // A listed topic without a backup would make a restore of everything fail. A topic that lacks only some partitions is
    // listed, so that the restore names them.
    await backUpCluster(store, clusterId, (await retention(clusterId)).ms, async (newest) => {
      const listed = new Set(newest?.topics.map(({ topicId }) => topicId));
      const topics = server.topics.filter(
        (topic) =>
          !topic.isDeleted && (saved.has(topic.topicId) || listed.has(topicOf(topic).topicId)),
      );
      return { clusterId, timeUs: Date.now() * 1_000, topics: listedTopics(topics), access };
    });
  }
  for (const doubt of server.doubts) context.say(doubt);
  const line = new RestoreLine(target, [], {});
  const ahead = (await topicsAhead(store, server, saved)).filter(isWanted);
  for (const { name, topicId, nextOffset } of ahead) {
    const command = line.with({ cluster: server.clusterId, "topic-id": topicId }, [name]).print();
    context.say(
      `The cluster's own archive has newer records of topic ${name}, up to offset ${nextOffset}. ${advise("restoreNewer", command)}`,
    );
  }
  if (saved.size === 0) return;
  const except = ahead.map(({ name }) => name).join(",");
  if (except === "") context.say(advise("restoreBackup", line.print({ cluster: clusterId })));
  else context.say(advise("restoreRest", line.print({ cluster: clusterId, except })));
}

/** Saves the cut if it can restore a partition with transactions. One that lacks quarantined records is left out. */
async function saveCut(
  store: ArchiveStore,
  { cut, topics }: StoppedServer,
  saved: ReadonlyMap<number, number>,
  context: CommandContext,
): Promise<void> {
  const intact = topics.filter(
    (topic) => "source" in topic && topic.quarantined.length + topic.skippedEntries === 0,
  );
  const intactIds = new Set(intact.map(({ topicId }) => topicId));
  const used =
    cut?.taken.partitions.filter(({ id, lastUseUs }) => lastUseUs > 0 && saved.has(id)) ?? [];
  const exact = new Set(used.filter(({ id, nodeId }) => nodeId !== undefined && intactIds.has(id)));
  if (cut === undefined || exact.size === 0) return;
  const { number, stored } = await new CutWriter(store, cut).write(cut.taken, (one) =>
    exact.has(one),
  );
  const lacking = used.filter((one) => !exact.has(one));
  const limit =
    lacking.length === 0 ? "" : `. It serves only restores without ${printNames(lacking)}`;
  context.say(`Saved the consistent cut ${number} of ${printTime(stored.timeUs)}${limit}`);
}

/** Saves one topic, and prints the result. @param partitions the topic itself, if it is not partitioned */
async function backUpPartitions(
  turn: TopicTurn,
  partitions: readonly StoppedPartition[],
  save: DirectoryBackup["save"],
  context: CommandContext,
): Promise<readonly BackedUpPartition[]> {
  const saved: BackedUpPartition[] = [];
  const notes: string[] = [];
  const noteMissing = (name: string, why: string) => {
    notes.push(`Topic ${name} is not in the backup: ${why}`);
    context.exitCode = EXIT.failed;
  };
  const saveOne = async (topic: StoppedPartition, progress: BackupProgress | undefined) => {
    if ("missing" in topic) return noteMissing(topic.name, topic.missing);
    try {
      const done = await save(topic.name, topic.source, progress);
      saved.push(done);
      if (done.transactions?.heldCount) {
        notes.push(
          `Topic ${topic.name}: to save the records from offset ${done.nextOffset} on, start the server and let the transaction end, or import them: ${RUNBOOK}`,
        );
        context.exitCode = EXIT.failed;
      }
      for (const { first, end } of topic.quarantined) {
        notes.push(
          `Topic ${topic.name}: the backup lacks offsets ${first} to ${end - 1}, which are quarantined in this directory. Another replica may have them: ${RUNBOOK}`,
        );
        context.exitCode = EXIT.failed;
      }
      if (topic.skippedEntries > 0) {
        notes.push(
          `Topic ${topic.name}: the backup lacks the changes after a split, because this server did not know whether that was committed. Another replica may have them: ${RUNBOOK}`,
        );
        context.exitCode = EXIT.failed;
      }
      if (topic.lastEntry !== undefined) {
        const { term, index } = topic.lastEntry;
        notes.push(`Topic ${topic.name}: the last Raft entry has term ${term} and index ${index}`);
      }
      for (const doubt of topic.doubts) notes.push(`Topic ${topic.name}: ${doubt}`);
    } catch (error) {
      if (!hasReason(error, "STORE_CORRUPT")) throw error;
      noteMissing(topic.name, `${error.message}. Repair a copy of the directory: ${RUNBOOK}`);
    }
  };
  await withProgress(turn, BACKUP_STEPS, context, async (progress) => {
    progress?.expect(
      new Map(partitions.map((one) => [one.name, "source" in one ? one.diskBytes : 0])),
    );
    for (const topic of partitions.toSorted((left, right) => left.topicId - right.topicId))
      await saveOne(topic, progress);
  });
  printSaved(turn.topic, saved, context);
  await context.stdout.flush();
  for (const note of notes) context.say(note);
  return saved;
}

/** Whether an argument names this topic or partition, or the topic of this partition. */
function isNamed(name: string, given: string): boolean {
  return name === given || topicOfName(name) === given;
}

/** The topics of which the cluster's own archive in `store` has more than this backup. */
async function topicsAhead(
  store: ArchiveStore,
  server: StoppedServer,
  saved: ReadonlyMap<number, number>,
): Promise<
  readonly { readonly name: string; readonly topicId: number; readonly nextOffset: number }[]
> {
  const known = new Set(server.topics.map(({ topicId }) => topicId));
  const archived = await archivedTopics(store, server.clusterId).catch((error) => {
    // A restore from that archive reports its damage. This backup does not depend on it.
    if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    return [];
  });
  return archived.flatMap(({ name, topicId, state }) => {
    const isDeleted = !known.has(topicId) && topicId < server.nextTopicId;
    if (isDeleted || state === undefined) return [];
    const { nextOffset } = state;
    return nextOffset > (saved.get(topicId) ?? -1) ? [{ name, topicId, nextOffset }] : [];
  });
}

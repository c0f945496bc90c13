import { Code, ConnectError } from "@connectrpc/connect";
import { AccessState } from "../../access/access-state.ts";
import { archivedCluster, backUpCluster } from "../../archive/cluster-archive.ts";
import {
  CONCURRENT_PARTITIONS_MAX,
  lostPartitionIds,
  printPartitions,
  type WholeTopic,
  wholeTopics,
} from "../../archive/partitioned-topics.ts";
import { purgeDeletedTopics } from "../../archive/purge.ts";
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
import { openStore } from "../../archive/target.ts";
import { type ChosenTopic, TopicChoice } from "../../archive/topic-choice.ts";
import { type BackedUpTopic, backUpTopic, type TopicSource } from "../../archive/upload.ts";
import { ByteReader, MalformedBytesError } from "../../base/bytes.ts";
import { forEachOf } from "../../base/for-each.ts";
import { parsePartitionName, partitionName, topicOfName } from "../../base/partitions.ts";
import { DAY_MS } from "../../base/units.ts";
import type { Topic } from "../../gen/proglog/v1/topic_service_pb.ts";
import { duration } from "../../server/setting-types.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/names.ts";
import { remotePartitions, remoteTarget, remoteTopic, repeating } from "../backup-client.ts";
import { backUpDirectory, openBackupSource } from "../backup-directory.ts";
import {
  describePartitions,
  printArchive,
  printRestored,
  printSaved,
  withProgress,
} from "../backup-output.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, flag, OUTPUT_FLAG } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, EXIT, endingOf, UsageError } from "../errors.ts";
import { plural } from "../results.ts";
import { SERVER_FLAGS, type ServerConnection, withServer } from "../server-connection.ts";
import { printTime, time } from "../time.ts";

const ARCHIVE_HELP = "A local directory, or an S3 bucket as s3://BUCKET/PREFIX.";
const RETENTION = duration({ min: 0, max: 100_000 * DAY_MS });
const RETENTION_MS = 7 * DAY_MS;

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
      "How long the archive keeps records that have been removed from the topic. `restore --until` needs them to restore an earlier state.",
      { fallback: "7d" },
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
    "To resume an interrupted backup, run the command again.",
    "With --from-dir, the backup includes the journal, even entries that the server did not know were committed. The backup gets its own cluster ID, so it never modifies the cluster's archive in TARGET. The command reports what may be missing. If it has to skip a topic, it exits with code 1, and the other topics can still be restored.",
  ],
  async run(input, context) {
    const given = [...new Set(input.repeatedArgument("TOPIC"))];
    const retentionMs = input.read("retention", RETENTION) ?? RETENTION_MS;
    const [target, dir] = [input.argument("TARGET"), input.value("from-dir")];
    if (dir === undefined) {
      return await withServer(input, context, (server) =>
        withStore(target, context, (store) =>
          backUpRunning(server, store, given, retentionMs, context),
        ),
      );
    }
    if (input.value("server") !== undefined) {
      throw new UsageError("Cannot use --from-dir with --server: set one of them");
    }
    const folder = await openBackupSource(dir, target);
    await withStore(target, context, (store) => {
      const save = (topic: string, source: TopicSource) =>
        saveTopic(store, topic, source, retentionMs, context);
      return backUpDirectory(folder, { store, names: given, retentionMs, save }, context);
    });
  },
};

/** @param given empty: all topics */
async function backUpRunning(
  server: ServerConnection,
  store: ArchiveStore,
  given: readonly string[],
  retentionMs: number,
  context: CommandContext,
): Promise<void> {
  const topics = given.length === 0 ? await server.listTopics() : [];
  const names = given.length === 0 ? topics.map(({ name }) => name) : given;
  let clusterId = "";
  await each(names, context, async (topic) => {
    const saved: BackedUpTopic[] = [];
    try {
      await withPartitions(topic, server, context, async (name, topicId) => {
        const source = remoteTopic(server.transport, name, server.callOptions, topicId);
        saved.push(await saveTopic(store, name, source, retentionMs, context));
      });
    } catch (thrown) {
      if (given.length > 0 || !isGone(thrown)) throw thrown;
      context.say(`Topic ${topic} was deleted during the backup`);
    } finally {
      clusterId = saved[0]?.clusterId ?? clusterId;
      saved.sort((left, right) => left.topicId - right.topicId);
      printSaved(topic, saved, context);
    }
  });
  if (given.length === 0 && clusterId !== "") {
    await backUpList(topics, clusterId, store, server, retentionMs, context);
    await purge(clusterId, store, server, retentionMs, context);
  }
}

function isGone(thrown: unknown): boolean {
  return GONE.includes(failureOf(thrown).reason ?? "");
}

/** The partitions that have no leader now; none if that cannot be found out. */
async function findLeaderless(server: ServerConnection, topic: string): Promise<Set<number>> {
  const request = { topic, includePartitions: true };
  const found = await server.topics.getTopic(request).catch(() => undefined);
  const leaderless = found?.partitions.filter(({ status }) => status === undefined);
  return new Set(leaderless?.map(({ partition }) => partition));
}

/** Runs `save` for a topic, or for each of its partitions. A partition that fails does not stop the others. */
async function withPartitions(
  topic: string,
  server: ServerConnection,
  context: CommandContext,
  save: (name: string, topicId: bigint) => Promise<void>,
): Promise<void> {
  const metadata = await save(topic, 0n).catch((thrown) => {
    const failure = failureOf(thrown);
    if (failure.reason !== "PARTITION_REQUIRED") throw thrown;
    return failure.metadata;
  });
  if (metadata === undefined) return;
  const failed: number[] = [];
  let ending: ReturnType<typeof endingOf> | undefined;
  // After one partition has waited for a leader in vain, the others without one do not each wait again.
  let leaderless = new Set<number>();
  const savePartition = async (partition: number) => {
    if (leaderless.has(partition)) return void failed.push(partition);
    try {
      await save(partitionName(topic, partition), BigInt(metadata["topicId"] ?? 0));
    } catch (thrown) {
      if (isGone(thrown) || context.interrupted.aborted) throw thrown;
      failed.push(partition);
      ending ??= endingOf(thrown);
      if (failureOf(thrown).reason === "NO_QUORUM")
        leaderless = await findLeaderless(server, topic);
    }
  };
  const last = Number(metadata["partitionCount"]) - 1;
  await forEachOf([...Array(last).keys()], CONCURRENT_PARTITIONS_MAX, savePartition);
  // After all others, because its time stands for the whole backup (`RestorePlanner.planPartition`).
  await savePartition(last);
  failed.sort((left, right) => left - right);
  if (ending === undefined) return;
  const lines = [`Cannot back up ${printPartitions(failed)} of topic "${topic}"`, ...ending.lines];
  throw new CommandError(lines.join("\n"), { exitCode: ending.exitCode });
}

/** Uploads one topic or partition. */
async function saveTopic(
  store: ArchiveStore,
  name: string,
  source: TopicSource,
  retentionMs: number,
  context: CommandContext,
): Promise<BackedUpTopic> {
  const done = await withProgress(name, "records copied", context, (show) =>
    backUpTopic(store, source, retentionMs, ({ doneOffsets, offsets }) => {
      show(doneOffsets, doneOffsets / Math.max(1, offsets));
    }),
  );
  if (done.fault !== undefined)
    context.say(`All records of topic ${name} were copied again. ${done.fault}`);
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
      const topics = (await server.listTopics())
        .map(({ name, id }) => ({ name, topicId: Number(id) }))
        .filter(({ topicId }) => known.has(topicId));
      const text = Buffer.from(state).toString("base64");
      const timeUs = Date.now() * 1_000;
      return { clusterId, timeUs, topics, ...(text !== "" && { access: text }) };
    });
  } catch (thrown) {
    if (endingOf(thrown).exitCode !== EXIT.notAllowed) throw thrown;
    context.say(
      "Tokens and grants are not in the backup: saving them requires the admin permission",
    );
  }
}

/** Most topics in one call of FindDeletedTopics. */
const FOUND_TOPICS_MAX = 1_000;

/** Removes the topics from the archive whose deletion the cluster confirms, when their retention has passed. */
async function purge(
  clusterId: string,
  store: ArchiveStore,
  { transport, callOptions }: ServerConnection,
  retentionMs: number,
  context: CommandContext,
): Promise<void> {
  const repeat = repeating(transport, callOptions);
  const findDeleted = async (ids: readonly number[]) => {
    const deleted: number[] = [];
    try {
      for (let at = 0; at < ids.length; at += FOUND_TOPICS_MAX) {
        const topicIds = ids.slice(at, at + FOUND_TOPICS_MAX).map(BigInt);
        const found = await repeat((client) => client.findDeletedTopics({ clusterId, topicIds }));
        deleted.push(...found.topicIds.map(Number));
      }
    } catch (thrown) {
      const isOld = ConnectError.from(thrown).code === Code.Unimplemented;
      if (!isOld && endingOf(thrown).exitCode !== EXIT.notAllowed) throw thrown;
      const needed = isOld ? "servers of release 0.3.0 or later" : "the admin permission";
      context.say(
        `Deleted topics were not removed from the archive: removing them requires ${needed}`,
      );
    }
    return deleted;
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

/**
 * Tokens and grants are only restored to a cluster without any. With --access the missing ones are added, also after a
 * restore that was interrupted.
 */
async function restoreAccess(
  archived: string | undefined,
  { access }: ServerConnection,
  isAdded: boolean,
  context: CommandContext,
): Promise<void> {
  if (archived === undefined) return;
  const { unguarded } = await access.whoAmI({});
  if (!unguarded && !isAdded) {
    context.say(
      "Tokens and grants were not restored, because this cluster has its own. To add the missing ones, use --access",
    );
    return;
  }
  const state = new Uint8Array(Buffer.from(archived, "base64"));
  // Before the call: one that is interrupted has restored some of them, and the next one does not name these.
  const present = await access.captureAccess({});
  for (const line of describeRestored(state, present.state)) context.say(line);
  const { tokens, names } = await access.restoreAccess({ state });
  context.say(`Restored access: ${plural(tokens, "token")}, ${plural(names, "name")} with grants`);
}

/** Names the tokens and the grants' subjects that `archived` adds to `present`. Both are as CaptureAccess returns them. */
function describeRestored(archived: Uint8Array, present: Uint8Array): readonly string[] {
  const warning =
    "Tokens and grants that were revoked after the backup are valid again. Review proglog token list and proglog access list";
  const [before, added] = [readAccess(present), readAccess(archived)];
  if (before === undefined || added === undefined) return [warning];
  const restored = {
    tokens: added.tokens().filter(({ name }) => before.token(name) === undefined),
    "the grants of": added.named().filter(({ name }) => before.grantsOf(name) === undefined),
  };
  const lines = Object.entries(restored).flatMap(([what, items]) => {
    const names = items.map(({ name }) => JSON.stringify(name));
    return names.length === 0 ? [] : [`Restoring ${what} ${names.join(", ")}`];
  });
  return lines.length === 0 ? [] : [...lines, warning];
}

/** @returns undefined for a state that this version cannot read: the server may be newer, and decides on it */
function readAccess(bytes: Uint8Array): AccessState | undefined {
  try {
    return bytes.length === 0 ? new AccessState() : AccessState.read(new ByteReader(bytes));
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return undefined;
  }
}

/** @throws {UsageError} when `target` names no place for an archive */
async function withStore<T>(
  target: string,
  { interrupted }: CommandContext,
  work: (store: ArchiveStore) => Promise<T>,
): Promise<T> {
  const store = await openStore(target, interrupted).catch((cause) => {
    throw cause instanceof RangeError ? new UsageError(cause.message) : cause;
  });
  try {
    return await work(store);
  } finally {
    await store.close();
  }
}

/** Runs `work` for one topic after the other. A failure does not keep it from the next ones. */
async function each(
  topics: readonly string[],
  context: CommandContext,
  work: (topic: string) => Promise<void>,
): Promise<void> {
  for (const topic of topics) {
    try {
      await work(topic);
      await context.stdout.flush();
    } catch (thrown) {
      if (topics.length === 1 || context.interrupted.aborted) throw thrown;
      const ending = endingOf(thrown);
      context.say([`Topic ${topic} failed`, ...ending.lines].join("\n"));
      context.exitCode = context.exitCode === EXIT.fine ? ending.exitCode : EXIT.failed;
    }
  }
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

/* The verification of a whole archive by a reader, as `proglog archive verify` runs it. */

import { forEachOf } from "../base/for-each.ts";
import { ownIdOf, topicIdsOf } from "../base/generations.ts";
import { parsePartitionName, partitionName } from "../base/partitions.ts";
import { findRestorableTimes, type RestorableTimes } from "./cuts/restorable-times.ts";
import type { VerifiedCuts } from "./cuts/verify-cuts.ts";
import { archivedTopicIds } from "./format/archived-topics.ts";
import { clusterHeadsOf, topicOf } from "./format/cluster-archive.ts";
import { directoryOf, padded } from "./format/heads.ts";
import { type AccessLack, findAccess } from "./restoring/archived-access.ts";
import { type ArchiveStore, hasObject } from "./stores/store.ts";
import { loadVerification, type Verification } from "./verifying/read-back.ts";
import { checkClusterLists, type Damage, PartitionCheck } from "./verifying/verify.ts";

const READS_MAX = 4;

/**
 * "incomplete": the first backup has not finished. "missing": the archive has no head of a topic or partition that it
 * should have. "deleted": the topic was deleted before its first backup finished.
 */
export type Condition = "ok" | "damaged" | "incomplete" | "missing" | "deleted";

export interface VerifiedPartition extends RestorableTimes {
  readonly topicId: number;
  /** Of a topic or a partition; undefined if no intact object has it. */
  readonly name: string | undefined;
  readonly condition: Condition;
  readonly damage: readonly Damage[];
  /** The parts of all generations, and their size. */
  readonly partCount: number;
  readonly bytes: number;
  /** When a backup or a server last read all of it. */
  readonly verifiedUs: number | undefined;
}

export interface VerifyOptions {
  /** Reads every byte. Otherwise the sizes of the parts are compared with a listing. */
  readonly isFull: boolean;
  /** Topics or partitions; empty: all. */
  readonly names: readonly string[];
  readonly cuts?: Pick<VerifiedCuts, "latest" | "topicIds">;
  /** Is called after each read. @param partBytes 0 unless it has read records for the first time */
  onRead?(name: string, partBytes: number): void;
}

export interface VerifiedLists {
  readonly count: number;
  readonly lack: AccessLack | undefined;
  readonly damage: readonly Damage[];
  readonly verifiedUs: number | undefined;
}

/** @throws what the store throws */
export async function verifyLists(store: ArchiveStore, clusterId: string): Promise<VerifiedLists> {
  const damage = await checkClusterLists(store, clusterId, { concurrency: READS_MAX });
  const { verifiedUs } = (await loadVerification(store, directoryOf(clusterId, undefined))) ?? {};
  const { lack } = await findAccess(store, clusterId);
  return {
    lack,
    count: (await clusterHeadsOf(store, clusterId).sequences()).length,
    damage,
    verifiedUs,
  };
}

/**
 * Verifies the topics of a cluster one after another. Those without a complete backup come last, because a writer may be
 * saving them for the first time.
 *
 * @throws what the store throws
 */
export async function* verifyTopics(
  store: ArchiveStore,
  clusterId: string,
  options: VerifyOptions,
): AsyncGenerator<VerifiedPartition, void, void> {
  const lists = clusterHeadsOf(store, clusterId);
  await lists.refreshWhole();
  /** The names of the topics and partitions that should be there. */
  const expected = new Map(lists.newest?.topics.map(({ topicId, name }) => [topicId, name]));
  const done = new Set<number>();
  const verify = (topicId: number) => {
    return verifyTopic(store, clusterId, topicId, expected, options);
  };
  const unfinished: number[] = [];
  for (const topicId of await archivedTopicIds(store, clusterId)) {
    const topic = await verify(topicId);
    if (topic?.condition === "incomplete" || topic?.condition === "missing") {
      unfinished.push(topicId);
    } else if (topic !== undefined) {
      done.add(topicId);
      yield topic;
    }
  }
  // The loop also visits the partitions that are added meanwhile.
  for (const topicId of unfinished) if (!expected.has(topicId)) expected.set(topicId, "");
  for (const [topicId, name] of expected) {
    if (done.has(topicId) || (name !== "" && !isNamed(name, options))) continue;
    const topic = await verify(topicId);
    if (topic !== undefined) yield topic;
  }
}

/** The size of the parts that a full verification would read now. @throws what the store throws */
export async function partBytesOf(
  store: ArchiveStore,
  clusterId: string,
  options: VerifyOptions,
): Promise<number> {
  let bytes = 0;
  await forEachOf(await archivedTopicIds(store, clusterId), READS_MAX, async (topicId) => {
    const { head, parts } = await PartitionCheck.open(store, clusterId, topicId);
    if (head === undefined || !isNamed(head.name, options)) return;
    for (const part of parts) bytes += part.bytes;
  });
  return bytes;
}

export function isNamed(name: string, { names }: VerifyOptions): boolean {
  const topic = parsePartitionName(name)?.topic;
  return names.length === 0 || names.some((one) => one === name || one === topic);
}

/**
 * @param expected gets the partitions of a partitioned topic in place of that topic
 * @returns undefined for a topic that was not named, and for what remains of an expired one
 */
async function verifyTopic(
  store: ArchiveStore,
  clusterId: string,
  topicId: number,
  expected: Map<number, string>,
  options: VerifyOptions,
): Promise<VerifiedPartition | undefined> {
  const prefix = directoryOf(clusterId, topicId);
  const has = async (directory: string) => {
    for await (const _ of store.list(`${prefix}${directory}`)) return true;
    return false;
  };
  // Before the heads are listed: it names one that existed.
  const last = await loadVerification(store, prefix);
  let [isReadingParts, bytes] = [false, 0];
  const check = await PartitionCheck.open(store, clusterId, topicId, {
    concurrency: READS_MAX,
    onRead: (count) => options.onRead?.(name ?? `${topicId}`, isReadingParts ? count : 0),
  });
  const { head, parts, archive } = check;
  const name: string | undefined = head?.name ?? (expected.get(topicId) || undefined);
  const whole = head && topicOf(head);
  if (whole !== undefined && whole.topicId !== topicId) {
    const generations = head?.generations;
    for (const id of topicIdsOf(whole.topicId, generations)) expected.delete(id);
    const count = (await has("deleted/")) ? 0 : (head?.partitionCount ?? 0);
    for (let partition = 0; partition < count; partition += 1) {
      expected.set(
        ownIdOf(whole.topicId, generations, partition),
        partitionName(whole.name, partition),
      );
    }
  }
  if (name === undefined ? options.names.length > 0 : !isNamed(name, options)) return undefined;
  for (const part of parts) bytes += part.bytes;
  const found = { topicId, name, partCount: parts.length, bytes, verifiedUs: last?.verifiedUs };
  if (archive.heads.sequence === 0) {
    const isExpected = name !== undefined || (await has("parts/"));
    if (!isExpected || (await has("deleted/"))) return undefined;
    return { ...found, condition: "missing", damage: [], spans: [], isLatestExact: false };
  }
  const cold = await check.checkStorageClasses();
  const coldKeys = new Set(cold.map(({ key }) => key));
  const readable = parts.filter((part) => !coldKeys.has(archive.keyOf(part)));
  const suspects = [
    ...(await check.checkHeads(() => true)),
    ...(await check.checkStates(options.isFull)),
    ...(await check.checkListing()),
  ];
  isReadingParts = true;
  if (options.isFull) for (const one of await check.checkParts(readable)) suspects.push(one);
  isReadingParts = false;
  // A listing does not show the modified parts that a writer has found.
  const confirmed = await check.confirm([...suspects, ...(last?.damage ?? [])]);
  const damage = [...confirmed, ...cold, ...(await findLostHead(check, last))];
  const keys = new Set(damage.map(({ key }) => key));
  const cut = options.cuts?.topicIds.has(topicId) ? options.cuts.latest : undefined;
  const times = await findRestorableTimes(store, clusterId, topicId, keys, cut);
  let condition: Condition = damage.length > 0 ? "damaged" : "ok";
  if (condition === "ok" && head?.state === undefined) {
    condition = (await has("deleted/")) ? "deleted" : "incomplete";
  }
  return { ...found, ...times, condition, damage };
}

/** Without the newest head, an older one counts. Only the last verification shows that there was another. */
async function findLostHead(
  { archive, head }: PartitionCheck,
  last: Verification | undefined,
): Promise<readonly Damage[]> {
  if (last?.head === undefined) return [];
  const { sequence, timeUs } = last.head;
  if (archive.heads.sequence >= sequence || (head?.state?.timeUs ?? 0) >= timeUs) return [];
  const key = `${archive.directory}heads/${padded(sequence)}`;
  // A listing may be out of date.
  if (await hasObject(archive.store, key)) return [];
  return [{ kind: "head", key, why: "it is missing", isCurrent: true }];
}

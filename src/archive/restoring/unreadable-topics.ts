/* Finds the damage that keeps a restore from learning what an archive contains. */

import { hasReason } from "../../base/errors.ts";
import { ownIdOf } from "../../base/generations.ts";
import { archivedTopicIds } from "../format/archived-topics.ts";
import { directoryOf } from "../format/heads.ts";
import { type ArchivedTopic, PartitionArchive } from "../format/partition-archive.ts";
import type { WholeTopic } from "../format/partitioned-topics.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { deletionTimeUs } from "./topic-choice.ts";

/** A topic or partition that has objects in the archive, but no intact head. Its name is unknown. */
export interface UnreadablePartition {
  readonly topicId: number;
  readonly damage: string;
}

/** @param topics the readable ones. Their partitions are not returned, and nor are topics that are marked as deleted */
export async function unreadableTopics(
  store: ArchiveStore,
  clusterId: string,
  topics: readonly WholeTopic[],
): Promise<UnreadablePartition[]> {
  const known = new Set(
    topics.flatMap(
      ({ topicId, generations, partitions }) =>
        partitions?.map((_, partition) => ownIdOf(topicId, generations, partition)) ?? topicId,
    ),
  );
  const found: UnreadablePartition[] = [];
  for (const topicId of await archivedTopicIds(store, clusterId)) {
    if (known.has(topicId)) continue;
    if ((await deletionTimeUs(store, clusterId, topicId)) !== undefined) continue;
    const { head, damage } = await PartitionArchive.openToRestore(store, clusterId, topicId);
    if (head !== undefined) continue;
    // An upload writes a head before its first part.
    const hasParts = (await storedEnd(store, { clusterId, topicId })) > 0;
    if (damage !== undefined) found.push({ topicId, damage });
    else if (hasParts)
      found.push({ topicId, damage: "It has records, but its manifests are missing" });
  }
  return found;
}

/** The highest end offset in the names of a topic's parts; 0 if it has none. */
async function storedEnd(
  store: ArchiveStore,
  { clusterId, topicId }: Pick<ArchivedTopic, "clusterId" | "topicId">,
): Promise<number> {
  let end = 0;
  for await (const { key } of store.list(`${directoryOf(clusterId, topicId)}parts/`)) {
    end = Math.max(end, Number(/\/\d{16}-(\d{16})-[0-9a-f]{64}$/.exec(key)?.[1] ?? 0));
  }
  return end;
}

/**
 * The end of the records that are stored beyond the topic's last backup, if there are any. Either an upload has not
 * finished, or the newest head is missing: the archive looks the same in both cases.
 */
export async function unlistedEnd(
  store: ArchiveStore,
  topic: ArchivedTopic,
): Promise<number | undefined> {
  const end = await storedEnd(store, topic);
  // After the listing: an upload may have finished meanwhile.
  const { head } = await PartitionArchive.openToRestore(store, topic.clusterId, topic.topicId);
  if (head?.state === undefined) return undefined;
  // A topic that has lost its end keeps the parts of its earlier life.
  const knownEnd = Math.max(head.state.nextOffset, ...head.earlier.map((one) => one.nextOffset));
  return end > knownEnd ? end : undefined;
}

/** The first damage of a topic's newest head, of its lists of parts, or of the sizes of those parts. */
export async function findListedDamage(
  store: ArchiveStore,
  { clusterId, topicId, damage }: ArchivedTopic,
): Promise<string | undefined> {
  if (damage !== undefined) return damage;
  try {
    const archive = await PartitionArchive.open(store, clusterId, topicId);
    await archive.checkParts(archive.head?.parts ?? []);
    return undefined;
  } catch (error) {
    if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    return error.message;
  }
}

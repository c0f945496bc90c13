import type { ArchiveStore, ListOptions } from "../stores/store.ts";
import { type ArchivedTopic, PartitionArchive } from "./partition-archive.ts";

/** Ids of the clusters whose topics are in an archive. Others may keep something beside them. */
export async function archivedClusters(store: ArchiveStore): Promise<readonly string[]> {
  const clusters: string[] = [];
  for (const name of await directoriesIn(store, "")) {
    const below = await directoriesIn(store, `${name}/`);
    if (below.includes("cluster") || below.includes("topics")) clusters.push(name);
  }
  return clusters;
}

/** The topics of a cluster, by their ids, also those that were deleted since. */
export async function archivedTopics(
  store: ArchiveStore,
  clusterId: string,
): Promise<readonly ArchivedTopic[]> {
  const found: ArchivedTopic[] = [];
  for (const topicId of await archivedTopicIds(store, clusterId)) {
    const topic = await PartitionArchive.describe(store, clusterId, topicId);
    if (topic !== undefined) found.push(topic);
  }
  return found;
}

/** The ids of a cluster's topics that have objects in the archive, rising. */
export async function archivedTopicIds(
  store: ArchiveStore,
  clusterId: string,
  options?: ListOptions,
): Promise<readonly number[]> {
  const names = await directoriesIn(store, `${clusterId}/topics/`, options);
  const ids = names.filter((name) => /^\d{1,16}$/.test(name));
  return ids.map(Number).sort((left, right) => left - right);
}

/** The names of the directories directly below `parent`, sorted. */
async function directoriesIn(
  store: ArchiveStore,
  parent: string,
  options?: ListOptions,
): Promise<readonly string[]> {
  const names = new Set<string>();
  for await (const { key } of store.list(parent, { ...options, isShallow: true })) {
    const end = key.indexOf("/", parent.length);
    if (end >= 0) names.add(key.slice(parent.length, end));
  }
  return [...names].sort();
}

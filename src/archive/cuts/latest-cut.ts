import { archivedTopics } from "../format/archived-topics.ts";
import { findList } from "../format/cluster-archive.ts";
import type { ArchivedTopic } from "../format/partition-archive.ts";
import { membersOf, wholeTopics } from "../format/partitioned-topics.ts";
import { TopicChoice } from "../restoring/topic-choice.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { CutChoice } from "./cut-choice.ts";

/**
 * The cut that a restore of all topics would use now, and the partitions of that restore.
 * @param isWanted limits the restore to some partitions
 */
export async function findLatestOfAll(
  store: ArchiveStore,
  clusterId: string,
  isWanted?: (partition: ArchivedTopic) => boolean,
) {
  const archived = await archivedTopics(store, clusterId);
  const { cluster } = await findList(store, clusterId);
  const topics = new TopicChoice(store, wholeTopics(archived), cluster, undefined);
  const partitions: ArchivedTopic[] = [];
  for (const name of await topics.names()) {
    const topic = await topics.topicNamed(name, true, true);
    if (topic !== undefined) partitions.push(...membersOf(topic).filter(isWanted ?? (() => true)));
  }
  const cuts = new CutChoice(store, clusterId);
  const lastId = isWanted === undefined ? archived.at(-1)?.topicId : undefined;
  const cut = await cuts.findLatest({ partitions, lastId });
  return { cut, partitions, damage: cuts.damage };
}

import { findList } from "../cluster-archive.ts";
import { membersOf, wholeTopics } from "../partitioned-topics.ts";
import { archivedTopics } from "../restore.ts";
import type { ArchiveStore } from "../store.ts";
import type { ArchivedTopic } from "../topic-archive.ts";
import { TopicChoice } from "../topic-choice.ts";
import { CutChoice } from "./cut-choice.ts";

/** The cut that a restore of all topics would use now, and the partitions of that restore. */
export async function findLatestOfAll(store: ArchiveStore, clusterId: string) {
  const archived = await archivedTopics(store, clusterId);
  const { cluster } = await findList(store, clusterId);
  const topics = new TopicChoice(store, wholeTopics(archived), cluster, undefined);
  const partitions: ArchivedTopic[] = [];
  for (const name of await topics.names()) {
    const topic = await topics.topicNamed(name, true, true);
    if (topic !== undefined) partitions.push(...membersOf(topic));
  }
  const cuts = new CutChoice(store, clusterId);
  const cut = await cuts.findLatest({ partitions, lastId: archived.at(-1)?.topicId });
  return { cut, partitions, damage: cuts.damage };
}

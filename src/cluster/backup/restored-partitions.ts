/*
 * The checks that keep a restore from putting a key into the wrong partition, and from combining the partitions of
 * different topics. Only the restore that has created a partitioned topic can fill its partitions.
 */

import { ProglogError } from "../../base/errors.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { PARTITIONED_BY_CLIENT, type TopicSettings } from "../../topics/definitions/settings.ts";
import { partitionOf } from "../../topics/records/partitioning.ts";
import { partitionSourcePrefix } from "../../topics/state/restore-point.ts";

/** A partitioned topic needs a source, and no other topic has one. @throws FIELD_INVALID */
export function checkTopicSource(topic: string, archived: TopicSettings, source: string): void {
  if ((archived.partitions ?? 1) > 1 === (source !== "")) return;
  const remedy =
    source === "" ? "so the request must have a source" : "so the request must not have a source";
  throw new ProglogError(
    "FIELD_INVALID",
    `Cannot restore to topic "${topic}": the archived topic has ${layoutOf(archived)}, ${remedy}`,
    { metadata: { field: "source" } },
  );
}

/** Checks that a restore can use a topic that exists. @param entry any of its partitions @throws TOPIC_NOT_EMPTY */
export function checkExisting(
  entry: CatalogueEntry,
  archived: TopicSettings,
  source: string,
): void {
  checkSameLayout(entry, archived);
  if ((entry.restoreSource ?? "") !== source) throw notCreatedForRestore(entry);
  if (source === "" && entry.generations !== undefined)
    throw refusal(entry, "it has grown, and the archived topic has one partition");
}

/** @throws TOPIC_NOT_EMPTY if the archived topic assigned keys to partitions in another way */
export function checkSameLayout(entry: CatalogueEntry, archived: TopicSettings): void {
  const [present, wanted] = [layoutOf(entry.settings), layoutOf(archived)];
  if (present !== wanted)
    throw refusal(entry, `it has ${present}, but the archived topic has ${wanted}`);
}

/** Checks that a step of a restore is meant for this partition. @throws TOPIC_NOT_EMPTY */
export function checkStepSource(entry: CatalogueEntry, source: string): void {
  const partition = partitionOf(entry);
  if (partition === undefined) return;
  if (entry.restoreSource === undefined) throw notCreatedForRestore(entry);
  if (source.startsWith(partitionSourcePrefix(entry.restoreSource, partition.index))) return;
  throw refusal(entry, `the source is not partition ${partition.index} of the archived topic`);
}

function layoutOf({ partitions = 1, partitioning }: TopicSettings): string {
  if (partitions === 1) return "one partition";
  return `${partitions} partitions by ${partitioning === PARTITIONED_BY_CLIENT ? "client" : "key"}`;
}

function notCreatedForRestore(entry: CatalogueEntry): ProglogError {
  return refusal(
    entry,
    entry.restoreSource === undefined
      ? "it already exists, and a restore must create a partitioned topic itself"
      : "it was created by a restore of another topic, or to another time",
  );
}

function refusal(entry: CatalogueEntry, why: string): ProglogError {
  const topic = partitionOf(entry)?.topic.name ?? entry.name;
  return new ProglogError("TOPIC_NOT_EMPTY", `Cannot restore to topic "${topic}": ${why}`, {
    metadata: { topic },
  });
}

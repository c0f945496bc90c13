/* The records that a split has given to other partitions stay in a partition's files until they are cleaned (ADR 109). */

import { parsePartitionName, topicOfName } from "../../base/partitions.ts";
import { printNames } from "../../base/text.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { readCheckpoint } from "../../storage/checkpoint.ts";
import { topicDir } from "../../storage/layout.ts";
import type { Lineage } from "../../topics/state/splits.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import { type DataDirectory, readState } from "../offline/data-directory.ts";

/**
 * Checks that the data directory has the other partitions of the last split, from which the foreign records can be imported.
 * @returns what it lacks, or undefined
 */
export async function findAbsentHeirs(
  { fs }: DataDirectory,
  entries: Iterable<CatalogueEntry>,
  own: CatalogueEntry,
  lineage: Lineage,
): Promise<string | undefined> {
  const { countBefore = 1, count = 1 } = lineage.splits.at(-1) ?? {};
  const relatives = [...entries].filter(({ name }) => {
    const { topic, partition = 0 } = parsePartitionName(name) ?? {};
    const isRelated = (partition - lineage.partition) % countBefore === 0 && partition < count;
    return topic === topicOfName(own.name) && isRelated;
  });
  if (relatives.length < count / countBefore) return "the new partitions";
  const absent: CatalogueEntry[] = [];
  for (const entry of relatives) {
    const checkpoint = await readCheckpoint(fs, topicDir(entry.id));
    const state = typeof checkpoint === "object" ? readState(checkpoint.state) : undefined;
    if (splitCountOf(state?.lineage) < count) absent.push(entry);
  }
  return absent.length === 0 ? undefined : printNames(absent);
}

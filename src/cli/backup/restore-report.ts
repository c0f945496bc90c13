/* What `proglog restore` says about a restored topic on standard error. */

import { printPartitions } from "../../archive/format/partitioned-topics.ts";
import type { RestoredPartition } from "../../archive/restore.ts";
import { findSplit } from "../../archive/restoring/transaction-cuts.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { printNames } from "../../base/text.ts";
import { countRecords, plural } from "../results.ts";
import { printTime } from "../time.ts";

/**
 * How a topic differs, or may differ, from what was asked for.
 * @param restored the topic, or its partitions
 * @param doubt see `ChosenTopic`
 */
export function describeDifferences(
  topic: string,
  restored: readonly RestoredPartition[],
  doubt: string | undefined,
  untilUs: number | undefined,
): string[] {
  const flaws = restored.flatMap(({ name, flaw }) => {
    if (flaw === undefined) return [];
    return name === topic ? flaw : `in partition ${parsePartitionName(name)?.partition}, ${flaw}`;
  });
  if (doubt !== undefined) flaws.unshift(doubt);
  const lines = [
    flaws.length > 0 && `Topic ${topic} may differ from the original: ${flaws.join("; ")}`,
    ...restored.flatMap(describeRecords),
    describeDeletions(topic, restored),
    describeUnchecked(topic, restored),
    untilUs !== undefined && describeTime(topic, restored, untilUs),
  ];
  return lines.filter((line) => line !== false);
}

function describeRecords({ name, lost, notes, check }: RestoredPartition): string[] {
  const removedCount = check?.removedCount ?? 0;
  return [
    ...lost.map(({ first, end, damage }) => {
      return `lacks the records at offsets ${first} to ${end - 1}. ${damage.message}`;
    }),
    ...notes,
    ...(removedCount === 0
      ? []
      : [
          `has been trimmed or compacted since it was restored, which removed ${removedCount} of the archived records`,
        ]),
  ].map((text) => `Topic ${name} ${text}`);
}

function describeDeletions(topic: string, restored: readonly RestoredPartition[]): string | false {
  const keys = restored.reduce((sum, one) => sum + one.deletedKeys, 0);
  const records = restored.reduce((sum, one) => sum + one.deletedRecords, 0);
  return (
    keys > 0 &&
    `Topic ${topic} lacks ${countRecords(records)} of ${plural(keys, "key")} that the archive deletes after the restored time. Only a restore with --undo-deletions has them`
  );
}

function describeUnchecked(topic: string, restored: readonly RestoredPartition[]): string | false {
  const unchecked = restored.filter(({ check }) => check === undefined);
  const partitions = unchecked.flatMap(({ name }) => parsePartitionName(name)?.partition ?? []);
  const which = partitions.length === 0 ? "" : `${printPartitions(partitions)} of `;
  return (
    unchecked.length > 0 &&
    `Only the last offset of ${which}topic ${topic} was checked. To compare the records of a topic that was already restored, run the command again with the consume permission`
  );
}

function describeTime(
  topic: string,
  restored: readonly RestoredPartition[],
  untilUs: number,
): string | false {
  const latestOf = (timeOf: (one: RestoredPartition) => number) =>
    Math.max(...restored.map(timeOf));
  const newestUs = latestOf(({ newestTimeUs }) => newestTimeUs);
  const stateUs = latestOf(({ stateTimeUs }) => stateTimeUs);
  const lines = [];
  if (untilUs < stateUs) {
    lines.push(
      `Topic ${topic} has its settings and consumer groups as of ${printTime(stateUs)}: the archive has no earlier ones`,
    );
  }
  const ended = restored.filter(({ isAtEnd }) => isAtEnd);
  const partitions = ended.flatMap(({ name }) => parsePartitionName(name)?.partition ?? []);
  if (untilUs > newestUs && restored.every(({ newerOffsets }) => newerOffsets === undefined)) {
    lines.push(
      `Topic ${topic} was restored to its last backup, at ${printTime(newestUs)}: the archive has no later changes`,
    );
  } else if (ended.length > 0) {
    const which = partitions.length === 0 ? "" : ` in ${printPartitions(partitions)}`;
    lines.push(
      `Topic ${topic} has all records of its last backup${which}: the archive has no later ones, and does not show whether more had been appended by that time`,
    );
  }
  return lines.length > 0 && lines.join("\n");
}

/** Warns if a transaction may be split between the topics and partitions that one command has restored. */
export function describeSplit(restored: readonly RestoredPartition[]): string | undefined {
  const split = findSplit(restored);
  if (split === undefined) return undefined;
  const listOf = (names: readonly string[]) => printNames(names.map((name) => ({ name })));
  return `Transactions may have been restored only in part. The last ones in ${listOf(split.having)} may lack their records, offsets or settlements in ${listOf(split.lacking)}. Check the applications that use them: see docs/operations/restore.md`;
}

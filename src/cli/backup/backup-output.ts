/* What `proglog backup` and `proglog restore` print. JSON has a line for each partition. */

import type { ArchivedTopic } from "../../archive/format/partition-archive.ts";
import {
  membersOf,
  missingPartitions,
  printPartitions,
  type WholeTopic,
} from "../../archive/format/partitioned-topics.ts";
import type { RestoredPartition } from "../../archive/restore.ts";
import type { AlignedPartition } from "../../archive/restore-partitions.ts";
import type { RecordCheck } from "../../archive/restoring/restore-check.ts";
import type { BackedUpPartition } from "../../archive/upload.ts";
import { ownIdOf } from "../../base/generations.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import type { CommandContext } from "../context.ts";
import { type Cell, countRecords, printSizeRoughly, table } from "../results.ts";
import { printTime } from "../time.ts";

/** As the API writes JSON: numbers of 64 bits are texts. */
function toJson(fields: Readonly<Record<string, string | number | undefined>>): string {
  const texts = Object.entries(fields).map(([name, value]) => [name, `${value}`]);
  return JSON.stringify(Object.fromEntries(texts));
}

/** The JSON fields for the name of a topic or a partition. */
function nameFields(name: string) {
  return parsePartitionName(name) ?? { topic: name };
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}

function printShare(count: number, partitionCount: number): string {
  return `${count === partitionCount ? "" : `${count} of `}${partitionCount}`;
}

/** @param saved the topic, or those of its partitions that were saved */
export function printSaved(
  topic: string,
  saved: readonly BackedUpPartition[],
  context: CommandContext,
): void {
  const [first] = saved;
  if (first === undefined) return;
  const lines = saved.map(
    ({ name, clusterId, topicId, startOffset, nextOffset, uploadedBytes, transactions }) => {
      const heldRecords = transactions?.heldCount ?? 0;
      return toJson({
        ...nameFields(name),
        clusterId,
        topicId,
        startOffset,
        nextOffset,
        uploadedBytes,
        ...(heldRecords > 0 && { heldRecords }),
      });
    },
  );
  const extent =
    first.name === topic || first.partitionCount === undefined
      ? `offsets ${first.startOffset} to ${first.nextOffset}`
      : `${printShare(saved.length, first.partitionCount)} partitions`;
  const copied = printSizeRoughly(sum(saved.map(({ uploadedBytes }) => uploadedBytes)));
  context.print(lines.join("\n"), `${topic}  ${extent}  ${copied} copied\n`);
}

/** @param partitionCount undefined: `restored` is one topic that is not partitioned */
export function printRestored(
  topic: string,
  restored: readonly RestoredPartition[],
  partitionCount: number | undefined,
  context: CommandContext,
): void {
  const lines = restored.map((one) => {
    const { name, startOffset, nextOffset, restoredRecords, restoredBytes, check, lost } = one;
    const lostOffsets = lost.map(({ first, end }) => `${first}-${end - 1}`).join(",");
    return toJson({
      ...nameFields(name),
      startOffset,
      nextOffset,
      restoredRecords,
      restoredBytes,
      ...(one.deletedKeys > 0 && { deletedKeys: one.deletedKeys }),
      verified: check === undefined ? "offsets" : "records",
      ...(check && { verifiedRecords: check.count, checksum: printChecksum(check) }),
      ...(check && { removedRecords: check.removedCount }),
      ...(lostOffsets !== "" && { lostOffsets }),
    });
  });
  const rows = restored.map(({ name, startOffset, nextOffset, restoredRecords, check }) => {
    const verified =
      check === undefined
        ? "not verified"
        : `${check.count} verified  checksum ${printChecksum(check)}`;
    const row = `${name}  offsets ${startOffset} to ${nextOffset}  ${countRecords(restoredRecords)} restored  ${verified}\n`;
    return partitionCount === undefined ? row : `  ${row}`;
  });
  if (partitionCount !== undefined) {
    const records = countRecords(sum(restored.map(({ restoredRecords }) => restoredRecords)));
    rows.unshift(
      `${topic}  ${printShare(restored.length, partitionCount)} partitions  ${records} restored\n`,
    );
  }
  context.print(lines.join("\n"), rows.join(""));
}

function printChecksum({ checksum }: RecordCheck): string {
  return checksum.toString(16).padStart(8, "0");
}

/** How the restored partitions differ from the archived ones, and from each other. */
export function describePartitions(
  topic: string,
  partitions: readonly AlignedPartition[],
): string[] {
  const restored = partitions.filter(({ wasRestored }) => !wasRestored);
  const archived = restored.filter(({ isMissing }) => !isMissing);
  const lines: string[] = [];
  const add = (found: readonly AlignedPartition[], describe: (which: string) => string) => {
    if (found.length === 0) return;
    lines.push(
      `Topic ${topic}: ${describe(printPartitions(found.map(({ partition }) => partition)))}`,
    );
  };
  add(
    partitions.filter(({ isMissing }) => isMissing),
    (which) => `the archive lacks ${which}, whose records are lost and whose offsets begin at 0`,
  );
  add(
    archived.filter(({ hadOtherSettings }) => hadOtherSettings),
    (which) =>
      `${which} had been saved with other settings. All partitions now have those that were saved last`,
  );
  for (const group of new Set(archived.flatMap(({ addedGroups }) => addedGroups))) {
    add(
      archived.filter(({ addedGroups }) => addedGroups.includes(group)),
      (which) =>
        `consumer group ${group} is not in the backup of ${which}, so it begins at the first record there`,
    );
  }
  for (const group of new Set(restored.flatMap(({ omittedGroups }) => omittedGroups))) {
    add(
      restored.filter(({ omittedGroups }) => omittedGroups.includes(group)),
      (which) =>
        `consumer group ${group} is missing in ${which}, because the topic has too many consumer groups. Delete that group`,
    );
  }
  const earlier = archived.filter(({ isEarlier }) => isEarlier);
  add(earlier, (which) => {
    const oldest = printTime(Math.min(...earlier.map(({ stateTimeUs }) => stateTimeUs)));
    return `the records of ${which} end at an earlier snapshot, from ${oldest} or later, because the archive lacks what followed`;
  });
  const times = archived.map(({ newestTimeUs }) => newestTimeUs);
  if (times.length > 1) {
    lines.push(
      `Topic ${topic}: its partitions were last saved between ${printTime(Math.min(...times))} and ${printTime(Math.max(...times))}`,
    );
  }
  return lines;
}

/** `restore --list`. A partitioned topic shows the time of the partition that was saved first. */
export function printArchive(topics: readonly WholeTopic[], context: CommandContext): void {
  const hasPartitions = topics.some(({ partitions }) => partitions !== undefined);
  const head = [
    "TOPIC",
    "FIRST",
    "NEXT",
    "SAVED",
    "CLUSTER",
    "ID",
    ...(hasPartitions ? ["PARTITIONS"] : []),
  ];
  const hasDamage = topics.some(isDamaged);
  const rows = topics.map((topic) => {
    const row = rowOf(topic).slice(0, head.length);
    return hasDamage ? [...row, isDamaged(topic) ? "yes" : "no"] : row;
  });
  if (hasDamage) head.push("DAMAGED");
  context.print(topics.flatMap(linesOf).join("\n"), table(head, rows));
  for (const topic of topics) {
    for (const { name, topicId, damage } of membersOf(topic)) {
      if (damage !== undefined)
        context.say(`Topic ${name} with ID ${topicId} is damaged. ${damage}`);
    }
    const missing = missingPartitions(topic);
    if (missing.length === 0) continue;
    context.say(
      `Topic ${topic.name} with ID ${topic.topicId} in cluster ${topic.clusterId} lacks ${printPartitions(missing)}`,
    );
  }
}

function isDamaged(topic: WholeTopic): boolean {
  return membersOf(topic).some(({ damage }) => damage !== undefined);
}

function rowOf({
  name,
  topicId,
  clusterId,
  state,
  partitions,
  partitionCount,
}: WholeTopic): Cell[] {
  if (partitions === undefined) {
    const saved = state === undefined ? "unfinished" : printTime(state.timeUs);
    return [name, state?.startOffset, state?.nextOffset, saved, clusterId, topicId, 1];
  }
  const times = partitions.flatMap((partition) => partition?.state?.timeUs ?? []);
  const saved = times.length === partitionCount ? printTime(Math.min(...times)) : "unfinished";
  const share = partitionCount === undefined ? undefined : printShare(times.length, partitionCount);
  return [name, undefined, undefined, saved, clusterId, topicId, share];
}

function linesOf(whole: WholeTopic): string[] {
  const { name: topic, clusterId, topicId, partitions, partitionCount = 0 } = whole;
  if (partitions === undefined) return [toJson({ topic, clusterId, topicId, ...placeOf(whole) })];
  if (partitions.length === 0) return [toJson({ topic, clusterId, topicId })];
  return partitions.map((archived, partition) => {
    const ids = { clusterId, topicId: ownIdOf(topicId, whole.generations, partition) };
    return toJson({ topic, partition, partitionCount, ...ids, ...placeOf(archived) });
  });
}

function placeOf(archived: ArchivedTopic | undefined) {
  const damage = archived?.damage === undefined ? {} : { damage: archived.damage };
  if (archived?.state === undefined) return damage;
  const { startOffset, nextOffset, timeUs } = archived.state;
  return { startOffset, nextOffset, timeUs, ...damage };
}

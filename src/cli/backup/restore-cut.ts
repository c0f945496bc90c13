/* The consistent cut of `proglog restore` (ADR 63): which one it uses, and what it says about it. */
import { type ArchivedCut, cutHeads } from "../../archive/cuts/archived-cuts.ts";
import {
  CutChoice,
  type CutQuery,
  findUncovered,
  hasTransactions,
  isTransactional,
} from "../../archive/cuts/cut-choice.ts";
import { findInexact } from "../../archive/cuts/cut-plan.ts";
import type { ArchivedTopic } from "../../archive/format/partition-archive.ts";
import { membersOf, type WholeTopic } from "../../archive/format/partitioned-topics.ts";
import type { RestoredPartition } from "../../archive/restore.ts";
import type { RestoreSource } from "../../archive/restoring/restore-source.ts";
import { findSplit } from "../../archive/restoring/transaction-cuts.ts";
import { CommandError, EXIT } from "../../base/command-errors.ts";
import { hasReason } from "../../base/errors.ts";
import { printNames } from "../../base/text.ts";
import type { CommandContext } from "../context.ts";
import { printTime } from "../time.ts";
import { type ClusterRequest, findTarget, isDeleted, renamed } from "./restore-choice.ts";
import { describeSplit } from "./restore-report.ts";

/** One backup can leave several inexact cuts. If records have expired, all earlier cuts are inexact too. */
const TRIED_CUTS_MAX = 20;

/** An archived topic, and those of its partitions that a command restores. */
export interface WantedTopic {
  readonly topic: WholeTopic;
  readonly partitions: readonly ArchivedTopic[];
}

export interface RestoreCut {
  readonly cut: ArchivedCut;
  /** The IDs of the topics that are restored to it. The others have no transactions. */
  readonly topicIds: ReadonlySet<number>;
  /** The partitions with transactions that were unavailable for it, whether the command restores them or not. */
  readonly unavailable: readonly ArchivedTopic[];
  readonly partitions: readonly ArchivedTopic[];
}

/**
 * @param archived all topics of the archive
 * @param lastId see `CutQuery`
 * @returns undefined if the topics need no cut, or the archive has none for them
 */
export async function chooseCut(
  wanted: readonly WantedTopic[],
  archived: readonly WholeTopic[],
  lastId: number | undefined,
  request: ClusterRequest,
  context: CommandContext,
): Promise<RestoreCut | undefined> {
  const { store, clusterId, given, skipped, untilUs } = request;
  const transactional = wanted.filter((one) => one.partitions.some(hasTransactions));
  if (transactional.length === 0) return undefined;
  // A deleted topic that is restored alone gets all records of its last upload.
  const [only] = wanted.length === 1 && given.length > 0 && untilUs === undefined ? wanted : [];
  if (only !== undefined && (await isDeleted(only.topic, request))) return undefined;
  const partitions = wanted.flatMap((one) => one.partitions);
  const choice = new CutChoice(store, clusterId);
  const begun = await findBegun(transactional, request);
  const cut =
    begun === undefined
      ? await findExact(choice, { partitions, untilUs, lastId, skipped }, request, context)
      : await choice.load(begun.cutNumber ?? 0);
  if (choice.damage !== undefined)
    context.say(`A consistent cut cannot be used. ${choice.damage.message}`);
  if (
    begun?.cutNumber !== undefined &&
    (cut === undefined || findUncovered(cut, partitions).length > 0)
  ) {
    const message = `Cannot continue the restore: an earlier run has used the consistent cut ${begun.cutNumber}, which ${cut === undefined ? "the archive no longer has" : "lacks some of these topics"}. Delete the restored topics and start over if no client has appended to them, or restore only the remaining ones`;
    throw new CommandError(message, { exitCode: EXIT.refused });
  }
  if (cut === undefined) return undefined;
  const topics = wanted.filter((one) =>
    one.partitions.some((partition) => isTransactional(cut, partition)),
  );
  context.say(
    `Restoring ${printNames(topics.map(({ topic }) => topic))} to the consistent cut ${cut.number} of ${printTime(cut.stored.timeUs)}`,
  );
  const { passed } = choice;
  if (passed !== undefined && passed.cut.number > cut.number) {
    context.say(
      `The later cut ${passed.cut.number} of ${printTime(passed.cut.stored.timeUs)} lacks ${printNames(passed.lacking)}. To use it for the other partitions, start over and leave these out with --except`,
    );
  }
  const unavailable = await findUnavailable(cut, archived, request);
  const topicIds = new Set(topics.map(({ topic }) => topic.topicId));
  return { cut, partitions, topicIds, unavailable };
}

/** A cut does not even list a partition of which no replica has responded. */
async function findUnavailable(
  cut: ArchivedCut,
  archived: readonly WholeTopic[],
  { choice }: ClusterRequest,
): Promise<ArchivedTopic[]> {
  const unavailable: ArchivedTopic[] = [];
  for (const topic of archived) {
    const own = membersOf(topic).filter(
      (one) => isTransactional(cut, one) && cut.endOffsetOf(one.topicId) === undefined,
    );
    if (own.length > 0 && !(await choice.isDeleted(topic))) unavailable.push(...own);
  }
  return unavailable;
}

/** Passes over inexact cuts, such as that of an interrupted backup. If none is exact, the restore refuses the latest one. */
async function findExact(
  choice: CutChoice,
  query: CutQuery,
  request: ClusterRequest,
  context: CommandContext,
): Promise<ArchivedCut | undefined> {
  const { store, mayBeInexact } = request;
  const latest = await choice.findLatest(query);
  let cut = mayBeInexact ? undefined : latest;
  let firstFlaw: string | undefined;
  for (let count = 0; cut !== undefined && count < TRIED_CUTS_MAX; count += 1) {
    const flaw = await findInexact(store, cut, query.partitions, request).catch((error) => {
      // The restore of that topic reports the damage, with its remedies.
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    });
    if (flaw === undefined) {
      if (firstFlaw !== undefined) context.say(`${firstFlaw}. An earlier cut is used instead`);
      return cut;
    }
    firstFlaw ??= flaw;
    cut = await choice.findLatest({ ...query, untilUs: cut.stored.timeUs - 1 });
  }
  return latest;
}

/** The source that an earlier run of this restore has recorded in the target. The rest must come from the same cut. */
async function findBegun(
  wanted: readonly WantedTopic[],
  request: ClusterRequest,
): Promise<RestoreSource | undefined> {
  for (const { topic, partitions } of wanted) {
    const whole = (await findTarget(topic.name, request))?.source;
    if (whole?.topicId !== topic.topicId || whole.untilUs !== request.untilUs) continue;
    for (const { name } of partitions) {
      const source = (await request.target.find(renamed(name, request.name)))?.source;
      if (source?.clusterId === request.clusterId) return source;
    }
  }
  return undefined;
}

/**
 * Whether a transaction may be split between the partitions that the command has restored. Those that the caller has left
 * out do not count, and an archive without cuts promises nothing.
 */
export async function isSplitUnexpectedly(
  chosen: RestoreCut | undefined,
  restored: readonly RestoredPartition[],
  { store, clusterId }: ClusterRequest,
): Promise<boolean> {
  if (chosen !== undefined) {
    const ids = new Set(restored.map(({ archivedId }) => archivedId));
    const { cut, partitions } = chosen;
    // The cut has exactly the other partitions with transactions, or their restore has failed.
    return partitions.some(({ topicId }) => ids.has(topicId) && cut.wasDeleted(topicId));
  }
  const { having = [], lacking = [] } = findSplit(restored) ?? {};
  if (new Set([...having, ...lacking]).size < 2) return false;
  return (await cutHeads(store, clusterId).sequences()).length > 0;
}

/** Says which records the cut has left out, and where a transaction may be split. */
export function describeTransactions(
  chosen: RestoreCut | undefined,
  restored: readonly RestoredPartition[],
): string[] {
  if (chosen === undefined) return [describeSplit(restored)].filter((line) => line !== undefined);
  const { cut, partitions, unavailable } = chosen;
  const lines: string[] = [];
  const newer = restored.flatMap(({ name, newerOffsets }) =>
    newerOffsets
      ? { name: `${name} (offsets ${newerOffsets.first} to ${newerOffsets.end - 1})` }
      : [],
  );
  if (newer.length > 0) {
    lines.push(
      `The archive has newer records of ${printNames(newer)}. To get them, restore these topics under other names or to another cluster with --ignore-cuts, which may split transactions`,
    );
  }
  const exact = new Set(
    restored.filter((one) => one.cut.completeUs > 0).map(({ archivedId }) => archivedId),
  );
  const doubtful = new Map<number, { readonly name: string }>();
  for (const member of cut.members)
    if (member.lastUseUs > 0 && !exact.has(member.id)) doubtful.set(member.id, member);
  for (const partition of [...partitions, ...unavailable]) {
    const { topicId } = partition;
    if (
      cut.endOffsetOf(topicId) === undefined ||
      (hasTransactions(partition) && !exact.has(topicId))
    )
      doubtful.set(topicId, partition);
  }
  const names = [
    ...doubtful.values(),
    ...(cut.stored.hasHidden ? [{ name: "topics that the backup could not read" }] : []),
  ];
  if (names.length > 0) {
    lines.push(
      `Transactions may have been restored only in part, if they also used ${printNames(names)}, which this command has not restored to the cut. Check the applications that use them: see docs/operations/restore.md`,
    );
  }
  return lines;
}

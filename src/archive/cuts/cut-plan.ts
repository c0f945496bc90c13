/* Plans the restore of one partition to a consistent cut. */
import { assert, hasReason, ProglogError } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { printTime } from "../../base/units.ts";
import type { ArchivedState } from "../format/heads.ts";
import { type ArchivedTopic, PartitionArchive } from "../format/partition-archive.ts";
import { CONCURRENT_PARTITIONS_MAX } from "../format/partitioned-topics.ts";
import type { TransferOptions } from "../restoring/record-transfer.ts";
import { type RestorePlan, RestorePlanner } from "../restoring/restore-plan.ts";
import { withCutNumber } from "../restoring/restore-source.ts";
import { AT_CUT, NOTHING_RESTORED } from "../restoring/transaction-cuts.ts";
import type { ArchiveStore } from "../stores/store.ts";
import type { ArchivedCut } from "./archived-cuts.ts";
import { isTransactional } from "./cut-choice.ts";

interface PlanOptions {
  readonly untilUs?: number | undefined;
  readonly mayBeInexact?: boolean | undefined;
}

/**
 * @param planOwn plans the partition as if there were no cut
 * @throws ARCHIVE_INEXACT, ARCHIVE_DAMAGED, and what the store throws
 */
export async function planAtCut(
  planner: RestorePlanner,
  cut: ArchivedCut,
  options: PlanOptions,
  planOwn: () => Promise<RestorePlan>,
): Promise<RestorePlan> {
  const { name: topic } = planner.topic;
  const earlierTime = printTime(cut.stored.timeUs - 1);
  const refusal = (reason: "ARCHIVE_DAMAGED" | "ARCHIVE_INEXACT", why: string) => {
    const message = `Cannot restore topic "${topic}" to the consistent cut ${cut.number}: ${why}`;
    return new ProglogError(reason, message, { metadata: { topic, beforeCutTime: earlierTime } });
  };
  const plan = await choosePlan(planner, cut, options, planOwn).catch(async (error) => {
    if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    if (!options.mayBeInexact) throw refusal("ARCHIVE_DAMAGED", error.message);
    return { ...(await planOwn()), cut: NOTHING_RESTORED };
  });
  if (plan.flaw !== undefined && !options.mayBeInexact) throw refusal("ARCHIVE_INEXACT", plan.flaw);
  return { ...plan, source: withCutNumber(plan.source, cut.number) };
}

/**
 * A trim or compaction may have removed records of a cut before they were saved.
 * @returns why one of the partitions cannot be restored to the cut exactly
 * @throws ARCHIVE_DAMAGED, and what the store throws
 */
export async function findInexact(
  store: ArchiveStore,
  cut: ArchivedCut,
  partitions: readonly ArchivedTopic[],
  { untilUs, undoesDeletions }: Pick<TransferOptions, "untilUs" | "undoesDeletions"> = {},
): Promise<string | undefined> {
  let why: string | undefined;
  await forEachOf(partitions, CONCURRENT_PARTITIONS_MAX, async (partition) => {
    if (why !== undefined || !isTransactional(cut, partition)) return;
    const archive = await PartitionArchive.openToRestore(
      store,
      partition.clusterId,
      partition.topicId,
    );
    const planner = RestorePlanner.of(archive, { undoesDeletions, layout: partition });
    try {
      if (planner !== undefined)
        await planAtCut(planner, cut, { untilUs }, () => planner.plan(untilUs));
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_INEXACT")) throw error;
      why ??= error.message;
    }
  });
  return why;
}

async function choosePlan(
  planner: RestorePlanner,
  cut: ArchivedCut,
  { untilUs, mayBeInexact = false }: PlanOptions,
  planOwn: () => Promise<RestorePlan>,
): Promise<RestorePlan> {
  const [topicId, newest] = [cut.idOf(planner.topic), planner.topic.state];
  const { lastUseUs = 0, isQuiet = true } = cut.member(topicId) ?? {};
  const endOffset = cut.endOffsetOf(topicId);
  if (lastUseUs === 0 && newest?.transactions === undefined) {
    const own = await planOwn();
    if (endOffset === undefined || own.endOffset >= endOffset) return own;
    const note = `ends before the cut, without the records at offsets ${own.endOffset} to ${endOffset - 1}. They belong to no transaction`;
    return { ...own, notes: [...own.notes, note] };
  }
  assert(endOffset !== undefined, "A restore uses a cut that lacks one of its partitions");
  const saved = lastUseUs === 0 ? undefined : await cut.loadState(topicId);
  const planWith = (state: ArchivedState, end: number) =>
    planner.planTo({ state, endOffset: end, omitted: saved?.omitted }, untilUs, mayBeInexact);
  if (saved !== undefined && !isQuiet) return await planWith(saved.state, endOffset);

  // Later backups have the same transactions as the cut, until the next one uses the partition.
  const savedUs = saved?.state.timeUs ?? 0;
  const isSame = (state: ArchivedState) =>
    state.timeUs >= savedUs && (state.transactions?.lastUseUs ?? 0) === lastUseUs;
  const isEarly = (state: ArchivedState) => state.timeUs < savedUs || isSame(state);
  const isByThen = ({ timeUs }: ArchivedState) => timeUs <= (untilUs ?? timeUs);
  const { before, after } = await planner.findBackups((state) => isEarly(state) && isByThen(state));
  const bound = after ?? before;
  if (bound !== undefined && isSame(bound)) {
    const own = await planOwn();
    const isWithin = endOffset <= own.endOffset && own.endOffset <= bound.nextOffset;
    if (own.flaw === undefined && isWithin && isSame(own.state)) return { ...own, cut: AT_CUT };
  }
  if (before !== undefined && isSame(before))
    return await planWith(before, Math.max(endOffset, before.nextOffset));
  if (saved !== undefined) return await planWith(saved.state, endOffset);

  // Even the first backup is later than the cut, so its groups may have settled records for later transactions.
  assert(bound !== undefined, "A partition is restored without a backup");
  // A trim after the requested time may have moved that backup's first offset.
  const startOffset = isByThen(bound) ? bound.startOffset : planner.startOffsetMin(untilUs);
  if (endOffset === 0 || !bound.transactions?.hasConsumers)
    return await planWith({ ...bound, startOffset }, endOffset);
  const early = await cut.loadState(topicId);
  if (early !== undefined) return await planWith({ ...early.state, startOffset }, endOffset);
  const plan = await planWith({ ...bound, startOffset }, endOffset);
  const flaw =
    "its consumer groups were first saved after later transactions, so they may skip records whose outputs the cut lacks";
  return {
    ...plan,
    flaw: plan.flaw === undefined ? flaw : `${plan.flaw}, and ${flaw}`,
    cut: NOTHING_RESTORED,
  };
}

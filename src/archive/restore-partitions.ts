/*
 * The restore of a partitioned topic:
 *
 * 1. Every partition is planned. If one is missing or inexact, nothing is created.
 * 2. One command creates all partitions, unavailable.
 * 3. Each partition gets its records, which are then compared with the archive.
 * 4. Only then does each get its state (`restoring/shared-state.ts`), which makes it available.
 */

import { ProglogError } from "../base/errors.ts";
import { forEachOf } from "../base/for-each.ts";
import { hasSplit, ownIdOf } from "../base/generations.ts";
import { partitionName } from "../base/partitions.ts";
import { printTime } from "../base/units.ts";
import { partitionSourcePrefix } from "../topics/state/restore-point.ts";
import { planAtCut } from "./cuts/cut-plan.ts";
import type { ArchivedState } from "./format/heads.ts";
import { PartitionArchive } from "./format/partition-archive.ts";
import {
  CONCURRENT_PARTITIONS_MAX,
  missingPartitions,
  printPartitions,
  type WholeTopic,
} from "./format/partitioned-topics.ts";
import {
  forAnotherName,
  type RestoredPartition,
  type RestoreOptions,
  type RestoreSteps,
  underSameName,
} from "./restore.ts";
import { SliceMeter } from "./restoring/progress.ts";
import { RecordTransfer } from "./restoring/record-transfer.ts";
import { headDamageOf, type RestorePlan, RestorePlanner } from "./restoring/restore-plan.ts";
import { partitionedSourceOf } from "./restoring/restore-source.ts";
import { type AlignedState, SharedState, withPartitionCount } from "./restoring/shared-state.ts";
import { SplitFamily } from "./restoring/split-family.ts";
import { withLineageOf, withSplits } from "./restoring/split-plans.ts";
import { AT_CUT, NOTHING_RESTORED } from "./restoring/transaction-cuts.ts";
import type { ArchiveStore } from "./stores/store.ts";

/** Where a partitioned topic is restored to. */
export interface PartitionedTarget {
  /**
   * Creates the topic, unless a restore with the same source has. It may be repeated.
   * @returns the target of each partition
   */
  begin(
    name: string,
    state: ArchivedState,
    source: string,
  ): Promise<(partition: number) => RestoreSteps>;
}

interface PartitionOptions extends RestoreOptions {
  /** Restores only these partitions, which must be below the count. The others stay unavailable. */
  readonly only?: readonly number[] | undefined;
  /** Partitions without a complete backup become empty ones, unless a parent has one from before their split. */
  readonly allowsMissing?: boolean;
}

export interface AlignedPartition extends RestoredPartition, Omit<AlignedState, "state"> {
  readonly partition: number;
  /** The archive has no complete backup of it, so it is empty. */
  readonly isMissing: boolean;
  /** It is restored to its snapshot at `stateTimeUs`, in the backup that ended at the requested time. */
  readonly isEarlier: boolean;
}

interface FoundPartition {
  readonly partition: number;
  readonly archive: PartitionArchive;
  /** Undefined unless the topic has split. */
  readonly family: SplitFamily | undefined;
  /** The partition has no complete backup, so `archive` and `planner` are those of an ancestor. */
  readonly isInherited: boolean;
  /** Both are undefined for a missing partition. */
  readonly planner: RestorePlanner | undefined;
  readonly plan: RestorePlan | undefined;
}

/**
 * As `restoreTopic`, for a partitioned topic.
 * @throws ARCHIVE_INCOMPLETE, which names the missing partitions, before the target is changed
 */
export async function restorePartitions(
  store: ArchiveStore,
  topic: WholeTopic,
  target: PartitionedTarget,
  options: PartitionOptions = {},
): Promise<AlignedPartition[]> {
  const { name = topic.name, untilUs } = options;
  const found = await planPartitions(store, topic, options);
  const states = found.flatMap(({ plan }) => plan?.state ?? []);
  const withCount = (state: ArchivedState) =>
    topic.generations ? withPartitionCount(topic, state, topic.partitionCount ?? 1) : state;
  const shared = new SharedState(
    topic.name,
    (states.length > 0 ? states : [stateOf(store, topic)]).map(withCount),
  );
  const source = partitionedSourceOf(topic, untilUs);
  const sizeOf = ({ partition, plan }: FoundPartition) =>
    [partitionName(name, partition), new SliceMeter(plan?.slices ?? []).bytes] as const;
  await options.confirm?.(found.flatMap(({ archive, plan }) => (plan ? { archive, plan } : [])));
  options.progress?.expect(new Map(found.map(sizeOf)));
  const named = (state: ArchivedState) => (name === topic.name ? state : forAnotherName(state));
  const stepsOf = await target.begin(name, named(shared.empty), source);
  const restored: AlignedPartition[] = [];
  const endings: (() => Promise<void>)[] = [];
  const finishings: (() => Promise<void>)[] = [];
  await forEachOf(found, CONCURRENT_PARTITIONS_MAX, async (one) => {
    const { partition, archive, planner } = one;
    const own =
      one.plan ?? emptyPlan(withLineageOf(shared.empty, states[0] ?? topic.state, partition));
    const { state: aligned, ...changes } = shared.align(withCount(own.state));
    const state = named(aligned);
    const plan = { ...own, source: partitionSourcePrefix(source, partition) + own.source };
    const newestTimeUs = planner?.newestUs ?? state.timeUs;
    const steps =
      name === topic.name ? underSameName(stepsOf(partition), state) : stepsOf(partition);
    const planned = { archive, family: planner?.family, plan, newestTimeUs };
    const transfer = new RecordTransfer(
      { ...planned, name: partitionName(name, partition) },
      steps,
      options,
    );
    await transfer.send();
    const origin = {
      partition,
      isMissing: planner === undefined,
      isEarlier: own.isEarlier === true,
    };
    endings.push(() => transfer.end(state));
    finishings.push(async () => {
      restored.push({ ...(await transfer.finish()), ...changes, ...origin });
    });
  });
  for (const steps of [endings, finishings]) {
    await forEachOf(steps, CONCURRENT_PARTITIONS_MAX, (step) => step());
  }
  return restored.sort((left, right) => left.partition - right.partition);
}

async function planPartitions(
  store: ArchiveStore,
  topic: WholeTopic,
  {
    only,
    cut,
    untilUs,
    mayBeInexact = false,
    allowsMissing = false,
    undoesDeletions,
  }: PartitionOptions,
): Promise<FoundPartition[]> {
  const wanted = only ?? [...(topic.partitions?.keys() ?? [])];
  const opened: Omit<FoundPartition, "plan">[] = [];
  for (const partition of wanted) {
    const archive = await PartitionArchive.openToRestore(
      store,
      topic.clusterId,
      ownIdOf(topic.topicId, topic.generations, partition),
    );
    const own = RestorePlanner.of(archive, { undoesDeletions, layout: topic });
    const damage = own === undefined && !allowsMissing && (await headDamageOf(archive));
    if (damage) throw damage;
    const { generations = [], partitionCount = 1 } = topic;
    const family = hasSplit(generations)
      ? new SplitFamily(archive, generations, partition, partitionCount)
      : undefined;
    const planner = own ?? (await RestorePlanner.ofAncestor(family, { undoesDeletions }));
    const isInherited = planner !== own;
    opened.push({ partition, archive: planner?.archive ?? archive, family, isInherited, planner });
  }
  const refusalOf = (missing: typeof opened) => {
    const isInherited = missing.length > 0 && missing.every((one) => one.isInherited);
    const numbers = missing.map(({ partition }) => partition);
    return incomplete(store, topic, numbers, isInherited ? SPLIT_SINCE : "");
  };
  const missing = allowsMissing ? [] : opened.filter(isMissing);
  const needsBackup = (one: (typeof opened)[0]) => cut === undefined || one.planner === undefined;
  if (opened.length === 0 || missing.some(needsBackup)) throw refusalOf(missing);
  const planners = opened.flatMap(({ planner }) => planner ?? []);
  const last = planners.at(-1);
  const found: FoundPartition[] = [];
  const planOf = (planner: RestorePlanner) => {
    const planOwn = () => planner.planPartition(untilUs, last ?? planner, mayBeInexact);
    return cut ? planAtCut(planner, cut, { untilUs, mayBeInexact }, planOwn) : planOwn();
  };
  for (const one of opened)
    found.push({ ...one, plan: one.planner && (await planOf(one.planner)) });
  const lacking = missing.filter(({ partition }) => !isAtParentsCut(partition, found));
  if (lacking.length > 0) throw refusalOf(lacking);
  for (const { planner, plan } of mayBeInexact ? [] : found) {
    if (planner !== undefined && plan?.flaw !== undefined)
      throw await planner.refusal(plan.flaw, untilUs, planners);
  }
  return found.map((one) => ({ ...one, plan: fittedPlan(one) }));
}

const SPLIT_SINCE = ". It has their records only up to the last backup before the topic was split";

/** A child lacks no more than its parent if that has no backup from after the split either. */
function isMissing({ archive, planner }: Omit<FoundPartition, "plan">): boolean {
  return planner === undefined || planner.newestUs !== archive.head?.state?.timeUs;
}

/** Whether a child without a backup gets all that its ancestor gets, because both are restored to a cut from before their split. */
function isAtParentsCut(partition: number, found: readonly FoundPartition[]): boolean {
  const { archive, family, plan, planner } = found.find((one) => one.partition === partition) ?? {};
  const parent = found.find(
    (one) => !one.isInherited && one.archive.head?.topicId === archive?.head?.topicId,
  )?.plan;
  if (parent === undefined || plan?.cut !== AT_CUT || plan.flaw !== undefined) return false;
  const savedEnd = Math.min(plan.endOffset, planner?.topic.state?.nextOffset ?? 0);
  return family?.fits(parent.state) === true && savedEnd >= parent.endOffset;
}

function fittedPlan({ archive, family, isInherited, planner, plan }: FoundPartition) {
  if (plan === undefined || planner === undefined) return undefined;
  const fitted = withSplits(plan, family, archive.head);
  if (!isInherited) return fitted;
  const note = `has no backup of its own, and lacks everything after ${printTime(planner.newestUs)}, when its parent was last saved before the split`;
  return { ...fitted, notes: [...fitted.notes, note] };
}

/** Without any complete backup, even the settings of the topic are unknown. */
function stateOf(store: ArchiveStore, topic: WholeTopic): ArchivedState {
  if (topic.state === undefined) throw incomplete(store, topic, missingPartitions(topic));
  return topic.state;
}

function emptyPlan(state: ArchivedState): RestorePlan {
  const offsets = { savedStartOffset: 0, startOffset: 0, endOffset: 0 };
  return {
    source: "missing",
    slices: [],
    state,
    ...offsets,
    flaw: undefined,
    isAtEnd: true,
    notes: [],
    cut: NOTHING_RESTORED,
  };
}

function incomplete(
  store: ArchiveStore,
  { name: topic, partitionCount }: WholeTopic,
  missing: readonly number[],
  addition = "",
): ProglogError {
  const why =
    partitionCount === undefined
      ? "the archive does not record its number of partitions"
      : `the archive has no complete backup of ${printPartitions(missing)} (the topic has ${partitionCount})`;
  return new ProglogError(
    "ARCHIVE_INCOMPLETE",
    `Cannot restore topic "${topic}" from ${store.name}: ${why}${addition}`,
    {
      metadata: { topic, missingPartitions: missing.join(",") },
    },
  );
}

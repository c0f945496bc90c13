import { MalformedBytesError } from "../base/bytes.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import { PartitionState, UNKNOWN_KEYS } from "../topics/state/partition-state.ts";
import { hasArchivedName, SAME_NAME_SUFFIX } from "../topics/state/restore-point.ts";
import type { ArchivedCut } from "./cuts/archived-cuts.ts";
import { planAtCut } from "./cuts/cut-plan.ts";
import type { ArchivedState } from "./format/heads.ts";
import { type ArchivedTopic, PartitionArchive } from "./format/partition-archive.ts";
import {
  type PlannedRestore,
  RecordTransfer,
  type RestoredPartition,
  type RestoreSteps,
  type TransferOptions,
} from "./restoring/record-transfer.ts";
import { headDamageOf, RestorePlanner } from "./restoring/restore-plan.ts";
import { withPartitionCount } from "./restoring/shared-state.ts";
import type { RestoredLayout } from "./restoring/split-family.ts";
import { withSplits } from "./restoring/split-plans.ts";
import type { ArchiveStore } from "./stores/store.ts";

export type { RestoredPartition, RestoreSteps };

/** Where a topic with one partition is restored to. */
export interface RestoreTarget extends RestoreSteps {
  /** Makes the topic, unless there is one of that name. */
  begin(name: string, state: ArchivedState): Promise<void>;
}

export interface RestoreOptions extends TransferOptions {
  /** Of the new topic; default: the archived one. */
  readonly name?: string | undefined;
  /** Only the transactions of this cut, which `CutChoice` has found for the topic. */
  readonly cut?: ArchivedCut | undefined;
  /** Called with the plans of all partitions before the target is changed. It throws to cancel the restore. */
  readonly confirm?:
    | ((partitions: readonly Pick<PlannedRestore, "archive" | "plan">[]) => Promise<void>)
    | undefined;
}

/**
 * Restores an archived topic. Until all of it is there, the new topic cannot be used; a restore that was interrupted
 * goes on where it has ended.
 *
 * @throws ARCHIVE_INCOMPLETE when the first backup has not ended; ARCHIVE_INEXACT, before the target is changed;
 *   ARCHIVE_DAMAGED; RESTORE_MISMATCH; what store and target throw
 */
export async function restoreTopic(
  store: ArchiveStore,
  topic: Pick<ArchivedTopic, "clusterId" | "topicId" | "name"> &
    Pick<RestoredLayout, "generations">,
  target: RestoreTarget,
  options: RestoreOptions = {},
): Promise<RestoredPartition> {
  const { name = topic.name, untilUs, mayBeInexact = false } = options;
  const archive = await PartitionArchive.openToRestore(store, topic.clusterId, topic.topicId);
  const planner = RestorePlanner.of(archive, {
    ...options,
    layout: { generations: topic.generations },
  });
  if (planner === undefined) throw (await headDamageOf(archive)) ?? incomplete(store, topic.name);
  const planOwn = () => planner.plan(untilUs, mayBeInexact);
  const found = await (options.cut ? planAtCut(planner, options.cut, options, planOwn) : planOwn());
  const { family } = planner;
  const plan = withSplits(found, family, archive.head);
  const { flaw } = plan;
  const own = archive.head?.generations ? withPartitionCount(topic, plan.state, 1) : plan.state;
  const state = name === topic.name ? own : forAnotherName(own);
  if (flaw !== undefined && !mayBeInexact) throw await planner.refusal(flaw, untilUs);
  await options.confirm?.([{ archive, plan }]);
  options.progress?.expect(new Map([[name, 1]]));
  await target.begin(name, state);
  const planned = { name, archive, family, plan, newestTimeUs: planner.newestUs };
  const steps = name === topic.name ? underSameName(target, state) : target;
  const transfer = new RecordTransfer(planned, steps, options);
  await transfer.send();
  await transfer.end(state);
  return await transfer.finish();
}

/**
 * The steps of a restore that keeps the topic's name. They record this in the source, unless the archived topic may itself
 * be a copy under another name. A restore that an earlier version has begun continues with the source that it has.
 */
export function underSameName(steps: RestoreSteps, archived: ArchivedState): RestoreSteps {
  const point = decodeIfKnown(archived)?.restore;
  if (point !== undefined && !hasArchivedName(point)) return steps;
  let suffix: string | undefined;
  const check = steps.check?.bind(steps);
  return {
    async restore(source, block) {
      if (suffix !== undefined) return await steps.restore(source + suffix, block);
      try {
        const progress = await steps.restore(source + SAME_NAME_SUFFIX, block);
        suffix = SAME_NAME_SUFFIX;
        return progress;
      } catch (thrown) {
        if (!hasReason(thrown, "TOPIC_NOT_EMPTY")) throw thrown;
        suffix = "";
        return await steps.restore(source, block);
      }
    },
    ...(check && { check: (source, range) => check(source + (suffix ?? ""), range) }),
    end: (source, ...rest) => steps.end(source + (suffix ?? ""), ...rest),
    open: async () => steps.open?.(),
  };
}

/**
 * The state of a topic that is restored under another name. Kafka's producers count their records for each name, so no
 * batch that they send to it repeats an archived one, even if it has the same records.
 *
 * Compaction is turned off, because it would remove the history that the copy recovers. Erasure stays on: a copy must not
 * preserve the records of a deleted key.
 */
export function forAnotherName(archived: ArchivedState): ArchivedState {
  const state = decodeIfKnown(archived);
  if (state === undefined) return archived;
  state.forgetKafkaProducers();
  if (state.settings.compaction === 1) {
    const change = { changes: { compaction: 0 }, cleared: [] };
    state.apply({ kind: "settings", ...change, clockUs: 0 }, 0, 0, UNKNOWN_KEYS);
  }
  return { ...archived, bytes: state.encode() };
}

/** Undefined for a state of a newer version. A newer server may be able to read it, and an older one refuses it. */
export function decodeIfKnown({ bytes }: ArchivedState): PartitionState | undefined {
  try {
    return PartitionState.decode(bytes);
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}

function incomplete({ name }: ArchiveStore, topic: string): ProglogError {
  return new ProglogError(
    "ARCHIVE_INCOMPLETE",
    `Cannot restore topic "${topic}" from ${name}: its first backup is incomplete`,
    { metadata: { topic } },
  );
}

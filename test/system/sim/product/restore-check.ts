import type { Saved } from "./actor-context.ts";
import { findDifference } from "./compare.ts";
import { HOLD_US_MAX, withoutOmitted } from "./cuts/cut-check.ts";
import { describe, type Entry, type Layout, type TopicHistory } from "./history.ts";

/** What an operator has asked `proglog restore` for. */
export interface RestoreRequest {
  /** The topic in the archive; undefined: all topics. */
  readonly name: string | undefined;
  /** Infinite without `--until`. */
  readonly untilUs: number;
  readonly keepsRecords: boolean;
  /** What the archive was known to contain when the command began. */
  readonly saved: readonly Saved[];
  /** The time of the consistent cut that the command has named for this topic. */
  readonly cutUs?: number | undefined;
}

export interface RestoreVerdict {
  /** The topic that the restored one is a copy of, or is most like. */
  readonly source: TopicHistory | undefined;
  /** The restored topic has the history of the source below this offset. */
  readonly endOffset: number;
  /** That history, without the transactions that a consistent cut has omitted. */
  readonly entries?: readonly Entry[];
  /** How it differs from the state that was asked for. */
  readonly difference: string | undefined;
  /** It is a partition that ends at its own snapshot, before the requested time. The command must say so. */
  readonly isEarlier?: boolean;
  /** The restore has at least the state that the source had at this time. */
  readonly savedUs?: number;
}

/**
 * Compares a topic or a partition that has just been restored with the state of its source at the requested time.
 * @param topics all that have had the archived name
 * @param excluded those of which another partition of this topic is no copy. It gets those of which this one is none
 */
export function judgeRestore(
  restored: TopicHistory,
  records: readonly Entry[],
  request: RestoreRequest,
  topics: readonly TopicHistory[],
  excluded: Set<Layout>,
): RestoreVerdict {
  const { partitionCount, isByKey } = restored.whole;
  const verdicts = sourcesOf(request, topics)
    .filter((source) => source !== restored && source.partition === restored.partition)
    .filter(({ whole }) => whole.partitionCount === partitionCount && whole.isByKey === isByKey)
    .filter(({ whole }) => !excluded.has(whole))
    .map((source) => compare(restored, records, request, source));
  for (const { source, difference } of verdicts)
    if (source !== undefined && difference !== undefined) excluded.add(source.whole);
  const [first] = records;
  const isOrigin = ({ source }: RestoreVerdict) =>
    source?.entries.get(first?.offset ?? -1)?.content === first?.content;
  return (
    verdicts.find(({ difference, isEarlier }) => difference === undefined && !isEarlier) ??
    verdicts.find(({ difference }) => difference === undefined) ??
    verdicts.find(isOrigin) ??
    verdicts[0] ?? { source: undefined, endOffset: 0, difference: "there was no such topic" }
  );
}

/** Of several topics of one name, the restore takes that of the last backup by its time. Newest first. */
function sourcesOf(
  { name, untilUs, saved }: RestoreRequest,
  topics: readonly TopicHistory[],
): TopicHistory[] {
  const backups = saved.filter(({ topic, byUs, isOfAll }) => {
    return topics.includes(topic) && byUs <= untilUs && (isOfAll || name !== undefined);
  });
  const lastId = Math.max(0, ...backups.map(({ topic }) => topic.whole.id));
  // There may be backups that the model does not know of, since the continuous archive does not announce them.
  return topics
    .filter(({ whole, createdUs }) => whole.id >= lastId && (lastId === 0 || createdUs <= untilUs))
    .reverse();
}

function compare(
  restored: TopicHistory,
  records: readonly Entry[],
  { untilUs, keepsRecords, saved: all, cutUs }: RestoreRequest,
  source: TopicHistory,
): RestoreVerdict {
  const { firstOffset, nextOffset, groups } = restored.now;
  // A cut takes precedence over later backups.
  const heldUs = (cutUs ?? Number.POSITIVE_INFINITY) - HOLD_US_MAX;
  const saved = all.filter(({ topic, byUs }) => topic === source && byUs <= heldUs);
  const expected = withoutOmitted(source, records, heldUs);
  const lastUs = (backups: readonly Saved[]) => Math.max(0, ...backups.map(({ fromUs }) => fromUs));
  const savedByThen = saved.filter(({ byUs }) => byUs <= untilUs);
  // The restore has the start and the groups of the last backup by its time, or else of the first backup.
  const earliest = savedByThen.length > 0 ? source.before(lastUs(savedByThen)) : undefined;
  const then = source.before(untilUs + 1);
  const latest = savedByThen.length > 0 ? then : source.now;
  const late = source.between(0, source.now.nextOffset).find(({ timeUs }) => timeUs > untilUs);
  const lateCopy = source.copies.all.find((copy) => copy.timeUs > untilUs);
  const endThen = Math.min(...[late, lateCopy].map((one) => one?.offset ?? source.now.nextOffset));
  // At the very time of a backup, a restore may end before records that were in flight and have been compacted since.
  const isAtBackup =
    source.mayHaveGaps && saved.some(({ fromUs, byUs }) => fromUs === byUs && byUs === untilUs);
  const savedUs = isAtBackup ? untilUs : lastUs(saved);
  // A cut does not wait for the uploads of a partition without transactions.
  const isInCut = cutUs !== undefined && source.before(heldUs).hasTransactions;
  const savedEnd = source.before(isInCut ? heldUs : savedUs).nextOffset;
  const endOffset = Math.min(nextOffset, endThen);
  // A restore may end before aborted records, and at a transaction that was open at its time.
  const isOpenThen = then.nextOffset < then.logEndOffset && nextOffset === then.nextOffset;
  const isShort =
    !isOpenThen &&
    [source.entries, source.copies].some(
      (all) => all.between(nextOffset, Math.min(endThen, savedEnd)).length > 0,
    );
  const isEarlier =
    isShort &&
    cutUs === undefined &&
    restored.partition !== undefined &&
    Number.isFinite(untilUs) &&
    nextOffset >= (earliest?.nextOffset ?? 0);

  const findProblem = (): string | undefined => {
    const difference = findDifference(expected, records, {
      firstOffset,
      endOffset,
      isStored: true,
    });
    if (difference !== undefined) {
      return earliest
        ? `${difference}; a backup by that time had the offsets below ${earliest.nextOffset}`
        : difference;
    }
    if (isShort && !isEarlier) {
      return `it ends at offset ${nextOffset}, and the archive had the records below ${Math.min(endThen, savedEnd)}`;
    }
    if (nextOffset > source.now.nextOffset)
      return `it ends at offset ${nextOffset}, which the source never reached`;
    const firstMin = earliest?.firstOffset ?? 0;
    if (firstOffset < firstMin || firstOffset > then.firstOffset) {
      return `it begins at offset ${firstOffset}, expected ${firstMin} to ${then.firstOffset}`;
    }
    const erasedMin = {
      erasedTo: Math.min(earliest?.erasedTo ?? 0, nextOffset),
      markedTo: Math.min(earliest?.markedTo ?? 0, nextOffset),
      unmarkedTo: Math.min(earliest?.unmarkedTo ?? 0, nextOffset),
      postponed: earliest?.postponed ?? [],
    };
    const returned = records.find(
      (one) => expected.mustBeErased(one, erasedMin) && !expected.mustBeErased(one, restored.now),
    );
    if (returned !== undefined) return `it brings back the erased ${describe(returned)}`;
    const isCopy = restored.whole.name !== source.whole.name;
    if (
      restored.hasCompaction !== (source.hasCompaction && !isCopy) ||
      restored.showsAppendTime !== source.showsAppendTime ||
      restored.retentionMs !== (keepsRecords || isCopy ? 0 : source.retentionMs)
    ) {
      return "it has other settings";
    }
    for (const group of new Set([...groups.keys(), ...(earliest?.groups.keys() ?? [])])) {
      const min = Math.min(earliest?.groups.get(group) ?? 0, nextOffset);
      const max = Math.max(Math.min(latest.groups.get(group) ?? -1, nextOffset), firstOffset);
      const position = groups.get(group);
      if (position !== undefined && position >= min && position <= max) continue;
      return `group ${group} is at offset ${position}, expected ${min} to ${max}`;
    }
    return undefined;
  };
  const entries = expected.entries.between(0, endOffset);
  return {
    source,
    endOffset,
    entries,
    isEarlier,
    savedUs: lastUs(savedByThen),
    difference: findProblem(),
  };
}

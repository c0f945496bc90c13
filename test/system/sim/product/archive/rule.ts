/**
 * The rule for every restore: if it exits with 0, the result equals the source at the requested time, record for record.
 * The expected result comes from the histories of the topics and from the ledger of the archive.
 */
import { HOUR_MS } from "../../../../../src/base/units.ts";
import type { ActorContext } from "../actor-context.ts";
import { latestByKey } from "../compare.ts";
import { describe, type Entry, type Moment, type TopicHistory } from "../history.ts";
import type { Holdings } from "./holdings.ts";
import { endOffsetOf, firstOffsetOf } from "./objects.ts";
import type { RestoredLog } from "./spare.ts";

/** What a restore of one archive must give. */
export class Expectation {
  readonly holdings: Holdings;
  readonly #world: ActorContext;
  readonly #writtenEnds: ReadonlyMap<number, number>;

  /** @param holdings of a copy, which no longer changes */
  constructor(world: ActorContext, holdings: Holdings) {
    this.#world = world;
    this.holdings = holdings;
    this.#writtenEnds = holdings.writtenEnds();
  }

  /** Whether the archive has a complete backup of this topic or partition, or must have one. */
  isSaved(topic: TopicHistory): boolean {
    return this.#writtenEnds.has(topic.id) || this.holdings.assurancesOf(topic).length > 0;
  }

  /** The archive has the records below this offset, or must have them. */
  savedEnd(topic: TopicHistory): number {
    const assured = this.holdings.assurancesOf(topic).map(({ fromUs }) => topic.before(fromUs));
    return Math.max(this.#writtenEnds.get(topic.id) ?? 0, ...assured.map((one) => one.nextOffset));
  }

  /** The topics that a restore of everything must not omit. */
  requiredTopics(untilUs: number): TopicHistory[] {
    const listed = this.holdings.assurancesOfAll.filter(({ byUs }) => this.#isBy(byUs, untilUs));
    return this.#world.witness.topics.filter((topic) => {
      const isListed = listed.some(({ topics }) => topics.includes(topic));
      const isKnown =
        isListed || (this.#writtenEnds.has(topic.id) && this.#existed(topic, untilUs));
      const isAlive =
        topic.deletingUs > this.holdings.copiedUs ||
        (Number.isFinite(untilUs) && this.#isBy(untilUs, topic.deletingUs - 1));
      return isKnown && isAlive;
    });
  }

  /**
   * The topics of a name that a restore may take, newest first: none is older than a saved one that existed by then.
   * @param untilUs undefined: any of them
   */
  sourcesOf(name: string, untilUs: number | undefined): (readonly TopicHistory[])[] {
    const named = this.#world.witness.named(name).filter(({ isFirst }) => isFirst);
    if (untilUs === undefined) return named.map(({ siblings }) => siblings);
    const isSure = (one: TopicHistory) => this.isSaved(one) && this.#existed(one, untilUs);
    const last = named.findLastIndex(({ siblings }) => siblings.every(isSure));
    // With wrong clocks, the times of two topics of one name may overlap.
    const isOrdered = !Number.isFinite(untilUs) || !this.#world.cluster.hasHadWrongClock;
    return named
      .slice(isOrdered ? Math.max(0, last) : 0)
      .filter((one, at) => at === 0 || !isOrdered || one.createdUs - CREATION_US <= untilUs)
      .map(({ siblings }) => siblings)
      .reverse();
  }

  /**
   * Compares the offsets of a restore with those of its source.
   * @param told whether the command has said that the archive ends before the requested time, and that it has restored
   *   records with later times. After a clock was set back, the archive cannot show which of the two times was right
   */
  findWrongRange(
    source: TopicHistory,
    { firstOffset, nextOffset }: Pick<RestoredLog, "firstOffset" | "nextOffset">,
    untilUs: number,
    told: { readonly ofEnd: boolean; readonly ofLateRecords?: boolean },
  ): string | undefined {
    const endThen = endAt(source, untilUs);
    const [lacking, surplus] = [source.entries.get(nextOffset), source.entries.get(endThen)];
    const short = `it ends at offset ${nextOffset} instead of ${endThen}: it lacks ${lacking && describe(lacking)}`;
    const isStopped = this.#hidesStoppedTime(source, nextOffset, untilUs);
    const isShort = !isStopped && nextOffset < endAt(source, untilUs, this.savedEnd(source));
    if (isShort && !this.#hidesReset(source, nextOffset, untilUs))
      return `${short}, which the archive should have`;
    // If the next record has a later time, only records that are not archived show that its clock was ahead.
    const isSilent = Number.isFinite(untilUs) && !told.ofEnd && !isStopped;
    if (isSilent && lacking !== undefined && lacking.timeUs <= untilUs)
      return `${short}, and does not say so`;
    const mayBeLate = told.ofLateRecords === true && this.#world.cluster.hasHadWrongClock;
    if (nextOffset > this.#endMax(source, untilUs) && !mayBeLate)
      return `it ends at offset ${nextOffset} instead of ${endThen}: it has the later ${surplus && describe(surplus)}`;
    const firstMax = this.#stateAt(source, untilUs).firstOffset;
    return firstOffset > firstMax
      ? `it begins at offset ${firstOffset}, and the source began at offset ${firstMax}`
      : undefined;
  }

  /**
   * Whether the archive cannot show that the clock was ahead at this offset: the records with corrected times were removed
   * before a backup read them, and the times of the archived ones never fall.
   */
  #hidesReset(source: TopicHistory, offset: number, untilUs: number): boolean {
    const archived = this.#archivedFrom(source, offset);
    return (
      archived[0]?.offset === offset &&
      archived.every(({ timeUs }, at) => timeUs >= (archived[at - 1]?.timeUs ?? untilUs + 1))
    );
  }

  /**
   * Whether the records from this offset on were appended later than their times say, and the archive cannot show it: a clock
   * that is behind repeats the time of the previous record, and these records were removed before a backup read them.
   */
  #hidesStoppedTime(source: TopicHistory, offset: number, untilUs: number): boolean {
    return (
      this.#world.cluster.hasHadWrongClock &&
      Number.isFinite(untilUs) &&
      source.entries.get(offset)?.timeUs === source.entries.get(offset - 1)?.timeUs &&
      source.before(untilUs + 1).nextOffset <= offset &&
      this.#archivedFrom(source, offset).every(({ timeUs }) => timeUs > untilUs)
    );
  }

  #archivedFrom(source: TopicHistory, offset: number): Entry[] {
    const parts = this.holdings.objects.filter(
      ({ kind, topicId }) => kind === "part" && topicId === source.id,
    );
    const isArchived = (entry: Entry) =>
      parts.some((part) => firstOffsetOf(part) <= entry.offset && entry.offset < endOffsetOf(part));
    return source.between(offset, this.savedEnd(source)).filter(isArchived);
  }

  /** @param messages what the command has said about this topic */
  findDifference(
    source: TopicHistory,
    log: RestoredLog,
    untilUs: number,
    messages: string,
  ): string | undefined {
    const ofEnd = messages.includes("its last backup");
    const told = { ofEnd, ofLateRecords: messages.includes("are after the requested time") };
    return (
      findForeignRecord(source, log) ??
      this.findWrongRange(source, log, untilUs, told) ??
      findMissingRecord(source, log) ??
      this.#findWrongGroup(source, log, untilUs, messages)
    );
  }

  /** A restored consumer group may repeat records, but skips none that it had not finished by then. */
  #findWrongGroup(source: TopicHistory, log: RestoredLog, untilUs: number, messages: string) {
    // Only the last head of each hour is sure to be kept.
    const hourUs = Number.isFinite(untilUs) ? untilUs - (untilUs % (HOUR_MS * 1_000)) : untilUs;
    const kept = this.holdings
      .assurancesOf(source)
      .findLast(({ byUs }) => this.#isBy(byUs, hourUs));
    const hasLostHeads = this.holdings.damage.some(({ topicId }) => topicId === source.id);
    const isExcused = (kept === undefined || hasLostHeads) && messages.includes("groups as of");
    if (isExcused) return undefined;
    const finished = kept === undefined ? undefined : source.before(kept.fromUs).groups;
    const then = this.#stateAt(source, untilUs).groups;
    for (const group of new Set([...log.groups.keys(), ...(finished?.keys() ?? [])])) {
      const min = Math.min(finished?.get(group) ?? 0, log.nextOffset);
      const oldestOpen = then.get(group) ?? 0;
      // An erasure cancels that job, and the model does not know which of the later ones were finished.
      const job = source.entries.get(oldestOpen);
      const isCanceled = job !== undefined && source.mayBeErased(job, log.nextOffset);
      const max = isCanceled ? log.nextOffset : Math.max(oldestOpen, log.firstOffset);
      const position = log.groups.get(group);
      if (position === undefined || position < min || position > max)
        return `group ${group} is at offset ${position}, expected ${min} to ${max}`;
    }
    return undefined;
  }

  /** The latest state that fits the time. With wrong clocks, only the times of the records say which that is. */
  #stateAt(source: TopicHistory, untilUs: number): Moment {
    if (!this.#world.cluster.hasHadWrongClock) return source.before(untilUs + 1);
    const endOffset = this.#endMax(source, untilUs);
    return source.moments.findLast(({ nextOffset }) => nextOffset <= endOffset) ?? source.before(0);
  }

  /** A record that was appended by then may have a later time, if the clock was ahead. */
  #endMax(source: TopicHistory, untilUs: number): number {
    const appended = this.#world.cluster.hasHadWrongClock ? source.before(untilUs + 1) : undefined;
    return Math.max(endAt(source, untilUs), appended?.nextOffset ?? 0);
  }

  #existed(topic: TopicHistory, untilUs: number): boolean {
    // Restored records keep their times, which precede their new topic.
    const hasRecord = topic.siblings.some((one) => !one.isRestored && endAt(one, untilUs) > 0);
    return hasRecord || this.#isBy(topic.createdUs, untilUs);
  }

  /** Whether all servers would place the first time before the second. */
  #isBy(timeUs: number, untilUs: number): boolean {
    return this.#world.cluster.hasHadWrongClock ? !Number.isFinite(untilUs) : timeUs <= untilUs;
  }
}

/** The time of a topic's creation is at most this much before the witness sees the topic. */
const CREATION_US = 10_000_000;

/** The offset after the last record whose own time is not later. Those before it were appended earlier, whatever their times say. */
function endAt(
  { entries }: TopicHistory,
  untilUs: number,
  below = Number.POSITIVE_INFINITY,
): number {
  const last = entries.between(0, below).findLast(({ timeUs }) => timeUs <= untilUs);
  return (last?.offset ?? -1) + 1;
}

/** Even a restore whose losses the user has accepted has only records of the source, unchanged and in order. */
export function findForeignRecord(source: TopicHistory, log: RestoredLog): string | undefined {
  const isOwn = (entry: Entry, at: number) =>
    JSON.stringify(entry) === JSON.stringify(source.entries.get(entry.offset)) &&
    entry.offset > (log.records[at - 1]?.offset ?? -1);
  const foreign = log.records.find((entry, at) => !isOwn(entry, at));
  return foreign && `it has ${describe(foreign)}, which the source does not have there`;
}

/** A record may be absent only if the source has compacted or erased it, or if the settings of the restored topic allow that. */
function findMissingRecord(source: TopicHistory, log: RestoredLog): string | undefined {
  const { firstOffset, nextOffset, records, protectedCount } = log;
  const compactedTo = Math.max(source.now.compactedTo, nextOffset - protectedCount);
  const compacted = latestByKey(source.between(firstOffset, Math.min(compactedTo, nextOffset)));
  const offsets = new Set(records.map(({ offset }) => offset));
  for (const entry of source.between(firstOffset, nextOffset)) {
    if (offsets.has(entry.offset) || source.mayBeErased(entry, nextOffset)) continue;
    const latest = entry.key === "" ? undefined : compacted.get(entry.key);
    if (latest !== undefined && latest.offset > entry.offset) continue;
    if (latest !== entry || !entry.isDeletion) return `${describe(entry)} is missing`;
    const kept = records.findLast(({ key }) => key === entry.key);
    if (kept !== undefined && kept.offset < entry.offset && !kept.isDeletion)
      return `${describe(entry)} is missing, so the deleted ${describe(kept)} is back`;
  }
  return undefined;
}

/* The cuts of a cluster, as `proglog archive verify` reports them. */
import { forEachOf } from "../../base/for-each.ts";
import { unlessDamaged } from "../format/damaged-objects.ts";
import type { ArchivedTopic } from "../format/partition-archive.ts";
import type { ArchiveStore } from "../stores/store.ts";
import type { Damage } from "../verifying/verify.ts";
import { type ArchivedCut, cutHeads } from "./archived-cuts.ts";
import { CutCheck, type CutCheckOptions } from "./cut-check.ts";
import { findUncovered } from "./cut-choice.ts";
import { findLatestOfAll } from "./latest-cut.ts";
import { type RestorableSpan, spansOf } from "./restorable-times.ts";

const READS_MAX = 4;

export interface VerifiedCuts {
  /** False if the damage of a topic hides which cuts a restore would use. */
  readonly isKnown: boolean;
  /** The cut that a restore without a time would use, even if its states are damaged. */
  readonly latest: ArchivedCut | undefined;
  /** The partitions of that restore. */
  readonly topicIds: ReadonlySet<number>;
  /** The archive shows no transaction after that cut. */
  readonly isCurrent: boolean;
  /** The partitions that keep the newest cut from being usable. */
  readonly delaying: readonly string[];
  /** The intact cuts whose offsets the topics' archives have reached. */
  readonly spans: readonly RestorableSpan[];
  readonly damage: readonly Damage[];
  readonly damagedNumbers: readonly number[];
}

/** @throws what the store throws */
export async function verifyCuts(
  store: ArchiveStore,
  clusterId: string,
  options: CutCheckOptions,
): Promise<VerifiedCuts> {
  const listed = await cutHeads(store, clusterId).sequences();
  const found =
    listed.length === 0
      ? { cut: undefined, partitions: [] }
      : await unlessDamaged(findLatestOfAll(store, clusterId, options.isWanted));
  const { cut: latest, partitions = [] } = found ?? {};
  const latestNumber = latest?.number ?? 0;
  const numbers = latestNumber > (listed.at(-1) ?? 0) ? [...listed, latestNumber] : listed;
  const check = await CutCheck.open(store, clusterId, options);
  const damage = new Map<string, Damage>();
  const damagedNumbers: number[] = [];
  const times = new Map<number, number>();
  let newest = latest;
  await forEachOf(numbers, READS_MAX, async (number) => {
    const { cut, damage: own } = await check.check(number);
    const isCurrent = number >= (latest?.number ?? listed.at(-1) ?? 0);
    for (const one of own)
      if (!damage.get(one.key)?.isCurrent) damage.set(one.key, { ...one, isCurrent });
    if (own.length > 0) damagedNumbers.push(number);
    if (cut === undefined) return;
    if (number > (newest?.number ?? 0)) newest = cut;
    const isUsable = number <= latestNumber && findUncovered(cut, partitions).length === 0;
    if (isUsable && own.length === 0) times.set(number, cut.stored.timeUs);
  });
  const isUnchanged = ({ topicId, state }: ArchivedTopic) =>
    Math.max(state?.transactions?.lastUseUs ?? 0, newest?.member(topicId)?.lastUseUs ?? 0) <=
    (latest?.member(topicId)?.lastUseUs ?? 0);
  const delaying = newest ? findUncovered(newest, partitions).map(({ name }) => name) : [];
  return {
    isKnown: found !== undefined,
    latest,
    topicIds: new Set(partitions.map(({ topicId }) => topicId)),
    isCurrent: latest !== undefined && delaying.length === 0 && partitions.every(isUnchanged),
    delaying,
    spans: spansOf(numbers.map((number) => times.get(number))),
    damage: [...damage.values()].sort((left, right) => (left.key < right.key ? -1 : 1)),
    damagedNumbers: damagedNumbers.sort((left, right) => left - right),
  };
}

/* Finds the backups of a topic that can be restored exactly. It reads parts only next to gaps and wrong clocks. */

import { hasReason } from "../../base/errors.ts";
import { MIB } from "../../base/units.ts";
import { orderOf } from "../format/compacted-ranges.ts";
import { unlessDamaged } from "../format/damaged-objects.ts";
import { type ArchivedState, stateOf } from "../format/heads.ts";
import { PartitionArchive } from "../format/partition-archive.ts";
import { type RestorePlan, RestorePlanner } from "../restoring/restore-plan.ts";
import { describeHeld } from "../restoring/transaction-cuts.ts";
import type { ArchiveStore, StoredObject } from "../stores/store.ts";
import type { ArchivedCut } from "./archived-cuts.ts";
import { planAtCut } from "./cut-plan.ts";

/** Heads that are kept in memory: each plan searches them. */
const CACHED_BYTES_MAX = 16 * MIB;

/** Consecutive backups that can all be restored exactly. */
export interface RestorableSpan {
  readonly fromUs: number;
  readonly toUs: number;
  readonly backups: number;
}

export interface RestorableTimes {
  /** The oldest first. */
  readonly spans: readonly RestorableSpan[];
  /** If set, `spans` apply only to restores without a cut, which may split transactions. */
  readonly hasTransactions?: true;
  /** A restore without a time is exact. */
  readonly isLatestExact: boolean;
  /** The acknowledged records that the last backup lacks, if there are any. */
  readonly held?: { readonly count: number; readonly description: string };
}

/**
 * @param damaged keys of objects
 * @param cut the one that a restore without a time would use
 */
export async function findRestorableTimes(
  store: ArchiveStore,
  clusterId: string,
  topicId: number,
  damaged: ReadonlySet<string>,
  cut?: ArchivedCut,
): Promise<RestorableTimes> {
  const archive = await PartitionArchive.openToRestore(cached(store), clusterId, topicId);
  const planner = RestorePlanner.of(archive, { depth: "heads" });
  if (planner === undefined) return { spans: [], isLatestExact: false };
  const isIntact = ({ slices, state, startOffset, endOffset }: RestorePlan) => {
    const needed = slices.filter(({ first, end }) => first < endOffset && end > startOffset);
    return (
      needed.every(({ part }) => !damaged.has(archive.keyOf(part))) &&
      (state.large?.objects ?? []).every((object) => !damaged.has(archive.states.keyOf(object)))
    );
  };
  const isExact = async (planning: Promise<RestorePlan>) => {
    const plan = await unlessDamaged(planning).catch((error) => {
      if (!hasReason(error, "ARCHIVE_INEXACT")) throw error;
    });
    return plan !== undefined && plan.flaw === undefined && isIntact(plan);
  };
  const reading = RestorePlanner.of(archive);
  const planners = new Map<number, RestorePlanner | undefined>();
  for (const sequence of await archive.heads.sequences()) {
    const head = await unlessDamaged(archive.heads.find(sequence));
    const state = head && stateOf(head);
    if (state !== undefined) planners.set(state.timeUs, wasClockBehind(state) ? reading : planner);
  }
  const times: (number | undefined)[] = [];
  for (const timeUs of [...planners.keys()].sort((left, right) => left - right))
    times.push(
      (await isExact((planners.get(timeUs) ?? planner).plan(timeUs))) ? timeUs : undefined,
    );
  const planLast = () => planner.plan(undefined);
  const usesCut = cut?.endOffsetOf(topicId) !== undefined;
  const isLatestExact = await isExact(usesCut ? planAtCut(planner, cut, {}, planLast) : planLast());
  const last = archive.head?.state;
  const count = last?.transactions?.heldCount ?? 0;
  const description = last && describeHeld(last);
  const held = description !== undefined && { held: { count, description } };
  const transactional = last?.transactions && { hasTransactions: true as const };
  return { spans: spansOf(times), isLatestExact, ...held, ...transactional };
}

/** @param times in order, with undefined for each one that cannot be restored */
export function spansOf(times: readonly (number | undefined)[]): RestorableSpan[] {
  const spans: RestorableSpan[] = [];
  for (const [at, timeUs] of times.entries()) {
    if (timeUs === undefined) continue;
    const open = times[at - 1] === undefined ? undefined : spans.pop();
    spans.push({ fromUs: open?.fromUs ?? timeUs, toUs: timeUs, backups: (open?.backups ?? 0) + 1 });
  }
  return spans;
}

/** Such a backup has the time of its last record. Later records may have that time too, which only they can show. */
function wasClockBehind({ bytes, nextOffset, timeUs }: ArchivedState): boolean {
  return timeUs <= (orderOf(bytes, nextOffset).lastAppendTimeUs ?? 0) + 1;
}

/** A view of a store for reading, which repeats no listing, and no recent read. */
function cached(store: ArchiveStore): ArchiveStore {
  const listings = new Map<string, StoredObject[]>();
  const objects = new Map<string, Uint8Array>();
  let cachedBytes = 0;
  const refuse = () => Promise.reject(new Error("A verification must not write"));
  return {
    name: store.name,
    putIfAbsent: refuse,
    delete: refuse,
    close: refuse,
    async get(key, range) {
      if (range !== undefined) return await store.get(key, range);
      const bytes = objects.get(key) ?? (await store.get(key));
      if (bytes === undefined) return undefined;
      if (!objects.delete(key)) cachedBytes += bytes.length;
      objects.set(key, bytes);
      for (const [oldest, { length }] of objects) {
        if (cachedBytes <= CACHED_BYTES_MAX) break;
        objects.delete(oldest);
        cachedBytes -= length;
      }
      return bytes;
    },
    async *list(prefix) {
      const listing = listings.get(prefix) ?? [];
      if (!listings.has(prefix))
        for await (const object of store.list(prefix)) listing.push(object);
      listings.set(prefix, listing);
      yield* listing;
    },
  };
}

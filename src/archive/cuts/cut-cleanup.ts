import { archivedTopicIds } from "../format/archived-topics.ts";
import { UNREADABLE, unlessCorrupt } from "../format/damaged-objects.ts";
import { originalOf } from "../format/hashed-objects.ts";
import { UNUSED_MS } from "../format/partition-archive.ts";
import { type ArchiveStore, unlessRefused } from "../stores/store.ts";
import { ArchivedCut, cutHeads, statesDirectory } from "./archived-cuts.ts";
import { SERIES_MS_MAX } from "./cut-writer.ts";
import { findLatestOfAll } from "./latest-cut.ts";

/**
 * Deletes old cuts and their states. All cuts of the last day stay, because a restore may be using one. So do the last
 * cut of each hour within the retention, and the one that a restore of all topics would use.
 *
 * @param nowMs by the clock here, which may be wrong
 */
export async function tidyCuts(
  store: ArchiveStore,
  clusterId: string,
  nowMs: number,
  retentionMs: number,
): Promise<void> {
  const heads = cutHeads(store, clusterId);
  const lastNumber = (await heads.sequences()).at(-1);
  if (lastNumber === undefined) return;
  const usedMs = Math.min(nowMs, heads.storeMs) - UNUSED_MS;
  const recent = await heads.validSince(usedMs);
  const { cut: latest } = await findLatestOfAll(store, clusterId);
  const spared = latest === undefined ? recent : [...recent, latest.number];
  // A lock on recent heads must not keep older objects for ever.
  const refusal = await unlessRefused(() =>
    heads.thin(nowMs, Math.max(retentionMs, UNUSED_MS), ({ timeUs }) => timeUs, spared),
  );
  const topicIds = new Set(await archivedTopicIds(store, clusterId));
  const used = new Set<string>();
  // The later cuts refer only to objects that are too new to be deleted.
  for (const number of (await heads.sequences()).filter(
    (one) => one <= (recent[0] ?? lastNumber),
  )) {
    const stored = await unlessCorrupt(heads.find(number));
    // It may name any object.
    if (stored === UNREADABLE) return;
    if (stored === undefined) continue;
    const cut = new ArchivedCut(store, clusterId, number, stored);
    for (const { id, objects = [] } of stored.members)
      if (topicIds.has(id)) for (const object of objects) used.add(cut.keyOf(object));
  }
  const states = statesDirectory(clusterId);
  const endedMs = usedMs - 2 * SERIES_MS_MAX;
  for await (const { key, modifiedMs } of store.list(states)) {
    const isUnused = /\/\d+\/[0-9a-f]{64}$/.test(originalOf(key)) && !used.has(originalOf(key));
    if (isUnused && modifiedMs < endedMs) await store.delete(key);
  }
  if (store.removeEmpty !== undefined) {
    // A newer directory may be about to get its first object.
    for await (const { key, modifiedMs } of store.list(states, {
      isShallow: true,
      includesEmpty: true,
    }))
      if (key.endsWith("/") && modifiedMs < endedMs) await store.removeEmpty(key);
  }
  if (refusal !== undefined) throw refusal;
}

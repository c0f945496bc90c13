/*
 * Writers read their archive back, a little at a time, and repair what they find. A *pass* reads every object of a topic
 * once. Its progress is in the archive, so any later backup or leader continues it.
 */

import { encodeText } from "../../base/bytes.ts";
import { readObject, unlessDamaged } from "../format/damaged-objects.ts";
import { type ArchivedPart, directoryOf, hashOf } from "../format/heads.ts";
import { UNUSED_MS } from "../format/partition-archive.ts";
import { putVersion, versionsOf } from "../format/status-objects.ts";
import { type ArchiveStore, unlessRefused } from "../stores/store.ts";
import { type CheckOptions, checkClusterLists, type Damage, PartitionCheck } from "./verify.ts";

/** The name of the status object with a {@link Verification}, in the directory of a topic or of the cluster's lists. */
export const VERIFIED_NAME = "verified";

/** Damage beyond this count is not saved. The next pass finds it again. */
const DAMAGE_MAX = 1_000;

/** A saved verification is much smaller. */
const OBJECT_BYTES_MAX = 2 ** 21;

/** What the writers of an archive know about its condition. Times are by their clocks. */
export interface Verification {
  /** When the last complete pass began: everything that was in the archive then has been read since. */
  readonly verifiedUs?: number | undefined;
  /** The pass in progress has read the parts up to the key `after`. */
  readonly pass?: { readonly beganUs: number; readonly after: string } | undefined;
  /** What could not be repaired. */
  readonly damage: readonly Damage[];
  /** When this was written. */
  readonly timeUs: number;
  /** The newest head at that time, and the time of its state. */
  readonly head?: { readonly sequence: number; readonly timeUs: number } | undefined;
}

export interface ReadBackOptions extends CheckOptions {
  readonly nowUs: number;
  /** The archive retention. */
  readonly retentionMs: number;
  /** Repairs what it can, and replaces a damaged newest head. */
  repair(damage: readonly Damage[]): Promise<void>;
}

export interface StepOptions extends ReadBackOptions {
  /**
   * "continue" begins a pass if none is in progress. "restart" always begins one. "recheck" leaves the pass alone, and
   * checks only the listing and the known damage.
   */
  readonly mode: "continue" | "restart" | "recheck";
  /** No further part is begun after so many bytes. @param totalBytes of all parts */
  bytesMax(totalBytes: number, last: Verification | undefined): number;
  onProgress?(doneBytes: number, bytes: number): void;
}

/** @returns undefined when there is none, or when it is damaged: then the next pass begins anew */
export async function loadVerification(
  store: ArchiveStore,
  directory: string,
): Promise<Verification | undefined> {
  const newestKey = async () =>
    (await versionsOf(store, `${directory}${VERIFIED_NAME}`)).at(-1)?.key;
  const key = await newestKey();
  if (key === undefined) return undefined;
  const bytes = await unlessDamaged(readObject(store, key, { start: 0, end: OBJECT_BYTES_MAX }));
  // A writer may have superseded and deleted it meanwhile.
  if (bytes === undefined && ((await newestKey()) ?? "") > key)
    return await loadVerification(store, directory);
  const [line, json = ""] = new TextDecoder().decode(bytes).split("\n");
  return line === firstLineOf(json) ? JSON.parse(json) : undefined;
}

function firstLineOf(json: string): string {
  return `proglog-verified 1 ${hashOf([encodeText(`${json}\n`)])}`;
}

async function save(
  store: ArchiveStore,
  directory: string,
  found: Verification,
): Promise<Verification> {
  const worstFirst = found.damage.toSorted((a, b) => Number(b.isCurrent) - Number(a.isCurrent));
  const verification = { ...found, damage: worstFirst.slice(0, DAMAGE_MAX) };
  const json = JSON.stringify(verification);
  await putVersion(
    store,
    `${directory}${VERIFIED_NAME}`,
    encodeText(`${firstLineOf(json)}\n${json}\n`),
  );
  return verification;
}

/**
 * Takes one step of a pass over a topic.
 * @returns undefined while the topic has no head
 * @throws what the store and `repair` throw
 */
export async function readBackTopic(
  store: ArchiveStore,
  clusterId: string,
  topicId: number,
  options: StepOptions,
): Promise<Verification | undefined> {
  const { nowUs, mode, onRead, onProgress } = options;
  const directory = directoryOf(clusterId, topicId);
  let [doneBytes, bytes] = [0, 0];
  const check = await PartitionCheck.open(store, clusterId, topicId, {
    ...options,
    async onRead(count) {
      doneBytes += count;
      onProgress?.(Math.min(doneBytes, bytes), bytes);
      await onRead?.(count);
    },
  });
  const { archive } = check;
  if (archive.heads.sequence === 0) return undefined;
  const last = await loadVerification(store, directory);
  const isNew = mode === "restart" || (mode === "continue" && last?.pass === undefined);
  let pass = isNew ? { beganUs: nowUs, after: "" } : last?.pass;
  let verifiedUs = last?.verifiedUs;
  const parts: ArchivedPart[] = [];
  if (pass !== undefined && mode !== "recheck") {
    const { beganUs, after } = pass;
    const totalBytes = check.parts.reduce((sum, part) => sum + part.bytes, 0);
    const bytesMax = options.bytesMax(totalBytes, last);
    const left = check.parts.filter((part) => archive.keyOf(part) > after);
    for (const part of left) {
      if (bytes >= bytesMax) break;
      parts.push(part);
      bytes += part.bytes;
      pass = { beganUs, after: archive.keyOf(part) };
    }
    if (parts.length === left.length) [pass, verifiedUs] = [undefined, beganUs];
  }
  const suspects = [
    ...(await check.checkHeads((_, age) => isNew || age === 0)),
    ...(await check.checkStates(isNew)),
    ...(isNew || mode === "recheck" ? await check.checkListing() : []),
    ...(await check.checkParts(parts)),
  ];
  let damage = await check.confirm([...suspects, ...(last?.damage ?? [])]);
  // Damage that only earlier times need gets one attempt in each pass: the topic does not get records back.
  const known = new Set(isNew ? [] : last?.damage.map(({ key }) => key));
  if (damage.some(({ key, isCurrent }) => isCurrent || !known.has(key))) {
    await options.repair(damage);
    damage = await check.confirm(damage);
  }
  damage = await withoutExpiredHeads(store, directory, damage, options);
  const savedUs = check.head?.state?.timeUs;
  const head =
    savedUs === undefined ? undefined : { sequence: archive.heads.sequence, timeUs: savedUs };
  return await save(store, directory, { verifiedUs, pass, damage, timeUs: nowUs, head });
}

/** As {@link readBackTopic}, for the cluster's lists of topics. They are small, so a pass is one step. */
export async function readBackCluster(
  store: ArchiveStore,
  clusterId: string,
  options: ReadBackOptions,
): Promise<Verification> {
  const directory = directoryOf(clusterId, undefined);
  let damage = await checkClusterLists(store, clusterId, options);
  if (damage.some(({ isCurrent }) => isCurrent)) {
    await options.repair(damage);
    damage = await checkClusterLists(store, clusterId, options);
  }
  damage = await withoutExpiredHeads(store, directory, damage, options);
  return await save(store, directory, { verifiedUs: options.nowUs, damage, timeUs: options.nowUs });
}

/**
 * Deletes the damaged heads that were superseded before the retention. Clean-up keeps a number of heads whatever their
 * age, so those of a quiet topic would be reported for ever. An unreadable one is no longer reported, but stays.
 */
async function withoutExpiredHeads(
  store: ArchiveStore,
  directory: string,
  damage: readonly Damage[],
  { nowUs, retentionMs }: ReadBackOptions,
): Promise<readonly Damage[]> {
  if (!damage.some(({ kind }) => kind === "head")) return damage;
  const written = new Map<string, number>();
  for await (const { key, modifiedMs } of store.list(`${directory}heads/`)) {
    if (/\/heads\/\d{16}$/.test(key)) written.set(key, modifiedMs);
  }
  // Not by the writer's clock alone, which may be ahead. The last verification shows the store's clock.
  const storeMs = (await versionsOf(store, `${directory}${VERIFIED_NAME}`)).at(-1)?.modifiedMs ?? 0;
  const oldestMs = Math.min(nowUs / 1_000, storeMs) - Math.max(retentionMs, UNUSED_MS);
  for (const { key } of damage) written.delete(key);
  const kept: Damage[] = [];
  for (const one of damage) {
    const isExpired =
      one.kind === "head" &&
      [...written].some(([key, timeMs]) => key > one.key && timeMs < oldestMs);
    if (!isExpired) kept.push(one);
    else if (!one.isUnreadable) await unlessRefused(() => store.delete(one.key));
  }
  return kept;
}

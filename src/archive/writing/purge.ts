import { encodeText } from "../../base/bytes.ts";
import { HOUR_MS } from "../../base/units.ts";
import { archivedTopicIds } from "../format/archived-topics.ts";
import { directoryOf, padded } from "../format/heads.ts";
import { UNUSED_MS } from "../format/partition-archive.ts";
import { versionsOf } from "../format/status-objects.ts";
import { type ArchiveStore, type StoredObject, unlessRefused } from "../stores/store.ts";
import { VERIFIED_NAME } from "../verifying/read-back.ts";

/** The objects of a topic's archive, below its directory. Others are never deleted. */
const HEAD = /^\d{16}$/;
const PART = /^\d{16}-\d{16}-[0-9a-f]{64}(-\d{1,6})?$/;
const STATE = /^[0-9a-f]{64}(-\d{1,6})?$/;
const CLOCK = /^clock-\d{16}$/;
const MARKER = /^(recorded|expired|clock)-\d{16}$/;

/**
 * Removes the archives of deleted topics. Each call advances a topic by one step at most:
 *
 * 1. The marker `recorded` is written. The topic can still be restored.
 * 2. After the retention its heads are deleted, and the marker `expired` is written.
 * 3. A day later, when no restore reads them any more, its parts, markers and directories are deleted.
 *
 * Every step needs the confirmation of the catalogue, and a wait must be over by both the store's clock and the caller's.
 * A head that is newer than the markers starts the steps again: the topic has returned, as with a snapshot of the server's
 * disk, and the markers belong to an earlier deletion.
 *
 * @param findDeleted those of the ids whose deletion the catalogue of the cluster `clusterId` confirms
 * @param nowMs by the clock here, which may be wrong
 * @returns the ids of the topics that can no longer be restored from now on
 * @throws what the store and `findDeleted` throw
 */
export async function purgeDeletedTopics(
  store: ArchiveStore,
  clusterId: string,
  findDeleted: (topicIds: readonly number[]) => Promise<readonly number[]>,
  nowMs: number,
  retentionMs: number,
): Promise<readonly number[]> {
  const expired: number[] = [];
  const topicIds = await archivedTopicIds(store, clusterId, { includesEmpty: true });
  for (const topicId of await findDeleted(topicIds)) {
    const topic = new DeletedPartition(store, directoryOf(clusterId, topicId), nowMs);
    if (await topic.advance(retentionMs)) expired.push(topicId);
  }
  return expired;
}

/** Records that a topic was deleted, so that a restore of everything leaves it out. */
export async function markDeleted(
  store: ArchiveStore,
  clusterId: string,
  topicId: number,
  nowMs: number,
): Promise<void> {
  await new DeletedPartition(store, directoryOf(clusterId, topicId), nowMs).mark("recorded");
}

class DeletedPartition {
  readonly #store: ArchiveStore;
  readonly #directory: string;
  readonly #nowMs: number;

  constructor(store: ArchiveStore, directory: string, nowMs: number) {
    this.#store = store;
    this.#directory = directory;
    this.#nowMs = Math.floor(nowMs);
  }

  /** @returns true when it has deleted the heads */
  async advance(retentionMs: number): Promise<boolean> {
    const markers = await this.#list("deleted/", MARKER);
    const named = (name: string) => markers.filter(({ key }) => key.includes(`/deleted/${name}-`));
    const [recorded, expired] = [named("recorded"), named("expired")];
    if (await this.#hasHeadAfter([...recorded, ...expired])) {
      await this.#deleteAll("deleted/", MARKER);
      await this.mark("recorded");
    } else if (expired.length > 0) {
      if (!(await this.#isOlder(expired, UNUSED_MS, 0))) return false;
      await this.#deleteAll("heads/", HEAD);
      await this.#deleteAll("parts/", PART);
      await this.#deleteVerification();
      await this.#deleteAll("states/", STATE);
      await this.#deleteAll("deleted/", MARKER);
      await this.#removeDirectories();
    } else if (recorded.length === 0) {
      // A directory that has only the objects of others is left alone.
      const isEmpty =
        (await this.#list("heads/", HEAD)).length === 0 &&
        (await this.#list("parts/", PART)).length === 0;
      if (isEmpty) {
        // An earlier version, or an interrupted step, has removed everything else.
        await this.#deleteVerification();
        await this.#removeDirectories();
      } else await this.mark("recorded");
    } else if (await this.#isOlder(recorded, Math.max(retentionMs, HOUR_MS), retentionMs)) {
      await this.#deleteAll("heads/", HEAD);
      await this.mark("expired");
      return true;
    }
    return false;
  }

  /** True when the topic was uploaded after the last of the markers was written. False without markers. */
  async #hasHeadAfter(markers: readonly StoredObject[]): Promise<boolean> {
    if (markers.length === 0) return false;
    const markedMs = Math.max(...markers.map(({ modifiedMs }) => modifiedMs));
    return (await this.#list("heads/", HEAD)).some(({ modifiedMs }) => modifiedMs > markedMs);
  }

  /** True when all of the markers have these ages, by the store's clock and by the clocks of the callers. */
  async #isOlder(
    markers: readonly StoredObject[],
    storeAgeMs: number,
    callerAgeMs: number,
  ): Promise<boolean> {
    if (markers.some(({ key }) => this.#nowMs - Number(key.slice(-16)) < callerAgeMs)) return false;
    const writtenMs = Math.max(...markers.map(({ modifiedMs }) => modifiedMs));
    if (this.#nowMs - writtenMs < storeAgeMs) return false;
    // A store shows its clock only in the time of a new object.
    const key = await this.mark("clock");
    const probe = (await this.#list("deleted/", MARKER)).find((marker) => marker.key === key);
    await unlessRefused(() => this.#deleteAll("deleted/", CLOCK));
    return probe !== undefined && probe.modifiedMs - writtenMs >= storeAgeMs;
  }

  /** @returns the key, which ends with the time by the clock here */
  async mark(name: string): Promise<string> {
    const key = `${this.#directory}deleted/${name}-${padded(this.#nowMs)}`;
    await this.#store.putIfAbsent(key, encodeText("\n"));
    return key;
  }

  async #removeDirectories(): Promise<void> {
    await unlessRefused(async () => await this.#store.removeEmpty?.(this.#directory));
  }

  async #deleteVerification(): Promise<void> {
    for (const { key } of await versionsOf(this.#store, `${this.#directory}${VERIFIED_NAME}`))
      await this.#store.delete(key);
  }

  /** In the order of the names, so that an interruption leaves the newest head. */
  async #deleteAll(directory: string, name: RegExp): Promise<void> {
    const keys = (await this.#list(directory, name)).map(({ key }) => key);
    for (const key of keys.sort()) await this.#store.delete(key);
  }

  async #list(directory: string, name: RegExp): Promise<readonly StoredObject[]> {
    const prefix = `${this.#directory}${directory}`;
    const found: StoredObject[] = [];
    for await (const object of this.#store.list(prefix)) {
      if (name.test(object.key.slice(prefix.length))) found.push(object);
    }
    return found;
  }
}

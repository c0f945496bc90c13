/*
 * The retention that an archive remembers (ADR 65). It is in the name of the object `CLUSTER-ID/retention-NUMBER-MS`, so
 * no damaged byte can shorten it. The highest number counts, and among concurrent writers the longest retention.
 */
import { encodeText } from "../../base/bytes.ts";
import { hasReason, type ProglogError } from "../../base/errors.ts";
import { DAY_MS } from "../../base/units.ts";
import { archivedClusters, archivedTopicIds } from "../format/archived-topics.ts";
import { padded } from "../format/heads.ts";
import { type ArchiveStore, isStoreFailure, unlessRefused } from "../stores/store.ts";

export const NEW_ARCHIVE_RETENTION_MS = 7 * DAY_MS;

/** Nothing expires under this retention. */
export const RETENTION_MS_MAX = 100_000 * DAY_MS;

export interface RetentionRequest {
  /** Undefined: the operator has not set one. */
  readonly requestedMs: number | undefined;
  /** The request concerns only some topics, so it must not shorten the retention of the others. */
  readonly isPartial?: boolean;
  /** What this writer has found earlier. An archive that has lost its retention gets it again. */
  readonly knownMs?: number | undefined;
}

export interface ArchiveRetention {
  /** The retention that this writer applies. */
  readonly ms: number;
  /** The retention of the whole archive. Undefined if it is unknown, as in an archive of version 0.18.0 or earlier. */
  readonly archiveMs: number | undefined;
  /** The retention that the archive remembered before, if this writer has changed it. */
  readonly formerMs?: number;
  /** Why {@link archiveMs} could not be saved. Expiry continues, because it may free the space that is missing. */
  readonly failure?: ProglogError | undefined;
}

interface RetentionObject {
  readonly key: string;
  readonly number: number;
  readonly ms: number;
}

/**
 * Determines the retention for a writer, and saves it if it has changed. It must precede the first upload to an archive,
 * which would otherwise look like one of an earlier version.
 * @throws what a listing of the store throws
 */
export async function establishRetention(
  store: ArchiveStore,
  clusterId: string,
  { requestedMs, isPartial = false, knownMs }: RetentionRequest,
): Promise<ArchiveRetention> {
  let objects = await listRetentions(store, clusterId);
  let archiveMs = objects.at(-1)?.ms ?? knownMs;
  if (requestedMs !== undefined && !isPartial) archiveMs = requestedMs;
  if (archiveMs === undefined) {
    const isNew = (await archivedTopicIds(store, clusterId)).length === 0;
    // Another writer may have begun the archive since the first listing.
    objects = await listRetentions(store, clusterId);
    archiveMs = objects.at(-1)?.ms ?? (isNew ? await firstRetention(store) : undefined);
  }
  if (archiveMs === undefined) return { ms: requestedMs ?? RETENTION_MS_MAX, archiveMs };
  archiveMs = Math.max(archiveMs, requestedMs ?? 0);
  const retention = { ms: requestedMs ?? archiveMs, archiveMs };
  const formerMs = objects.at(-1)?.ms;
  if (archiveMs === formerMs) return retention;
  try {
    const number = padded((objects.at(-1)?.number ?? 0) + 1);
    await store.putIfAbsent(
      `${prefixOf(clusterId)}${number}-${padded(archiveMs)}`,
      encodeText("\n"),
    );
    await unlessRefused(async () => {
      for (const { key } of objects) await store.delete(key);
    });
    return formerMs === undefined ? retention : { ...retention, formerMs };
  } catch (failure) {
    if (!isStoreFailure(failure) && !hasReason(failure, "DISK_FULL")) throw failure;
    return { ...retention, failure };
  }
}

/** A cluster that was restored has a new ID, and must not keep less history than the one that it replaces. */
async function firstRetention(store: ArchiveStore): Promise<number> {
  let longestMs = NEW_ARCHIVE_RETENTION_MS;
  // The credentials may cover only this cluster's objects.
  await unlessRefused(async () => {
    for (const clusterId of await archivedClusters(store))
      longestMs = Math.max(longestMs, (await listRetentions(store, clusterId)).at(-1)?.ms ?? 0);
  });
  return longestMs;
}

function prefixOf(clusterId: string): string {
  return `${clusterId}/retention-`;
}

/** The one that counts comes last. */
async function listRetentions(store: ArchiveStore, clusterId: string): Promise<RetentionObject[]> {
  const prefix = prefixOf(clusterId);
  const objects: RetentionObject[] = [];
  for await (const { key } of store.list(prefix)) {
    const match = /^(\d{16})-(\d{16})$/.exec(key.slice(prefix.length));
    if (match) objects.push({ key, number: Number(match[1]), ms: Number(match[2]) });
  }
  return objects.sort((left, right) => left.number - right.number || left.ms - right.ms);
}

/**
 * Objects by which servers find out whether they use the same archive. The location does not show it: one directory may
 * be mounted under different paths, and one path may be a different directory on each server. A restore does not need them.
 */
import { encodeText } from "../base/bytes.ts";
import type { Random } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import { hashOf } from "./heads.ts";
import type { ArchiveStore } from "./store.ts";

const ID_BYTES = 16;
const ID = /^[0-9a-f]{32}$/;

/** More than any of these objects has, so that a large foreign object is not read whole. */
const READ_RANGE = { start: 0, end: 64 };

/**
 * Returns the ID of a cluster's archive in this store. An archive without a valid ID gets a new, random one, so the ID
 * changes when the archive is emptied.
 *
 * @throws ARCHIVE_UNAVAILABLE, and what the store throws
 */
export async function identifyArchive(
  store: ArchiveStore,
  clusterId: string,
  random: Random,
): Promise<string> {
  const key = `${clusterId}/identity`;
  const found = await readLine(store, key);
  if (found !== undefined && ID.test(found)) return found;
  const line = encodeText(`${Buffer.from(random.bytes(ID_BYTES)).toString("hex")}\n`);
  await (found === undefined ? store.putIfAbsent(key, line) : store.put(key, line));
  // Another server may have been faster.
  const written = await readLine(store, key);
  if (written !== undefined && ID.test(written)) return written;
  const message = `Cannot use the archive in ${store.name}: "${key}" cannot be read after it was written`;
  throw new ProglogError("ARCHIVE_UNAVAILABLE", message);
}

/** Records that a server has started with this archive. A copy of an archive has its ID, but lacks later visits. */
export async function writeVisit(
  store: ArchiveStore,
  clusterId: string,
  nodeId: string,
  visit: number,
): Promise<void> {
  await store.put(visitKey(clusterId, nodeId), encodeText(`${visit}\n`));
}

/** The number of a server's last visit; 0 if there is none. */
export async function readVisit(
  store: ArchiveStore,
  clusterId: string,
  nodeId: string,
): Promise<number> {
  const line = (await readLine(store, visitKey(clusterId, nodeId))) ?? "";
  return /^\d{1,15}$/.test(line) ? Number(line) : 0;
}

/** A node ID may have characters that a key must not have. */
function visitKey(clusterId: string, nodeId: string): string {
  return `${clusterId}/visit-${hashOf([encodeText(nodeId)]).slice(0, 2 * ID_BYTES)}`;
}

async function readLine(store: ArchiveStore, key: string): Promise<string | undefined> {
  const bytes = await store.get(key, READ_RANGE);
  return bytes && new TextDecoder().decode(bytes).trim();
}

/**
 * Objects by which servers find out whether they use the same archive. The location does not show it: one directory may
 * be mounted under different paths, and one path may be a different directory on each server. A restore does not need them.
 */

import { encodeText } from "../../base/bytes.ts";
import type { Random } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { ArchiveStore } from "../stores/store.ts";
import { readObject, UNREADABLE, unlessCorrupt } from "./damaged-objects.ts";
import { hashOf, padded } from "./heads.ts";

const ID_BYTES = 16;
const ID = /^[0-9a-f]{32}$/;

/** More than any of these objects has, so that a large foreign object is not read whole. */
const READ_RANGE = { start: 0, end: 64 };

/** Reads the ID of a cluster's archive from the first intact one of the objects `identity`, `identity-1` and so on. */
export class ArchiveIdentity {
  readonly #random: Random;
  /** Unreadable objects are not tried again, because their retries would delay every upload. */
  #firstNumber = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * An archive without a valid ID gets a new, random one, so the ID changes when the archive is emptied.
   * @param knownId what this location had before. The archive keeps it if its object is merely unreadable
   * @throws ARCHIVE_UNAVAILABLE, and what the store throws
   */
  async identify(store: ArchiveStore, clusterId: string, knownId = ""): Promise<string> {
    const first = this.#firstNumber;
    let wasUnreadable = false;
    for (let number = first; ; number += 1) {
      const key = `${clusterId}/identity${number === 0 ? "" : `-${number}`}`;
      let found = await readLine(store, key);
      if (found === undefined && number > 0 && number === first) {
        this.#firstNumber = 0;
        return await this.identify(store, clusterId, knownId);
      }
      if (found === undefined) {
        const id =
          wasUnreadable && ID.test(knownId)
            ? knownId
            : Buffer.from(this.#random.bytes(ID_BYTES)).toString("hex");
        found = await createIdentity(store, key, id);
      }
      if (found === UNREADABLE) wasUnreadable = true;
      else if (ID.test(found)) {
        if (wasUnreadable) this.#firstNumber = number;
        return found;
      }
    }
  }
}

/** Whether servers of this cluster have used the store as their continuous archive. */
export async function isContinuous(store: ArchiveStore, clusterId: string): Promise<boolean> {
  for await (const _ of store.list(`${clusterId}/identity`)) return true;
  return false;
}

/** @returns the ID in the object, since another server may have been faster */
async function createIdentity(store: ArchiveStore, key: string, id: string): Promise<string> {
  await store.putIfAbsent(key, encodeText(`${id}\n`));
  const written = await readLine(store, key);
  if (typeof written === "string" && ID.test(written)) return written;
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
  await store.putIfAbsent(
    `${visitKey(clusterId, nodeId)}-${padded(visit)}`,
    encodeText(`${visit}\n`),
  );
}

/** Looks for a visit of a server. An unreadable one does not suggest that the archive was replaced. */
export async function findVisit(
  store: ArchiveStore,
  clusterId: string,
  nodeId: string,
  visit: number,
): Promise<"found" | "missing" | "unreadable"> {
  const key = visitKey(clusterId, nodeId);
  const numbered = await readLine(store, `${key}-${padded(visit)}`);
  // Versions before 0.12.0 wrote only the object without a number in its name.
  const line = numbered ?? (await readLine(store, key));
  if (line === UNREADABLE) return "unreadable";
  return numbered !== undefined || Number(line) >= visit ? "found" : "missing";
}

/** A node ID may have characters that a key must not have. */
function visitKey(clusterId: string, nodeId: string): string {
  return `${clusterId}/visit-${hashOf([encodeText(nodeId)]).slice(0, 2 * ID_BYTES)}`;
}

async function readLine(
  store: ArchiveStore,
  key: string,
): Promise<string | undefined | typeof UNREADABLE> {
  const bytes = await unlessCorrupt(readObject(store, key, READ_RANGE));
  return bytes instanceof Uint8Array ? new TextDecoder().decode(bytes).trim() : bytes;
}

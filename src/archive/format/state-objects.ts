import { concat, MalformedBytesError } from "../../base/bytes.ts";
import { hasReason } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { PartitionState } from "../../topics/state/partition-state.ts";
import { hashInSteps } from "../stores/hashing.ts";
import type { ArchiveStore, StoredObject } from "../stores/store.ts";
import { damagedObject, UNREADABLE, unlessCorrupt } from "./damaged-objects.ts";
import {
  deleteHashed,
  type MayExpire,
  originalOf,
  putHashed,
  readHashed,
} from "./hashed-objects.ts";
import type { ArchivedState, Heads, LargeState, StoredHead } from "./heads.ts";
import {
  type ChunkIndex,
  chunksOf,
  IN_HEAD,
  indexOf,
  layoutOf,
  placesOf,
  type StateObject,
} from "./state-layout.ts";

/** A head contains a state up to this size in full. */
const SMALL_BYTES_MAX = 64 * KIB;

/** Every head repeats the changes that no object holds yet. Beyond this size they become an object. */
const CHANGED_BYTES_MAX = 16 * KIB;

const OBJECT_NAME = /^[0-9a-f]{64}$/;

/**
 * Stores the large states of one topic in objects that consecutive heads share, so that an upload writes only what has
 * changed (ADR 31). The head keeps an outline of the state, which is enough to plan a restore.
 */
export class StateObjects {
  readonly #store: ArchiveStore;
  readonly #directory: string;
  readonly #mayExpire: MayExpire | undefined;
  /** The state that was saved last, and where its chunks are. */
  #last: { readonly large: LargeState; readonly index: ChunkIndex } | undefined;

  /** @param directory ends with "/" */
  constructor(store: ArchiveStore, directory: string, mayExpire?: MayExpire) {
    this.#store = store;
    this.#directory = directory;
    this.#mayExpire = mayExpire;
  }

  /**
   * Writes the objects that a complete state needs.
   * @param previous that of the newest head. Only its objects are reused, because a cleanup may delete any others.
   * @returns the state for the next head
   */
  async save(state: ArchivedState, previous: ArchivedState | undefined): Promise<ArchivedState> {
    const outline = state.bytes.length > SMALL_BYTES_MAX ? outlineOf(state.bytes) : undefined;
    if (outline === undefined) return state;
    const index = await this.#indexOf(previous?.large);
    const chunks = await chunksOf(state.bytes);
    const places = placesOf(chunks, index);
    const changed = concat(chunks.flatMap(({ bytes }, at) => (places[at] ? [] : [bytes])));
    const written = changed.length > CHANGED_BYTES_MAX ? await this.#put(changed) : undefined;
    const large: LargeState = {
      ...layoutOf(chunks, places, written),
      inHead: written === undefined ? Buffer.from(changed).toString("base64") : "",
      sha256: await hashInSteps([state.bytes]),
    };
    this.#last = { large, index: indexOf(chunks, large) };
    return { ...state, bytes: outline, large };
  }

  /**
   * The complete state for that of a head.
   * @throws ARCHIVE_DAMAGED, and what the store throws
   */
  async load({ large, ...state }: ArchivedState): Promise<ArchivedState> {
    return large === undefined ? state : { ...state, bytes: await this.#assemble(large) };
  }

  /**
   * Deletes the objects that no head names. Unlike parts, they are needed for as long as an hourly head is kept.
   * @param beforeMs newer objects stay, by the store's clock: a writer may be about to name them
   * @returns true when objects are left that the newest head does not name: a later call deletes them
   */
  async tidy(heads: Heads<StoredHead>, beforeMs: number): Promise<boolean> {
    const objects = await this.list();
    if (objects.length === 0) return false;
    const unused = new Set(objects.map(({ key }) => originalOf(key)));
    const count = unused.size;
    for (const { key, modifiedMs } of objects)
      if (modifiedMs >= beforeMs) unused.delete(originalOf(key));
    let newestCount: number | undefined;
    // After the objects were listed, and from the newest head: a later one names only its objects, or new ones.
    for (const sequence of (await heads.sequences()).toReversed()) {
      const head = await unlessCorrupt(heads.find(sequence));
      // It may name any of them.
      if (head === UNREADABLE) return true;
      const named = head?.state?.large?.objects ?? [];
      for (const object of named) unused.delete(this.keyOf(object));
      newestCount ??= named.length;
      if (unused.size === 0) break;
    }
    await deleteHashed(this.#store, objects, unused);
    return count - unused.size > (newestCount ?? 0);
  }

  /** The state objects that exist. Others may have put something among them. */
  async list(): Promise<readonly StoredObject[]> {
    const found: StoredObject[] = [];
    for await (const object of this.#store.list(this.#directory)) {
      if (OBJECT_NAME.test(originalOf(object.key).slice(this.#directory.length)))
        found.push(object);
    }
    return found;
  }

  keyOf([sha256]: StateObject): string {
    return `${this.#directory}${sha256}`;
  }

  /** @throws ARCHIVE_DAMAGED, and what the store throws */
  async read(object: StateObject): Promise<Uint8Array> {
    return await readHashed(this.#store, this.keyOf(object), object[1]);
  }

  async #indexOf(large: LargeState | undefined): Promise<ChunkIndex> {
    if (large === undefined) return new Map();
    if (large === this.#last?.large) return this.#last.index;
    try {
      return indexOf(await chunksOf(await this.#assemble(large)), large);
    } catch (error) {
      if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
      // The next head gets a complete copy, and so does not depend on the damaged object.
      return new Map();
    }
  }

  async #put(bytes: Uint8Array): Promise<StateObject> {
    const object = [await hashInSteps([bytes]), bytes.length] as const;
    await putHashed(this.#store, this.keyOf(object), [bytes], this.#mayExpire);
    return object;
  }

  async #assemble({ objects, extents, inHead, sha256 }: LargeState): Promise<Uint8Array> {
    const state = new Uint8Array(extents.reduce((sum, [, , length]) => sum + length, 0));
    const copyFrom = (source: number, bytes: Uint8Array) => {
      let position = 0;
      for (const [number, start, length] of extents) {
        if (number === source) state.set(bytes.subarray(start, start + length), position);
        position += length;
      }
    };
    copyFrom(IN_HEAD, Buffer.from(inHead, "base64"));
    for (const [number, object] of objects.entries()) copyFrom(number, await this.read(object));
    if ((await hashInSteps([state])) === sha256) return state;
    throw damagedObject(this.#store, this.#directory, "its objects do not add up to the state");
  }
}

/** Undefined for a state that only a newer version can read. Its head then contains all of it. */
function outlineOf(state: Uint8Array): Uint8Array | undefined {
  try {
    return PartitionState.outline(state);
  } catch (error) {
    if (error instanceof MalformedBytesError) return undefined;
    throw error;
  }
}

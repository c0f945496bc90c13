/*
 * Decides which bytes of a large topic state an upload must write (ADR 31). It does no I/O.
 *
 * A state is cut into chunks at positions that depend only on the preceding 32 bytes. Inserting or removing bytes
 * therefore changes only the chunks around the edit, and all other chunks can stay in the objects that already hold them.
 */

import { hash } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { assert } from "../../base/errors.ts";
import { KIB, MIB } from "../../base/units.ts";

/** A range of a state. */
export interface Chunk {
  readonly bytes: Uint8Array;
  readonly digest: string;
}

/** A state object. Its name is its hash. */
export type StateObject = readonly [sha256: string, bytes: number];

/** A range of the object with that index, or of the head's own bytes if the index is {@link IN_HEAD}. */
export type Extent = readonly [object: number, start: number, length: number];

export const IN_HEAD = -1;

/** The state is the concatenation of the extents. */
export interface StateLayout {
  readonly objects: readonly StateObject[];
  readonly extents: readonly Extent[];
}

/** Where an object holds a chunk. */
interface Place {
  readonly digest: string;
  readonly object: StateObject;
  readonly start: number;
  /** The chunk that followed it in the state. */
  next: Place | undefined;
}

/** The chunks of an earlier state that are in objects, by their digests. */
export type ChunkIndex = ReadonlyMap<string, Place>;

/** For each chunk, the place that already holds it. Undefined: it must be written. */
type Places = readonly (Place | undefined)[];

const CHUNK_BYTES_MIN = KIB / 2;
const CHUNK_BYTES_MAX = 8 * KIB;
/** A chunk ends where these bits of the rolling hash are zero, which gives chunks of about 1.5 KiB. */
const BOUNDARY_MASK = 0xffc0_0000;

/** A restore reads every object, and every head lists all objects and extents. */
const OBJECTS_MAX = 32;
const EXTENTS_MAX = 1_024;

const STEP_BYTES = MIB / 4;

/** A pseudo-random number for each byte value. Other numbers would only make the next upload a complete one. */
const GEAR = Int32Array.from({ length: 256 }, (_, byte) => {
  return hash("sha256", Uint8Array.of(byte), "buffer").readInt32BE();
});

/** It yields to the event loop between steps, so that a server continues to serve. */
export async function chunksOf(state: Uint8Array): Promise<readonly Chunk[]> {
  const chunks: Chunk[] = [];
  let stepStart = 0;
  for (let start = 0; start < state.length;) {
    const bytes = state.subarray(start, chunkEnd(state, start));
    chunks.push({ bytes, digest: hash("sha256", bytes, "base64") });
    start += bytes.length;
    if (start - stepStart < STEP_BYTES) continue;
    stepStart = start;
    await setImmediate();
  }
  return chunks;
}

function chunkEnd(state: Uint8Array, start: number): number {
  const limit = Math.min(state.length, start + CHUNK_BYTES_MAX);
  let rolling = 0;
  for (let at = start + CHUNK_BYTES_MIN - 32; at < limit; at += 1) {
    rolling = ((rolling << 1) + (GEAR[state[at] as number] as number)) | 0;
    if ((rolling & BOUNDARY_MASK) === 0 && at - start >= CHUNK_BYTES_MIN) return at + 1;
  }
  return limit;
}

/** @param chunks those of the state that `layout` describes */
export function indexOf(chunks: readonly Chunk[], { objects, extents }: StateLayout): ChunkIndex {
  const index = new Map<string, Place>();
  let previous: Place | undefined;
  let [at, extentStart, position] = [0, 0, 0];
  for (const { bytes, digest } of chunks) {
    let extent = extents[at];
    while (extent !== undefined && extentStart + extent[2] <= position) {
      extentStart += extent[2];
      at += 1;
      extent = extents[at];
    }
    assert(extent !== undefined, "A state is longer than its extents");
    const [number, start, length] = extent;
    const object = objects[number];
    const skipped = position - extentStart;
    position += bytes.length;
    // A version that cuts chunks differently may have written the layout.
    if (object === undefined || skipped + bytes.length > length) continue;
    const place = { digest, object, start: start + skipped, next: undefined };
    if (previous !== undefined) previous.next = place;
    if (!index.has(digest)) index.set(digest, place);
    previous = place;
  }
  return index;
}

/** The chunks that stay where they are, within the limits on objects, extents and unused bytes. */
export function placesOf(chunks: readonly Chunk[], index: ChunkIndex): Places {
  let previous: Place | undefined;
  const usedBytes = new Map<StateObject, number>();
  const found = chunks.map(({ bytes, digest }) => {
    // Of equal chunks, the one that continues the extent is the best.
    previous = previous?.next?.digest === digest ? previous.next : index.get(digest);
    if (previous !== undefined) {
      usedBytes.set(previous.object, (usedBytes.get(previous.object) ?? 0) + bytes.length);
    }
    return previous;
  });
  // Rewriting an object that is more than half unused costs less than the changes that made it so.
  const useful = [...usedBytes].filter(([[, bytes], used]) => 2 * used >= bytes);
  useful.sort(([, left], [, right]) => right - left);
  const keptCount = useful.length < OBJECTS_MAX ? useful.length : OBJECTS_MAX / 2;
  const kept = new Set(useful.slice(0, keptCount).map(([object]) => object));
  const places = found.map((place) => (place && kept.has(place.object) ? place : undefined));
  const { extents } = layoutOf(chunks, places, undefined);
  return extents.length <= EXTENTS_MAX ? places : places.map(() => undefined);
}

/** @param written holds the chunks without a place, in order. Undefined: the head holds them. */
export function layoutOf(
  chunks: readonly Chunk[],
  places: Places,
  written: StateObject | undefined,
): StateLayout {
  const objects: StateObject[] = [];
  const extents: Extent[] = [];
  let writtenBytes = 0;
  for (const [at, { bytes }] of chunks.entries()) {
    const place = places[at];
    const object = place?.object ?? written;
    const start = place?.start ?? writtenBytes;
    if (place === undefined) writtenBytes += bytes.length;
    if (object !== undefined && !objects.includes(object)) objects.push(object);
    const number = object === undefined ? IN_HEAD : objects.indexOf(object);
    const last = extents.at(-1);
    if (last?.[0] === number && last[1] + last[2] === start) {
      extents[extents.length - 1] = [number, last[1], last[2] + bytes.length];
    } else {
      extents.push([number, start, bytes.length]);
    }
  }
  return { objects, extents };
}

import { Socket } from "node:net";
import { KIB } from "../base/units.ts";
import { IS_DENO } from "./runtime.ts";

/** Freeing a smaller chunk saves less than it costs. */
const FREED_BYTES_MIN = 32 * KIB;

/** Whether the runtime has allocated a large buffer for this chunk alone, so that the socket's reader may free it. */
export function isFreeable(socket: object, chunk: Uint8Array): boolean {
  if (chunk.length < FREED_BYTES_MIN || IS_DENO) return false;
  return socket instanceof Socket && chunk.length === chunk.buffer.byteLength;
}

/**
 * Returns the memory of a chunk to the allocator, which reuses it for the next one. Until a garbage collection, each
 * chunk would otherwise need new pages. All views of the chunk become empty.
 */
export function freeChunk(chunk: Uint8Array): void {
  try {
    (chunk.buffer as ArrayBuffer).transfer(0);
  } catch {
    // A buffer that the runtime has pinned is left to the garbage collector.
  }
}

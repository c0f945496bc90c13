import type { BufferPool, PooledBuffer } from "../base/buffer-pool.ts";
import { crc32, crc32Range, crc32Shift } from "../platform/crc32.ts";

/**
 * Returns the memory for a payload, or undefined if the caller is to allocate it.
 * @param within a buffer that already ends with a part of the payload. The result is then its end, and the entry holds it
 */
export type AllocatePayload = (byteCount: number, within?: PooledBuffer) => Uint8Array | undefined;

/** What is known of a payload besides its bytes. */
export interface PayloadSource {
  /** Its CRC-32, if that has been computed or verified on this node. */
  readonly crc?: number | undefined;
  /** The pooled buffer that it is a view of. */
  readonly buffer?: PooledBuffer | undefined;
}

/** A payload whose buffer, if it has one, is held by the owner of this object. */
export interface HeldPayload extends PayloadSource {
  readonly payload: Uint8Array;
}

/**
 * Keeps a received payload beyond the call that delivers it. It stays in the buffer of its request only if it fills
 * most of that, because a small entry would otherwise keep a large buffer in use.
 *
 * @param pool undefined if the payload must stay valid for as long as it is referenced
 */
export function holdReceived(
  payload: Uint8Array,
  { crc, buffer }: PayloadSource,
  pool: BufferPool | undefined,
): HeldPayload {
  if (buffer === undefined) return { payload, crc, buffer };
  if (buffer.isWorthHolding(payload.length)) {
    buffer.retain();
    if (pool === undefined) buffer.detach();
    return { payload, crc, buffer };
  }
  const own = pool?.take(payload.length);
  own?.bytes.set(payload);
  return { payload: own?.bytes ?? new Uint8Array(payload), crc, buffer: own };
}

/** The CRC-32 of a view of a payload. If that is its end and its larger part, only the bytes before it are read. */
export function crcOfPart({ payload, crc }: HeldPayload, part: Uint8Array): number {
  const start = part.byteOffset - payload.byteOffset;
  if (crc === undefined || start + part.length !== payload.length || start > part.length)
    return crc32(part);
  return (crc ^ crc32Shift(crc32Range(payload, 0, start), part.length)) >>> 0;
}

import type { BufferPool, PooledBuffer } from "../base/buffer-pool.ts";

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
  if (2 * payload.length > buffer.capacity) {
    buffer.retain();
    if (pool === undefined) buffer.detach();
    return { payload, crc, buffer };
  }
  const own = pool?.take(payload.length);
  own?.bytes.set(payload);
  return { payload: own?.bytes ?? new Uint8Array(payload), crc, buffer: own };
}

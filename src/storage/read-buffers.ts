import { newRunArrays, type RunArrays } from "./frame-run.ts";

/** The largest read whose memory is used again. */
export const READ_BUFFER_BYTES = 256 * 1024;
/** Smaller reads are not worth a whole buffer. */
const READ_BUFFER_BYTES_MIN = 64 * 1024;
/** Frames of one such read at most: of 64 bytes each they fill it. */
const FRAMES_MAX = READ_BUFFER_BYTES / 64;
/** Kept for later, 350 KiB each; more are in use while that many readers are busy. */
const FREE_MAX = 16;

/** Memory for one read: the bytes, and where the records are in them. */
interface ReadBuffer {
  readonly bytes: Uint8Array;
  readonly arrays: RunArrays;
}

const free: ReadBuffer[] = [];

/**
 * Memory for a read of `sizeBytes` that is given back by {@link giveBackReadBuffer}; undefined
 * when it is not worth it. Memory that is not given back is left to the garbage collector.
 *
 * New memory costs a read of 256 KiB 10 us on Bun 1.4, 60 on Node 24, where it also makes the
 * collector take a third of the processor's time.
 */
export function takeReadBuffer(sizeBytes: number): ReadBuffer | undefined {
  if (sizeBytes < READ_BUFFER_BYTES_MIN || sizeBytes > READ_BUFFER_BYTES) return undefined;
  return (
    free.pop() ?? { bytes: new Uint8Array(READ_BUFFER_BYTES), arrays: newRunArrays(FRAMES_MAX) }
  );
}

/** Call it once for each buffer, when it is not read any more. */
export function giveBackReadBuffer(buffer: ReadBuffer): void {
  if (free.length < FREE_MAX) free.push(buffer);
}

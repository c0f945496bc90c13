/* A replica says with the frames that it sends what it has removed from them, so that their receiver need not do that again. */

import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type Decoded, INTEGER, struct } from "../../base/codec.ts";
import { KEY_ERASURE, type KeyErasure, repeatedFrom } from "../state/erasure-point.ts";

const PROGRESS = struct({
  /** See `prunedCountOf`. */
  prunedCount: INTEGER,
  /** See `dividedCountOf`. */
  dividedCount: INTEGER,
  keysErasedOffset: INTEGER,
  /** The erasure to which that offset refers. */
  point: KEY_ERASURE,
});

type Progress = Decoded<typeof PROGRESS>;

/** @returns undefined if there is nothing to say */
export function encodeProgress(progress: Progress): Uint8Array | undefined {
  const { prunedCount, dividedCount, keysErasedOffset } = progress;
  if (prunedCount === 0 && dividedCount === 0 && keysErasedOffset === 0) return undefined;
  const writer = new ByteWriter();
  PROGRESS.write(writer, progress);
  return writer.finish();
}

/** @param progress is absent if the sender has said nothing, as version 0.22.0 does */
export function decodeProgress(progress: Uint8Array | undefined): Progress | undefined {
  return progress && PROGRESS.read(new ByteReader(progress));
}

/** The frames lack what the tombstones below the result erase at the receiver's `point`, which may be earlier or later than the sender's. */
export function keysErasedIn(progress: Uint8Array | undefined, point: KeyErasure): number {
  const sent = decodeProgress(progress);
  if (sent === undefined) return 0;
  return Math.min(sent.keysErasedOffset, repeatedFrom(sent.point, point), point.endOffset);
}

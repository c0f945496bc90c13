/* A replica says with the frames that it sends how far it has erased keys, so that their receiver need not erase them again. */

import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { KEY_ERASURE, type KeyErasure, repeatedFrom } from "../state/erasure-point.ts";

/** Bytes: `[keysErasedOffset varint][KEY_ERASURE]`. @param point the erasure to which that offset refers */
export function encodeProgress(keysErasedOffset: number, point: KeyErasure): Uint8Array {
  const writer = new ByteWriter().varint(keysErasedOffset);
  KEY_ERASURE.write(writer, point);
  return writer.finish();
}

/**
 * The frames lack what the tombstones below the result erase at the receiver's `point`, which may be earlier or later than the
 * sender's. It is 0 if the sender has said nothing, as version 0.22.0 does.
 */
export function keysErasedIn(progress: Uint8Array | undefined, point: KeyErasure): number {
  if (progress === undefined) return 0;
  const reader = new ByteReader(progress);
  return Math.min(reader.varint(), repeatedFrom(KEY_ERASURE.read(reader), point), point.endOffset);
}

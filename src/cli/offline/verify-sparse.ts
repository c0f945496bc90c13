import { bytesEqual } from "../../base/bytes.ts";
import { elementAt, hasReason } from "../../base/errors.ts";
import { batchFrameOf, decodeBatchFrame } from "../../storage/batches/batch-frame.ts";
import type { FrameBatch } from "../../storage/frame.ts";
import type { Segment } from "../../storage/segment.ts";
import { encodePlaces, type StoreSize } from "../../storage/segment-index.ts";
import { walkStored } from "../../storage/sparse-walk.ts";
import { eachFrame, type Place } from "../../storage/stored-runs.ts";
import { plural } from "../results.ts";
import { type Finding, STOPS, type VerifyCounts } from "./findings.ts";

interface KnownSize {
  /** The part that the checkpoint covers; undefined if there is no checkpoint. */
  readonly synced: StoreSize | undefined;
  /** Undefined for the newest segment. */
  readonly nextBase: number | undefined;
}

/** Reads and decodes a segment that is compacted or compressed, and continues after damage where its index allows that. */
export async function* verifySparse(
  segment: Segment,
  known: KnownSize,
  counts: VerifyCounts,
): AsyncGenerator<Finding> {
  const { base, generation, index, store } = segment;
  const { nextBase } = known;
  const fileBytes = await store.size();
  const synced =
    known.synced ??
    (nextBase === undefined ? undefined : { records: nextBase - base, bytes: fileBytes });
  const end = { offset: base + (synced?.records ?? 0), position: synced?.bytes ?? 0 };
  let at: Place = { offset: base, position: 0 };
  let frameCount = 0;
  let doesIndexFit = true;
  for (;;) {
    for await (const stored of walkStored(segment, fileBytes, at)) {
      const frames = eachFrame(stored);
      const undecodable = frames.findIndex((frame) => !isDecodable(frame));
      if (undecodable >= 0) frames.length = undecodable;
      if (frames.length === 0) break;
      doesIndexFit &&= bytesEqual(
        encodePlaces(frames, at.position),
        await index.readEntries(frameCount, frames.length),
      );
      frameCount += frames.length;
      at = {
        offset: elementAt(stored.offsets, frames.length),
        position: at.position + elementAt(stored.ends, frames.length - 1),
      };
      if (undecodable >= 0) break;
    }
    const place = { file: store.path, ...at };
    const sound = { records: at.offset - base, bytes: at.position };
    const listed = doesIndexFit ? await index.place(frameCount + 1) : undefined;
    // Without a checkpoint, only the last frame can be one that a crash has torn.
    const mayBeTorn = synced === undefined ? listed === undefined : at.offset >= end.offset;
    if (mayBeTorn || (synced === undefined && at.position >= fileBytes)) {
      const what = `${plural(fileBytes - at.position, "byte")} after the last complete record, which is normal after a crash`;
      if (at.position < fileBytes)
        yield {
          severity: "note",
          ...place,
          what,
          fix: { kind: "tail", base, generation, size: sound },
        };
      else if (!doesIndexFit)
        yield {
          severity: "note",
          file: index.path,
          what: WRONG_INDEX,
          fix: { kind: "index", base, generation, size: sound },
        };
      break;
    }
    const isLast =
      frameCount + 1 === (synced?.batches?.frames ?? (listed === undefined ? frameCount + 1 : 0));
    const next = isLast && doesIndexFit ? end : listed;
    if (
      next === undefined ||
      next.offset <= at.offset ||
      next.position <= at.position ||
      next.position > fileBytes
    ) {
      const what =
        at.position < fileBytes
          ? "a frame is corrupt, and the rest of this segment is unreadable"
          : `the segment ends at offset ${at.offset}, but the next segment begins at ${end.offset}`;
      const fix =
        known.synced && ({ kind: "rest", base, generation, sound, synced: known.synced } as const);
      yield { severity: "damage", ...place, what, ...(fix && { fix }) };
      break;
    }
    const count = next.offset - at.offset;
    const frame = { record: sound.records, start: at.position, end: next.position, count };
    const what = STOPS["check-failed"] + (count === 1 ? "" : `; it covers ${count} offsets`);
    yield {
      severity: "damage",
      ...place,
      what,
      fix: { kind: "frame", base, generation, ...frame },
    };
    at = next;
    frameCount += 1;
  }
  counts.records += at.offset - base;
  counts.bytes += at.position;
}

const WRONG_INDEX = "the index does not match its segment; it can be rebuilt without data loss";

function isDecodable({ bytes, firstOffset }: FrameBatch): boolean {
  try {
    const frame = batchFrameOf(bytes, firstOffset);
    if (frame !== undefined) decodeBatchFrame(frame);
    return true;
  } catch (error) {
    if (hasReason(error, "STORE_CORRUPT")) return false;
    throw error;
  }
}

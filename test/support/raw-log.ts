import { concat } from "../../src/base/bytes.ts";
import { toOffset } from "../../src/base/units.ts";
import type { FrameBatch } from "../../src/storage/frame.ts";
import { Log } from "../../src/storage/log.ts";
import type { LogOptions } from "../../src/storage/log-types.ts";
import { HEADER_BYTES } from "../../src/storage/scan.ts";

/** Opens a log in a directory that has none. */
export function newLog(options: LogOptions): Promise<Log> {
  return Log.openAt(options, { segments: [] });
}

/** Frames of records without envelopes, as proglog-rs writes them. */
export function rawFrames(records: readonly Uint8Array[], firstOffset = toOffset(0)): FrameBatch {
  const parts: Uint8Array[] = [];
  const ends: number[] = [];
  let end = 0;
  for (const data of records) {
    const header = new Uint8Array(HEADER_BYTES);
    new DataView(header.buffer).setUint32(0, data.length, true);
    parts.push(header, data);
    end += HEADER_BYTES + data.length;
    ends.push(end);
  }
  return { bytes: concat(parts), ends, count: records.length, firstOffset };
}

/** Appends records without envelopes. @returns the offset of the first one */
export function appendRaw(log: Log, records: readonly Uint8Array[]): number {
  return log.append(rawFrames(records, log.nextOffset));
}

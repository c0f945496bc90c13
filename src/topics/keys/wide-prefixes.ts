/*
 * A search of a prefix passes all of its keys in a key file, however few records are wanted. If the prefix has a large part of that
 * file, it costs less to read the next records of the log and compare their keys.
 */

import { KIB } from "../../base/units.ts";
import type { KeyQuery, OffsetRange } from "./key-query.ts";

/** The comparison of a record's key costs as much as a read of so many bytes. */
const RECORD_BYTES_MIN = 512;

/** A scan reads at most so many bytes for each record that it finds. More would cost more than a read of single records. */
const SCANNED_BYTES_MAX = 8 * KIB;

/** A scan covers so many times the expected offsets, so that it seldom needs a second step. */
const MARGIN = 1.25;

/** How much a prefix has of the key file that covers these offsets. */
export interface Coverage extends OffsetRange {
  /** At least so many bytes of the file are its keys. */
  readonly bytes: number;
  /** The estimated part of the offsets that are its records. */
  readonly density: number;
}

/**
 * @param averageBytes of a record in the topic
 * @returns the offsets to scan for the query's records, or undefined if a search of the file costs less
 */
export function planScan(
  query: KeyQuery,
  coverage: Coverage,
  averageBytes: number,
): KeyQuery | undefined {
  const bytesOfOne = Math.max(RECORD_BYTES_MIN, averageBytes) / coverage.density;
  if (bytesOfOne > SCANNED_BYTES_MAX || query.max * bytesOfOne > coverage.bytes) return undefined;
  return {
    from: Math.max(query.from, coverage.from),
    before: Math.min(query.before, coverage.before),
    max: Math.ceil((MARGIN * query.max) / coverage.density),
    newestFirst: query.newestFirst,
  };
}

import type { Offset } from "../../base/units.ts";
import type { ScanStop } from "../../storage/scan.ts";
import type { StoreSize } from "../../storage/segment-index.ts";

/** What can be done about a finding, in which segment. */
export type Fix = { readonly base: Offset; readonly generation: number } & (
  | {
      /** "index": write the index anew, out of this much of the store. "tail": cut both there. */
      readonly kind: "index" | "tail";
      readonly size: StoreSize;
    }
  /** Put the frame in [start, end), of `count` records, aside, and a removed one in its place. Loses them. */
  | {
      readonly kind: "frame";
      readonly record: number;
      readonly start: number;
      readonly end: number;
      readonly count: number;
    }
  /** Put removed records in the place of all that follow `sound`, up to what was synced. Loses them. */
  | { readonly kind: "rest"; readonly sound: StoreSize; readonly synced: StoreSize }
);

export interface Finding {
  /** "note": normal after a crash, the next start deals with it. */
  readonly severity: "damage" | "note";
  /** In whose log; undefined for the journal, the node's file, and raw logs. */
  readonly topicId?: number;
  readonly file: string;
  readonly offset?: number;
  readonly position?: number;
  /** A clause, for a person. */
  readonly what: string;
  readonly fix?: Fix;
}

export interface VerifyCounts {
  segments: number;
  records: number;
  bytes: number;
}

export const STOPS: Readonly<Record<ScanStop, string>> = {
  "torn-header": "a frame's length field is truncated",
  "torn-record": "a frame is truncated, or its length field is corrupt",
  "length-over-limit": "a frame's length exceeds the maximum",
  "check-failed": "a frame's checksum does not match",
  unsupported: "a frame was written by a newer version of proglog",
};

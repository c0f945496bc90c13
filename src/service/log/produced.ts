import { elementAt } from "../../base/errors.ts";
import type { Acknowledgement } from "../../topics/topics.ts";

/** The position of a record, or of the earlier one whose ID it repeats. */
export interface PlacedRecord {
  readonly partition: number | undefined;
  readonly offset: number;
  readonly isDuplicate: boolean;
}

/** See `ProduceResponse`. */
export interface Produced extends Acknowledgement {
  /** Absent if all records are in one partition. */
  readonly records?: readonly PlacedRecord[];
}

/** The response for a batch that was split. @param records in the order of the request */
export function acknowledgementOf(
  records: readonly PlacedRecord[],
  appendTimeUs: number,
  durability: Acknowledgement["durability"],
): Produced {
  const duplicates = records.flatMap(({ isDuplicate, offset }, index) =>
    isDuplicate ? [{ index, offset }] : [],
  );
  const duplicate = duplicates.length === records.length;
  const common = {
    appendTimeUs,
    durability,
    duplicate,
    ...(duplicates.length > 0 && { duplicates }),
  };
  const { offset, partition } = describedOf(records);
  if (isSpread(records)) return { ...common, firstOffset: offset, lastOffset: offset, records };
  const last = records.findLast(({ isDuplicate }) => isDuplicate === duplicate);
  return { ...common, firstOffset: offset, lastOffset: last?.offset ?? offset, partition };
}

/** The record whose offset is the response's `first_offset`. */
export function describedOf(records: readonly PlacedRecord[]): PlacedRecord {
  const first = elementAt(records, 0);
  return isSpread(records) ? first : (records.find(({ isDuplicate }) => !isDuplicate) ?? first);
}

function isSpread(records: readonly PlacedRecord[]): boolean {
  return records.some(({ partition }) => partition !== records[0]?.partition);
}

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
  /** Absent if all records are in the partition that has taken the batch. */
  readonly records?: readonly PlacedRecord[];
}

/** The position of each record of a batch that one partition has taken. */
export function placesOf(done: Produced, partition: number, count: number): PlacedRecord[] {
  if (done.records !== undefined) return [...done.records];
  const originals = new Map(done.duplicates?.map(({ index, offset }) => [index, offset]));
  let nextOffset = done.firstOffset;
  return Array.from({ length: count }, (_, at) => {
    const offset = originals.get(at) ?? nextOffset;
    if (!originals.has(at)) nextOffset += 1;
    return { partition, offset, isDuplicate: originals.has(at) };
  });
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

// Generated from src/sdk/read/cursor-covers.ts by "npm run generate -- code". Do not edit.
import { parseCursor } from "../../base/cursor.js";
import { invalid } from "../input.js";
/**
 * Returns whether a read with this cursor has passed a record. Use it to wait until a read model has a user's own write.
 *
 * @param cursor of a read of all partitions of the record's topic. For a read of only the record's partition, pass
 *   `{ offset }` as the record, because such a cursor does not name its partition.
 * @param record the result of an append, a committed record of a transaction, or a record that was read
 * @throws {TypeError} if the cursor is invalid, or the record has no offset
 */
export function cursorCovers(cursor, record) {
    const parsed = typeof cursor === "string" ? parseCursor(cursor) : undefined;
    if (parsed === undefined)
        throw invalid(cursor, "a cursor", "the whole cursor of a read");
    const { offset, partition = 0 } = record;
    if (offset === undefined || !(offset >= 0))
        throw invalid(offset, "the offset", "that of an appended or committed record");
    // A split may have given the record to any later partition.
    const holders = parsed.positions.slice(partition, parsed.isBeforeSplit ? undefined : partition + 1);
    return holders.length > 0 && holders.every((position) => (position?.offset ?? 0) > offset);
}

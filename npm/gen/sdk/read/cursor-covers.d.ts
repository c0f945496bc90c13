// Generated from src/sdk/read/cursor-covers.ts by "npm run generate -- code". Do not edit.
/**
 * Returns whether a read with this cursor has passed a record. Use it to wait until a read model has a user's own write.
 *
 * @param cursor of a read of all partitions of the record's topic. For a read of only the record's partition, pass
 *   `{ offset }` as the record, because such a cursor does not name its partition.
 * @param record the result of an append, a committed record of a transaction, or a record that was read
 * @throws {TypeError} if the cursor is invalid, or the record has no offset
 */
export declare function cursorCovers(cursor: string, record: {
    readonly offset: number | undefined;
    readonly partition?: number | undefined;
}): boolean;

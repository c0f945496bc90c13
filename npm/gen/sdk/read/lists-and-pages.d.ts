// Generated from src/sdk/read/lists-and-pages.ts by "npm run generate -- code". Do not edit.
import type { BatchReadOptions, DeletedKeys, DeleteKeysOptions, KeyList, ListKeysOptions, Page, PageOptions, RecordBatch, Topic } from "../types.js";
/**
 * Reads like `Topic.read`, but yields the records that have arrived together, with the cursor after them. That cursor
 * also advances past the records that the read does not select, so save it even if the batch is empty.
 *
 * @throws {LogError} as `Topic.read` does
 */
export declare function readBatches<Written, Read, Reading>(topic: Topic<Written, Read, Reading>, options?: BatchReadOptions): AsyncIterableIterator<RecordBatch<Read>>;
/**
 * Lists the keys of a topic, or those with a prefix, except for deleted ones. Each partition is listed as of one offset.
 * In a topic that is partitioned by client, a key appears once for each partition that has it.
 *
 * @throws {LogError} if the server rejects a request, or one fails for `timeoutMs`. The iteration fails with
 *   `OFFSET_OUT_OF_RANGE` if compaction has overtaken the list. List the keys again in that case.
 */
export declare function listKeys<Written, Read, Reading>(topic: Topic<Written, Read, Reading>, options?: ListKeysOptions & {
    readonly omitValues?: false;
}): Promise<KeyList<Exclude<Read, {
    readonly isDeletion: true;
}>>>;
export declare function listKeys<Written, Read, Reading>(topic: Topic<Written, Read, Reading>, options: ListKeysOptions): Promise<KeyList>;
/**
 * Reads backwards: returns the newest records before a position, of a topic, a key or a key prefix. Partitions are merged
 * by append time.
 *
 * @throws {LogError} if the server rejects a request, or one fails for `timeoutMs`
 */
export declare function readPage<Written, Read, Reading>(topic: Topic<Written, Read, Reading>, options?: PageOptions): Promise<Page<Read>>;
/**
 * Deletes a key, or all keys with a prefix, in every partition that has them. Stop the appends to these keys first.
 * The call is not atomic. If it fails, repeat it.
 *
 * @throws {LogError} if the server rejects a request, or one fails for `timeoutMs`
 * @throws {TypeError} if the key or the prefix is missing or empty
 */
export declare function deleteKeys<Written, Read, Reading>(topic: Topic<Written, Read, Reading>, options: DeleteKeysOptions): Promise<DeletedKeys>;

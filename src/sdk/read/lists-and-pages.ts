/**
 * The entries of `readBatches`, `listKeys`, `readPage` and `deleteKeys`, whose code is loaded on first use. They are functions
 * and not methods, because programs implement `Topic`.
 */
import { invalid } from "../input.ts";
import type { TopicInternals } from "../session.ts";
import type {
  BatchReadOptions,
  DeletedKeys,
  DeleteKeysOptions,
  KeyList,
  ListKeysOptions,
  Page,
  PageOptions,
  RecordBatch,
  Topic,
} from "../types.ts";

/**
 * Reads like `Topic.read`, but yields the records that have arrived together, with the cursor after them. That cursor
 * also advances past the records that the read does not select, so save it even if the batch is empty.
 *
 * @throws {LogError} as `Topic.read` does
 */
export function readBatches<Written, Read, Reading>(
  topic: Topic<Written, Read, Reading>,
  options?: BatchReadOptions,
): AsyncIterableIterator<RecordBatch<Read>>;
export async function* readBatches(
  topic: object,
  options: BatchReadOptions = {},
): AsyncIterableIterator<RecordBatch> {
  yield* await internalsOf(topic).later(
    () => import("./read-batches.ts"),
    options,
    async (module, call) => module.readBatches(call),
  );
}

/**
 * Lists the keys of a topic, or those with a prefix, except for deleted ones. Each partition is listed as of one offset.
 * In a topic that is partitioned by client, a key appears once for each partition that has it.
 *
 * @throws {LogError} if the server rejects a request, or one fails for `timeoutMs`. The iteration fails with
 *   `OFFSET_OUT_OF_RANGE` if compaction has overtaken the list. List the keys again in that case.
 */
export function listKeys<Written, Read, Reading>(
  topic: Topic<Written, Read, Reading>,
  options?: ListKeysOptions & { readonly omitValues?: false },
): Promise<KeyList<Exclude<Read, { readonly isDeletion: true }>>>;
export function listKeys<Written, Read, Reading>(
  topic: Topic<Written, Read, Reading>,
  options: ListKeysOptions,
): Promise<KeyList>;
export async function listKeys(topic: object, options: ListKeysOptions = {}): Promise<KeyList> {
  return await internalsOf(topic).later(
    () => import("./list-keys.ts"),
    options,
    (module, call) => module.listKeys(call),
  );
}

/**
 * Reads backwards: returns the newest records before a position, of a topic, a key or a key prefix. Partitions are merged
 * by append time.
 *
 * @throws {LogError} if the server rejects a request, or one fails for `timeoutMs`
 */
export function readPage<Written, Read, Reading>(
  topic: Topic<Written, Read, Reading>,
  options?: PageOptions,
): Promise<Page<Read>>;
export async function readPage(topic: object, options: PageOptions = {}): Promise<Page> {
  return await internalsOf(topic).later(
    () => import("./read-page.ts"),
    options,
    (module, call) => module.readPage(call),
  );
}

/**
 * Deletes a key, or all keys with a prefix, in every partition that has them. Stop the appends to these keys first.
 * The call is not atomic. If it fails, repeat it.
 *
 * @throws {LogError} if the server rejects a request, or one fails for `timeoutMs`
 * @throws {TypeError} if the key or the prefix is missing or empty
 */
export function deleteKeys<Written, Read, Reading>(
  topic: Topic<Written, Read, Reading>,
  options: DeleteKeysOptions,
): Promise<DeletedKeys>;
export async function deleteKeys(
  topic: object,
  options = {} as DeleteKeysOptions,
): Promise<DeletedKeys> {
  return await internalsOf(topic).later(
    () => import("../delete-keys.ts"),
    options,
    (module, call) => module.deleteKeys(call),
  );
}

function internalsOf(topic: Partial<TopicInternals>): TopicInternals {
  if (topic?.later === undefined) {
    throw invalid(topic, "a topic", "the result of createTopic or topic");
  }
  return topic as TopicInternals;
}

/**
 * The entries of `listKeys` and `readPage`, whose code is loaded on first use. They are functions and not methods, because
 * programs implement `Topic`.
 */
import { invalid } from "../input.ts";
import type { TopicInternals } from "../session.ts";
import type { KeyList, ListKeysOptions, Page, PageOptions, Topic } from "../types.ts";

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
): Promise<KeyList<Read>>;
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

function internalsOf(topic: Partial<TopicInternals>): TopicInternals {
  if (topic?.later === undefined) {
    throw invalid(topic, "a topic", "the result of createTopic or topic");
  }
  return topic as TopicInternals;
}

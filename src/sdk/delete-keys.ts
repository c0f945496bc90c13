/** The code of `deleteKeys`, which is loaded on first use. */

import { ByteWriter, concat, EMPTY_BYTES } from "../base/bytes.ts";
import { BOOLEAN, checkKnown, SIGNAL } from "../base/option-names.ts";
import { ConsumedRecord } from "../client-core/consumed-record.ts";
import {
  type DeletablePage,
  deleteListedKeys,
  ERASURE_CALL_MS,
  type KeyPlace,
} from "../client-core/key-deletion.ts";
import { CALLS_AT_ONCE } from "../client-core/partition-layout.ts";
import { LINEARIZABLE, ReadMessage } from "../client-core/reader.ts";
import { contentsOf, numberIn, splitFields } from "../client-core/wire.ts";
import {
  ERASE_DELETED_KEYS_REQUEST_KEY_PREFIX_TAG,
  ERASE_DELETED_KEYS_REQUEST_KEY_TAG,
  ERASE_DELETED_KEYS_REQUEST_TOPIC_TAG,
  LIST_KEYS_REQUEST_CONSISTENCY_TAG,
  LIST_KEYS_REQUEST_DELETABLE_TAG,
  LIST_KEYS_REQUEST_KEY_PREFIX_TAG,
  LIST_KEYS_REQUEST_KEY_TAG,
  LIST_KEYS_REQUEST_PAGE_SIZE_TAG,
  LIST_KEYS_REQUEST_PAGE_TOKEN_TAG,
  LIST_KEYS_REQUEST_TOPIC_ID_TAG,
  LIST_KEYS_REQUEST_TOPIC_TAG,
  LIST_KEYS_RESPONSE_KEEPS_HISTORY_TAG,
  LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG,
} from "../gen/fields.ts";
import { BatchSender } from "./append/batch-sender.ts";
import { selectionOf } from "./arguments.ts";
import { retrier } from "./read/retrier.ts";
import type { TopicCall } from "./session.ts";
import { withRetries } from "./transport/retry.ts";
import type { DeletedKeys, DeleteKeysOptions, ReadOptions } from "./types.ts";
import { encodeParts, partsOf } from "./values/values.ts";

const PAGE_KEYS = 1_000;

type Selected = Pick<ReadOptions, "key" | "keyPrefix">;

const UTF8 = new TextDecoder();

/** @throws {LogError} @throws {TypeError} */
export async function deleteKeys(call: TopicCall<DeleteKeysOptions>): Promise<DeletedKeys> {
  const { log, options, sender, signal } = call;
  const { calls, timeoutMs } = log;
  checkKnown<Selected & Pick<DeleteKeysOptions, "erase" | "signal">>(options, {
    key: 1,
    keyPrefix: 1,
    erase: BOOLEAN,
    signal: SIGNAL,
  });
  const { key, isPrefix } = selectionOf(options);
  if (key.length === 0) throw new TypeError("Cannot delete keys without a key or a keyPrefix");
  const list = async ({ name, topicId }: KeyPlace, pageToken: string) => {
    const request = new ByteWriter().u8(LIST_KEYS_REQUEST_TOPIC_TAG).text(name);
    request.u8(isPrefix ? LIST_KEYS_REQUEST_KEY_PREFIX_TAG : LIST_KEYS_REQUEST_KEY_TAG).sized(key);
    request.u8(LIST_KEYS_REQUEST_DELETABLE_TAG).u8(1);
    // Any other list would omit the keys behind an open transaction.
    request.u8(LIST_KEYS_REQUEST_CONSISTENCY_TAG).u8(LINEARIZABLE);
    request.u8(LIST_KEYS_REQUEST_TOPIC_ID_TAG).varint(topicId);
    request.u8(LIST_KEYS_REQUEST_PAGE_SIZE_TAG).varint(PAGE_KEYS);
    const body = request.u8(LIST_KEYS_REQUEST_PAGE_TOKEN_TAG).text(pageToken).finish();
    return pageOf(
      await retrier(log, signal)(() => calls.call("LogService/ListKeys", body, signal)),
    );
  };
  const senders = new Map<string, BatchSender>();
  const remove = ({ name, topicId }: KeyPlace, keys: readonly Uint8Array[]) => {
    signal.throwIfAborted();
    const own = senders.get(name) ?? new BatchSender(calls, { name }, timeoutMs);
    senders.set(name, own);
    const tombstones = keys.map((one) => encodeParts(partsOf({ key: one, isDeletion: true })));
    return own.send(concat(tombstones), { topicId });
  };
  const topic = sender.topic.name;
  const { failureOf } = calls;
  const deleted = await deleteListedKeys(topic, {
    callsAtOnce: CALLS_AT_ONCE,
    list,
    remove,
    failureOf,
  });
  if (options.erase) {
    const tag = isPrefix
      ? ERASE_DELETED_KEYS_REQUEST_KEY_PREFIX_TAG
      : ERASE_DELETED_KEYS_REQUEST_KEY_TAG;
    const named = new ByteWriter().u8(ERASE_DELETED_KEYS_REQUEST_TOPIC_TAG).text(topic);
    const request = named.u8(tag).sized(key).finish();
    const erase = () =>
      calls.call("TopicService/EraseDeletedKeys", request, signal, ERASURE_CALL_MS);
    await withRetries(calls, Number.POSITIVE_INFINITY, signal, () => true, erase);
  }
  return deleted;
}

function pageOf(response: Uint8Array): DeletablePage {
  // The records, the ID and the partition have the field numbers of a ConsumeResponse.
  const message = new ReadMessage(splitFields(response));
  const keys: Uint8Array[] = [];
  message.forEachRecord(new ConsumedRecord(), ({ key }) => keys.push(key) > 0);
  const [token = EMPTY_BYTES] = contentsOf(response, LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG);
  return {
    keys,
    topicId: message.topicId,
    partition: message.partition,
    nextPageToken: UTF8.decode(token),
    keepsHistory: numberIn(response, LIST_KEYS_RESPONSE_KEEPS_HISTORY_TAG) === 1,
  };
}

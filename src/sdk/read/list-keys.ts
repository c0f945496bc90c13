/** The code of `listKeys`, which is loaded on first use. */

import { ByteWriter } from "../../base/bytes.ts";
import { FUNCTION } from "../../base/option-names.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { formatCursor } from "../../client-core/cursor.ts";
import { layoutOf, type PartitionLayout } from "../../client-core/partition-layout.ts";
import { ReadMessage } from "../../client-core/reader.ts";
import { contentsOf, numberIn, splitFields } from "../../client-core/wire.ts";
import {
  LIST_KEYS_REQUEST_KEY_PREFIX_TAG,
  LIST_KEYS_REQUEST_OMIT_VALUES_TAG,
  LIST_KEYS_REQUEST_PAGE_SIZE_TAG,
  LIST_KEYS_REQUEST_PAGE_TOKEN_TAG,
  LIST_KEYS_REQUEST_TOPIC_ID_TAG,
  LIST_KEYS_REQUEST_TOPIC_TAG,
  LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG,
  LIST_KEYS_RESPONSE_READ_OFFSET_TAG,
} from "../../gen/fields.ts";
import { selectionOf } from "../arguments.ts";
import { checkKnown, toFlag } from "../input.ts";
import { LogError } from "../log-error.ts";
import { CALL_OPTIONS, type TopicCall } from "../session.ts";
import type { KeyList, ListKeysOptions } from "../types.ts";
import { forEachPartition, isValid, merge, openNamed, Pages, type Target } from "./newest-first.ts";

/** The first pages of all partitions together have about this many keys. */
const FIRST_KEYS = 100;

type ListCall = TopicCall<ListKeysOptions>;

/** @throws {LogError} @throws {TypeError} */
export async function listKeys(call: ListCall): Promise<KeyList> {
  const { options } = call;
  checkKnown(options, { ...CALL_OPTIONS, keyPrefix: 1, omitValues: 1, onInvalid: FUNCTION });
  const omitsValues = toFlag(options.omitValues ?? false, "omitValues");
  const { key } = selectionOf(options);
  const writer = new ByteWriter().u8(LIST_KEYS_REQUEST_KEY_PREFIX_TAG).sized(key);
  const head = writer.u8(LIST_KEYS_REQUEST_OMIT_VALUES_TAG).u8(Number(omitsValues)).finish();
  const { topicId, all } = await openOne(call, head).catch((error: LogError) => {
    if (error?.reason !== "PARTITION_REQUIRED") throw error;
    return openAll(call, head, layoutOf(error.metadata));
  });
  const positions = all.map(({ readOffset, cleanOffset }) => ({ offset: readOffset, cleanOffset }));
  const merged = merge(call, all);
  return {
    cursor: formatCursor({ topicId, positions, timeUs: 0 }),
    async *[Symbol.asyncIterator]() {
      for (;;) {
        call.signal.throwIfAborted();
        const [record] = (await merged.take()) ?? [];
        if (record === undefined) return;
        if (omitsValues || (await isValid(call, record))) yield record;
      }
    },
  };
}

/** The first page of each partition, and the ID for their cursor. */
interface Opened {
  readonly topicId: number;
  readonly all: readonly KeyPages[];
}

function openOne(call: ListCall, head: Uint8Array): Promise<Opened> {
  return openNamed(call, async (name) => {
    const pages = new KeyPages(call, { name, topicId: 0, partition: undefined }, FIRST_KEYS, head);
    await pages.load(call.signal);
    return { topicId: pages.target.topicId, all: [pages] };
  });
}

async function openAll(call: ListCall, head: Uint8Array, layout: PartitionLayout): Promise<Opened> {
  const { topicId, partitionCount } = layout;
  const all = allPartitions(partitionCount).map((partition) => {
    const target = { name: partitionName(call.sender.topic.name, partition), topicId, partition };
    return new KeyPages(call, target, FIRST_KEYS / partitionCount, head);
  });
  try {
    await forEachPartition(call, all, (pages, signal) => pages.load(signal));
    return { topicId, all };
  } catch (thrown) {
    if (!(thrown instanceof LogError) || thrown.metadata["grownFrom"] === undefined) throw thrown;
    return await openAll(call, head, layoutOf(thrown.metadata));
  }
}

class KeyPages extends Pages {
  readOffset = 0;
  cleanOffset = 0;
  readonly #calls: ListCall["log"]["calls"];
  readonly #head: Uint8Array;
  #token: Uint8Array = new Uint8Array();

  /** @param head the fields that all requests have */
  constructor(call: ListCall, target: Target, keyCount: number, head: Uint8Array) {
    super(call, target, keyCount);
    this.#calls = call.log.calls;
    this.#head = head;
  }

  protected override async fetch(keysMax: number, signal: AbortSignal): Promise<ReadMessage> {
    const request = new ByteWriter().u8(LIST_KEYS_REQUEST_TOPIC_TAG).text(this.target.name);
    request.raw(this.#head).u8(LIST_KEYS_REQUEST_TOPIC_ID_TAG).varint(this.target.topicId);
    request.u8(LIST_KEYS_REQUEST_PAGE_SIZE_TAG).varint(keysMax);
    request.u8(LIST_KEYS_REQUEST_PAGE_TOKEN_TAG).sized(this.#token);
    const response = await this.#calls.call("LogService/ListKeys", request.finish(), signal);
    // The records, the ID, the clean offset and the partition have the field numbers of a ConsumeResponse.
    const page = new ReadMessage(splitFields(response));
    this.cleanOffset ||= page.cleanOffset;
    this.readOffset = numberIn(response, LIST_KEYS_RESPONSE_READ_OFFSET_TAG);
    [this.#token = new Uint8Array()] = contentsOf(response, LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG);
    this.hasMore = this.#token.length > 0;
    return page;
  }
}

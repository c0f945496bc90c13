/** The code of `listKeys`, which is loaded on first use. */

import { ByteWriter, readVarint } from "../../base/bytes.ts";
import { FUNCTION } from "../../base/option-names.ts";
import { allPartitions, partitionName } from "../../base/partitions.ts";
import { type Cursor, formatCursor } from "../../client-core/cursor.ts";
import { layoutOf, type PartitionLayout } from "../../client-core/partition-layout.ts";
import { ReadMessage } from "../../client-core/reader.ts";
import { contentsOf, numberIn, splitFields } from "../../client-core/wire.ts";
import {
  LIST_KEYS_REQUEST_BEFORE_OFFSET_TAG,
  LIST_KEYS_REQUEST_KEY_PREFIX_TAG,
  LIST_KEYS_REQUEST_OMIT_VALUES_TAG,
  LIST_KEYS_REQUEST_PAGE_SIZE_TAG,
  LIST_KEYS_REQUEST_PAGE_TOKEN_TAG,
  LIST_KEYS_REQUEST_READ_OFFSET_TAG,
  LIST_KEYS_REQUEST_TOPIC_ID_TAG,
  LIST_KEYS_REQUEST_TOPIC_TAG,
  LIST_KEYS_RESPONSE_BEFORE_OFFSETS_TAG,
  LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG,
  LIST_KEYS_RESPONSE_READ_OFFSET_TAG,
} from "../../gen/fields.ts";
import { selectionOf } from "../arguments.ts";
import { checkKnown, invalid, toFlag } from "../input.ts";
import { LogError } from "../log-error.ts";
import { CALL_OPTIONS, type TopicCall } from "../session.ts";
import type { KeyList, ListKeysOptions, LogRecord } from "../types.ts";
import { forEachPartition, isValid, merge, openNamed, Pages, type Target } from "./newest-first.ts";
import { formatPageToken, type ListPlace, parsePageToken } from "./page-token.ts";

/** The first pages of all partitions together have about this many keys. */
const FIRST_KEYS = 100;
const LIMIT_MAX = 1_000;

type ListCall = TopicCall<ListKeysOptions>;

/** @throws {LogError} @throws {TypeError} */
export async function listKeys(call: ListCall): Promise<KeyList> {
  const { options } = call;
  const known = { keyPrefix: 1, omitValues: 1, limit: 1, pageToken: 1 } as const;
  checkKnown(options, { ...CALL_OPTIONS, ...known, onInvalid: FUNCTION });
  const { limit, pageToken } = options;
  if (limit !== undefined && !(Number.isInteger(limit) && limit >= 1 && limit <= LIMIT_MAX))
    throw invalid(limit, "limit", `an integer from 1 to ${LIMIT_MAX}`);
  const omitsValues = toFlag(options.omitValues ?? false, "omitValues");
  const { key } = selectionOf(options);
  const writer = new ByteWriter().u8(LIST_KEYS_REQUEST_KEY_PREFIX_TAG).sized(key);
  const head = writer.u8(LIST_KEYS_REQUEST_OMIT_VALUES_TAG).u8(Number(omitsValues)).finish();
  const { cursor, all } = await (pageToken === undefined
    ? open(call, head)
    : resume(call, head, parsePageToken(pageToken)));
  const merged = merge(call, all);
  const take = async () => {
    for (;;) {
      call.signal.throwIfAborted();
      const [record] = (await merged.take()) ?? [];
      if (record === undefined || omitsValues || (await isValid(call, record))) return record;
    }
  };
  if (limit === undefined) return listOf(cursor, take);
  const records: LogRecord[] = [];
  while (records.length < limit) {
    const record = await take();
    if (record === undefined) break;
    records.push(record);
  }
  await merged.load();
  const nextPageToken = formatPageToken({ cursor, befores: all.map(({ before }) => before) });
  return { ...listOf(cursor, async () => records.shift()), nextPageToken };
}

function listOf(cursor: Cursor, take: () => Promise<LogRecord | undefined>): KeyList {
  return {
    cursor: formatCursor(cursor),
    async *[Symbol.asyncIterator]() {
      for (let record = await take(); record; record = await take()) yield record;
    },
  };
}

/** The first page of each partition, and the position of the list. */
interface Opened {
  readonly cursor: Cursor;
  readonly all: readonly KeyPages[];
}

function opened(topicId: number, all: readonly KeyPages[]): Opened {
  const positions = all.map(({ readOffset, cleanOffset }) => ({ offset: readOffset, cleanOffset }));
  return { cursor: { topicId, positions, timeUs: 0 }, all };
}

async function open(call: ListCall, head: Uint8Array): Promise<Opened> {
  try {
    return await openNamed(call, async (name) => {
      const pages = new KeyPages(call, { name, topicId: 0, partition: undefined }, 1, head);
      await pages.load(call.signal);
      return opened(pages.target.topicId, [pages]);
    });
  } catch (thrown) {
    if (!(thrown instanceof LogError) || thrown.reason !== "PARTITION_REQUIRED") throw thrown;
    return await openAll(call, head, layoutOf(thrown.metadata));
  }
}

/** @param topicId is higher than that of the cursor if the topic has grown. The list does not cover the new partitions. */
async function resume(
  call: ListCall,
  head: Uint8Array,
  place: ListPlace,
  topicId = place.cursor.topicId,
): Promise<Opened> {
  const { cursor, befores } = place;
  const pagesOf = (name: string, partition?: number) => {
    const pages = new KeyPages(call, { name, topicId, partition }, befores.length, head);
    pages.resume(cursor.positions[partition ?? 0]?.offset ?? 0, befores[partition ?? 0] ?? 0);
    return pages;
  };
  if (befores.length === 1) {
    return await openNamed(call, async (name) => {
      const pages = pagesOf(name);
      await pages.load(call.signal);
      return { cursor, all: [pages] };
    });
  }
  if (call.options.partition !== undefined)
    throw new TypeError("Cannot use the option partition with the pageToken of all partitions");
  const all = befores.map((_, at) => pagesOf(partitionName(call.sender.topic.name, at), at));
  try {
    const unfinished = all.filter(({ hasMore }) => hasMore);
    await forEachPartition(call, unfinished, (pages, signal) => pages.load(signal));
    return { cursor, all };
  } catch (thrown) {
    if (!(thrown instanceof LogError) || thrown.metadata["grownFrom"] === undefined) throw thrown;
    return await resume(call, head, place, layoutOf(thrown.metadata).topicId);
  }
}

async function openAll(call: ListCall, head: Uint8Array, layout: PartitionLayout): Promise<Opened> {
  const { topicId, partitionCount } = layout;
  const all = allPartitions(partitionCount).map((partition) => {
    const target = { name: partitionName(call.sender.topic.name, partition), topicId, partition };
    return new KeyPages(call, target, partitionCount, head);
  });
  try {
    await forEachPartition(call, all, (pages, signal) => pages.load(signal));
    return opened(topicId, all);
  } catch (thrown) {
    if (!(thrown instanceof LogError) || thrown.metadata["grownFrom"] === undefined) throw thrown;
    return await openAll(call, head, layoutOf(thrown.metadata));
  }
}

class KeyPages extends Pages {
  readOffset = 0;
  cleanOffset = 0;
  readonly #call: ListCall;
  readonly #head: Uint8Array;
  #token: Uint8Array = new Uint8Array();
  /** Where the first request begins, if the list is resumed. */
  #firstBefore = 0;
  /** Those of the last response. */
  #befores: number[] = [];

  /** @param head the fields that all requests have */
  constructor(call: ListCall, target: Target, partitionCount: number, head: Uint8Array) {
    super(call, target, ((call.options.limit ?? FIRST_KEYS - 1) + 1) / partitionCount);
    this.#call = call;
    this.#head = head;
  }

  /** Where another request finds the next record that is waiting, or 0 if none is. */
  get before(): number {
    return this.#befores[this.#befores.length - this.waiting.length] ?? 0;
  }

  resume(readOffset: number, before: number): void {
    this.readOffset = readOffset;
    this.#firstBefore = before;
    this.hasMore = before > 0;
  }

  protected override async fetch(keysMax: number, signal: AbortSignal): Promise<ReadMessage> {
    const request = new ByteWriter().u8(LIST_KEYS_REQUEST_TOPIC_TAG).text(this.target.name);
    request.raw(this.#head).u8(LIST_KEYS_REQUEST_TOPIC_ID_TAG).varint(this.target.topicId);
    request.u8(LIST_KEYS_REQUEST_PAGE_SIZE_TAG).varint(keysMax);
    request.u8(LIST_KEYS_REQUEST_PAGE_TOKEN_TAG).sized(this.#token);
    if (this.#firstBefore > 0 && this.#token.length === 0) {
      request.u8(LIST_KEYS_REQUEST_READ_OFFSET_TAG).varint(this.readOffset);
      request.u8(LIST_KEYS_REQUEST_BEFORE_OFFSET_TAG).varint(this.#firstBefore);
    }
    const { calls } = this.#call.log;
    const response = await calls.call("LogService/ListKeys", request.finish(), signal);
    // The records, the ID, the clean offset and the partition have the field numbers of a ConsumeResponse.
    const page = new ReadMessage(splitFields(response));
    this.cleanOffset ||= page.cleanOffset;
    this.readOffset = numberIn(response, LIST_KEYS_RESPONSE_READ_OFFSET_TAG);
    this.#befores = contentsOf(response, LIST_KEYS_RESPONSE_BEFORE_OFFSETS_TAG).flatMap(unpack);
    [this.#token = new Uint8Array()] = contentsOf(response, LIST_KEYS_RESPONSE_NEXT_PAGE_TOKEN_TAG);
    this.hasMore = this.#token.length > 0;
    return page;
  }
}

function unpack(packed: Uint8Array): number[] {
  const numbers: number[] = [];
  for (const found = { value: 0, next: 0 }; found.next < packed.length; numbers.push(found.value))
    readVarint(packed, found.next, found);
  return numbers;
}

// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES, encodeText } from "../../../src/base/bytes.ts";
import { readListToken, writeListToken } from "../../../src/rpc/messages/list-token.ts";
import { keyOfFirst } from "../../../src/service/log/key-page.ts";
import type { ListKeysRequest, ListKeysResult } from "../../../src/service/log/list-keys.ts";
import { measureStored } from "../../../src/service/log/slices.ts";
import { LIST_ALL_KEYS } from "../../../src/service/log/whole/list-keys.ts";
import type { WholeTopic } from "../../../src/service/whole-topic.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import { integersFrom } from "../../topics/keys/support.ts";

// Goal: the merge of a list loses no key when partitions run out of time, and its cost follows its pages.
// Method: the partitions are arrays of keys, which answer in a random order.

interface Stored {
  readonly key: string;
  readonly offset: number;
  readonly timeUs: number;
}

const textOf = (bytes: Uint8Array) => Buffer.from(bytes).toString();

class FakeTopic {
  readonly partitions: Stored[][];
  readCount = 0;
  callCount = 0;
  heldBytes = 0;
  heldBytesMax = 0;
  /** Partitions then return fewer keys than they could, or none. */
  isSlow = false;
  value = EMPTY_BYTES;
  readonly #random = integersFrom(1);

  /** The keys are appended in ascending order. */
  constructor(partitionCount: number, keyCount: number) {
    this.partitions = Array.from({ length: partitionCount }, () => []);
    for (let at = 0; at < keyCount; at += 1) {
      const records = this.partitions[this.#random(partitionCount)] ?? [];
      records.push({ key: `${100_000 + at}`, offset: records.length, timeUs: 1 + at });
    }
  }

  async #read(partition: number, request: ListKeysRequest): Promise<ListKeysResult> {
    for (let turns = this.#random(4); turns > 0; turns -= 1) await undefined;
    const all = this.partitions[partition] ?? [];
    const { bounds, pageSize, position } = request;
    const [after, until] = bounds ? [textOf(bounds.after), textOf(bounds.until) || "z"] : ["", ""];
    const rest = bounds
      ? all.filter(({ key }) => key > after && key < until)
      : all.slice(0, position?.before).reverse();
    const page = rest.slice(0, this.isSlow ? this.#random(pageSize + 1) : pageSize);
    this.readCount += page.length;
    this.callCount += 1;
    const runs = page.map(({ key, offset, timeUs }) => {
      const numbers = { offsets: Float64Array.of(offset), appendTimesUs: Float64Array.of(timeUs) };
      const spans = encodeRecords([{ key: encodeText(key), value: this.value }]);
      const run = { ...spans, ...numbers, resumeOffset: 0 };
      return { run, measure: measureStored(run, 0) };
    });
    const byteLength = runs.reduce((sum, { measure }) => sum + measure.byteLength, 0);
    const befores = page.map(({ offset }) => offset + 1);
    const counts = { recordCount: page.length, byteLength, resumeOffset: 0, highWatermark: 0 };
    return {
      ...{ slice: { ...counts, runs, befores }, readOffset: all.length, part: 0, topicId: 1 },
      ...{ cleanOffset: 1, keepsHistory: false, before: (rest[page.length]?.offset ?? -1) + 1 },
      after: bounds && encodeText(page.at(-1)?.key ?? after),
    };
  }

  async list(isAscending: boolean, pageSize: number): Promise<string[][]> {
    const whole = {
      topic: { name: "t", id: 1, partitionCount: this.partitions.length, isByKey: true },
      context: {
        server: { clock: { monotonicMs: () => 0 } },
        retain: (bytes: number) => {
          this.heldBytes += bytes;
          this.heldBytesMax = Math.max(this.heldBytesMax, this.heldBytes);
        },
        free: (bytes: number) => {
          this.heldBytes -= bytes;
        },
      },
      reserving: (_: number, work: () => unknown) => work(),
      run: (_: unknown, partition: number, part: ListKeysRequest) => this.#read(partition, part),
    } as unknown as WholeTopic;
    let request: ListKeysRequest = {
      ...{ topic: "t", consistency: undefined, position: undefined, pageSize },
      ...{
        selector: { key: EMPTY_BYTES, isPrefix: true },
        omitsValues: false,
        isForDeletion: false,
      },
      sizes: { measure: measureStored, answerBytesMax: 0 },
      bounds: isAscending ? { after: EMPTY_BYTES, until: EMPTY_BYTES } : undefined,
    };
    for (const pages = []; ;) {
      this.heldBytes = 0;
      const page = await LIST_ALL_KEYS.serveWhole?.(whole, request);
      assert.ok(page !== undefined && "records" in page);
      pages.push(page.records.map(({ run }) => textOf(keyOfFirst(run).bytes)));
      if (!page.hasMore) return pages;
      const place = readListToken(writeListToken(request, page.place), request);
      request = {
        ...request,
        place,
        bounds: place.after && { after: place.after, until: EMPTY_BYTES },
      };
    }
  }

  keys(isAscending: boolean): string[] {
    const keys = this.partitions.flatMap((records) => records.map(({ key }) => key)).sort();
    return isAscending ? keys : keys.reverse();
  }
}

for (const isAscending of [false, true]) {
  const order = isAscending ? "in the order of the keys" : "newest first";

  test(`a list ${order} has every key once, although partitions run out of time`, async () => {
    const topic = new FakeTopic(4, 100);
    topic.isSlow = true;
    for (const pageSize of [3, 10]) {
      const pages = await topic.list(isAscending, pageSize);
      assert.deepEqual(pages.flat(), topic.keys(isAscending));
      assert.ok(pages.slice(0, -1).some(({ length }) => length < pageSize));
    }
  });

  test(`a list ${order} of 1,024 partitions reads and keeps few records for each page`, async () => {
    const topic = new FakeTopic(1_024, 4_000);
    topic.value = new Uint8Array(4_000);
    const pages = await topic.list(isAscending, 100);
    assert.deepEqual([pages.flat(), pages.length], [topic.keys(isAscending), 40]);
    assert.ok(topic.readCount < 4 * 4_000);
    assert.ok(topic.heldBytesMax < 1_500_000);
  });
}

test("the later pages of a newest-first list ask about as many partitions as they have keys", async () => {
  const topic = new FakeTopic(64, 1_000);
  const pages = await topic.list(false, 10);
  assert.deepEqual([pages.flat(), pages.length], [topic.keys(false), 100]);
  assert.ok(topic.callCount < 15 * pages.length, `${topic.callCount} calls`);
});

test("a partition keeps its order in a list if its leader's clock was set back", async () => {
  const topic = new FakeTopic(2, 0);
  for (const [key, partition, timeUs] of [
    ["a", 0, 50],
    ["b", 0, 10],
    ["c", 0, 60],
    ["d", 1, 5],
    ["e", 1, 30],
  ] as const) {
    const records = topic.partitions[partition] ?? [];
    records.push({ key, offset: records.length, timeUs });
  }
  for (const pageSize of [1, 2, 5])
    assert.deepEqual((await topic.list(false, pageSize)).flat(), [..."cebad"]);
});

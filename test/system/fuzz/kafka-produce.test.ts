// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { isMalformed } from "../../../src/base/bytes.ts";
import { KafkaCall } from "../../../src/kafka/call.ts";
import { PRODUCE, type ProduceRequest } from "../../../src/kafka/gen/messages.ts";
import { ProduceReader } from "../../../src/kafka/produce-reader.ts";
import { RequestBody } from "../../../src/kafka/request-body.ts";
import { type KafkaSocket, SocketInput } from "../../../src/kafka/socket.ts";
import { MessageReader } from "../../../src/kafka/wire/decode.ts";
import { encodeRequest } from "../../kafka/support/wire-client.ts";
import { changes, mutate } from "./support/mutations.ts";
import { runs } from "./support/runs.ts";

// Goal: a Produce that is read in pieces equals the one that is decoded whole, however its bytes arrive and are damaged.

const ITEMS_MAX = 1_000;
const NEXT_REQUEST = Buffer.from("next");

const requests = fc.record({
  transactionalId: fc.constantFrom(null, "t".repeat(700)),
  acks: fc.constantFrom(-1, 0),
  topicData: fc.array(
    fc.record({
      name: fc.constantFrom("", "orders", "é".repeat(2_000)),
      partitionData: fc.array(
        fc.record({
          index: fc.integer(),
          records: fc.option(fc.uint8Array({ maxLength: 700, size: "max" })),
        }),
        { maxLength: 3 },
      ),
    }),
    { maxLength: 3 },
  ),
});

/** A call that has no budgets. */
function callOf(version: number): KafkaCall {
  const { readHeader } = KafkaCall.prototype;
  const awaitClient = <T>(wait: () => Promise<T>) => wait();
  return { version, readHeader, awaitClient, hold() {}, noteProgress() {} } as unknown as KafkaCall;
}

function decodeWhole(bytes: Uint8Array, version: number): ProduceRequest {
  const reader = new MessageReader(bytes, ITEMS_MAX);
  const isFlexible = version >= PRODUCE.flexibleFrom;
  callOf(version).readHeader(reader, isFlexible);
  return reader.struct(PRODUCE.request, version, isFlexible) as ProduceRequest;
}

async function decodeInPieces(bytes: Uint8Array, version: number, chunkBytes: number) {
  let onData = (_chunk: Uint8Array) => {};
  const on = (_event: string, listener: typeof onData) => {
    onData = listener;
  };
  const input = new SocketInput({ on, pause() {}, resume() {} } as unknown as KafkaSocket);
  const sent = Buffer.concat([bytes, NEXT_REQUEST]);
  void (async () => {
    for (let at = 0; at < sent.length; at += chunkBytes) {
      onData(sent.subarray(at, at + chunkBytes));
      for (let turn = 0; turn < 8; turn += 1) await undefined;
    }
  })();
  const call = callOf(version);
  const body = new RequestBody(input, call, bytes.length);
  const reader = new ProduceReader(body, call, ITEMS_MAX);
  const head = await reader.head();
  const topicData = [];
  for (let topic = await reader.nextTopic(); topic; topic = await reader.nextTopic()) {
    const partitionData = [];
    for (let next = await reader.nextPartition(); next; next = await reader.nextPartition()) {
      const records = next.byteCount < 0 ? null : await body.read(next.byteCount);
      partitionData.push({ index: next.index, records });
    }
    topicData.push({ ...topic, partitionData });
  }
  assert.deepEqual(await input.read(NEXT_REQUEST.length), NEXT_REQUEST);
  return { ...head, topicData };
}

async function outcomeOf(decode: () => unknown): Promise<unknown> {
  try {
    return await decode();
  } catch (thrown) {
    if (isMalformed(thrown)) return "malformed";
    throw thrown;
  }
}

test("a Produce that is read in pieces equals the whole one", async () => {
  const versions = fc.integer({ min: PRODUCE.first, max: PRODUCE.last });
  const chunkSizes = fc.constantFrom(3, 100, 513, 1_500, 100_000);
  const property = fc.asyncProperty(
    requests,
    versions,
    chunkSizes,
    fc.option(changes(2), { freq: 2 }),
    async (request, version, chunkBytes, damage) => {
      const bytes = mutate(encodeRequest(PRODUCE, request, version).subarray(8), damage ?? []);
      assert.deepEqual(
        await outcomeOf(() => decodeInPieces(bytes, version, chunkBytes)),
        await outcomeOf(() => decodeWhole(bytes, version)),
      );
    },
  );
  await fc.assert(property, runs(1_000));
});

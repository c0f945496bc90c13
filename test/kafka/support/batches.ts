/** Kafka's record batches for tests, written independently of the server's converters. */
import assert from "node:assert/strict";
import { gunzipSync, zstdDecompressSync } from "node:zlib";
import { FETCH, PRODUCE } from "../../../src/kafka/gen/messages.ts";
import { crc32c } from "../../../src/platform/crc32c.ts";
import type { WireClient } from "./wire-client.ts";

/** Strings stand for their bytes in Latin-1. */
export interface TestRecord {
  readonly key: string | null;
  readonly value: string | null;
  readonly timeMs: number;
  readonly headers: readonly (readonly [name: string, value: string | null])[];
}

export interface BatchOptions {
  readonly producer?: { readonly id: number; readonly epoch?: number; readonly sequence: number };
  readonly attributes?: number;
  readonly compress?: (records: Buffer) => Uint8Array;
}

export const TEST_TIME_MS = 1_700_000_000_000;

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, (BigInt(value) << 1n) ^ (BigInt(value) >> 63n));
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return Buffer.from([...bytes, Number(rest)]);
}

function sized(text: string | null): Buffer[] {
  return text === null ? [varint(-1)] : [varint(text.length), Buffer.from(text, "latin1")];
}

/** A string is a record with that value. */
export function batchOf(
  given: readonly (string | Partial<TestRecord>)[],
  { attributes = 0, compress, producer }: BatchOptions = {},
): Buffer {
  const records = given.map((one): TestRecord => {
    const fields = typeof one === "string" ? { value: one } : one;
    return { key: null, value: "", timeMs: TEST_TIME_MS, headers: [], ...fields };
  });
  const baseTimeMs = records[0]?.timeMs ?? 0;
  const body = Buffer.concat(
    records.flatMap(({ headers, key, timeMs, value }, at) => {
      const record = Buffer.concat([
        ...[Buffer.of(0), varint(timeMs - baseTimeMs), varint(at), ...sized(key), ...sized(value)],
        ...[varint(headers.length), ...headers.flat().flatMap(sized)],
      ]);
      return [varint(record.length), record];
    }),
  );
  const batch = Buffer.concat([Buffer.alloc(61), compress?.(body) ?? body]);
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt8(2, 16);
  batch.writeInt16BE(attributes, 21);
  batch.writeInt32BE(records.length - 1, 23);
  batch.writeBigInt64BE(BigInt(baseTimeMs), 27);
  batch.writeBigInt64BE(BigInt(producer?.id ?? -1), 43);
  batch.writeInt16BE(producer === undefined ? -1 : (producer.epoch ?? 0), 51);
  batch.writeInt32BE(producer?.sequence ?? -1, 53);
  batch.writeInt32BE(records.length, 57);
  return withChecksum(batch);
}

export function withChecksum(batch: Buffer): Buffer {
  batch.writeUInt32BE(crc32c(batch, 21, batch.length), 17);
  return batch;
}

/** By the codec's number in a batch's attributes. */
const DECOMPRESSORS: Readonly<Record<number, (bytes: Buffer) => Buffer>> = {
  0: (bytes) => bytes,
  1: gunzipSync,
  4: zstdDecompressSync,
};

/** The records that a consumer would get from fetched batches, and its position after them. */
export function readBatches(fetched: Uint8Array | null, { showsMarkers = false } = {}) {
  const bytes = Buffer.from(fetched ?? []);
  const records: (TestRecord & { readonly offset: number })[] = [];
  let position: number | undefined;
  let body: Buffer;
  let at = 0;
  const number = () => {
    let value = 0n;
    for (let shift = 0n, more = true; more; shift += 7n) {
      const byte = body.readUInt8(at++);
      value |= BigInt(byte & 127) << shift;
      more = byte > 127;
    }
    return Number((value >> 1n) ^ -(value & 1n));
  };
  const text = () => {
    const length = number();
    at += Math.max(0, length);
    return length < 0 ? null : body.toString("latin1", at - length, at);
  };
  for (let start = 0; start < bytes.length;) {
    const end = start + 12 + bytes.readInt32BE(start + 8);
    assert.equal(bytes.readUInt32BE(start + 17), crc32c(bytes, start + 21, end));
    const baseOffset = Number(bytes.readBigInt64BE(start));
    const isControl = (bytes.readInt16BE(start + 21) & 32) !== 0;
    const hasAppendTime = (bytes.readInt16BE(start + 21) & 8) !== 0;
    position = baseOffset + bytes.readInt32BE(start + 23) + 1;
    const decompress = DECOMPRESSORS[bytes.readInt16BE(start + 21) & 7] ?? assert.fail("codec");
    body = decompress(bytes.subarray(start + 61, end));
    at = 0;
    for (let left = bytes.readInt32BE(start + 57); left > 0; left -= 1) {
      const recordEnd = number() + at++;
      const createTimeMs = Number(bytes.readBigInt64BE(start + 27)) + number();
      const timeMs = hasAppendTime ? Number(bytes.readBigInt64BE(start + 35)) : createTimeMs;
      const [offset, key, value] = [baseOffset + number(), text(), text()];
      const headers = Array.from({ length: number() }, () => [text() ?? "", text()] as const);
      assert.equal(at, recordEnd);
      if (showsMarkers || !isControl) records.push({ offset, key, value, timeMs, headers });
    }
    assert.equal(at, body.length);
    start = end;
  }
  return { records, position };
}

/** Produces to one partition of a topic that is given by name. */
export async function produce(client: WireClient, name: string, records: Uint8Array, index = 0) {
  const topicData = [{ name, partitionData: [{ index, records }] }];
  const { responses } = await client.call(PRODUCE, { acks: -1, topicData }, 12);
  return responses[0]?.partitionResponses[0] ?? assert.fail("The response has no partition");
}

/** Fetches from one partition of a topic that is given by name. */
export async function fetchFrom(
  client: WireClient,
  topic: string,
  fetchOffset: number,
  {
    partition = 0,
    maxWaitMs = 0,
    minBytes = 1,
    partitionMaxBytes = 1 << 20,
    isolationLevel = 0,
    rackId = "",
  } = {},
) {
  const topics = [{ topic, partitions: [{ partition, fetchOffset, partitionMaxBytes }] }];
  const { responses } = await client.call(
    FETCH,
    { isolationLevel, maxWaitMs, minBytes, rackId, topics },
    12,
  );
  const found = responses[0]?.partitions[0] ?? assert.fail("The response has no partition");
  return { ...found, ...readBatches(found.records) };
}

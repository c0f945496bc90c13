// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds

import { create, toBinary } from "@bufbuild/protobuf";
import { concat, VARINT_BYTES_MAX, varintSize, writeVarint } from "../../base/bytes.ts";
import { hasReason } from "../../base/errors.ts";
import { parsePartitionName, partitionName, topicOfName } from "../../base/partitions.ts";
import {
  CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG,
  CONSUMED_RECORD_OFFSET_TAG,
  CONSUMED_RECORD_RECORD_TAG,
  RECEIVE_REQUEST_SETTLEMENTS_TAG,
  RECEIVE_RESPONSE_RECORDS_TAG,
  RECEIVED_RECORD_ATTEMPT_TAG,
  RECEIVED_RECORD_RECORD_TAG,
  SETTLEMENT_DELIVERY_ID_TAG,
  SETTLEMENT_OFFSETS_TAG,
  SETTLEMENT_OUTCOME_TAG,
} from "../../gen/fields.ts";
import { ReceiveResponseSchema } from "../../gen/proglog/v1/group_service_pb.ts";
import type { Receipt } from "../../service/groups.ts";
import { SETTLED_OFFSETS_MAX } from "../../service/limits.ts";
import { ORDER_NONE } from "../../topics/definitions/settings.ts";
import type { ReceivedRecords } from "../../topics/delivery/calls.ts";
import { OUTCOME_DONE, type Settlement } from "../../topics/groups/commands.ts";
import { ENVELOPE_HEADER_BYTES, EnvelopedBytes, writeHeader } from "../calls/envelope.ts";
import { toDuration } from "../fields.ts";
import type { Encoded } from "../method.ts";
import { GROUP_DEPTH_MAX, WireReader, writeVarintField } from "../protobuf.ts";

/** More in one request are unusual. */
const SETTLEMENTS_MAX = 100;

interface TakenSettlements {
  readonly settlements: readonly Settlement[];
  /** The request without them. */
  readonly rest: Uint8Array;
}

/** Shared by all calls, which are synchronous. */
const reader = new WireReader();

/**
 * Takes the settlements out of a ReceiveRequest, if all of them say of records in order that they are done. So nearly
 * all are, and the library makes a BigInt of each offset.
 *
 * @returns undefined when there are others, or something may be wrong: the library reads the whole request then
 */
export function takeSettlements(body: Uint8Array): TakenSettlements | undefined {
  const settlements: Settlement[] = [];
  const others: Uint8Array[] = [];
  let left = SETTLED_OFFSETS_MAX;
  let from = 0;
  reader.open(body);
  try {
    while (reader.at < body.length) {
      const start = reader.at;
      reader.readTag();
      if (body[start] !== RECEIVE_REQUEST_SETTLEMENTS_TAG) {
        reader.skip(GROUP_DEPTH_MAX);
        continue;
      }
      const settlement = readSettlement(reader.enterSized());
      left -= settlement?.offsets.length ?? 0;
      const isMany = settlements.length === SETTLEMENTS_MAX || left < 0;
      if (settlement === undefined || isMany) return undefined;
      settlements.push(settlement);
      others.push(body.subarray(from, start));
      from = reader.at;
    }
  } catch (error) {
    if (hasReason(error, "MESSAGE_INVALID")) return undefined; // the library says what is wrong
    throw error;
  }
  if (settlements.length === 0) return undefined;
  return { settlements, rest: concat([...others, body.subarray(from)]) };
}

function readSettlement(end: number): Settlement | undefined {
  let deliveryId: number | bigint = 0;
  let outcome = 0;
  let offsets: readonly number[] | undefined;
  while (reader.at < end) {
    const tag = reader.bytes[reader.at];
    reader.at += 1;
    if (tag === SETTLEMENT_DELIVERY_ID_TAG) deliveryId = reader.readUint64();
    else if (tag === SETTLEMENT_OUTCOME_TAG) outcome = reader.readUint32();
    else if (tag !== SETTLEMENT_OFFSETS_TAG || offsets !== undefined) return undefined;
    else offsets = readRising(reader.enterSized());
    if (tag === SETTLEMENT_OFFSETS_TAG && offsets === undefined) return undefined;
  }
  if (typeof deliveryId !== "number" || offsets === undefined) return undefined;
  if (outcome !== OUTCOME_DONE || reader.at !== end) return undefined;
  return { deliveryId, offsets, outcome, delayMs: undefined, reason: "" };
}

/** Offsets that rise; undefined when they do not, or are too many. */
function readRising(end: number): readonly number[] | undefined {
  const offsets: number[] = [];
  let last = -1;
  while (reader.at < end) {
    const offset = reader.readUint64();
    if (typeof offset !== "number" || offset <= last) return undefined;
    if (offsets.length === SETTLED_OFFSETS_MAX) return undefined;
    offsets.push(offset);
    last = offset;
  }
  return reader.at === end ? offsets : undefined;
}

/** The append time of the last record, as it is written. Shared by all calls, which are synchronous. */
const timeField = new Uint8Array(1 + VARINT_BYTES_MAX);

/** Where most responses are written before their length is known: new memory for that costs more than the copy. */
const scratch = new Uint8Array(2 ** 17);

/** Bytes of a record beside its body, at most: four tags and lengths, and three numbers. */
const RECORD_OVERHEAD_BYTES = 4 * 6 + 3 * 9;

/** For a group that was deleted during the call. */
const NO_SETTINGS = { attemptsMax: 0, decodeGraceMs: 0, order: 0, continuesPastDeadLetters: 1 };

export function encodeReceiveResponse(receipt: Receipt, group: string): Encoded {
  const { result, topic, settings = NO_SETTINGS } = receipt;
  const { attemptsMax, decodeGraceMs, order, continuesPastDeadLetters } = settings;
  const { settled, received, leaseEndsAfterMs } = result;
  const { delivered, records, allSettled } = received;
  const fencingToken = delivered?.fencingToken ?? 0;
  const named =
    topic.settings.grownFromOne === undefined ? undefined : parsePartitionName(topic.name);
  const rest = toBinary(
    ReceiveResponseSchema,
    create(ReceiveResponseSchema, {
      deliveryId: BigInt(delivered?.deliveryId ?? 0),
      fencingToken: BigInt(fencingToken),
      fencingScope: fencingToken === 0 ? "" : `${topic.name}/${group}`,
      ...(leaseEndsAfterMs !== undefined && { leaseEndsAfter: toDuration(leaseEndsAfterMs) }),
      ...(settled.leaseEndsAfterMs !== undefined && {
        renewedLeaseEndsAfter: toDuration(settled.leaseEndsAfterMs),
      }),
      lostOffsets: settled.lost.map(BigInt),
      lostCount: settled.lostCount,
      canceledOffsets: settled.canceled?.map(BigInt) ?? [],
      allSettled,
      maxAttempts: delivered === undefined ? 0 : attemptsMax,
      ...(delivered !== undefined &&
        decodeGraceMs > 0 && { decodeGrace: toDuration(decodeGraceMs) }),
      asideBlocksKey:
        delivered !== undefined && order !== ORDER_NONE && continuesPastDeadLetters === 0,
      topicId: BigInt(topic.id),
      originalName: named?.partition === 0 ? named.topic : "",
      inherited: delivered === undefined ? [] : inheritedOf(receipt),
    }),
  );
  return new EnvelopedBytes(encodeEnveloped(records, rest));
}

/** See `ReceiveResponse.inherited`. */
function inheritedOf({ lineage, topic }: Receipt) {
  const name = topicOfName(topic.name);
  return (lineage?.splits ?? []).flatMap(({ offset, countBefore }) => {
    const partition = (lineage?.partition ?? 0) % countBefore;
    if (partition === lineage?.partition) return [];
    const isOfTopic = partition === 0 && topic.settings.grownFromOne !== undefined;
    const originalName = isOfTopic ? name : partitionName(name, partition);
    return { endOffset: BigInt(offset), partition, originalName };
  });
}

/**
 * Encodes a ReceiveResponse with its envelope. A field in brackets is omitted when its value is 0.
 *
 *     ReceiveResponse  a ReceivedRecord for each record, then `rest`
 *     ReceivedRecord   ConsumedRecord [attempt]
 *     ConsumedRecord   [offset] [append_time_unix_us] record
 */
function encodeEnveloped({ parts, attempts }: ReceivedRecords, rest: Uint8Array): Uint8Array {
  let room = ENVELOPE_HEADER_BYTES + rest.length;
  for (const { run, first, end } of parts) {
    // With what lies between the records: they are copied together, and then moved to their places.
    const bytes = run.ends[end - 1]! - run.starts[first]!;
    room += bytes + RECORD_OVERHEAD_BYTES * (end - first);
  }
  const target = room <= scratch.length ? scratch : new Uint8Array(room);
  let at = ENVELOPE_HEADER_BYTES;
  let record = 0;
  // Records of one entry have the same time.
  let timeUs = 0;
  let timeBytes = 0;
  for (const { run, first, end } of parts) {
    const { offsets, appendTimesUs, starts, ends } = run;
    const last = ends[end - 1]!;
    const moved = target.length - last;
    target.set(run.bytes.subarray(starts[first], last), moved + starts[first]!);
    for (let place = first; place < end; place += 1, record += 1) {
      const offset = offsets[place]!;
      const attempt = attempts[record] ?? 0;
      if (appendTimesUs[place] !== timeUs) {
        timeUs = appendTimesUs[place]!;
        timeBytes = writeVarintField(timeField, 0, CONSUMED_RECORD_APPEND_TIME_UNIX_US_TAG, timeUs);
      }
      const start = starts[place]!;
      const bodyEnd = ends[place]!;
      const bodyBytes = bodyEnd - start;
      const consumedBytes = fieldSize(offset) + timeBytes + 1 + varintSize(bodyBytes) + bodyBytes;
      target[at] = RECEIVE_RESPONSE_RECORDS_TAG;
      at = writeVarint(
        target,
        at + 1,
        1 + varintSize(consumedBytes) + consumedBytes + fieldSize(attempt),
      );
      target[at] = RECEIVED_RECORD_RECORD_TAG;
      at = writeVarint(target, at + 1, consumedBytes);
      at = writeVarintField(target, at, CONSUMED_RECORD_OFFSET_TAG, offset);
      for (let byte = 0; byte < timeBytes; byte += 1) target[at + byte] = timeField[byte]!;
      at += timeBytes;
      target[at] = CONSUMED_RECORD_RECORD_TAG;
      at = writeVarint(target, at + 1, bodyBytes);
      target.copyWithin(at, start + moved, bodyEnd + moved);
      at = writeVarintField(target, at + bodyBytes, RECEIVED_RECORD_ATTEMPT_TAG, attempt);
    }
  }
  target.set(rest, at);
  at += rest.length;
  writeHeader(target, 0, 0, at - ENVELOPE_HEADER_BYTES);
  return target === scratch ? target.slice(0, at) : target.subarray(0, at);
}

/** Of a field with a tag of one byte. */
function fieldSize(value: number): number {
  return value === 0 ? 0 : 1 + varintSize(value);
}

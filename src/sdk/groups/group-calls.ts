import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { parsePartitionName } from "../../base/partitions.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { lengthOf, type SettleCall, type Settlement } from "../../client-core/group-member.ts";
import type { PartitionedGroupCalls } from "../../client-core/group-scheduler.ts";
import {
  type InheritedOffsets,
  idempotencyKeyOf,
  originOf,
} from "../../client-core/idempotency-key.ts";
import {
  contentsOf,
  encodeDuration,
  encodePacked,
  FieldCursor,
  int64At,
  numberIn,
  textIn,
} from "../../client-core/wire.ts";
import {
  DURATION_NANOS_TAG,
  DURATION_SECONDS_TAG,
  FIND_READY_PARTITIONS_REQUEST_GROUP_TAG,
  FIND_READY_PARTITIONS_REQUEST_MEMBER_TAG,
  FIND_READY_PARTITIONS_REQUEST_TOPIC_TAG,
  FIND_READY_PARTITIONS_REQUEST_WAIT_TAG,
  FIND_READY_PARTITIONS_RESPONSE_READY_PARTITIONS_TAG,
  FIND_READY_PARTITIONS_RESPONSE_UNAVAILABLE_PARTITIONS_TAG,
  INHERITED_OFFSETS_END_OFFSET_TAG,
  INHERITED_OFFSETS_ORIGINAL_NAME_TAG,
  INHERITED_OFFSETS_PARTITION_TAG,
  RECEIVE_REQUEST_MAX_RECORDS_TAG,
  RECEIVE_REQUEST_ONE_PARTITION_NUMBER,
  RECEIVE_REQUEST_WAIT_TAG,
  RECEIVE_RESPONSE_ASIDE_BLOCKS_KEY_TAG,
  RECEIVE_RESPONSE_CANCELED_OFFSETS_TAG,
  RECEIVE_RESPONSE_DECODE_GRACE_TAG,
  RECEIVE_RESPONSE_DELIVERY_ID_TAG,
  RECEIVE_RESPONSE_FENCING_SCOPE_TAG,
  RECEIVE_RESPONSE_INHERITED_NUMBER,
  RECEIVE_RESPONSE_LEASE_ENDS_AFTER_TAG,
  RECEIVE_RESPONSE_LOST_COUNT_TAG,
  RECEIVE_RESPONSE_MAX_ATTEMPTS_TAG,
  RECEIVE_RESPONSE_ORIGINAL_NAME_TAG,
  RECEIVE_RESPONSE_RECORDS_TAG,
  RECEIVE_RESPONSE_TOPIC_ID_TAG,
  RECEIVED_RECORD_ATTEMPT_TAG,
  RECEIVED_RECORD_RECORD_TAG,
  SETTLE_REQUEST_GROUP_TAG,
  SETTLE_REQUEST_MEMBER_TAG,
  SETTLE_REQUEST_SEQUENCE_TAG,
  SETTLE_REQUEST_SETTLEMENTS_TAG,
  SETTLE_REQUEST_TOPIC_TAG,
  SETTLE_RESPONSE_CANCELED_OFFSETS_TAG,
  SETTLE_RESPONSE_LEASE_ENDS_AFTER_TAG,
  SETTLE_RESPONSE_LOST_COUNT_TAG,
  SETTLEMENT_DELAY_TAG,
  SETTLEMENT_DELIVERY_ID_TAG,
  SETTLEMENT_OFFSETS_TAG,
  SETTLEMENT_OUTCOME_TAG,
  SETTLEMENT_REASON_TAG,
  UNAVAILABLE_PARTITION_ERROR_TAG,
  UNAVAILABLE_PARTITION_PARTITION_TAG,
  UNAVAILABLE_PARTITION_REASON_TAG,
} from "../../gen/fields.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";
import { Received } from "../values/values.ts";

/** The tags of the fields that a member reads in a response. */
interface ResponseTags {
  readonly records?: number;
  readonly deliveryId?: number;
  readonly attemptsMax?: number;
  readonly decodeGrace?: number;
  readonly asideBlocksKey?: number;
  readonly fencingScope?: number;
  readonly originalName?: number;
  readonly inherited?: number;
  readonly topicId?: number;
  readonly lease: number;
  readonly lostCount: number;
  readonly canceled: number;
}

const RECEIVED: ResponseTags = {
  records: RECEIVE_RESPONSE_RECORDS_TAG,
  deliveryId: RECEIVE_RESPONSE_DELIVERY_ID_TAG,
  attemptsMax: RECEIVE_RESPONSE_MAX_ATTEMPTS_TAG,
  decodeGrace: RECEIVE_RESPONSE_DECODE_GRACE_TAG,
  asideBlocksKey: RECEIVE_RESPONSE_ASIDE_BLOCKS_KEY_TAG,
  fencingScope: RECEIVE_RESPONSE_FENCING_SCOPE_TAG,
  originalName: RECEIVE_RESPONSE_ORIGINAL_NAME_TAG,
  inherited: RECEIVE_RESPONSE_INHERITED_NUMBER * 8 + 2,
  topicId: RECEIVE_RESPONSE_TOPIC_ID_TAG,
  lease: RECEIVE_RESPONSE_LEASE_ENDS_AFTER_TAG,
  lostCount: RECEIVE_RESPONSE_LOST_COUNT_TAG,
  canceled: RECEIVE_RESPONSE_CANCELED_OFFSETS_TAG,
};
const SETTLED: ResponseTags = {
  lease: SETTLE_RESPONSE_LEASE_ENDS_AFTER_TAG,
  lostCount: SETTLE_RESPONSE_LOST_COUNT_TAG,
  canceled: SETTLE_RESPONSE_CANCELED_OFFSETS_TAG,
};

/** What a response says about the group. */
interface GroupRules {
  /** The group's number of attempts. */
  attemptsMax: number;
  decodeGraceMs: number;
  asideBlocksKey: boolean;
  hasTotalOrder: boolean;
  topicId: number;
}

export interface GroupRecord {
  readonly record: { readonly offset: bigint };
  readonly received: Received;
  readonly attempt: number;
  readonly rules: Readonly<GroupRules>;
  readonly idempotencyKey: string;
  /** Caches the result of `laneOf`. */
  lane: string | undefined;
}

/**
 * Each call in flight takes a connection, and Bun has 256 for a whole process. The limit applies to each partition, so that
 * one without a leader holds up no other.
 */
const CALLS_MAX = 32;

/** The calls of one worker's members with `fetch`. */
export function groupCalls(calls: FetchCalls): PartitionedGroupCalls<GroupRecord> {
  /** The server ends a long poll when its token expires. The token function may have a newer one by then. */
  const poll: FetchCalls["call"] = (...args) =>
    calls.call(...args).catch((thrown) => {
      if (calls.failureOf(thrown).reason !== "CREDENTIALS_EXPIRED") throw thrown;
      return calls.call(...args);
    });
  const turns = new Map<string, { readonly semaphore: Semaphore; lastTimeout?: unknown }>();
  const inTurn = async (partition: string, call: () => Promise<Uint8Array>) => {
    const queue = turns.get(partition) ?? { semaphore: new Semaphore(CALLS_MAX) };
    turns.set(partition, queue);
    const { lastTimeout } = queue;
    const release = await queue.semaphore.take(1);
    try {
      // A timeout also fails the calls that have waited behind it. Otherwise their timeouts would add up.
      if (queue.lastTimeout !== lastTimeout) throw queue.lastTimeout;
      return await call();
    } catch (thrown) {
      if (calls.failureOf(thrown).code === "deadline_exceeded") queue.lastTimeout = thrown;
      throw thrown;
    } finally {
      release();
    }
  };
  return {
    async receive(request, { signal, onSend }) {
      const body = encodeSettleCall(request)
        .u8(RECEIVE_REQUEST_MAX_RECORDS_TAG)
        .varint(request.maxRecords);
      const waitMs = lengthOf(request.wait);
      body.u8(RECEIVE_REQUEST_WAIT_TAG).sized(encodeDuration(waitMs));
      body.varint(RECEIVE_REQUEST_ONE_PARTITION_NUMBER << 3).u8(1);
      const method = "GroupService/Receive";
      const answer = await inTurn(request.topic, () =>
        poll(method, body.finish(), signal, waitMs, onSend),
      );
      return decodeAnswer(answer, RECEIVED, request.topic);
    },
    async settle(request) {
      const body = encodeSettleCall(request).finish();
      const answer = await inTurn(request.topic, () => calls.call("GroupService/Settle", body));
      return decodeAnswer(answer, SETTLED, request.topic);
    },
    async findReadyPartitions({ topic, group, member, wait }, { signal }) {
      const waitMs = lengthOf(wait);
      const body = new ByteWriter().u8(FIND_READY_PARTITIONS_REQUEST_TOPIC_TAG).text(topic);
      body.u8(FIND_READY_PARTITIONS_REQUEST_GROUP_TAG).text(group);
      body.u8(FIND_READY_PARTITIONS_REQUEST_MEMBER_TAG).text(member);
      body.u8(FIND_READY_PARTITIONS_REQUEST_WAIT_TAG).sized(encodeDuration(waitMs));
      const method = "GroupService/FindReadyPartitions";
      return decodeReady(await poll(method, body.finish(), signal, waitMs));
    },
  };
}

function decodePacked(packed: Uint8Array): number[] {
  const numbers: number[] = [];
  for (const reader = new ByteReader(packed); reader.remaining > 0;) numbers.push(reader.varint());
  return numbers;
}

function decodeReady(answer: Uint8Array) {
  const readyPartitions = contentsOf(
    answer,
    FIND_READY_PARTITIONS_RESPONSE_READY_PARTITIONS_TAG,
  ).flatMap(decodePacked);
  const unavailable = contentsOf(answer, FIND_READY_PARTITIONS_RESPONSE_UNAVAILABLE_PARTITIONS_TAG);
  const unavailablePartitions = unavailable.map((message) => ({
    partition: numberIn(message, UNAVAILABLE_PARTITION_PARTITION_TAG),
    reason: textIn(message, UNAVAILABLE_PARTITION_REASON_TAG),
    error: textIn(message, UNAVAILABLE_PARTITION_ERROR_TAG),
  }));
  return { readyPartitions, unavailablePartitions };
}

/** Encodes a SettleRequest. A ReceiveRequest has the same fields with the same tags, and more. */
function encodeSettleCall(request: SettleCall): ByteWriter {
  const writer = new ByteWriter()
    .u8(SETTLE_REQUEST_TOPIC_TAG)
    .text(request.topic)
    .u8(SETTLE_REQUEST_GROUP_TAG)
    .text(request.group);
  writer
    .u8(SETTLE_REQUEST_MEMBER_TAG)
    .text(request.member)
    .u8(SETTLE_REQUEST_SEQUENCE_TAG)
    .varint(Number(request.sequence));
  for (const settlement of request.settlements) {
    writer.u8(SETTLE_REQUEST_SETTLEMENTS_TAG).sized(encodeSettlement(settlement));
  }
  return writer;
}

function encodeSettlement({
  deliveryId,
  offsets,
  outcome,
  reason = "",
  delay,
}: Settlement): Uint8Array {
  const writer = new ByteWriter().u8(SETTLEMENT_DELIVERY_ID_TAG).varint(Number(deliveryId));
  writer
    .u8(SETTLEMENT_OFFSETS_TAG)
    .sized(encodePacked(offsets.map(Number)))
    .u8(SETTLEMENT_OUTCOME_TAG)
    .varint(outcome);
  if (delay !== undefined) writer.u8(SETTLEMENT_DELAY_TAG).sized(encodeDuration(lengthOf(delay)));
  return writer.u8(SETTLEMENT_REASON_TAG).text(reason.toWellFormed()).finish();
}

function decodeAnswer(answer: Uint8Array, tags: ResponseTags, topic: string) {
  const partition = parsePartitionName(topic)?.partition;
  const messages: Uint8Array[] = [];
  let name = topic;
  const inherited: InheritedOffsets[] = [];
  let deliveryId = 0n;
  let leaseEndsAfter = decodeDuration(EMPTY_BYTES);
  let lostCount = 0;
  const canceledOffsets: bigint[] = [];
  const rules: GroupRules = {
    attemptsMax: 0,
    decodeGraceMs: 0,
    asideBlocksKey: false,
    hasTotalOrder: false,
    topicId: 0,
  };
  const field = new FieldCursor();
  field.reset(answer);
  while (field.next()) {
    const content = () => answer.subarray(field.start, field.end);
    if (field.tag === tags.records) messages.push(content());
    else if (field.tag === tags.deliveryId) deliveryId = int64At(answer, field);
    else if (field.tag === tags.lease) leaseEndsAfter = decodeDuration(content());
    else if (field.tag === tags.lostCount) lostCount = field.safeInteger();
    else if (field.tag === tags.canceled)
      canceledOffsets.push(...decodePacked(content()).map(BigInt));
    else if (field.tag === tags.attemptsMax) rules.attemptsMax = field.safeInteger();
    else if (field.tag === tags.topicId) rules.topicId = field.safeInteger();
    else if (field.tag === tags.fencingScope) rules.hasTotalOrder = true;
    else if (field.tag === tags.decodeGrace)
      rules.decodeGraceMs = lengthOf(decodeDuration(content()));
    else if (field.tag === tags.asideBlocksKey) rules.asideBlocksKey = field.safeInteger() !== 0;
    else if (field.tag === tags.originalName) name = new TextDecoder().decode(content());
    else if (field.tag === tags.inherited) inherited.push(decodeInherited(content()));
  }
  const records = messages.map((message) =>
    decodeRecord(message, name, partition, rules, inherited),
  );
  return { records, deliveryId, leaseEndsAfter, lostCount, canceledOffsets };
}

function decodeInherited(message: Uint8Array): InheritedOffsets {
  return {
    endOffset: numberIn(message, INHERITED_OFFSETS_END_OFFSET_TAG),
    partition: numberIn(message, INHERITED_OFFSETS_PARTITION_TAG),
    originalName: textIn(message, INHERITED_OFFSETS_ORIGINAL_NAME_TAG),
  };
}

function decodeRecord(
  message: Uint8Array,
  topic: string,
  partition: number | undefined,
  rules: GroupRules,
  inherited: readonly InheritedOffsets[],
): GroupRecord {
  const record = new ConsumedRecord();
  let attempt = 0;
  const field = new FieldCursor();
  field.reset(message);
  while (field.next()) {
    if (field.tag === RECEIVED_RECORD_RECORD_TAG) record.decode(message, field.start, field.end);
    else if (field.tag === RECEIVED_RECORD_ATTEMPT_TAG) attempt = field.safeInteger();
  }
  const received = new Received(record, partition);
  const origin = originOf(inherited, received.originalOffset ?? record.offset);
  if (origin) received.originalPartition = origin.partition;
  return {
    record: { offset: BigInt(record.offset) },
    received,
    attempt,
    rules,
    lane: undefined,
    idempotencyKey: idempotencyKeyOf(
      originOf(inherited, record.offset)?.originalName ?? topic,
      record,
    ),
  };
}

function decodeDuration(message: Uint8Array) {
  const duration = { seconds: 0n, nanos: 0 };
  const field = new FieldCursor();
  field.reset(message);
  while (field.next()) {
    if (field.tag === DURATION_SECONDS_TAG) duration.seconds = int64At(message, field);
    else if (field.tag === DURATION_NANOS_TAG) duration.nanos = field.safeInteger();
  }
  return duration;
}

/* Receive and Settle for a partitioned topic: the calls to the leaders of its partitions, and the combined responses. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { type Duration, durationMs } from "@bufbuild/protobuf/wkt";
import { partitionName } from "../../base/partitions.ts";
import { RECEIVE_RESPONSE_RECORDS_TAG } from "../../gen/fields.ts";
import {
  GroupService,
  type Outcome,
  ReceiveResponseSchema,
} from "../../gen/proglog/v1/group_service_pb.ts";
import type { SettleRequest } from "../../service/groups.ts";
import { withPartition } from "../../service/work/delivery-ids.ts";
import type { RemoteWork, WholeReceipt } from "../../service/work/whole-receive.ts";
import type { Settled } from "../../service/work/whole-settle.ts";
import { bytesOf } from "../calls/envelope.ts";
import { toDuration } from "../fields.ts";
import { callMethod } from "../forward/call-method.ts";
import type { ForwardingClient } from "../forward/forwarding-client.ts";
import { encodeMessage } from "../message-method.ts";
import type { Encoded } from "../method.ts";
import { WireReader } from "../protobuf.ts";
import { askWith } from "./ready-partitions.ts";
import { encodeReceiveResponse } from "./receive-messages.ts";

const { receive: RECEIVE, settle: SETTLE } = GroupService.method;

export function remoteWork(client: ForwardingClient): RemoteWork {
  return {
    askServer: (context) => askWith(client, context),

    async receive({ context, leader }, request) {
      const limits = { maxRecords: request.recordsMax, maxBytes: request.bytesMax };
      const message = create(RECEIVE.input, { ...toCallFields(request), ...limits });
      const body = toBinary(RECEIVE.input, message);
      const response = await client.unary(leader, context, context.method, body);
      const { recordCount, rest } = splitResponse(response);
      return { response, recordCount, canceled: rest.canceledOffsets.map(Number) };
    },

    async settle(attempt, request) {
      const { canceledOffsets, leaseEndsAfter, lostCount, lostOffsets } = await callMethod(
        client,
        attempt,
        SETTLE,
        { ...toCallFields(request), ofReceive: request.isOfReceive === true },
      );
      return {
        lost: lostOffsets.map(Number),
        lostCount,
        canceled: canceledOffsets.map(Number),
        leaseEndsAfterMs: leaseEndsAfter && durationMs(leaseEndsAfter),
      };
    },
  };
}

function toCallFields({ group, member, sequence, settlements, topic, topicId = 0 }: SettleRequest) {
  return {
    topic,
    topicId: BigInt(topicId),
    group,
    member,
    sequence: BigInt(sequence),
    settlements: settlements.map(({ delayMs, deliveryId, offsets, outcome, reason }) => ({
      deliveryId: BigInt(deliveryId),
      offsets: offsets.map(BigInt),
      outcome: outcome as Outcome,
      reason,
      ...(delayMs !== undefined && { delay: toDuration(delayMs) }),
    })),
  };
}

/** The fields that SettleResponse and ReceiveResponse have in common. */
export function toSettledFields(settled: Settled) {
  const { canceled = [], canceledPartitions = [], lost, lostCount, lostPartitions = [] } = settled;
  return {
    lostOffsets: lost.map(BigInt),
    lostPartitions: [...lostPartitions],
    lostCount,
    canceledOffsets: canceled.map(BigInt),
    canceledPartitions: [...canceledPartitions],
  };
}

/** Encodes a ReceiveResponse from that of a partition, whose records are not decoded. */
export function encodeWholeReceipt(
  { allSettled, delivery, settled, whole }: WholeReceipt,
  group: string,
): Encoded {
  const renewedMs = settled.leaseEndsAfterMs;
  const fields = {
    ...toSettledFields(settled),
    ...(renewedMs !== undefined && { renewedLeaseEndsAfter: toDuration(renewedMs) }),
    topicId: BigInt(whole.id),
    allSettled,
  };
  if (delivery === undefined) return encodeMessage(ReceiveResponseSchema, fields);
  const { beforeMs, partition, receipt } = delivery;
  const { records, rest } = splitResponse(
    "response" in receipt ? receipt.response : bytesOf(encodeReceiveResponse(receipt, group)),
  );
  const { $typeName, ...own } = rest;
  const { parts, byteLength } = encodeMessage(ReceiveResponseSchema, {
    ...own,
    ...fields,
    partition,
    deliveryId: BigInt(withPartition(Number(own.deliveryId), partition)),
    leaseEndsAfter: toDuration(lengthOf(own.leaseEndsAfter) + beforeMs),
    originalName: own.originalName || partitionName(whole.name, partition),
  });
  return { parts: [records, ...parts], byteLength: records.length + byteLength };
}

function lengthOf(duration: Duration | undefined): number {
  return duration === undefined ? 0 : durationMs(duration);
}

/** Separates the records, with which `encodeReceiveResponse` begins, from the other fields. */
function splitResponse(response: Uint8Array) {
  const reader = new WireReader();
  let recordCount = 0;
  for (reader.open(response); response[reader.at] === RECEIVE_RESPONSE_RECORDS_TAG;) {
    reader.readTag();
    reader.readBytes();
    recordCount += 1;
  }
  const rest = fromBinary(ReceiveResponseSchema, response.subarray(reader.at));
  return { records: response.subarray(0, reader.at), recordCount, rest };
}

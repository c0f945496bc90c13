import { toBinary } from "@bufbuild/protobuf";
import { spansOf } from "../../base/bytes.ts";
import { RecordSchema } from "../../gen/proglog/v1/record_pb.ts";
import {
  type CommitRequest as CommitMessage,
  TransactionService,
} from "../../gen/proglog/v1/transaction_service_pb.ts";
import { NUMBER_BYTES, OBJECT_BYTES } from "../../service/limits.ts";
import {
  ABORT_TRANSACTION,
  DELETE_COORDINATOR,
  DELETE_TRANSACTIONAL_ID,
  LIST_CLUSTER_TRANSACTIONS,
  LIST_TRANSACTIONS,
  type ShownTransactions,
} from "../../service/transactions/administration.ts";
import { COMMIT, type CommitRequest, coordinatorOf } from "../../service/transactions/commit.ts";
import type { Call } from "../calls/call.ts";
import { toDuration, toMilliseconds } from "../fields.ts";
import { messages } from "../message-method.ts";
import type { Method } from "../method.ts";

const { method } = TransactionService;

/** The records are copied when they are decoded, and twice more on their way to the leaders of other partitions. */
const RECORD_COPIES = 3;

export function transactionService(): Record<keyof typeof method, Method> {
  return {
    commit: {
      decodedBytes,
      ...messages(method.commit, COMMIT, toCommitRequest, (ranges) => ({
        duplicate: ranges === undefined,
        ranges: (ranges ?? []).map((range) => ({
          ...range,
          firstOffset: BigInt(range.firstOffset),
          lastOffset: BigInt(range.lastOffset),
        })),
      })),
    },
    listTransactions: messages(
      method.listTransactions,
      LIST_TRANSACTIONS,
      ({ topic, maxTransactions }) => ({ topic, transactionsMax: maxTransactions }),
      toListResponse,
    ),
    listClusterTransactions: messages(
      method.listClusterTransactions,
      LIST_CLUSTER_TRANSACTIONS,
      ({ maxTransactions }) => ({ transactionsMax: maxTransactions }),
      toListResponse,
    ),
    abortTransaction: messages(
      method.abortTransaction,
      ABORT_TRANSACTION,
      ({ topic, transaction }) => ({ topic, transaction }),
      () => ({}),
    ),
    deleteTransactionalId: messages(
      method.deleteTransactionalId,
      DELETE_TRANSACTIONAL_ID,
      ({ transactionalId }) => ({ name: transactionalId }),
      () => ({}),
    ),
    deleteCoordinator: messages(
      method.deleteCoordinator,
      DELETE_COORDINATOR,
      () => ({}),
      () => ({}),
    ),
  };
}

function toListResponse({ omittedCount, transactions, unknown, unknownCount }: ShownTransactions) {
  const list = {
    transactions: transactions.map(
      ({ ageMs, firstOffset, heldBackRecords, isNative, ...texts }) => ({
        ...texts,
        native: isNative,
        age: toDuration(ageMs),
        heldBackRecords: BigInt(heldBackRecords),
        ...(firstOffset !== undefined && { firstOffset: BigInt(firstOffset) }),
      }),
    ),
    omittedTransactions: omittedCount,
    unknownPartitionCount: unknownCount,
    unknownPartitions: unknown,
  };
  return { list };
}

function decodedBytes({ appends, conditions, settlement }: CommitRequest): number {
  let bytes = 0;
  for (const { records } of appends)
    bytes += RECORD_COPIES * records.bytes.length + (records.count + 1) * OBJECT_BYTES;
  for (const { keys } of conditions)
    for (const key of keys) bytes += RECORD_COPIES * key.length + 2 * OBJECT_BYTES;
  for (const { earlierOffsets, offsets } of settlement?.deliveries ?? [])
    bytes += OBJECT_BYTES + (earlierOffsets.length + offsets.length) * NUMBER_BYTES;
  return bytes;
}

function toCommitRequest(
  { appends, conditions, id, retryAge, settlement }: CommitMessage,
  call: Call,
): CommitRequest {
  const request = {
    id,
    firstAttemptMs:
      retryAge && call.server.clock.monotonicMs() - toMilliseconds(retryAge, "retry_age"),
    appends: appends.map(({ records, topic, topicId }) => ({
      topic,
      topicId: Number(topicId),
      records: spansOf(records.map((record) => toBinary(RecordSchema, record))),
    })),
    conditions: conditions.map(({ keys, topic, topicId, unchangedSince }) => ({
      topic,
      topicId: Number(topicId),
      keys,
      since: Number(unchangedSince),
    })),
    settlement: settlement && {
      topic: settlement.topic,
      topicId: Number(settlement.topicId),
      group: settlement.group,
      deliveries: settlement.deliveries.map(({ deliveryId, earlierOffsets, offsets }) => ({
        deliveryId: Number(deliveryId),
        offsets: offsets.map(Number),
        earlierOffsets: earlierOffsets.map(Number),
      })),
    },
  };
  return { ...request, ...coordinatorOf(request) };
}

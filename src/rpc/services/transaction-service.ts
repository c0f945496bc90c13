import { TransactionService } from "../../gen/proglog/v1/transaction_service_pb.ts";
import { NUMBER_BYTES, OBJECT_BYTES, type RequestLimits } from "../../service/limits.ts";
import {
  ABORT_TRANSACTION,
  DELETE_COORDINATOR,
  DELETE_TRANSACTIONAL_ID,
  LIST_CLUSTER_TRANSACTIONS,
  LIST_TRANSACTIONS,
  type ShownTransactions,
} from "../../service/transactions/administration.ts";
import {
  COMMIT,
  type CommitRequest,
  type CommitResult,
} from "../../service/transactions/commit.ts";
import { toDuration } from "../fields.ts";
import { encodeMessage, messages } from "../message-method.ts";
import { ANNOTATED_RECORD_BYTES } from "../messages/record-options.ts";
import type { Method, UnaryMethod } from "../method.ts";
import { decodeCommit } from "./commit-request.ts";

const { method } = TransactionService;

/** The records are copied this many times on their way to the leaders of other partitions. */
const RECORD_COPIES = 3;

/** Every kind of caller can get this part of the budget of open calls. */
const LARGE_PART = 1 / 5;

export function transactionService(limits: RequestLimits): Record<keyof typeof method, Method> {
  return {
    commit: commitMethod(limits),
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

function commitMethod({ callBytesMax }: RequestLimits): UnaryMethod<CommitRequest, CommitResult> {
  // The budget of open calls could refuse a large transaction every time, so that waits for the budget of items instead.
  const isLarge = (request: CommitRequest) => memoryOf(request) > LARGE_PART * callBytesMax;
  return {
    kind: "unary",
    operation: COMMIT,
    decode: decodeCommit,
    decodedBytes: (request) => (isLarge(request) ? 0 : memoryOf(request)),
    workBytes: (request) => (isLarge(request) ? memoryOf(request) : 0),
    isWorkDecoded: true,
    encode: (result) =>
      encodeMessage(method.commit.output, {
        duplicate: result === undefined,
        ranges: (result?.ranges ?? []).map((range) => ({
          ...range,
          firstOffset: BigInt(range.firstOffset),
          lastOffset: BigInt(range.lastOffset),
        })),
        records: (result?.records ?? []).map(({ isDuplicate, offset, partition }) => ({
          ...(partition !== undefined && { partition }),
          offset: BigInt(offset),
          duplicate: isDuplicate,
        })),
      }),
  };
}

function memoryOf({ appends, conditions, expectations = [], settlement }: CommitRequest): number {
  // The records of all appends are in the bytes of the request.
  let bytes = RECORD_COPIES * (appends[0]?.records.bytes.length ?? 0);
  for (const { records } of appends) bytes += (records.count + 1) * OBJECT_BYTES;
  for (const { options = [] } of appends) bytes += options.length * ANNOTATED_RECORD_BYTES;
  for (const { keys } of conditions)
    for (const key of keys) bytes += RECORD_COPIES * key.length + 2 * OBJECT_BYTES;
  for (const { keys } of expectations) bytes += (2 * keys.length + 1) * OBJECT_BYTES;
  for (const { earlierOffsets, offsets } of settlement?.deliveries ?? [])
    bytes += OBJECT_BYTES + (earlierOffsets.length + offsets.length) * NUMBER_BYTES;
  return bytes;
}

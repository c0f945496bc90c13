/* The requests of producers to the coordinator of transactions. TxnOffsetCommit is in `offsets.ts`. */
import type { Random } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import type { Reason } from "../../base/reasons.ts";
import {
  type ConnectionOrder,
  OutdatedConnection,
} from "../../service/kafka/transactions/connection-order.ts";
import {
  ADD_TO_TRANSACTION,
  END_TRANSACTION,
  INIT_TRANSACTIONS,
} from "../../service/kafka/transactions/coordination.ts";
import { AUTHORIZE } from "../../service/operation.ts";
import { resolveTopic } from "../addressing.ts";
import { type Api, api, SMALL_REQUEST_BYTES } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, READ_CODES, TRANSACTION_CODES } from "../errors.ts";
import {
  ADD_OFFSETS_TO_TXN,
  ADD_PARTITIONS_TO_TXN,
  type AddOffsetsToTxnRequest,
  type AddPartitionsToTxnRequest,
  END_TXN,
  type EndTxnRequest,
  INIT_PRODUCER_ID,
  type InitProducerIdRequest,
} from "../gen/messages.ts";
import type { Warn } from "./produce.ts";

/** Only Kafka's brokers send the later versions. */
const ADD_PARTITIONS = { ...ADD_PARTITIONS_TO_TXN, last: 3 };

/** The first version of InitProducerId, and of the other APIs, whose clients know PRODUCER_FENCED. */
const INIT_FENCED_VERSION = 4;
const FENCED_VERSION = 2;
/** From this version on, EndTxn raises the epoch (KIP-890). */
const RAISING_VERSION = 5;

const IDEMPOTENT_CODES: ErrorCodes = {
  byReason: denialsAs("CLUSTER_AUTHORIZATION_FAILED"),
  otherwise: "COORDINATOR_LOAD_IN_PROGRESS",
};

const LOGGED_REASONS: ReadonlySet<Reason> = new Set([
  "FIELD_INVALID",
  "TRANSACTION_LIMIT",
  "TRANSACTION_STATE_INVALID",
]);

const NO_PRODUCER = { producerId: -1, producerEpoch: -1 };

type ProducerFields = Pick<
  InitProducerIdRequest,
  "transactionalId" | "producerId" | "producerEpoch"
>;

interface Shared {
  readonly order: ConnectionOrder;
  readonly random: Random;
  readonly warn: Warn;
}

export function transactionApis(shared: Shared): Api[] {
  const small = { bytesMax: SMALL_REQUEST_BYTES };
  return [
    api(
      INIT_PRODUCER_ID,
      (request, call) =>
        request.transactionalId === null
          ? initIdempotent(call, shared)
          : init(request, call, shared),
      small,
    ),
    api(ADD_PARTITIONS, (request, call) => addPartitions(request, call, shared)),
    api(ADD_OFFSETS_TO_TXN, (request, call) => addOffsets(request, call, shared), small),
    api(END_TXN, (request, call) => end(request, call, shared), small),
  ];
}

export function producerOf({ producerEpoch: epoch, producerId, transactionalId }: ProducerFields) {
  return { name: transactionalId ?? "", producerId, epoch };
}

/** The responses have no message, or clients do not show it, so the log names the causes that a code does not. */
export function logRefusal(thrown: unknown, { session }: KafkaCall, warn: Warn): void {
  if (!(thrown instanceof ProglogError) || !LOGGED_REASONS.has(thrown.reason)) return;
  const { message: why, reason } = thrown;
  warn("Refused a Kafka transaction", { from: session.socket.remoteAddress, reason, why });
}

/** A partition learns of a producer from its first batch, so an ID only has to be unique. */
async function initIdempotent(call: KafkaCall, { random }: Shared) {
  try {
    await call.run(AUTHORIZE, undefined);
    return { producerId: random.safeInteger(), producerEpoch: 0 };
  } catch (thrown) {
    return { ...call.report(thrown, IDEMPOTENT_CODES), ...NO_PRODUCER };
  }
}

async function init(request: InitProducerIdRequest, call: KafkaCall, shared: Shared) {
  const asked = { ...begin(request, call, shared), timeoutMs: request.transactionTimeoutMs };
  try {
    const { epoch, producerId } = await call.run(INIT_TRANSACTIONS, asked);
    return { producerId, producerEpoch: epoch };
  } catch (thrown) {
    return { errorCode: codeOf(thrown, call, shared, INIT_FENCED_VERSION), ...NO_PRODUCER };
  }
}

async function addPartitions(request: AddPartitionsToTxnRequest, call: KafkaCall, shared: Shared) {
  const topics = request.v3AndBelowTopics.map(({ name, partitions }) => ({
    name,
    partitions: [...new Set(partitions)],
  }));
  const fields = {
    transactionalId: request.v3AndBelowTransactionalId,
    producerId: request.v3AndBelowProducerId,
    producerEpoch: request.v3AndBelowProducerEpoch,
  };
  let errors: readonly unknown[] = [];
  let sharedCode = 0;
  try {
    const partitions = topics.flatMap((one) => {
      const topic = resolveTopic(call, one).name;
      return one.partitions.map((partition) => ({ topic, partition }));
    });
    errors = await call.run(ADD_TO_TRANSACTION, { ...begin(fields, call, shared), partitions });
    if (errors.length > 0) sharedCode = KAFKA_CODES.OPERATION_NOT_ATTEMPTED;
  } catch (thrown) {
    sharedCode = codeOf(thrown, call, shared);
  }
  const rest = errors.values();
  const resultOf = (partitionIndex: number) => {
    const error = rest.next().value;
    const partitionErrorCode = error ? call.report(error, READ_CODES).errorCode : sharedCode;
    return { partitionIndex, partitionErrorCode };
  };
  return {
    resultsByTopicV3AndBelow: topics.map(({ name, partitions }) => ({
      name,
      resultsByPartition: partitions.map(resultOf),
    })),
  };
}

/** It only begins the transaction. Offsets are stored in their own partitions, which TxnOffsetCommit adds. */
async function addOffsets(request: AddOffsetsToTxnRequest, call: KafkaCall, shared: Shared) {
  try {
    await call.run(ADD_TO_TRANSACTION, { ...begin(request, call, shared), partitions: [] });
    return {};
  } catch (thrown) {
    return { errorCode: codeOf(thrown, call, shared) };
  }
}

async function end(request: EndTxnRequest, call: KafkaCall, shared: Shared) {
  try {
    const { epoch, producerId } = await call.run(END_TRANSACTION, {
      ...begin(request, call, shared),
      isCommitted: request.committed,
      raisesEpoch: call.version >= RAISING_VERSION,
    });
    return { producerId, producerEpoch: epoch };
  } catch (thrown) {
    if (thrown instanceof OutdatedConnection) throw thrown;
    return { errorCode: codeOf(thrown, call, shared), ...NO_PRODUCER };
  }
}

/** Limits the time of the call, and returns the fields that all operations need. */
function begin(fields: ProducerFields, call: KafkaCall, { order }: Shared) {
  call.limitTime();
  return { producer: producerOf(fields), order, connection: call.session.number };
}

function codeOf(
  thrown: unknown,
  call: KafkaCall,
  { warn }: Shared,
  fencedVersion = FENCED_VERSION,
): number {
  logRefusal(thrown, call, warn);
  const { errorCode } = call.report(thrown, TRANSACTION_CODES);
  const isFenced = errorCode === KAFKA_CODES.INVALID_PRODUCER_EPOCH;
  return isFenced && call.version >= fencedVersion ? KAFKA_CODES.PRODUCER_FENCED : errorCode;
}

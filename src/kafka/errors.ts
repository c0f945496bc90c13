import { type ProglogError, shortened } from "../base/errors.ts";
import { KAFKA_CODES, type KafkaCodeName, KafkaError } from "../base/kafka-errors.ts";
import type { Reason } from "../base/reasons.ts";

/**
 * Translates our errors for one kind of request. Clients treat a code that they do not expect from an API as fatal, so
 * each kind has its own table.
 */
export interface ErrorCodes {
  readonly byReason: Readonly<Partial<Record<Reason, KafkaCodeName>>>;
  /** For all other reasons. It must be a code after which clients retry. */
  readonly otherwise: KafkaCodeName;
  /** For a write that may have taken effect. Default: REQUEST_TIMED_OUT, which does not claim a failure. */
  readonly unknownOutcome?: KafkaCodeName;
}

/** The fields that report an error in most of Kafka's responses. */
export interface ErrorFields {
  readonly errorCode: number;
  readonly errorMessage: string;
}

const MESSAGE_CHARACTERS_MAX = 1_000;

/** Later errors of a request have only their codes, so that the response is not much larger than the request. */
export const MESSAGES_MAX = 1_000;

export function errorFields(
  error: ProglogError,
  { byReason, otherwise, unknownOutcome = "REQUEST_TIMED_OUT" }: ErrorCodes,
): ErrorFields {
  let name = error instanceof KafkaError ? error.code : (byReason[error.reason] ?? otherwise);
  if (error.metadata["outcome"] === "unknown") name = unknownOutcome;
  const errorMessage = shortened(error.message, MESSAGE_CHARACTERS_MAX);
  return { errorCode: KAFKA_CODES[name], errorMessage };
}

/** The part of a table that gives refusals of access this code. */
export function denialsAs(code: KafkaCodeName): ErrorCodes["byReason"] {
  return { ACCESS_DENIED: code, CREDENTIALS_MISSING: code };
}

export function isDenial({ reason }: ProglogError): boolean {
  return reason === "ACCESS_DENIED" || reason === "CREDENTIALS_MISSING";
}

/** The credentials of a connection are wrong, have expired or were revoked. */
export function isUnauthenticated({ reason }: ProglogError): boolean {
  return reason === "CREDENTIALS_INVALID" || reason === "CREDENTIALS_EXPIRED";
}

/** The codes that all requests about partitions share. */
export const OF_PARTITIONS: ErrorCodes["byReason"] = {
  ...denialsAs("TOPIC_AUTHORIZATION_FAILED"),
  TOPIC_NOT_FOUND: "UNKNOWN_TOPIC_OR_PARTITION",
  TOPIC_REPLACED: "UNKNOWN_TOPIC_OR_PARTITION",
  PARTITION_REQUIRED: "UNKNOWN_TOPIC_OR_PARTITION",
  NOT_LEADER: "NOT_LEADER_OR_FOLLOWER",
  NO_QUORUM: "NOT_LEADER_OR_FOLLOWER",
  DRAINING: "NOT_LEADER_OR_FOLLOWER",
  TOPIC_RESTORING: "NOT_LEADER_OR_FOLLOWER",
  STORE_CORRUPT: "KAFKA_STORAGE_ERROR",
  DISK_FULL: "KAFKA_STORAGE_ERROR",
};

/** Clients skip records after OFFSET_OUT_OF_RANGE, so no other reason may have that code. */
export const READ_CODES: ErrorCodes = {
  byReason: { ...OF_PARTITIONS, OFFSET_OUT_OF_RANGE: "OFFSET_OUT_OF_RANGE" },
  otherwise: "NOT_LEADER_OR_FOLLOWER",
};

/** The refusals of a transaction's coordinator, which also reach the requests to partitions. */
export const OF_TRANSACTIONS: ErrorCodes["byReason"] = {
  TRANSACTION_NOT_FOUND: "INVALID_PRODUCER_ID_MAPPING",
  TRANSACTION_FENCED: "INVALID_PRODUCER_EPOCH",
  TRANSACTION_STATE_INVALID: "INVALID_TXN_STATE",
};

/** librdkafka repeats a request indefinitely after most other codes. */
export const TRANSACTIONS_REFUSED = denialsAs("TRANSACTIONAL_ID_AUTHORIZATION_FAILED");

/** After REQUEST_TIMED_OUT, librdkafka would abort a transaction that may have been committed, and Sarama would stop. */
export const TRANSACTION_CODES: ErrorCodes = {
  byReason: {
    ...OF_TRANSACTIONS,
    ...TRANSACTIONS_REFUSED,
    NOT_LEADER: "NOT_COORDINATOR",
    DRAINING: "NOT_COORDINATOR",
    NO_QUORUM: "COORDINATOR_NOT_AVAILABLE",
    TRANSACTION_PENDING: "CONCURRENT_TRANSACTIONS",
  },
  otherwise: "COORDINATOR_LOAD_IN_PROGRESS",
  unknownOutcome: "COORDINATOR_LOAD_IN_PROGRESS",
};

/** For requests that are about the whole cluster. */
export const CLUSTER_CODES: ErrorCodes = {
  byReason: denialsAs("CLUSTER_AUTHORIZATION_FAILED"),
  otherwise: "REQUEST_TIMED_OUT",
};

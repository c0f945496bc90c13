import type { Random } from "../../base/environment.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { DESCRIBE_BROKERS, FIND_GROUP_COORDINATOR } from "../../service/kafka/metadata.ts";
import { FIND_TRANSACTION_COORDINATOR } from "../../service/kafka/transactions/coordination.ts";
import { type Api, api } from "../api.ts";
import { brokerFields } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, TRANSACTIONS_REFUSED } from "../errors.ts";
import { FIND_COORDINATOR } from "../gen/messages.ts";
import type { Warn } from "./produce.ts";
import { logRefusal } from "./transactions.ts";

const GROUP_KEY = 0;
const TRANSACTION_KEY = 1;

const GROUP_CODES: ErrorCodes = {
  byReason: denialsAs("GROUP_AUTHORIZATION_FAILED"),
  otherwise: "COORDINATOR_NOT_AVAILABLE",
  unknownOutcome: "COORDINATOR_NOT_AVAILABLE",
};

const TRANSACTION_CODES: ErrorCodes = { ...GROUP_CODES, byReason: TRANSACTIONS_REFUSED };

/**
 * kafka-go and @platformatic/kafka ask only the first of their addresses that accepts a connection, and do so without
 * ApiVersions. So a stale server answers, and names another server. If that is not the coordinator, they ask again.
 */
export function isServedWhileStale({ spec }: Api): boolean {
  return spec.key === FIND_COORDINATOR.key;
}

export function coordinatorApis(random: Random, warn: Warn): Api[] {
  return [
    api(FIND_COORDINATOR, async ({ coordinatorKeys, keyType }, call) => {
      const finding = call.service.kafka.freshness.isStale
        ? guessCoordinator(random, call)
        : findCoordinator(keyType, call);
      const found = await finding.catch((thrown: unknown) => {
        logRefusal(thrown, call, warn);
        const codes = keyType === TRANSACTION_KEY ? TRANSACTION_CODES : GROUP_CODES;
        return { ...call.report(thrown, codes), nodeId: -1, port: -1 };
      });
      return { ...found, coordinators: coordinatorKeys.map((key) => ({ key, ...found })) };
    }),
  ];
}

/** The leader of the catalogue coordinates all groups, and that of one hidden partition all transactions. */
async function findCoordinator(keyType: number, call: KafkaCall) {
  if (keyType !== GROUP_KEY && keyType !== TRANSACTION_KEY)
    throw new KafkaError(
      "INVALID_REQUEST",
      "UNIMPLEMENTED",
      "Only groups and transactions have a coordinator",
    );
  const find = keyType === GROUP_KEY ? FIND_GROUP_COORDINATOR : FIND_TRANSACTION_COORDINATOR;
  const leaderId = await call.run(find, undefined);
  const { brokers } = await call.run(DESCRIBE_BROKERS, undefined);
  const coordinator = brokers.find(({ id }) => id === leaderId);
  if (coordinator !== undefined) return brokerFields(coordinator, call);
  throw noCoordinator();
}

async function guessCoordinator(random: Random, call: KafkaCall) {
  const { brokers } = await call.run(DESCRIBE_BROKERS, undefined);
  const others = brokers.filter(({ id }) => id !== call.service.kafka.broker.id);
  const guess = others[random.safeInteger() % others.length];
  if (guess !== undefined) return brokerFields(guess, call);
  throw noCoordinator();
}

function noCoordinator(): KafkaError {
  return new KafkaError(
    "COORDINATOR_NOT_AVAILABLE",
    "NO_QUORUM",
    "No coordinator has been elected",
  );
}

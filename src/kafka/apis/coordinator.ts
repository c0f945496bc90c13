import { KafkaError } from "../../base/kafka-errors.ts";
import { DESCRIBE_BROKERS } from "../../service/kafka/metadata.ts";
import { type Api, api } from "../api.ts";
import { brokerFields } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, noTransactions } from "../errors.ts";
import { FIND_COORDINATOR } from "../gen/messages.ts";

const GROUP_KEY = 0;
const TRANSACTION_KEY = 1;

const CODES: ErrorCodes = {
  byReason: denialsAs("GROUP_AUTHORIZATION_FAILED"),
  otherwise: "COORDINATOR_NOT_AVAILABLE",
};

export function coordinatorApis(): Api[] {
  return [
    api(FIND_COORDINATOR, async ({ coordinatorKeys, keyType }, call) => {
      const found = await findCoordinator(keyType, call).catch((thrown: unknown) => ({
        ...call.report(thrown, CODES),
        nodeId: -1,
        port: -1,
      }));
      return { ...found, coordinators: coordinatorKeys.map((key) => ({ key, ...found })) };
    }),
  ];
}

/** The leader of the catalogue coordinates all groups. */
async function findCoordinator(keyType: number, call: KafkaCall) {
  if (keyType === TRANSACTION_KEY) throw noTransactions();
  if (keyType !== GROUP_KEY)
    throw new KafkaError("INVALID_REQUEST", "UNIMPLEMENTED", "Only groups have a coordinator");
  const { brokers, controllerId } = await call.run(DESCRIBE_BROKERS, undefined);
  const coordinator = brokers.find(({ id }) => id === controllerId);
  if (coordinator !== undefined) return brokerFields(coordinator, call);
  throw new KafkaError("COORDINATOR_NOT_AVAILABLE", "NO_QUORUM", "The cluster has no leader");
}

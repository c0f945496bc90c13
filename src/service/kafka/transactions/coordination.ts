/* The requests of a transactional producer to its coordinator (ADR 75). */
import { hasReason, ProglogError } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import type { TopicPartition } from "../../../cluster/kafka/committed-offsets.ts";
import type { TransactionalProducer } from "../../../topics/transactions/commands.ts";
import { TRANSACTION_TIMEOUT_MS_MAX } from "../../../topics/transactions/transactional-ids.ts";
import { ANYWHERE, operation } from "../../operation.ts";
import { idOfPartition, locatePartitions, type NamedPartition } from "../named-partitions.ts";
import type { ConnectionOrder } from "./connection-order.ts";
import { IdAccess, ownerOf } from "./id-access.ts";
import { checkProducer, checkTransactionalId, isAssignable } from "./names.ts";

interface ProducerRequest {
  readonly producer: TransactionalProducer;
  /** The number that the request's connection has in `order`. */
  readonly connection: number;
  readonly order: ConnectionOrder;
}

/** The ID and the epoch of a producer that starts are -1. */
interface InitRequest extends ProducerRequest {
  readonly timeoutMs: number;
}

interface AddRequest extends ProducerRequest {
  readonly partitions: readonly NamedPartition[];
}

interface EndRequest extends ProducerRequest {
  readonly isCommitted: boolean;
  /** The request is of version 2 of the protocol. */
  readonly raisesEpoch: boolean;
}

/** Returns the broker ID of the coordinator, if it has a leader. The first call creates its partition. */
export const FIND_TRANSACTION_COORDINATOR = operation(
  ANYWHERE,
  async ({ view }, _request: unknown, context) => {
    new IdAccess(view, context).needSomeTopic();
    return await view.transactions.kafka.find();
  },
);

export const INIT_TRANSACTIONS = operation(
  ANYWHERE,
  async ({ view }, request: InitRequest, context) => {
    const { connection, order, producer, timeoutMs } = request;
    const access = new IdAccess(view, context);
    access.needSomeTopic();
    checkInit(request);
    const { kafka } = view.transactions;
    const { term } = kafka;
    const owner = ownerOf(context);
    const claimed = isAssignable(producer) ? producer : undefined;
    const asked = { name: producer.name, owner, scope: access.scope, timeoutMs, claimed };
    const assigned = await kafka.init(asked, access.needId, context);
    order.note({ term, owner, producer: assigned, connection });
    return assigned;
  },
);

/** Begins a transaction if none is open. If it returns an error for any partition, it has changed nothing. */
export const ADD_TO_TRANSACTION = operation(
  ANYWHERE,
  async ({ view }, request: AddRequest, context): Promise<(ProglogError | undefined)[]> => {
    const { connection, order, partitions, producer } = request;
    const locate = () => locatePartitions(partitions, view, new IdAccess(view, context).needTopic);
    let located = locate();
    // Some clients abort after this error, so it must not be reported for a topic that was just created.
    if (located.some((one) => hasReason(one, "TOPIC_NOT_FOUND"))) {
      await view.confirmCatalogue({ caller: context });
      located = locate();
    }
    const valid = located.filter((one): one is TopicPartition => !(one instanceof ProglogError));
    if (valid.length < located.length)
      return located.map((one) => (one instanceof ProglogError ? one : undefined));
    checkProducer(producer);
    const { kafka } = view.transactions;
    const owner = ownerOf(context);
    const partitionIds = [...new Set(valid.map((one) => idOfPartition(view, one)))];
    const names = new Set(valid.map(({ topic }) => topic));
    const topics = Array.from(names, (topic) => ({ topic, isSource: false }));
    order.note({ term: kafka.term, owner, producer, connection });
    await kafka.add({ producer, owner, mayBegin: true, partitionIds, topics }, context);
    return [];
  },
);

/** Returns the producer's next epoch. @throws OutdatedConnection */
export const END_TRANSACTION = operation(
  ANYWHERE,
  async ({ view }, request: EndRequest, context) => {
    const { connection, isCommitted, order, producer, raisesEpoch } = request;
    checkProducer(producer);
    const { kafka } = view.transactions;
    // `end` selects the transaction in the same turn, so it cannot reach one that begins after this check.
    if (!raisesEpoch)
      order.admitEnd({ term: kafka.term, owner: ownerOf(context), producer, connection });
    return await kafka.end(
      { producer, isCommitted, raisesEpoch },
      new IdAccess(view, context).needId,
      context,
    );
  },
);

function checkInit({ producer, timeoutMs }: InitRequest): void {
  checkTransactionalId(producer.name);
  if (timeoutMs < 1 || timeoutMs > TRANSACTION_TIMEOUT_MS_MAX) {
    const message = `transaction.timeout.ms must be between 1 and ${TRANSACTION_TIMEOUT_MS_MAX}, but is ${timeoutMs}`;
    throw new KafkaError("INVALID_TRANSACTION_TIMEOUT", "FIELD_INVALID", message);
  }
  if (isAssignable(producer) || (producer.producerId === -1 && producer.epoch === -1)) return;
  const message =
    "The producer ID and the epoch must both be -1, or be those that the coordinator has assigned";
  throw new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
}

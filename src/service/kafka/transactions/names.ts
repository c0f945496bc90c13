import { ProglogError } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import type {
  ProducerEpoch,
  TransactionalProducer,
} from "../../../topics/transactions/commands.ts";
import { TRANSACTIONAL_ID_LENGTH_MAX } from "../../../topics/transactions/transactional-ids.ts";

/** @throws INVALID_REQUEST */
export function checkTransactionalId({ length }: string): void {
  if (length > 0 && length <= TRANSACTIONAL_ID_LENGTH_MAX) return;
  const message = `transactional.id must have 1 to ${TRANSACTIONAL_ID_LENGTH_MAX} characters, but has ${length}`;
  throw new KafkaError("INVALID_REQUEST", "FIELD_INVALID", message);
}

/** Whether the coordinator can have assigned these numbers. Commands cannot hold others. */
export function isAssignable({ epoch, producerId }: ProducerEpoch): boolean {
  return Number.isSafeInteger(producerId) && producerId >= 0 && epoch >= 0;
}

/** @throws INVALID_REQUEST, TRANSACTION_NOT_FOUND */
export function checkProducer(producer: TransactionalProducer): void {
  checkTransactionalId(producer.name);
  if (isAssignable(producer)) return;
  const { epoch, name: transactionalId, producerId } = producer;
  const message = `No transactional producer has the ID ${producerId} and the epoch ${epoch}`;
  throw new ProglogError("TRANSACTION_NOT_FOUND", message, { metadata: { transactionalId } });
}

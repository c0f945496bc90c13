import type { ApplicationEvent } from "../driver.ts";

/** The errors that may reach an application. Each pattern is matched against `FAULT: LIBRARY: KIND: TEXT`. */
const KNOWN_ERRORS: readonly RegExp[] = [
  // These libraries give up after a few attempts, which an election can outlast.
  /^[^:]+: (sarama|kafka-go|kafkajs|platformatic): /,
  // Its poll raises when two connections in a row fail while it looks for the coordinator. The next poll continues.
  /^[^:]+: kafka-python: consumer error: (KafkaConnectionError|NodeNotReadyError)/,
  // A new coordinator does not know a member whose first rebalance was unfinished. It reports that, and joins again.
  /^[^:]+: franz-go: consumer error: unable to join group session: UNKNOWN_MEMBER_ID/,
  // It tries each address once when it starts, and gives a record up after 40 seconds.
  /^(lost majority|full disks): aiokafka: /,
];

/** @param check `FAULT: LIBRARY` */
export function isKnownError(check: string, { kind, text }: ApplicationEvent): boolean {
  return KNOWN_ERRORS.some((pattern) => pattern.test(`${check}: ${kind}: ${text}`));
}

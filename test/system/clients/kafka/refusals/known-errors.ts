import type { ApplicationEvent } from "../driver.ts";

/** The errors that may reach an application. Each pattern is matched against `FAULT: LIBRARY: KIND: TEXT`. */
const KNOWN_ERRORS: readonly RegExp[] = [
  // These libraries give up after a few attempts, which an election can outlast.
  /^[^:]+: (sarama|kafka-go|kafkajs|platformatic): /,
];

/** @param check `FAULT: LIBRARY` */
export function isKnownError(check: string, { kind, text }: ApplicationEvent): boolean {
  return KNOWN_ERRORS.some((pattern) => pattern.test(`${check}: ${kind}: ${text}`));
}

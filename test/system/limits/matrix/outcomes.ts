import type { Caller, Flood, Row } from "./row.ts";

/** A limit with its value, such as "the limit is 1024" or "at most 100". */
const NAMES_LIMIT = /(?:limit|at most|more than|full for)\D{0,24}\d/;

/** The retriable codes with which Kafka's APIs report that a limit has refused a nested call. */
const NESTED_REFUSAL = /^(?:COORDINATOR_NOT_AVAILABLE|REQUEST_TIMED_OUT)$/;

/** What is wrong with the responses that a caller has read. */
export function faultsOfOutcomes(row: Row, caller: Caller, { outcomes }: Flood): string[] {
  const { expected = /^ok$/ } = row;
  // The requests of a flood can use up the open calls of an end user, so that none is left for their nested calls.
  const mayLackCalls = caller.name === "end user" && row.entrances.length > 1;
  const faults = outcomes.flatMap(({ kind, message }) => {
    if (kind === "limited") {
      const isNamed = message === undefined || NAMES_LIMIT.test(message);
      return isNamed ? [] : `a refusal does not name its limit: ${message}`;
    }
    const isRefusal =
      kind === "closed" ||
      (kind === "denied" && caller.name !== "token") ||
      (mayLackCalls && NESTED_REFUSAL.test(kind));
    return isRefusal || expected.test(kind) ? [] : `the request failed with ${kind}: ${message}`;
  });
  return [...new Set(faults)];
}

/** Whether the row's request is valid: otherwise the row would measure only the cost of an error. */
export function isServed({ expected = /^ok$/, waits }: Row, flood: Flood, count: number): boolean {
  const { outcomes } = flood;
  return (
    (waits === true && outcomes.length < count) || outcomes.some(({ kind }) => expected.test(kind))
  );
}

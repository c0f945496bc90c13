import { fromBinary } from "@bufbuild/protobuf";
import { AbortSource } from "../../../src/base/abortable.ts";
import { RecordSchema } from "../../../src/gen/proglog/v1/record_pb.ts";
import type { SimClock } from "../../../src/testing/sim-clock.ts";
import type { ReceiveResult } from "../../../src/topics/delivery/calls.ts";
import { OUTCOME_DONE } from "../../../src/topics/groups/commands.ts";
import type { Partition } from "../../../src/topics/topics.ts";
import { keyed } from "../../support/keyed-records.ts";
import { textOf } from "../../support/simulated/node.ts";
import { readToEnd, recordsOf, type StoredRecord } from "../../support/topic-reads.ts";

const CALLER = new AbortSource();
const NOT_DRAINING = new AbortController().signal;

export interface Job {
  readonly offset: number;
  readonly key: string;
  readonly value: string;
  /** Only a delayed record that a member has received has one. */
  readonly originalOffset: number | undefined;
}

export function toJob({ offset, body }: StoredRecord): Job {
  const { key, value, headers } = fromBinary(RecordSchema, body);
  const original = headers.find(({ name }) => name === "proglog-original-offset");
  const originalOffset = original && Number(textOf(original.value));
  return { offset, key: textOf(key), value: textOf(value), originalOffset };
}

export function append(topic: Partition, key: string, value: string, delayMs?: number) {
  const options = delayMs === undefined ? undefined : [{ index: 0, delayMs }];
  return topic.produce({ records: [keyed(key, value)], options });
}

export function receive(
  topic: Partition,
  group: string,
  member = "m",
  waitMs = 0,
  recordsMax = 100,
) {
  const call = { group, member, waitMs, recordsMax, sequence: 0, settlements: [], bytesMax: 1e6 };
  return topic.groups.receive(call, CALLER, NOT_DRAINING);
}

export function jobsOf({ received }: ReceiveResult): Job[] {
  const { parts } = received.records;
  return parts.flatMap(({ run, first, end }) => recordsOf(run).slice(first, end).map(toJob));
}

export function settle(
  topic: Partition,
  group: string,
  { received }: ReceiveResult,
  { member = "m", outcome = OUTCOME_DONE, delayMs = 0 } = {},
) {
  const { deliveryId = 0, offsets = [] } = received.delivered ?? {};
  const settlements = [{ deliveryId, offsets, outcome, delayMs, reason: "" }];
  return topic.groups.settle({ group, member, sequence: 0, settlements });
}

/** Receives and acknowledges everything that a consumer group can deliver now. @returns the values */
export async function drain(topic: Partition, group: string): Promise<string[]> {
  const values: string[] = [];
  for (let result = await receive(topic, group); jobsOf(result).length > 0;) {
    values.push(...jobsOf(result).map(({ value }) => value));
    await settle(topic, group, result);
    result = await receive(topic, group);
  }
  return values;
}

/** Lets time pass until `work` is done: a dispatcher pauses while it gathers records, or searches the log. */
export async function withTime<T>(clock: SimClock, work: Promise<T>): Promise<T> {
  let isDone = false;
  const watched = work.finally(() => {
    isDone = true;
  });
  watched.catch(() => {});
  for (let stepMs = 0; !isDone; stepMs = 1) await clock.advance(stepMs);
  return await watched;
}

/** The values that a reader of the whole topic gets. */
export async function readValues(topic: Partition): Promise<string[]> {
  const limits = { recordsMax: 3, bytesMax: 1_000 };
  const records = await readToEnd(topic, topic.status().firstOffset, limits);
  return records.map((record) => toJob(record).value);
}

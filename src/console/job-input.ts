/* Reads what a visitor enters about one job. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { parseDuration } from "../base/units.ts";
import { parseClockTime } from "./search.ts";
import { atMost, named } from "./settings.ts";

export interface JobId {
  readonly partition?: number | undefined;
  readonly offset: bigint;
  readonly appendTimeUnixUs?: bigint;
}

const POSITION = /^(?:(?<partition>\d{1,4})[: ])?(?<offset>\d{1,16})$/;
const LIBRARY_ID = /^(?<partition>\d{1,4})-(?<offset>\d{1,16})(?:-(?<time>\d{1,18}))?$/;
const IDEMPOTENCY_KEY =
  /^(?<name>[^~:]+)(?:~(?<partition>\d{1,4}))?:(?<offset>\d{1,16}):(?<time>\d{1,18})$/;

/** Reads the position of a record, a job ID, or an idempotency key of this topic. */
export function parseJobId(text: string, topic: string): JobId | undefined {
  const found = POSITION.exec(text) ?? LIBRARY_ID.exec(text) ?? IDEMPOTENCY_KEY.exec(text);
  const { name = topic, partition, offset, time = "0" } = found?.groups ?? {};
  if (offset === undefined || name !== topic) return undefined;
  return {
    partition: partition === undefined ? undefined : Number(partition),
    offset: BigInt(offset),
    appendTimeUnixUs: BigInt(time),
  };
}

/** The `due` of a request. A time in the past is refused, because a typing error would run the job at once. @throws {RangeError} */
export function parseDue(text: string, now = new Date()) {
  const timeUs = parseClockTime(text, now);
  if (timeUs !== undefined) {
    if (timeUs < now.getTime() * 1_000)
      throw new RangeError("That time has passed. Enter a later one, or now.");
    return { case: "notBeforeUnixUs", value: BigInt(timeUs) } as const;
  }
  const delay = text.trim().replace(/^in /i, "");
  const delayMs = /^now$/i.test(delay) ? 0 : named("the time", () => atMost(parseDuration(delay)));
  return { case: "delay", value: durationFromMs(delayMs) } as const;
}

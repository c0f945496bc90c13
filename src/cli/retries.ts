import { durationMs } from "@bufbuild/protobuf/wkt";
import { UsageError } from "../base/command-errors.ts";
import { ATTEMPTS_MAX, attemptsFor, retriesLastMs } from "../base/retries.ts";
import { GROUP_SETTINGS } from "../base/setting-definitions.ts";
import { duration } from "../base/setting-types.ts";
import { printDuration } from "../base/units.ts";
import type { Group, GroupSettings } from "../gen/proglog/v1/group_service_pb.ts";
import { type CommandInput, flag } from "./command.ts";
import { printRoughly } from "./time.ts";

/* A consumer group stores a number of attempts. These functions convert between it and the time that its retries last. */

const RETRY_FOR = duration({ min: 0, max: Number.MAX_SAFE_INTEGER });

export const RETRY_FOR_FLAG = flag(
  "--retry-for DURATION",
  "Retry a failed record for at least this long before it is dead-lettered. This sets the group's max-attempts.",
);

/** In milliseconds. @throws {UsageError} */
export function readRetryFor(input: CommandInput): number | undefined {
  if (input.has("retry-for") && input.has("max-attempts")) {
    throw new UsageError("Cannot use --retry-for with --max-attempts: specify only one of them");
  }
  return input.read("retry-for", RETRY_FOR);
}

/** The setting `retry-delay` in milliseconds, or its default. */
export function firstDelayMsOf(settings: GroupSettings | undefined): number {
  const delay = settings?.retryDelay;
  return delay === undefined ? GROUP_SETTINGS.retryDelayMs.fallback : durationMs(delay);
}

/** @throws {UsageError} if no number of attempts lasts that long */
export function attemptsToLast(retryForMs: number, firstDelayMs: number): number {
  const attempts = attemptsFor(firstDelayMs, retryForMs);
  if (attempts !== undefined) return attempts;
  const longest = printRoughly(retriesLastMs(firstDelayMs, ATTEMPTS_MAX));
  throw new UsageError(
    `Cannot use --retry-for ${printDuration(retryForMs)}: with a retry-delay of ${printDuration(firstDelayMs)}, retries can last at most ${longest}`,
  );
}

/** @returns in `text`, for example, `15s (5 attempts)` */
export function retriesOf(group: Group | undefined): { lastMs: number; text: string } {
  const effectiveSettings = group?.effectiveSettings;
  const attempts = effectiveSettings?.maxAttempts;
  if (attempts === undefined) return { lastMs: 0, text: "an unknown time" };
  const lastMs = retriesLastMs(firstDelayMsOf(effectiveSettings), attempts);
  const count = attempts === 1 ? "no retries" : `${attempts} attempts`;
  return { lastMs, text: `${printRoughly(lastMs)} (${count})` };
}

export function describeRetries(group: Group | undefined): string {
  return `Retries last ${retriesOf(group).text}`;
}

import { durationMs } from "@bufbuild/protobuf/wkt";
import { ATTEMPTS_MAX, attemptsFor, retriesLastMs } from "../base/retries.ts";
import { GROUP_SETTINGS } from "../base/setting-definitions.ts";
import type { GroupSettings } from "../gen/proglog/v1/group_service_pb.ts";
import { age, count } from "./text.ts";

const HOUR_MS = 3_600_000;

function retryingFor(ms: number) {
  return { maxAttempts: attemptsFor(GROUP_SETTINGS.retryDelayMs.fallback, ms) ?? ATTEMPTS_MAX };
}

/** The settings for a new group, by how long its retries last. The first is preselected. */
export const RETRY_CHOICES = new Map<string, { readonly maxAttempts?: number }>([
  ["1 day (the default)", {}],
  ["7 days", retryingFor(7 * 24 * HOUR_MS)],
  ["1 hour", retryingFor(HOUR_MS)],
  ["15 seconds", retryingFor(15_000)],
]);

/** Says how long a group with these effective settings retries a record. */
export function retriesText(settings: GroupSettings | undefined): string {
  const { maxAttempts, retryDelay } = settings ?? {};
  if (maxAttempts === undefined || retryDelay === undefined)
    return "How long retries last is unknown.";
  if (maxAttempts === 1) return "A record that fails becomes a dead letter without a retry.";
  const ms = retriesLastMs(durationMs(retryDelay), maxAttempts);
  const time = ms === 0 ? "have no delay" : `last at least ${ms < 1_000 ? `${ms} ms` : age(ms)}`;
  const sooner =
    settings?.maxExpiries === undefined ? "" : ", or sooner if it keeps crashing its worker";
  return `Retries ${time}. A record becomes a dead letter after ${count(maxAttempts)} failed attempts${sooner}.`;
}

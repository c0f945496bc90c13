import { type Margin, marginOf } from "../admission/deadlines.ts";
import type { RequestContext } from "../context.ts";

/** How long a call without a deadline works. */
const WORK_MS = 60_000;

/** The time before its deadline at which a call reports that it has not finished. */
const MARGIN: Margin = { msMax: 1_000, part: 0.25 };

/** When a deletion or an erasure that begins now stops and says what is pending, in monotonic time. */
export function workEndMs({ deadlineMs, giveUpMs, server }: RequestContext): number {
  const nowMs = server.clock.monotonicMs();
  return deadlineMs === undefined ? nowMs + WORK_MS : giveUpMs - marginOf(giveUpMs - nowMs, MARGIN);
}

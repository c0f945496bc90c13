import type { Polled } from "./hooks.ts";
import { Failure } from "./parts.tsx";
import { asSentence, clockTime } from "./text.ts";

/**
 * Reports the failure of a poll. If an earlier value is still shown, this says how old it is. The style sheet then marks
 * everything in the parent element as old, and hides what has the class `advice`.
 */
export function PollFailure({
  of,
}: {
  readonly of: Pick<Polled<unknown>, "error" | "oldSinceMs">;
}) {
  const { error, oldSinceMs } = of;
  if (error === undefined || oldSinceMs === undefined) return <Failure text={error} />;
  const time = clockTime(BigInt(oldSinceMs) * 1_000n).slice(0, -".000".length);
  return (
    <p class="failure outdated" role="alert">
      {asSentence(error)} <strong>These values are old: they were read at {time}.</strong>
    </p>
  );
}

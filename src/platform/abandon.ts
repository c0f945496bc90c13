import { onAbort } from "../base/abortable.ts";

/** Work on a healthy disk notices its signal and cleans up within this time. */
const GRACE_MS = 2_000;

/**
 * Waits for work whose file calls may hang, and cannot be canceled. The work continues if it is abandoned.
 * @throws the signal's reason if the work has not ended shortly after the signal was aborted
 */
export async function untilAbandoned<T>(
  work: Promise<T>,
  signal: AbortSignal | undefined,
): Promise<T> {
  if (signal === undefined) return await work;
  const abandoned = Promise.withResolvers<never>();
  let timer: NodeJS.Timeout | undefined;
  const stopListening = onAbort(signal, () => {
    timer = setTimeout(() => abandoned.reject(signal.reason), GRACE_MS);
  });
  try {
    return await Promise.race([work, abandoned.promise]);
  } finally {
    stopListening();
    clearTimeout(timer);
  }
}

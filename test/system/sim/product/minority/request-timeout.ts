import type { Cluster } from "../cluster.ts";

/** As Kafka's `request.timeout.ms`. It exceeds every bound, so a server that holds a request causes a violation. */
export const REQUEST_TIMEOUT_MS = 30_000;

const FROZEN_TIMEOUT_MS = 3_000;

/**
 * Starts the timer for a request of a third-party client. Only that timer can end a request to a frozen server, which says
 * nothing about the product, so it is short in that case.
 * @returns what cancels it
 */
export function startRequestTimeout(
  { clock, machines }: Cluster,
  address: string,
  abort: () => void,
): () => void {
  const endMs = clock.monotonicMs() + REQUEST_TIMEOUT_MS;
  const check = () => {
    const isFrozen = machines.find((one) => one.address === address)?.life?.clock.isFrozen;
    if (isFrozen || clock.monotonicMs() >= endMs) abort();
    else cancel = clock.schedule(FROZEN_TIMEOUT_MS, check);
  };
  let cancel = clock.schedule(FROZEN_TIMEOUT_MS, check);
  return () => cancel();
}

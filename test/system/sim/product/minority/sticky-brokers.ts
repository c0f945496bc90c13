import type { ActorContext } from "../actor-context.ts";
import type { Host } from "../cluster.ts";
import type { BrokerPolicy } from "../kafka/broker-policy.ts";
import { REQUEST_TIMEOUT_MS, startRequestTimeout } from "./request-timeout.ts";

/**
 * Can be trapped as real clients can. The client keeps asking one broker until a connection to it fails, forgets the
 * brokers that Metadata does not list, and in effect refreshes its metadata only after errors.
 */
export function stickyBrokers(world: ActorContext, host: Host): BrokerPolicy {
  /** The first one is in use, and the last one has failed most recently. */
  let known = host.urls.map((url) => new URL(url).host);
  return {
    metadataAgeMsMax: 300_000,
    serverTimeoutMs: REQUEST_TIMEOUT_MS,
    hasSmallFetches: false,
    pickBroker: () => known[0] ?? "",
    onListed(addresses) {
      known = [...new Set([...known, ...addresses])].filter((one) => addresses.includes(one));
    },
    onDisconnected(address) {
      if (known.includes(address)) known = [...known.filter((one) => one !== address), address];
    },
    startTimeout: (address, _timeoutMs, abort) =>
      startRequestTimeout(world.cluster, address, abort),
  };
}

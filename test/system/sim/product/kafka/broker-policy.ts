import type { ActorContext } from "../actor-context.ts";

/** Decides which broker a client asks, for how much, and how long it waits. */
export interface BrokerPolicy {
  /** The age at which metadata is refreshed although no request has failed. */
  readonly metadataAgeMsMax: number;
  /** The timeout that Produce and ListOffsets pass to the server. */
  readonly serverTimeoutMs: number;
  /** Some fetches have limits so small that the consumer may fall behind. */
  readonly hasSmallFetches: boolean;
  /** Returns the address for a request that any broker can serve. */
  pickBroker(): string;
  /** Called with the brokers in each Metadata response. */
  onListed(addresses: readonly string[]): void;
  onDisconnected(address: string): void;
  /** Starts the timer of a request. @returns what cancels it */
  startTimeout(address: string, timeoutMs: number, abort: () => void): () => void;
}

/** Asks any server and gives up early, which causes the most races. No server can trap such a client. */
export function randomBrokers(world: ActorContext): BrokerPolicy {
  return {
    // The client learns of a new leader while its requests hang at the old one.
    metadataAgeMsMax: 1_500,
    // This is less than the client's timeout, so that both can be seen.
    serverTimeoutMs: 2_500,
    hasSmallFetches: true,
    pickBroker: () => world.pick(world.cluster.machines).address,
    onListed() {},
    onDisconnected() {},
    startTimeout: (_address, timeoutMs, abort) => world.cluster.clock.schedule(timeoutMs, abort),
  };
}

import { FreshnessState } from "../base/freshness.ts";
import type { KnownAccess } from "./known-access.ts";
import type { LocalNode } from "./local-node.ts";
import { Fitness } from "./peers/vitals.ts";

const CHECK_MS = 250;

/**
 * Decides whether this server is stale: it runs, but its view of the cluster may be out of date (ADR 81).
 *
 * | a stale server | where |
 * | --- | --- |
 * | is not ready | `service/serving-state.ts` |
 * | does not keep requests waiting for a leader | `service/routing/leader-search.ts` |
 * | resets the connections of Kafka's clients | `kafka/connection.ts` |
 * | is omitted from Kafka's metadata by its peers | `cluster/kafka/broker-state.ts` |
 * | refuses tokens and grants when its lease has expired | `known-access.ts` |
 *
 * Reads depend on the freshness of their own replica: see `raft/replica-freshness.ts`.
 */
export class ServerFreshness extends FreshnessState {
  readonly #node: LocalNode;
  readonly #access: KnownAccess;
  /** The members that were down at the previous check. */
  #down: readonly string[] = [];
  #cancelCheck: (() => void) | undefined;

  constructor(node: LocalNode, access: KnownAccess) {
    super();
    this.#node = node;
    this.#access = access;
  }

  /** Call it when the catalogue is open. Further calls do nothing. */
  start(): void {
    if (this.#cancelCheck !== undefined) return;
    this.#node.catalogue.replica.raft.freshness.subscribe(() => this.#update());
    this.#check();
  }

  async close(): Promise<void> {
    this.#cancelCheck?.();
  }

  #check(): void {
    this.#cancelCheck = this.#node.clock.schedule(CHECK_MS, () => this.#check());
    this.#checkMembers();
    this.#access.renew();
    this.#update();
  }

  /** A peer can be down although the stream to it works. Quiesced replicas would then never notice that they are behind. */
  #checkMembers(): void {
    const { catalogue, directory, raft } = this.#node;
    const members = catalogue.state.members().map(({ nodeId }) => nodeId);
    const down = members.filter((nodeId) => directory.isUp(nodeId) === false);
    const lost = down.filter((nodeId) => !this.#down.includes(nodeId));
    for (const nodeId of lost) raft.unreachable(nodeId);
    this.#down = down;
  }

  #update(): void {
    const { logger } = this.#node;
    const why = this.#cause;
    if ((why !== undefined) === this.isStale) return;
    if (why === undefined) logger.info("This server is up to date again");
    else logger.warn("This server is stale, so clients must use other servers", { why });
    this.setStale(why !== undefined);
  }

  get #cause(): string | undefined {
    const { raft } = this.#node.catalogue.replica;
    if (this.#node.fitness.own === Fitness.stalled && !raft.isOnlyVoter)
      return "its disk has stalled";
    if (!raft.freshness.isStale && !this.#access.hasExpired) return undefined;
    return raft.isIsolated
      ? "it cannot reach a majority of the cluster"
      : "no leader has confirmed that its cluster metadata is up to date";
  }
}

import { ProglogError } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type { LocalNode } from "../local-node.ts";
import { brokerIdOf } from "./broker-id.ts";
import { isBrokerUp } from "./broker-state.ts";
import { servesConsumers } from "./follower-reads.ts";
import type { ReadReplicas } from "./kafka-cluster.ts";
import { callServer } from "./peer-calls.ts";

/** How long a server's response is used without asking it again. */
const FRESH_MS = 1_000;
/** How long after the start of a call a Fetch waits for its response. */
const WAIT_MS_MAX = 250;

/** The partitions that a server is willing to serve as a follower. There are none until it has responded. */
interface Offer {
  partitionIds: ReadonlySet<number>;
  freshUntilMs: number;
  readonly asked: Promise<void>;
}

/** Decides which replica serves a consumer that has named its zone (ADR 92). */
export class ZoneReplicas implements ReadReplicas {
  readonly #node: LocalNode;
  readonly #offers = new Map<string, Offer>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  servesHere(partitionId: number, zone: string): boolean {
    return this.#isOwn(zone) && servesConsumers(this.#node, partitionId);
  }

  async choose(partitionId: number, zone: string): Promise<number | undefined> {
    if (this.#isOwn(zone)) return undefined;
    const { catalogue } = this.#node;
    for (const { nodeId } of catalogue.state.byId(partitionId)?.replicas ?? []) {
      const member = catalogue.state.member(nodeId);
      if (member?.zone !== zone) continue;
      if (member.state !== "active" || !isBrokerUp(this.#node, nodeId)) continue;
      const offer = this.#offerOf(nodeId);
      await offer.asked;
      if (offer.partitionIds.has(partitionId)) return brokerIdOf(member);
    }
    return undefined;
  }

  brokerIdOf(nodeId: string): number | undefined {
    const { catalogue } = this.#node;
    if (!isBrokerUp(this.#node, nodeId)) return undefined;
    return brokerIdOf(catalogue.state.member(nodeId));
  }

  #isOwn(zone: string): boolean {
    const { catalogue, server } = this.#node;
    return catalogue.state.member(server.nodeId)?.zone === zone;
  }

  #offerOf(nodeId: string): Offer {
    const { clock } = this.#node;
    for (const [id, { freshUntilMs }] of this.#offers)
      if (freshUntilMs <= clock.monotonicMs()) this.#offers.delete(id);
    const known = this.#offers.get(nodeId);
    if (known !== undefined) return known;
    const call = callServer(this.#node, nodeId, "readable", {})
      .then((response) => {
        if (!(response instanceof ProglogError)) offer.partitionIds = new Set(response);
      })
      .finally(() => {
        offer.freshUntilMs = clock.monotonicMs() + FRESH_MS;
      });
    const offer: Offer = {
      partitionIds: new Set(),
      freshUntilMs: Number.POSITIVE_INFINITY,
      asked: waitFor(clock, WAIT_MS_MAX, call),
    };
    this.#offers.set(nodeId, offer);
    return offer;
  }
}

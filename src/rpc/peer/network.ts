import { NO_PROOFS } from "../../access/cluster-proofs.ts";
import { AbortSource } from "../../base/abortable.ts";
import type { Clock, Logger, Random } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { NetworkedNode, NodeNetwork, PeerCalls } from "../../cluster/peers/peers.ts";
import { type ClientTls, HttpClient } from "../../http/client.ts";
import type { RaftEnvelope, RaftTransport } from "../../raft/state-machine.ts";
import { CertificateRenewal } from "./certificate-renewal.ts";
import { PEER_LIMITS, type PeerLimits, type PeerProcess } from "./identity.ts";
import { OutboundCalls } from "./outbound-calls.ts";
import { type PeerContext, PeerLink } from "./raft-stream.ts";
import { PeerServer } from "./server.ts";
import { ServerTrust } from "./trust.ts";

export interface PeerNetworkOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Returns the current files. Absent, or returns undefined: peers are called in plaintext. */
  readonly clientTls?: () => ClientTls | undefined;
  readonly limits?: Partial<PeerLimits>;
  /** Checks that a peer is a server of the cluster. Absent: nothing is checked. */
  readonly trust?: ServerTrust;
}

const EVERYBODY = new ServerTrust({
  proofs: () => NO_PROOFS,
  isGuarded: () => false,
  addresses: () => [],
});

/**
 * All traffic between this node and its peers. Raft's messages use streams that are opened with the first message and
 * kept: see docs/adr/0011-peer-streams.md. Received messages come by {@link server}, which the port serves.
 */
export class PeerNetwork implements NodeNetwork, RaftTransport {
  readonly transport: RaftTransport = this;
  readonly peers: PeerCalls;
  readonly server: PeerServer;
  /** Its owner updates it when the files for TLS have been read again. */
  readonly renewal: CertificateRenewal;
  readonly #context: PeerContext;
  /** Ends the calls to other nodes. */
  readonly #closing = new AbortSource();
  readonly #links = new Map<string, PeerLink>();
  #node: NetworkedNode | undefined;
  #isClosed = false;

  constructor(options: PeerNetworkOptions) {
    const { clock, random, logger, clientTls, limits: changes, trust = EVERYBODY } = options;
    const limits = { ...PEER_LIMITS, ...changes };
    const { dialTimeoutMs } = limits;
    this.#context = {
      clock,
      random,
      logger,
      client: new HttpClient(
        clock,
        clientTls,
        { dialTimeoutMs },
        {
          introduce: (connection) => trust.introduce(connection),
          isRenewalPending: (address) => this.renewal.isPending(address),
        },
      ),
      limits,
      processNonce: BigInt(random.safeInteger()),
      node: () => this.#node,
    };
    const peers = new OutboundCalls(this.#context, this.#closing);
    this.peers = peers;
    this.renewal = new CertificateRenewal({
      clock,
      logger,
      certificate: () => clientTls?.()?.cert,
      links: this.#links,
      probe: (nodeId) => peers.probe(nodeId),
    });
    this.server = new PeerServer(this.#context, trust, (peer) => this.#received(peer));
  }

  attach(node: NetworkedNode): void {
    this.#node = node;
    this.renewal.update();
  }

  send(nodeId: string, envelope: RaftEnvelope): boolean {
    return this.#linkTo(nodeId)?.send(envelope) ?? false;
  }

  whenRoom(nodeId: string): Promise<void> | undefined {
    return this.#links.get(nodeId)?.whenRoom();
  }

  /** From the first call on, the peer is checked regularly. */
  isUp(nodeId: string): boolean | undefined {
    if (nodeId === this.#node?.host.self().nodeId) return true;
    const link = this.#linkTo(nodeId);
    link?.open();
    return link?.isUp;
  }

  hasDuplicateId(): boolean {
    const links = [...this.#links.values()];
    return (
      links.some(({ hasDuplicateId }) => hasDuplicateId) && links.every(({ isTaken }) => !isTaken)
    );
  }

  isAddressTaken(nodeId: string): boolean {
    return this.#links.get(nodeId)?.isAddressTaken === true;
  }

  clockOffsetUs(nodeId: string): number | undefined {
    return this.#links.get(nodeId)?.clockOffsetUs;
  }

  roundTripMs(nodeId: string): number | undefined {
    return this.#links.get(nodeId)?.roundTripMs.value;
  }

  /**
   * Something has arrived from a peer. A peer that is not known yet is checked, too: it is up when both directions
   * work.
   */
  #received({ serverId, nonce }: PeerProcess): void {
    let link = this.#links.get(serverId);
    if (link === undefined) {
      link = this.#linkTo(serverId);
      link?.open();
    }
    link?.received(nonce);
  }

  /** Ends all streams and calls. Transfer leaderships before. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    this.renewal.stop();
    this.#closing.abort(new ProglogError("CANCELED", "The server is stopping"));
    this.#context.client.close();
    this.server.close();
  }

  /** @returns undefined when there is no such member */
  #linkTo(nodeId: string): PeerLink | undefined {
    const found = this.#links.get(nodeId);
    const node = this.#node;
    if (found !== undefined || node === undefined || this.#isClosed) return found;
    if (node.addressOf(nodeId) === undefined) return undefined;
    const link = new PeerLink(nodeId, node, this.#context);
    this.#links.set(nodeId, link);
    return link;
  }
}

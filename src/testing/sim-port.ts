import type { Clock } from "../base/environment.ts";
import type { NetworkedNode, NodeNetwork, PeerSelf } from "../cluster/peers/peers.ts";
import type { HttpConnection, StreamHandler } from "../http/stream.ts";
import { crc32 } from "../platform/crc32.ts";
import { mayCarryEntries } from "../raft/core-messages.ts";
import type { RaftEnvelope } from "../raft/state-machine.ts";
import { addLength, SimCalls } from "./sim-calls.ts";
import { SimLifeClock } from "./sim-clock.ts";
import { copyEnvelope, deliverEnvelope } from "./sim-envelopes.ts";
import type { NetworkPort, SimNetwork } from "./sim-network.ts";

/** A peer that was not heard of for so long is taken to be down, in milliseconds. */
const SILENCE_MS_MAX = 3_000;
const PING_MS = 1_000;
/** After this many pings without a response, the connections to a peer are closed, as in `rpc/peer/raft-stream.ts`. */
const UNANSWERED_PINGS_MAX = 2;
const PING_BYTES = 32;
/** Between two attempts to dial a peer that does not answer. */
const REDIAL_MS = 200;

interface Peer {
  heardMs?: number;
  /** The pings that were sent since the peer became unable to respond. */
  unansweredCount: number;
  clockOffsetUs?: number;
  /** Nothing is dialled before. */
  redialMs: number;
  address?: string;
}

/** The network of one life of one machine. */
export class SimPort implements NodeNetwork, NetworkPort {
  readonly transport = {
    send: (nodeId: string, envelope: RaftEnvelope) => this.#send(nodeId, envelope),
    whenRoom: (nodeId: string) => this.#whenRoom(nodeId),
  };
  readonly peers: SimCalls;
  readonly network: SimNetwork;
  readonly name: string;
  readonly address: string;
  /** Of this life of the machine. */
  readonly clock: Clock;
  /** This life has ended. */
  isOver = false;
  readonly #peers = new Map<string, Peer>();
  #node: NetworkedNode | undefined;
  /** Stands for its connections, which have no socket. */
  readonly connection = {} as HttpConnection;
  /** Takes the requests of HTTP; undefined: there is no server. */
  onStream: StreamHandler | undefined;

  constructor(
    network: SimNetwork,
    { name, address, clock }: Pick<NetworkPort, "name" | "address" | "clock">,
  ) {
    this.network = network;
    this.name = name;
    this.address = address;
    this.clock = clock;
    this.peers = new SimCalls(network, this);
    network.connect(this);
  }

  get node(): NetworkedNode | undefined {
    return this.isOver ? undefined : this.#node;
  }

  attach(node: NetworkedNode): void {
    if (this.#node !== undefined) throw new Error(`"${this.name}" has a node already`);
    this.#node = node;
    this.#ping();
  }

  hasDuplicateId = (): boolean => false;
  isAddressTaken = (): boolean => false;

  isUp(nodeId: string): boolean | undefined {
    if (nodeId === this.#self().nodeId) return true;
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return undefined;
    // A peer is up only if messages pass in both directions.
    if (peer.unansweredCount > UNANSWERED_PINGS_MAX && this.#isBlocked(peer)) return false;
    const nowMs = this.clock.monotonicMs();
    return peer.heardMs !== undefined && nowMs - peer.heardMs < SILENCE_MS_MAX;
  }

  clockOffsetUs(nodeId: string): number | undefined {
    return this.#peers.get(nodeId)?.clockOffsetUs;
  }

  roundTripMs(nodeId: string): number | undefined {
    const address = this.#peers.get(nodeId)?.address;
    const target = address === undefined ? undefined : this.network.at(address);
    return target && this.network.latencyMs(this, target) + this.network.latencyMs(target, this);
  }

  close(): Promise<void> {
    this.network.disconnect(this);
    return Promise.resolve();
  }

  end(): void {
    this.isOver = true;
    this.peers.end();
  }

  whenRunning(event: () => void): void {
    if (this.clock instanceof SimLifeClock) this.clock.whenRunning(event);
    else event();
  }

  hasDialled(address: string): boolean {
    for (const peer of this.#peers.values()) if (peer.address === address) return true;
    return this.peers.hasDialled(address);
  }

  broke(address: string): void {
    if (this.isOver) return;
    this.whenRunning(() => {
      this.peers.broke(address);
      for (const [nodeId, peer] of this.#peers) {
        if (peer.address === address) this.#unreachable(nodeId);
      }
    });
  }

  #send(nodeId: string, envelope: RaftEnvelope): boolean {
    const target = this.#dial(nodeId);
    if (target === undefined) return false;
    const size = envelope.message.length + (envelope.payloads ?? []).reduce(addLength, 0);
    if (envelope.payloads !== undefined && !this.network.takes(this, target, size)) return false;
    const sent = copyEnvelope(envelope);
    const self = this.#self();
    const { partitionId, fromReplica, toReplica, message } = envelope;
    return this.network.transit(this, target, {
      bytes: size,
      isControl: !mayCarryEntries(message),
      label: `${partitionId}/${fromReplica}>${toReplica} ${size} ${crc32(message)}`,
      arrive: () => deliverEnvelope(sent, (got) => target.#receive(this, self, nodeId, got)),
    });
  }

  #whenRoom(nodeId: string): Promise<void> | undefined {
    const address = this.#peers.get(nodeId)?.address;
    const target = address === undefined ? undefined : this.network.at(address);
    return target === undefined ? undefined : this.network.whenRoom(this, target);
  }

  #receive(from: SimPort, sender: PeerSelf, nodeId: string, envelope: RaftEnvelope): void {
    if (!this.#isHello(sender, nodeId)) {
      this.network.clock.schedule(1, () => from.#unreachable(nodeId));
      return;
    }
    this.#heard(sender.nodeId);
    const isTaken = this.#node?.host.receive(sender.nodeId, envelope) ?? false;
    if (!isTaken) this.network.trace(`refused ${this.name} ${envelope.partitionId}`);
  }

  /** Whether a peer's stream is let in: it means this node, and is of its cluster. */
  #isHello(peer: PeerSelf, wantedNodeId: string): boolean {
    const host = this.node?.host;
    if (host === undefined) return false;
    const self = host.self();
    if (self.nodeId !== wantedNodeId || self.nodeId === peer.nodeId) return false;
    if (self.clusterId !== "" && peer.clusterId !== self.clusterId) return false;
    return host.admits(peer.nodeId);
  }

  #self(): PeerSelf {
    return this.#node?.host.self() ?? { nodeId: "", clusterId: "" };
  }

  #heard(nodeId: string, wallUs?: number): void {
    const peer = this.#peer(nodeId);
    peer.heardMs = this.clock.monotonicMs();
    if (wallUs !== undefined) peer.clockOffsetUs = wallUs - this.clock.wallUs();
  }

  #dial(nodeId: string): SimPort | undefined {
    const address = this.node?.addressOf(nodeId);
    if (address === undefined) return undefined;
    const peer = this.#peer(nodeId);
    const isNew = peer.address !== address;
    peer.address = address;
    const target = this.network.at(address);
    if (target instanceof SimPort) return target;
    const nowMs = this.clock.monotonicMs();
    if (isNew || nowMs >= peer.redialMs) {
      peer.redialMs = nowMs + REDIAL_MS;
      this.network.clock.schedule(1, () => this.#unreachable(nodeId));
    }
    return undefined;
  }

  #unreachable(nodeId: string): void {
    if (this.isOver) return;
    this.network.trace(`unreachable ${this.name} ${nodeId}`);
    this.#node?.host.unreachable(nodeId);
  }

  #ping(): void {
    this.clock.schedule(PING_MS, () => {
      for (const nodeId of this.#peers.keys()) this.#pingOne(nodeId);
      this.#ping();
    });
  }

  #pingOne(nodeId: string): void {
    const target = this.#dial(nodeId);
    if (target === undefined) return;
    const peer = this.#peer(nodeId);
    peer.unansweredCount = this.#isBlocked(peer) ? peer.unansweredCount + 1 : 0;
    const missedCount = peer.unansweredCount - 1;
    if (missedCount > 0 && missedCount % UNANSWERED_PINGS_MAX === 0) this.broke(target.address);
    const self = this.#self();
    const carry = (from: SimPort, to: SimPort, arrive: () => void) =>
      this.network.transit(from, to, { bytes: PING_BYTES, isControl: true, label: "ping", arrive });
    const wallUs = this.clock.wallUs();
    const vitals = this.#node?.fitness?.vitals;
    carry(this, target, () => {
      if (!target.#isHello(self, nodeId)) return;
      target.#heard(self.nodeId, wallUs);
      if (vitals !== undefined) target.#node?.fitness?.received(self.nodeId, vitals);
      const answerUs = target.clock.wallUs();
      carry(target, this, () => this.#heard(nodeId, answerUs));
    });
  }

  /** A slow or lossy link does not count, because real pings have their own connection and are retransmitted. */
  #isBlocked({ address = "" }: Peer): boolean {
    const { network, name } = this;
    const target = network.at(address);
    if (target === undefined) return false;
    const isFrozen = target.clock instanceof SimLifeClock && target.clock.isFrozen;
    return isFrozen || network.isCut(name, target.name) || network.isCut(target.name, name);
  }

  #peer(nodeId: string): Peer {
    const known = this.#peers.get(nodeId);
    if (known !== undefined) return known;
    const made: Peer = { redialMs: 0, unansweredCount: 0 };
    this.#peers.set(nodeId, made);
    return made;
  }
}

import { create } from "@bufbuild/protobuf";
import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { KIB, MIB } from "../../base/units.ts";
import type { PeerHost, PeerSelf } from "../../cluster/peers/peers.ts";
import { type Hello, HelloSchema } from "../../gen/proglog/internal/v1/peer_service_pb.ts";

export const PEER_LIMITS = {
  /** Bytes that may wait for one peer; further messages are dropped. */
  controlQueueBytesMax: MIB,
  payloadQueueBytesMax: 16 * MIB,
  /** Another message is sent as long as fewer bytes of a stream are unacknowledged. */
  controlWindowBytes: 256 * KIB,
  payloadWindowBytes: 4 * MIB,
  /** Messages share a request up to this size. A large entry travels alone, so its receiver need not copy it out. */
  requestBytesTarget: 128 * KIB,
  /** Raft messages in one message of a stream. */
  requestMessagesMax: 16_384,
  /** Bytes of one received message of a stream: the largest batch must fit. */
  requestBytesMax: 128 * MIB,
  /**
   * A receiver acknowledges after so many bytes: fewer than any window, and so few that a slow connection does not
   * look silent.
   */
  acknowledgeBytes: 128 * KIB,
  /** Bytes of one acknowledgement. */
  responseBytesMax: 64 * KIB,
  /** Refused routes in one acknowledgement; others are not reported. */
  refusedMax: 256,
  /** To connect, for each endpoint of an address. */
  dialTimeoutMs: 2_000,
  /** The time between two pings of a stream. */
  pingIntervalMs: 500,
  /** How long the response may take; then the connection is closed. */
  pingTimeoutMs: 2_000,
  /** From a lost connection to the next dial; grows from one to the next, and varies by half. */
  backoffMsMin: 100,
  backoffMsMax: 2_000,
  /** Bytes a second of all copies that peers make from this server: reads and writes of clients come first. */
  copyBytesPerSecond: Number.POSITIVE_INFINITY,
};
export type PeerLimits = Readonly<typeof PEER_LIMITS>;

/** Depth of groups in unknown fields. */
export const UNKNOWN_DEPTH_MAX = 8;

/** A server that was silent for too long has this part of a ping's time-out to give another sign. */
export const DOUBT_PART = 0.25;

/** The version of the first release, which accepts no other. */
const PEER_PROTOCOL_FIRST = 1;
const PEER_PROTOCOL_MIN = PEER_PROTOCOL_FIRST;
const PEER_PROTOCOL_MAX = PEER_PROTOCOL_FIRST;

export function helloOf(self: PeerSelf, targetNodeId: string, processNonce: bigint): Hello {
  return create(HelloSchema, {
    clusterId: self.clusterId,
    sourceServerId: self.nodeId,
    targetServerId: targetNodeId,
    protocol: PEER_PROTOCOL_FIRST,
    protocolMin: PEER_PROTOCOL_MIN,
    protocolMax: PEER_PROTOCOL_MAX,
    processNonce,
  });
}

/**
 * Checks a greeting.
 * @throws PROTOCOL_UNKNOWN, CLUSTER_NOT_FOUNDED, CLUSTER_FOREIGN, PEER_UNKNOWN
 */
export function greeted(hello: Hello | undefined, host: PeerHost): Hello {
  if (hello === undefined) throw notGreeted();
  const { clusterId, sourceServerId, targetServerId } = hello;
  const self = host.self();
  refuseForeignProtocol(hello);
  if (self.clusterId === "") {
    throw new ProglogError(
      "CLUSTER_NOT_FOUNDED",
      "Cannot accept peer messages: this server has not joined a cluster yet",
    );
  }
  if (clusterId !== self.clusterId) {
    // A server that is joining this cluster may not have stored its ID yet.
    if (clusterId !== "") host.addressClaimed?.(clusterId);
    throw new ProglogError(
      "CLUSTER_FOREIGN",
      `Cannot accept peer messages: the sender belongs to cluster "${clusterId}", but this server belongs to cluster "${self.clusterId}"`,
      { metadata: { clusterId: self.clusterId } },
    );
  }
  if (targetServerId !== self.nodeId) {
    throw new ProglogError(
      "PEER_UNKNOWN",
      `Cannot accept peer messages: they are addressed to server "${targetServerId}", but this is server "${self.nodeId}"`,
      { metadata: { serverId: self.nodeId } },
    );
  }
  if (sourceServerId === self.nodeId || !host.admits(sourceServerId)) {
    throw noMember(sourceServerId);
  }
  return hello;
}

/** Both sides must have a version of the protocol in common. */
function refuseForeignProtocol({ protocol, protocolMin, protocolMax }: Hello): void {
  const min = protocolMax === 0 ? protocol : protocolMin;
  const max = protocolMax === 0 ? protocol : protocolMax;
  if (min <= PEER_PROTOCOL_MAX && max >= PEER_PROTOCOL_MIN) return;
  const older = max < PEER_PROTOCOL_MIN ? "the peer" : "this server";
  throw new ProglogError(
    "PROTOCOL_UNKNOWN",
    `Cannot communicate with the peer: it uses peer protocol versions ${min} to ${max}, but this server supports ` +
      `${PEER_PROTOCOL_MIN} to ${PEER_PROTOCOL_MAX}; upgrade proglog on ${older}`,
    { metadata: { protocol: max, protocolMax: PEER_PROTOCOL_MAX } },
  );
}

export function notGreeted(): ProglogError {
  return new ProglogError(
    "PEER_UNKNOWN",
    "Cannot accept peer messages: the sender has not identified itself",
  );
}

export function noMember(serverId: string): ProglogError {
  return new ProglogError(
    "PEER_UNKNOWN",
    `Cannot accept peer messages: server "${serverId}" is not a member of the cluster`,
    { metadata: { serverId } },
  );
}

/** A process of a peer, with streams to this server. */
export interface PeerProcess {
  readonly serverId: string;
  readonly nonce: bigint;
  streamCount: number;
  heardMs: number;
  /** Since when another process has claimed its id, without a sign of this one; undefined: none does. */
  doubtedMs: number | undefined;
}

/**
 * Knows the process of each server. Two processes with the same server id run on copies of one data directory. The
 * second one is refused as long as the first is there, since votes and acknowledgements of both would count as those
 * of one server.
 */
export class PeerProcesses {
  readonly #clock: Clock;
  readonly #silentMs: number;
  readonly #doubtMs: number;
  readonly #known = new Map<string, PeerProcess>();

  /**
   * @param silentMs a process that was silent for so long may have ended
   * @param doubtMs time for further signs of it: after a pause of this process, what has arrived meanwhile must be
   *   read first
   */
  constructor(clock: Clock, silentMs: number, doubtMs: number) {
    this.#clock = clock;
    this.#silentMs = silentMs;
    this.#doubtMs = doubtMs;
  }

  /** @throws SERVER_ID_IN_USE when another process is that server, or may be */
  check(serverId: string, nonce: bigint): void {
    const known = this.#known.get(serverId);
    if (known === undefined || known.nonce === nonce) return;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - known.heardMs <= this.#silentMs) throw inUse(serverId);
    known.doubtedMs ??= nowMs;
    if (nowMs - known.doubtedMs < this.#doubtMs) throw inUse(serverId);
  }

  /** A stream of that process begins. @throws SERVER_ID_IN_USE */
  entered(serverId: string, nonce: bigint): PeerProcess {
    this.check(serverId, nonce);
    let process = this.#known.get(serverId);
    if (process?.nonce !== nonce) {
      process = { serverId, nonce, streamCount: 0, heardMs: 0, doubtedMs: undefined };
      this.#known.set(serverId, process);
    }
    process.streamCount += 1;
    this.heard(process);
    return process;
  }

  /** Something has arrived from the process. @throws SERVER_ID_IN_USE when another one has taken its place */
  heard(process: PeerProcess): void {
    if (this.#known.get(process.serverId) !== process) throw inUse(process.serverId);
    process.heardMs = this.#clock.monotonicMs();
    process.doubtedMs = undefined;
  }

  left(process: PeerProcess): void {
    process.streamCount -= 1;
    const isKnown = this.#known.get(process.serverId) === process;
    if (isKnown && process.streamCount === 0) this.#known.delete(process.serverId);
  }
}

export function inUse(serverId: string): ProglogError {
  return new ProglogError(
    "SERVER_ID_IN_USE",
    `Cannot accept peer messages: another process is already connected as server "${serverId}"`,
    { metadata: { serverId } },
  );
}

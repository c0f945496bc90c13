import { AbortSource } from "../../base/abortable.ts";
import { Backoff, NO_JITTER } from "../../base/backoff.ts";
import type { Clock, Logger, Random } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { RecentMinimum } from "../../base/recent-minimum.ts";
import type { NetworkedNode } from "../../cluster/peers/peers.ts";
import {
  ControlRequestSchema,
  ControlResponseSchema,
  type Hello,
  PeerService,
} from "../../gen/proglog/internal/v1/peer_service_pb.ts";
import type { HttpClient } from "../../http/client.ts";
import { mayCarryEntries } from "../../raft/core-messages.ts";
import type { RaftEnvelope, RaftTransport } from "../../raft/state-machine.ts";
import { decodeRequest } from "../protobuf.ts";
import { type GrpcStream, openGrpc, toCallError } from "./client.ts";
import { helloOf, type PeerLimits } from "./identity.ts";
import { encodeMessage, fromVitals } from "./messages.ts";
import { SendQueue } from "./send-queue.ts";

/** What all traffic with peers shares. */
export interface PeerContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly client: HttpClient;
  readonly limits: PeerLimits;
  /** Distinguishes this process from others with the same server id. */
  readonly processNonce: bigint;
  /** Undefined until the network has one. */
  readonly node: () => NetworkedNode | undefined;
}

/** A server needs about this many turns of its event loop to accept a connection. */
const HANDSHAKE_TURNS = 4;

/** The two streams to a peer, by the names of their methods. */
export type StreamName = "control" | "payload";

/** The two streams to a peer, and what they and the peer's own streams show of its state. */
export class PeerLink {
  readonly #nodeId: string;
  readonly #node: NetworkedNode;
  readonly #context: PeerContext;
  readonly #control: PeerStream;
  readonly #payload: PeerStream;
  /**
   * The time for which this server has listened to the peer. It advances only with the checks of the streams, so a delay
   * of this process, during which nothing could be read, is not taken for silence of the peer.
   */
  #listenedMs = 0;
  /** The latest check, on the monotonic clock. */
  #checkedMs = 0;
  /** When it last answered on a stream from here, and sent something on its own; in {@link #listenedMs}. */
  #answeredMs: number | undefined;
  #receivedMs: number | undefined;
  /** Of the process that sent it. */
  #processNonce: bigint | undefined;
  /** Since when it has accepted our messages; undefined: it does not. */
  #takenSinceMs: number | undefined;
  /** No stream from here is open. */
  #isLost = false;
  /** It was logged that nothing arrives from it. */
  #isToldSilent = false;
  /** It reports another process with the id of this server. */
  hasDuplicateId = false;
  /** A server of another cluster responds at its address. */
  isAddressTaken = false;
  /** The time by which its clock is ahead of ours; undefined: not known. */
  clockOffsetUs: number | undefined;
  /** Of the last three pings. */
  readonly roundTripMs = new RecentMinimum(3);
  readonly #problems: Record<StreamName, string> = { control: "", payload: "" };
  /** The last logged state of each stream. */
  readonly #told: Record<StreamName, "up" | "down" | undefined> = {
    control: undefined,
    payload: undefined,
  };

  constructor(nodeId: string, node: NetworkedNode, context: PeerContext) {
    this.#nodeId = nodeId;
    this.#node = node;
    this.#context = context;
    this.#control = new PeerStream(this, "control", context);
    this.#payload = new PeerStream(this, "payload", context);
  }

  /** True when messages arrive in both directions: otherwise its replicas are of no use. Undefined: not known yet. */
  get isUp(): boolean | undefined {
    if (this.#isLost) return false;
    if (this.#answeredMs === undefined) return undefined;
    if (!this.#isRecent(this.#answeredMs)) return false;
    if (this.#receivedMs !== undefined && this.#isRecent(this.#receivedMs)) return true;
    // It may be about to connect.
    return this.#isRecent(this.#takenSinceMs ?? 0) ? undefined : false;
  }

  /** True when the time since then is no longer than a peer may be silent. */
  #isRecent(timeMs: number): boolean {
    const { limits } = this.#context;
    return this.#listenedMs - timeMs <= limits.pingIntervalMs + limits.pingTimeoutMs;
  }

  /** It accepts our messages. */
  get isTaken(): boolean {
    return this.#told.control === "up" || this.#told.payload === "up";
  }

  /** @returns false when it was dropped */
  send(envelope: RaftEnvelope): boolean {
    return (mayCarryEntries(envelope.message) ? this.#payload : this.#control).send(envelope);
  }

  /** For messages with entries; see {@link RaftTransport.whenRoom}. */
  whenRoom(): Promise<void> | undefined {
    return this.#payload.queue.whenRoom();
  }

  /** Checks whether the peer is there, even if there is nothing to send. */
  open(): void {
    this.#control.open();
    this.#checkReceived();
  }

  /** Something has arrived on a stream of the peer. A process that has just started does not wait for a pause to end. */
  received(processNonce: bigint): void {
    this.#receivedMs = this.#listenedMs;
    if (processNonce === this.#processNonce) return;
    this.#processNonce = processNonce;
    this.#control.forgetLosses();
    this.#payload.forgetLosses();
  }

  /** Logs once when it answers and sends nothing by itself, and when that is over. */
  #checkReceived(): void {
    const { isUp } = this;
    const isSilent = isUp === false && this.isTaken;
    if (isSilent === this.#isToldSilent || (!isSilent && isUp !== true)) return;
    this.#isToldSilent = isSilent;
    const fields = { peer: this.#nodeId, address: this.address };
    const { logger } = this.#context;
    if (!isSilent) logger.info("A peer can reach this server again", fields);
    else {
      logger.warn(
        "A peer is reachable but cannot connect to this server, so it is considered down. Check its log for the cause, such as a firewall or a certificate without clientAuth",
        fields,
      );
    }
  }

  close(): void {
    this.#control.close();
    this.#payload.close();
  }

  // For its streams.

  onCheck(intervalMs: number): void {
    const { clock, limits } = this.#context;
    const elapsedMs = clock.monotonicMs() - this.#checkedMs;
    this.#checkedMs += elapsedMs;
    this.#listenedMs += Math.min(elapsedMs, intervalMs);
    // This server may have been too slow to accept the peer's connection, so the peer's time to connect starts again.
    const isTooSlow = HANDSHAKE_TURNS * (elapsedMs - intervalMs) > limits.dialTimeoutMs;
    if (isTooSlow && this.#takenSinceMs !== undefined) this.#takenSinceMs = this.#listenedMs;
  }

  /** The address of the peer; undefined: it is no member, and nothing waits for it. */
  get address(): string | undefined {
    return this.#node.addressOf(this.#nodeId);
  }

  /** Encoded fields of the first request; undefined as long as this server has no cluster. */
  greeting(name: StreamName): Uint8Array | undefined {
    const self = this.#node.host.self();
    if (self.clusterId === "") return undefined;
    return this.headOf(name, helloOf(self, this.#nodeId, this.#context.processNonce));
  }

  /** Encoded fields of a request without messages: a ping, unless it has a greeting. */
  headOf(name: StreamName, hello?: Hello): Uint8Array {
    // A PayloadRequest has neither a clock nor vitals. 0 is not written.
    const clockUnixUs = name === "control" ? BigInt(this.#context.clock.wallUs()) : 0n;
    // Collecting the vitals dials all members, which a greeting is a part of.
    const vitals = name === "control" && !hello ? this.#node.fitness?.vitals : undefined;
    return encodeMessage(ControlRequestSchema, {
      ...(hello && { hello }),
      clockUnixUs,
      ...(vitals && { vitals: fromVitals(vitals) }),
    });
  }

  /** Handles an acknowledgement. @returns the bytes that it acknowledges. @throws when it cannot be read */
  onResponse(name: StreamName, message: Uint8Array): number {
    // A PayloadResponse has the same first fields, and no clocks.
    const response = decodeRequest(ControlResponseSchema, message);
    const { clock, logger } = this.#context;
    if (response.echoedClockUnixUs !== 0n) {
      const [sentUs, nowUs] = [Number(response.echoedClockUnixUs), clock.wallUs()];
      this.clockOffsetUs = Math.round(Number(response.clockUnixUs) - (sentUs + nowUs) / 2);
      // A clock that was set back makes the time negative. One set forward gives a high sample, which the minimum ignores.
      if (nowUs >= sentUs) this.roundTripMs.add((nowUs - sentUs) / 1_000);
    }
    this.#answeredMs = this.#listenedMs;
    this.#takenSinceMs ??= this.#answeredMs;
    this.#isLost = false;
    this.hasDuplicateId = false;
    this.isAddressTaken = false;
    if (this.#told[name] !== "up") {
      this.#told[name] = "up";
      logger.info("A peer is connected", { peer: this.#nodeId, stream: name });
    }
    for (const { topicId, targetReplicaId } of response.refused) {
      logger.debug("A peer does not have a replica", {
        peer: this.#nodeId,
        topicId: Number(topicId),
        replicaId: Number(targetReplicaId),
      });
    }
    return Number(response.receivedBytes);
  }

  /** The stream broke, or could not be opened. It is opened again later. */
  onLost(name: StreamName, { reason, message }: ProglogError): void {
    const { logger } = this.#context;
    const fields = { peer: this.#nodeId, stream: name, reason, problem: message };
    if (this.#told[name] !== "down") logger.warn("A peer is not connected", fields);
    // A peer can return with another problem, such as a wrong certificate.
    else
      logger[message === this.#problems[name] ? "debug" : "info"](
        "A peer is still not connected",
        fields,
      );
    this.#problems[name] = message;
    this.#told[name] = "down";
    this.hasDuplicateId = reason === "SERVER_ID_IN_USE";
    this.isAddressTaken = reason === "CLUSTER_FOREIGN";
    if (!this.isTaken) {
      this.#isLost = true;
      this.#takenSinceMs = undefined;
    }
    this.#node.host.unreachable(this.#nodeId);
  }
}

/** A stream is checked so often between two pings. */
const CHECKS_PER_PING = 2;

/**
 * A stream to a peer. Opened with the first message, and again whenever it breaks: messages that wait or are under
 * way are lost then.
 */
class PeerStream {
  readonly #link: PeerLink;
  readonly #name: StreamName;
  readonly #context: PeerContext;
  readonly queue: SendQueue;
  #state: "idle" | "dialling" | "open" | "waiting" | "closed" = "idle";
  /** Aborted to end the stream, or the dial. */
  #caller = new AbortSource();
  #cancelTimer = () => {};
  /** Grows with each loss since the last sign of the peer. Its jitter is added later, and only shortens a pause. */
  readonly #backoff: Backoff;
  #checksSincePing = 0;
  /** Checks since an unanswered ping; 0: there is none. */
  #unansweredChecks = 0;

  constructor(link: PeerLink, name: StreamName, context: PeerContext) {
    const { limits } = context;
    this.#link = link;
    this.#name = name;
    this.#context = context;
    this.#backoff = new Backoff(NO_JITTER, limits.backoffMsMin, limits.backoffMsMax);
    this.queue =
      name === "control"
        ? new SendQueue(limits.controlQueueBytesMax, limits.controlWindowBytes, limits)
        : new SendQueue(limits.payloadQueueBytesMax, limits.payloadWindowBytes, limits);
  }

  /** @returns false when it was dropped */
  send(envelope: RaftEnvelope): boolean {
    if (this.#state === "waiting" || this.#state === "closed") return false;
    if (this.#state === "idle" && !this.#dial()) return false;
    return this.queue.add(envelope);
  }

  /** Opens the stream without a message, to find out whether the peer is there. */
  open(): void {
    if (this.#state === "idle") this.#dial();
  }

  /** Ends the pause after a loss. The next one is the shortest: a peer that has moved is about to tell its address. */
  forgetLosses(): void {
    this.#backoff.reset();
    if (this.#state !== "waiting") return;
    this.#cancelTimer();
    this.#dial();
  }

  close(): void {
    this.#rest("closed");
  }

  /** @returns false when the peer has no address */
  #dial(): boolean {
    const { address } = this.#link;
    const greeting = this.#link.greeting(this.#name);
    if (address === undefined || greeting === undefined) {
      this.#rest("idle");
      return false;
    }
    this.#state = "dialling";
    this.#caller = new AbortSource();
    void this.#run(address, greeting, this.#caller);
    return true;
  }

  /** Runs one stream from its dial to its end, or until `caller` is aborted. Never rejects. */
  async #run(address: string, greeting: Uint8Array, caller: AbortSource): Promise<void> {
    const { client, limits } = this.#context;
    const method = `${PeerService.typeName}/${PeerService.method[this.#name].name}`;
    try {
      const messageBytesMax = limits.responseBytesMax;
      const options = { address, method, messageBytesMax, caller, isDedicated: true };
      const stream = await openGrpc(client, options);
      if (caller.reason === undefined) this.#opened(stream, greeting);
      for (;;) {
        const message = await stream.next();
        if (caller.reason !== undefined) return;
        if (message === undefined) {
          const why = `The server at ${address} closed the stream`;
          throw new ProglogError("SERVER_UNREACHABLE", why, { metadata: { address } });
        }
        const receivedBytes = this.#link.onResponse(this.#name, message);
        this.#unansweredChecks = 0;
        this.#backoff.reset();
        if (!this.queue.received(receivedBytes)) {
          throw new ProglogError("PROTOCOL_UNKNOWN", "Cannot read the response from the peer");
        }
      }
    } catch (thrown) {
      if (caller.reason === undefined) this.#lose(toCallError(thrown, address));
    }
  }

  #opened(stream: GrpcStream, greeting: Uint8Array): void {
    this.#state = "open";
    this.#checksSincePing = 0;
    this.#unansweredChecks = 1; // the greeting must be answered
    this.#schedule(this.#checkMs, () => this.#check());
    this.queue.open((bytes, onSent) => stream.write(bytes, onSent), greeting);
  }

  /**
   * Pings the peer, and closes the stream when it does not answer. Counts checks, not time: after a pause of
   * this process, answers that arrived meanwhile must be read first.
   */
  #check(): void {
    const { limits } = this.#context;
    if (this.#link.address === undefined) {
      this.#rest("idle");
      return;
    }
    this.#link.onCheck(this.#checkMs);
    this.#checksSincePing += 1;
    if (this.#unansweredChecks > 0) {
      this.#unansweredChecks += 1;
      if (this.#unansweredChecks * this.#checkMs > limits.pingTimeoutMs) {
        const why = `The peer did not respond for ${limits.pingTimeoutMs} ms`;
        this.#lose(new ProglogError("DEADLINE_EXCEEDED", why));
        return;
      }
    } else if (this.#checksSincePing >= CHECKS_PER_PING) {
      this.#checksSincePing = 0;
      this.#unansweredChecks = 1;
      this.queue.ping(this.#link.headOf(this.#name));
    }
    this.#schedule(this.#checkMs, () => this.#check());
  }

  #lose(error: ProglogError): void {
    this.#rest("waiting");
    const backoffMs = this.#backoff.nextDelayMs();
    const part = this.#context.random.safeInteger() / Number.MAX_SAFE_INTEGER;
    this.#schedule(backoffMs * (1 - part / 2), () => this.#dial());
    this.#link.onLost(this.#name, error);
  }

  #rest(state: "idle" | "waiting" | "closed"): void {
    if (this.#state === "closed") return;
    this.#state = state;
    this.#cancelTimer();
    this.queue.close();
    this.#caller.abort(new ProglogError("CANCELED", "The stream to a peer was canceled"));
  }

  get #checkMs(): number {
    return this.#context.limits.pingIntervalMs / CHECKS_PER_PING;
  }

  #schedule(delayMs: number, next: () => void): void {
    this.#cancelTimer = this.#context.clock.schedule(delayMs, next);
  }
}

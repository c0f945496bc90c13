import type {
  DescMessage,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import type { Abortable } from "../../base/abortable.ts";
import type { PooledBuffer } from "../../base/buffer-pool.ts";
import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type { PeerHost } from "../../cluster/peers/peers.ts";
import type { Vitals } from "../../cluster/peers/vitals.ts";
import {
  ControlResponseSchema,
  CopyRangeRequestSchema,
  type Hello,
  PeerService,
} from "../../gen/proglog/internal/v1/peer_service_pb.ts";
import type { HttpConnection } from "../../http/stream.ts";
import { atEndOfTurn } from "../../platform/runtime.ts";
import type { RaftEnvelope } from "../../raft/state-machine.ts";
import type { Call } from "../calls/call.ts";
import { encodedOf } from "../calls/envelope.ts";
import { readRequest } from "../check-request.ts";
import { generatedBy } from "../message-method.ts";
import { toLoadSamples } from "../messages/load-messages.ts";
import type {
  DuplexMethod,
  DuplexOutput,
  DuplexReceiver,
  Encoded,
  Messages,
  ServedService,
  ServedUnary,
} from "../method.ts";
import { malformed } from "../protobuf.ts";
import {
  DOUBT_PART,
  greeted,
  inUse,
  noMember,
  notGreeted,
  type PeerProcess,
  PeerProcesses,
} from "./identity.ts";
import {
  encodeCopyPiece,
  encodeMessage,
  fromJoinAnswer,
  fromRoute,
  fromServerReport,
  PeerReader,
  type RequestListener,
  toCopyRequest,
  toJoinRequest,
} from "./messages.ts";
import type { PeerContext, StreamName } from "./raft-stream.ts";
import type { ServerTrust } from "./trust.ts";

/** Serves the calls of other nodes: PeerService. */
export class PeerServer {
  readonly service: ServedService;
  readonly context: PeerContext;
  readonly processes: PeerProcesses;
  readonly streams = new Set<InboundStream>();
  /** Called when something has arrived from a peer. */
  readonly onHeard: (peer: PeerProcess) => void;
  readonly #trust: ServerTrust;
  /** For copies. */
  readonly #whenFree: ReturnType<typeof limitRate>;
  #isClosed = false;

  constructor(context: PeerContext, trust: ServerTrust, onHeard: (peer: PeerProcess) => void) {
    const { copyBytesPerSecond, pingIntervalMs, pingTimeoutMs } = context.limits;
    this.context = context;
    this.onHeard = onHeard;
    this.#trust = trust;
    this.#whenFree = limitRate(context.clock, copyBytesPerSecond);
    const silentMs = pingIntervalMs + pingTimeoutMs;
    this.processes = new PeerProcesses(context.clock, silentMs, DOUBT_PART * pingTimeoutMs);
    // Servers call each other until their leaderships are transferred.
    const methods = this.#methods();
    this.service = { desc: PeerService, methods, endsWithDrain: false, isPeer: true };
  }

  /** Ends the streams of all peers, and takes no more. */
  close(): void {
    this.#isClosed = true;
    for (const stream of this.streams) stream.end();
  }

  #methods(): ServedService["methods"] {
    const { method } = PeerService;
    return {
      authenticate: unary(method.authenticate, async (request, { connection }) =>
        this.#trust.authenticate(connection, request),
      ),

      control: this.#duplex("control"),
      payload: this.#duplex("payload"),

      copyRange: {
        kind: "server_streaming",
        isWrite: false,
        serve: async (body, call) => generatedBy(this.#copyRange(body, call), (piece) => piece),
      },

      propose: unary(method.propose, async ({ command, hello }, call) => {
        const { host, nodeId } = this.#callerOf(hello, call);
        return { outcome: await host.propose(nodeId, command, call) };
      }),

      report: unary(method.report, async ({ hello }, call) =>
        fromServerReport(await this.#callerOf(hello, call).host.report()),
      ),

      reportHistory: unary(method.reportHistory, async ({ hello, topicId }, call) => {
        const { host } = this.#callerOf(hello, call);
        return { samples: toLoadSamples(await host.reportHistory(Number(topicId))) };
      }),

      callKafka: unary(method.callKafka, async ({ hello, request }, call) => ({
        response: await this.#callerOf(hello, call).host.callKafka(request),
      })),

      callTransactions: unary(method.callTransactions, async ({ hello, request }, call) => ({
        response: await this.#callerOf(hello, call).host.callTransactions(request),
      })),

      callCuts: unary(method.callCuts, async ({ hello, request }, call) => ({
        response: await this.#callerOf(hello, call).host.callCuts(request),
      })),

      callReplicas: unary(method.callReplicas, async ({ hello, request }, call) => ({
        response: await this.#callerOf(hello, call).host.callReplicas(request),
      })),

      flushArchive: unary(method.flushArchive, async ({ hello, topicIds, timeoutMs }, call) => {
        const { host } = this.#callerOf(hello, call);
        const saved = await host.flushArchive({ topicIds: topicIds.map(Number), timeoutMs });
        return { topicIds: saved.map(BigInt) };
      }),

      confirmArchived: unary(method.confirmArchived, async (request, call) => ({
        isArchived: await this.#callerOf(request.hello, call).host.confirmArchived({
          topicId: Number(request.topicId),
          firstOffset: Number(request.firstOffset),
          endOffset: Number(request.endOffset),
        }),
      })),

      pinLeader: unary(method.pinLeader, async ({ hello, topicId, term }, call) => {
        const pin = term === 0n ? undefined : { partitionId: Number(topicId), term: Number(term) };
        await this.#callerOf(hello, call).host.pinLeader(pin);
        return {};
      }),

      join: unary(method.join, async (request, call) => {
        const { address, processNonce, serverId } = request;
        const host = this.#host();
        this.#trust.checkAddress(call.connection, address);
        // It may be another process with the id of this server.
        const isSelf = serverId === host.self().nodeId;
        if (isSelf && processNonce !== this.context.processNonce) throw inUse(serverId);
        this.processes.check(serverId, processNonce);
        return fromJoinAnswer(await host.join(toJoinRequest(request), call));
      }),

      promiseGenesis: unary(method.promiseGenesis, async (request, call) => {
        const { clusterId, founderId, seeds } = request;
        const answer = await this.#host().promiseGenesis({ clusterId, founderId, seeds }, call);
        const { nodeId: serverId, promisedNodeId: promisedServerId } = answer;
        return { serverId, promisedServerId, clusterId: answer.clusterId };
      }),

      invite: unary(method.invite, async ({ clusterId, addresses }, call) => {
        const { nodeId: serverId } = await this.#host().invite({ clusterId, addresses }, call);
        return { serverId };
      }),
    };
  }

  #duplex(name: StreamName): DuplexMethod {
    return {
      kind: "duplex",
      isWrite: false,
      messageBytesMax: this.context.limits.requestBytesMax,
      open: (output, { connection }) => {
        const stream = new InboundStream(this, this.#host(), name, output, connection);
        this.streams.add(stream);
        return stream;
      },
    };
  }

  async *#copyRange(body: Uint8Array, call: Call): AsyncGenerator<Encoded, void> {
    const request = readRequest(CopyRangeRequestSchema, body);
    const { host, nodeId } = this.#callerOf(request.hello, call);
    for await (const piece of host.copyRange(nodeId, toCopyRequest(request), call)) {
      const message = encodeCopyPiece(piece);
      await this.#whenFree(message.byteLength, call);
      yield message;
    }
  }

  #host(): PeerHost {
    if (this.#isClosed)
      throw new ProglogError("DRAINING", "Cannot start the call: the server is stopping");
    const host = this.context.node()?.host;
    if (host !== undefined) return host;
    throw new ProglogError("STARTING", "Cannot start the call: the server is starting");
  }

  /** The member that calls, and the host to serve it. @throws as `greeted`; SERVER_ID_IN_USE */
  #callerOf(hello: Hello | undefined, { connection }: Call) {
    const host = this.#host();
    const { sourceServerId: nodeId, processNonce } = greeted(hello, host);
    this.checkAddress(connection, nodeId);
    this.processes.check(nodeId, processNonce);
    return { host, nodeId };
  }

  /** @throws SERVER_UNPROVEN when the connection cannot be that of the member */
  checkAddress(connection: HttpConnection, nodeId: string): void {
    this.#trust.checkAddress(connection, this.context.node()?.addressOf(nodeId));
  }
}

function unary<Input extends DescMessage, Output extends DescMessage>(
  { input, output }: DescMethodUnary<Input, Output>,
  serve: (request: MessageShape<Input>, call: Call) => Promise<MessageInitShape<Output>>,
): ServedUnary {
  return {
    kind: "unary",
    isWrite: false,
    serve: async (body, call) =>
      encodedOf(encodeMessage(output, await serve(readRequest(input, body), call))),
  };
}

/** A stream from a peer. Its messages are passed on at once, and the received bytes are acknowledged. */
class InboundStream implements DuplexReceiver, RequestListener {
  readonly #server: PeerServer;
  readonly #host: PeerHost;
  readonly #name: StreamName;
  readonly #output: DuplexOutput;
  readonly #connection: HttpConnection;
  readonly #reader: PeerReader;
  /** The peer, once it has identified itself. */
  #peer: PeerProcess | undefined;
  #receivedBytes = 0;
  #toldBytes = 0;
  #refused: ReturnType<typeof fromRoute>[] = [];
  #echoedClockUs = 0;
  #clockUs = 0;
  #hasMessages = false;
  /** An answer is due: at the end of the turn, or when there is room for it. */
  #isDue = false;

  constructor(
    server: PeerServer,
    host: PeerHost,
    name: StreamName,
    output: DuplexOutput,
    connection: HttpConnection,
  ) {
    this.#connection = connection;
    this.#server = server;
    this.#host = host;
    this.#name = name;
    this.#output = output;
    this.#reader = new PeerReader(server.context.limits.requestMessagesMax);
  }

  get isTrusted(): boolean {
    return this.#peer !== undefined;
  }

  receive(messages: Messages, byteCount: number, buffer?: PooledBuffer): void {
    const { context, onHeard, processes } = this.#server;
    if (this.#peer !== undefined) {
      const { serverId } = this.#peer;
      // A peer that was removed meanwhile must notice it.
      if (!this.#host.admits(serverId)) throw noMember(serverId);
      processes.heard(this.#peer);
    }
    this.#receivedBytes += byteCount;
    let wantsAnswer = this.#receivedBytes - this.#toldBytes >= context.limits.acknowledgeBytes;
    for (const message of messages) {
      this.#hasMessages = false;
      const wasGreeted = this.#peer !== undefined;
      this.#reader.read(message, this, message === messages[0] ? buffer : undefined);
      if (this.#peer === undefined) throw notGreeted();
      wantsAnswer ||= !this.#hasMessages || !wasGreeted;
    }
    if (this.#peer !== undefined) onHeard(this.#peer);
    if (wantsAnswer || this.#refused.length > 0) this.#answerSoon();
  }

  closed(): void {
    if (this.#peer !== undefined) this.#server.processes.left(this.#peer);
    this.#server.streams.delete(this);
  }

  onHello(hello: Hello): void {
    if (this.#peer !== undefined) throw malformed("duplicate Hello message");
    const { sourceServerId, processNonce } = greeted(hello, this.#host);
    this.#server.checkAddress(this.#connection, sourceServerId);
    const peer = this.#server.processes.entered(sourceServerId, processNonce);
    // Its sender has given up an older stream of this name.
    for (const other of this.#server.streams) {
      if (other.#name === this.#name && other.#peer?.serverId === sourceServerId) other.end();
    }
    this.#peer = peer;
  }

  onMessage(envelope: RaftEnvelope): void {
    if (this.#peer === undefined) throw notGreeted();
    this.#hasMessages = true;
    if (this.#host.receive(this.#peer.serverId, envelope)) return;
    if (this.#refused.length >= this.#server.context.limits.refusedMax) return;
    this.#refused.push(fromRoute(envelope));
  }

  onVitals(vitals: Vitals): void {
    if (this.#peer === undefined) throw notGreeted();
    this.#server.context.node()?.fitness?.received(this.#peer.serverId, vitals);
  }

  onClock(unixUs: number): void {
    this.#echoedClockUs = unixUs;
    this.#clockUs = this.#server.context.clock.wallUs();
  }

  end(): void {
    this.#output.finish();
  }

  #answerSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    atEndOfTurn(this.#answer);
  }

  readonly #answer = (): void => {
    const output = this.#output;
    // A PayloadResponse has the same first fields, and the clocks are 0 there, which is not written.
    const answer = encodeMessage(ControlResponseSchema, {
      receivedBytes: BigInt(this.#receivedBytes),
      refused: this.#refused,
      echoedClockUnixUs: BigInt(this.#echoedClockUs),
      clockUnixUs: BigInt(this.#clockUs),
    });
    this.#toldBytes = this.#receivedBytes;
    this.#refused = [];
    this.#echoedClockUs = 0;
    this.#clockUs = 0;
    if (output.write(encodedOf(answer)) || output.isClosed) {
      this.#isDue = false;
      return;
    }
    // A peer that does not read acknowledgements gets no more; the next one includes them.
    void output.whenRoom().then(() => {
      this.#isDue = false;
      if (this.#receivedBytes > this.#toldBytes) this.#answerSoon();
    });
  };
}

/**
 * Limits the bytes a second of all callers together, in their order.
 * @param bytesPerSecond may be infinite
 * @returns a function that resolves when so many more bytes may be sent, or the caller gives up
 */
export function limitRate(clock: Clock, bytesPerSecond: number) {
  const bytesPerMs = bytesPerSecond / 1_000;
  /** The time up to which the rate is used. */
  let freeMs = 0;
  return async (byteCount: number, caller: Abortable): Promise<void> => {
    const nowMs = clock.monotonicMs();
    const startMs = Math.max(freeMs, nowMs);
    freeMs = startMs + byteCount / bytesPerMs;
    if (startMs > nowMs) await waitFor(clock, startMs - nowMs, caller);
  };
}

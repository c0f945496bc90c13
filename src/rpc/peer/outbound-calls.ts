import type {
  DescMessage,
  DescMethod,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { type Abortable, AbortSource, onAbort } from "../../base/abortable.ts";
import { hasReason, ProglogError } from "../../base/errors.ts";
import type {
  CopyPiece,
  CopyRequest,
  PeerCallOptions,
  PeerCalls,
} from "../../cluster/peers/peers.ts";
import { type Hello, PeerService } from "../../gen/proglog/internal/v1/peer_service_pb.ts";
import { fromLoadSamples } from "../messages/load-messages.ts";
import { decodeRequest } from "../protobuf.ts";
import { type GrpcStream, openGrpc, toCallError } from "./client.ts";
import { helloOf } from "./identity.ts";
import {
  decodeCopyPiece,
  encodeMessage,
  fromJoinRequest,
  fromRoute,
  toJoinAnswer,
  toServerReport,
} from "./messages.ts";
import type { PeerContext } from "./raft-stream.ts";

const { method: METHODS } = PeerService;

/** Calls that use an open connection. The others open one, to the server that is at the address now. */
const SHARING: readonly DescMethod[] = [
  METHODS.propose,
  METHODS.report,
  METHODS.reportHistory,
  METHODS.callKafka,
  METHODS.callTransactions,
  METHODS.callCuts,
  METHODS.callReplicas,
  METHODS.flushArchive,
  METHODS.confirmArchived,
  METHODS.pinLeader,
];

interface CallOptions extends PeerCallOptions {
  /** Opens a connection even for a method of {@link SHARING}. */
  readonly isDedicated?: boolean;
}

/** Longest silence while a call waits. */
const TIMEOUT_MS = 5_000;
/** The same for copies: the sender reads from a disk that others use too. */
const SILENCE_MS = 30_000;

export class OutboundCalls implements PeerCalls {
  readonly #context: PeerContext;
  readonly #closing: Abortable;

  constructor(context: PeerContext, closing: Abortable) {
    this.#context = context;
    this.#closing = closing;
  }

  readonly join: PeerCalls["join"] = async (address, request, options) => {
    const message = fromJoinRequest(request, this.#context.processNonce);
    return toJoinAnswer(await this.#ask(METHODS.join, address, message, options));
  };

  readonly promiseGenesis: PeerCalls["promiseGenesis"] = async (address, request, options) => {
    const message = { ...request, seeds: [...request.seeds] };
    const answer = await this.#ask(METHODS.promiseGenesis, address, message, options);
    const { clusterId, promisedServerId: promisedNodeId, serverId: nodeId } = answer;
    return { nodeId, promisedNodeId, clusterId };
  };

  readonly invite: PeerCalls["invite"] = async (address, request, options) => {
    const message = { ...request, addresses: [...request.addresses] };
    const { serverId: nodeId } = await this.#ask(METHODS.invite, address, message, options);
    return { nodeId };
  };

  readonly propose: PeerCalls["propose"] = async (nodeId, command, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, command: Uint8Array.from(command) };
    return (await this.#ask(METHODS.propose, address, message, options)).outcome;
  };

  readonly report: PeerCalls["report"] = async (nodeId, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    return toServerReport(await this.#ask(METHODS.report, address, { hello }, options));
  };

  readonly reportHistory: PeerCalls["reportHistory"] = async (nodeId, topicId, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, topicId: BigInt(topicId) };
    const { samples } = await this.#ask(METHODS.reportHistory, address, message, options);
    return fromLoadSamples(samples);
  };

  readonly callKafka: PeerCalls["callKafka"] = async (nodeId, request, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, request: Uint8Array.from(request) };
    return (await this.#ask(METHODS.callKafka, address, message, options)).response;
  };

  readonly callTransactions: PeerCalls["callTransactions"] = async (nodeId, request, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, request: request as Uint8Array<ArrayBuffer> };
    return (await this.#ask(METHODS.callTransactions, address, message, options)).response;
  };

  readonly callCuts: PeerCalls["callCuts"] = async (nodeId, request, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, request: request as Uint8Array<ArrayBuffer> };
    return (await this.#ask(METHODS.callCuts, address, message, options)).response;
  };

  readonly callReplicas: PeerCalls["callReplicas"] = async (nodeId, request, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, request: request as Uint8Array<ArrayBuffer> };
    return (await this.#ask(METHODS.callReplicas, address, message, options)).response;
  };

  readonly flushArchive: PeerCalls["flushArchive"] = async (nodeId, request, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, topicIds: request.topicIds.map(BigInt), timeoutMs: request.timeoutMs };
    const { topicIds } = await this.#ask(METHODS.flushArchive, address, message, options);
    return topicIds.map(Number);
  };

  readonly confirmArchived: PeerCalls["confirmArchived"] = async (nodeId, range, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = {
      hello,
      topicId: BigInt(range.topicId),
      firstOffset: BigInt(range.firstOffset),
      endOffset: BigInt(range.endOffset),
    };
    return (await this.#ask(METHODS.confirmArchived, address, message, options)).isArchived;
  };

  readonly pinLeader: PeerCalls["pinLeader"] = async (nodeId, pin, options) => {
    const { address, hello } = this.#memberOf(nodeId);
    const message = { hello, topicId: BigInt(pin?.partitionId ?? 0), term: BigInt(pin?.term ?? 0) };
    await this.#ask(METHODS.pinLeader, address, message, options);
  };

  /** Calls a member on a new connection. @throws unless it accepts that as a connection of this server */
  async probe(nodeId: string): Promise<void> {
    const { address, hello } = this.#memberOf(nodeId);
    try {
      await this.#ask(METHODS.report, address, { hello }, { isDedicated: true });
    } catch (thrown) {
      // The first versions have no such call.
      if (!hasReason(thrown, "UNIMPLEMENTED")) throw thrown;
    }
  }

  async *copyRange(
    nodeId: string,
    request: CopyRequest,
    options: PeerCallOptions = {},
  ): AsyncGenerator<CopyPiece> {
    const { address, hello } = this.#memberOf(nodeId);
    const message = {
      hello,
      route: fromRoute(request),
      firstOffset: BigInt(request.firstOffset),
      endOffset: BigInt(request.endOffset),
      snapshotIndex: BigInt(request.snapshotIndex ?? 0),
    };
    const pieces = this.#messagesOf(METHODS.copyRange, address, message, {
      timeoutMs: SILENCE_MS,
      ...options,
    });
    for await (const piece of pieces) yield decodeCopyPiece(piece);
  }

  #memberOf(nodeId: string): { readonly address: string; readonly hello: Hello } {
    const node = this.#context.node();
    const address = node?.addressOf(nodeId);
    if (node !== undefined && address !== undefined) {
      return { address, hello: helloOf(node.host.self(), nodeId, this.#context.processNonce) };
    }
    throw new ProglogError(
      "PEER_UNKNOWN",
      `Cannot call server "${nodeId}": it is not a member of the cluster`,
      {
        metadata: { serverId: nodeId },
      },
    );
  }

  async #ask<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    address: string,
    request: MessageInitShape<Input>,
    options: CallOptions = {},
  ): Promise<MessageShape<Output>> {
    let found: Uint8Array | undefined;
    // The status follows the message.
    for await (const message of this.#messagesOf(method, address, request, options)) {
      found ??= message;
    }
    if (found !== undefined) return decodeRequest(method.output, found);
    throw new ProglogError(
      "PROTOCOL_UNKNOWN",
      `The server at ${address} returned an empty response`,
    );
  }

  /**
   * The messages of the response, as they are requested. Leaving the loop ends the call.
   * @throws the error of the peer; SERVER_UNREACHABLE, DEADLINE_EXCEEDED, CANCELED
   */
  async *#messagesOf<Input extends DescMessage>(
    method: DescMethod & { readonly input: Input },
    address: string,
    request: MessageInitShape<Input>,
    { signal, timeoutMs = TIMEOUT_MS, isDedicated = !SHARING.includes(method) }: CallOptions,
  ): AsyncGenerator<Uint8Array> {
    const { client, clock, limits } = this.#context;
    const body = encodeMessage(method.input, request);
    const caller = new AbortSource();
    const giveUp = () => caller.abort(new ProglogError("CANCELED", "The call was canceled"));
    const leave = [this.#closing.whenAborted(giveUp), signal && onAbort(signal, giveUp)];
    let stream: GrpcStream | undefined;
    const waitOn = (): (() => void) => {
      const bytesBefore = stream?.receivedBytes ?? 0;
      return clock.schedule(timeoutMs, () => {
        // On a slow link, one piece of a copy can take longer than the timeout.
        const isArriving = (stream?.receivedBytes ?? 0) > bytesBefore;
        if (isArriving && method.methodKind === "server_streaming") {
          cancelWait = waitOn();
          return;
        }
        const late = `The server at ${address} did not respond within ${timeoutMs} ms`;
        caller.abort(new ProglogError("DEADLINE_EXCEEDED", late));
      });
    };
    let cancelWait = waitOn();
    try {
      stream = await openGrpc(client, {
        address,
        caller,
        method: `${PeerService.typeName}/${method.name}`,
        isDedicated,
        messageBytesMax: limits.requestBytesMax,
      });
      stream.send([body]);
      stream.end();
      for (;;) {
        const message = await stream.next();
        if (message === undefined) return;
        cancelWait();
        yield message;
        cancelWait = waitOn();
      }
    } catch (thrown) {
      throw toCallError(thrown, address);
    } finally {
      cancelWait();
      for (const end of leave) end?.();
      giveUp();
    }
  }
}

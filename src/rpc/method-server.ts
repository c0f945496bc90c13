import { onAbort } from "../base/abortable.ts";
import { assert } from "../base/errors.ts";
import { FORWARDED_TO_HEADER } from "../base/routing-headers.ts";
import { leaderForClient } from "../service/client-addresses.ts";
import type { RequestContext } from "../service/context.ts";
import type { Attempt } from "../service/operation.ts";
import type { Service } from "../service/service.ts";
import { Relayed } from "../service/service.ts";
import type { Call } from "./calls/call.ts";
import { encodedOf } from "./calls/envelope.ts";
import { ContinuedStream } from "./continued-stream.ts";
import { EXTERNAL_RESPONSES } from "./external-responses.ts";
import type { ForwardingClient } from "./forward/forwarding-client.ts";
import { RequestStream } from "./forward/forwarding-client.ts";
import {
  countRecords,
  meteredAcknowledgements,
  meteredRequests,
  meteredResponses,
} from "./metering.ts";
import type {
  BidiStreamingMethod,
  Encoded,
  MessageSource,
  Messages,
  Method,
  ServedMethod,
  ServerStreamingMethod,
  SingleRequestMethod,
  UnaryMethod,
} from "./method.ts";
import { spanOf } from "./spanning.ts";
import { decodedBytesOf } from "./value-count.ts";

/** A request that is converted is kept as it was sent, as it was decoded or decompressed, and as the method gets it. */
const REQUEST_COPIES = 3;

/** The response to a stream without requests. */
const NO_MESSAGES: MessageSource = { next: () => undefined, close() {} };

/**
 * Runs RPC methods: it decodes a request, passes it to the service, and encodes the result. If the service names another
 * server, that server gets the same bytes, and its response is relayed without being decoded.
 */
export class MethodServer {
  readonly service: Service;
  readonly forwarding: ForwardingClient;

  constructor(service: Service, forwarding: ForwardingClient) {
    this.service = service;
    this.forwarding = forwarding;
  }

  /** Turns methods into the form in which calls use them. */
  all(methods: Readonly<Record<string, Method>>): Readonly<Record<string, ServedMethod>> {
    return Object.fromEntries(
      Object.entries(methods).map(([name, method]) => [name, this.#toServed(method)]),
    );
  }

  /**
   * Serves a request that has a stream of responses.
   * @param message returns the request in its protobuf encoding, if it has to be forwarded
   */
  async openStream<Request, Result>(
    method: ServerStreamingMethod<Request, Result>,
    request: Request,
    message: () => Uint8Array,
    context: RequestContext,
  ): Promise<MessageSource> {
    const source = await this.#openOnce(method, request, message, context);
    // A forwarded request cannot be forwarded again, so the first server continues it.
    const continuation = context.origin.isForwarded ? undefined : method.continuationOf?.(request);
    if (continuation === undefined) return source;
    return new ContinuedStream(source, (thrown) => {
      const next = continuation(thrown);
      return next && this.#openOnce(method, next.request, next.message, context);
    });
  }

  async #openOnce<Request, Result>(
    method: ServerStreamingMethod<Request, Result>,
    request: Request,
    message: () => Uint8Array,
    context: RequestContext,
  ): Promise<MessageSource> {
    const outcome = await this.service.run(method.operation, request, context, async (attempt) => {
      return new Relayed(await this.forwarding.serverStream(attempt, context.method, message()));
    });
    if (outcome instanceof Relayed)
      return meteredResponses(outcome.response, context, method.countRelayed);
    const responses = await method.encode(outcome, request);
    return method.isMeteredInParts === true ? responses : meteredResponses(responses, context);
  }

  #toServed(method: Method): ServedMethod {
    const { isWrite } = method.operation;
    switch (method.kind) {
      case "unary":
        return {
          kind: "unary",
          isWrite,
          serve: (body, call) => this.#serveUnary(method, body, call),
        };
      case "server_streaming": {
        const serve = async (body: Uint8Array, call: Call) => {
          call.meter?.use("bytes", body.length);
          return await this.openStream(
            method,
            decodeCounted(method, body, call, true),
            () => body,
            call,
          );
        };
        return { kind: "server_streaming", isWrite, serve };
      }
      case "bidi_streaming":
        return {
          kind: "bidi_streaming",
          isWrite,
          serve: (input, call) => this.#serveBidi(method, input, call),
        };
    }
  }

  async #serveUnary<Request, Result>(
    method: UnaryMethod<Request, Result>,
    received: Uint8Array,
    call: Call,
  ): Promise<Encoded> {
    const claimed = method.releasesBody === true ? call.claim(received) : undefined;
    const body = claimed?.message ?? received;
    const { meter } = call;
    const { isWrite } = method.operation;
    // Calls that began together have all passed the meter before it knew their sizes.
    if (isWrite) while (meter?.isAhead === true) await meter.whenFreeOrThrow(call);
    meter?.use("bytes", body.length);
    const request = decodeCounted(method, body, call, !isWrite || method.isLongPoll === true);
    // The response of a change is never dropped, so a caller that reads none must be stopped before the change.
    if (isWrite && method.releasesBody !== true) call.checkResponseRoom();
    const workBytes = method.workBytes?.(request) ?? 0;
    const reserve = method.isWorkDecoded === true ? "reserve" : "reserveAhead";
    const waiting = workBytes > 0 ? call.items[reserve](workBytes) : undefined;
    if (waiting !== undefined) {
      await waiting;
      if (!isWrite) call.checkResponseRoom();
    }
    let outcome: Result | Relayed<Encoded>;
    try {
      const run = (decoded: Request, encoded: Uint8Array) => {
        const forward = (attempt: Attempt) => {
          // A connection may still be sending the bytes after the attempt has ended.
          claimed?.buffer.detach();
          const message = method.toForward?.(encoded, decoded, call) ?? encoded;
          return this.#forwardUnary(method, message, call, attempt);
        };
        return this.service.run(method.operation, decoded, call, forward, spanOf(method));
      };
      outcome = await (method.runWith === undefined || call.origin.isForwarded
        ? run(request, body)
        : method.runWith(run, request, body));
    } catch (thrown) {
      throw method.explain?.(thrown) ?? thrown;
    }
    const encoding =
      outcome instanceof Relayed ? outcome.response : method.encode(outcome, request);
    const response = forClient(encoding instanceof Promise ? await encoding : encoding, call);
    if (workBytes > 0) call.items.release();
    // Not after a failure: the command of a canceled call may still be queued.
    claimed?.buffer.release();
    call.holdResponse(response.byteLength, isWrite);
    if (meter !== undefined && !isWrite) await meter.send(response.byteLength, call);
    else meter?.use("bytes", response.byteLength);
    return response;
  }

  async #forwardUnary<Request, Result>(
    method: UnaryMethod<Request, Result>,
    body: Uint8Array,
    call: Call,
    { context, leader }: Attempt,
  ): Promise<Relayed<Encoded>> {
    const { draining } = context.server;
    if (method.isLongPoll)
      context.whenOver(onAbort(draining, () => context.abort(draining.reason)));
    const response = await this.forwarding.unary(leader, context, context.method, body);
    countRecords(response, context, method.countRelayed);
    const named = leaderForClient(leader, call.externalAddresses);
    nameLeader(call, named);
    return new Relayed(method.addLeader?.(response, named) ?? encodedOf(response));
  }

  /** The first messages of a stream say which topic it is about. */
  async #serveBidi<Request, Result>(
    method: BidiStreamingMethod<Request, Result>,
    input: AsyncIterable<Messages>,
    call: Call,
  ): Promise<MessageSource> {
    const requests = new RequestStream(meteredRequests(input, call));
    const topic =
      method.topicIn === undefined
        ? ""
        : await requests.findTopic((some) => method.topicIn?.(some));
    if (topic === undefined) return NO_MESSAGES;
    const uncounted = requests.first.flat();
    const request = method.decode(requests, topic, call, uncounted);
    const onSent = (message: Uint8Array) => countRecords(message, call, method.countRelayed);
    const outcome = await this.service.run(method.operation, request, call, async (attempt) => {
      // Even a caller that may do everything can lose `delete` while its stream is open.
      if (method.screenFor !== undefined) requests.screenWith(method.screenFor(call));
      else
        assert(
          call.access.narrowUse === undefined,
          "A stream cannot be authorized before it is forwarded",
        );
      // The leader may append them although the client cancels before any response, so they count before they are sent.
      for (const message of uncounted.splice(0)) onSent(message);
      const responses = await this.forwarding.bidiStream(attempt, call.method, requests, onSent);
      nameLeader(call, leaderForClient(attempt.leader, call.externalAddresses));
      return new Relayed(responses);
    });
    uncounted.length = 0;
    return (method.operation.isWrite ? meteredAcknowledgements : meteredResponses)(
      outcome instanceof Relayed ? outcome.response : await method.encode(outcome, request),
      call,
    );
  }
}

/**
 * Decodes a request, and counts its objects until the call is over.
 * @param mayWait the call may stay open for long, so its body moves from the budget for requests to that for open calls
 * @throws RATE_LIMITED, and as `decode`
 */
function decodeCounted<Request>(
  method: Pick<SingleRequestMethod<Request, unknown, unknown>, "decode" | "decodedBytes">,
  body: Uint8Array,
  call: Call,
  mayWait: boolean,
): Request {
  const request = method.decode(body, call);
  const itemBytes = method.decodedBytes?.(request) ?? decodedBytesOf(call.route.desc.input, body);
  const copies = call.isCopied ? REQUEST_COPIES : 1;
  const refusal = call.retain(itemBytes + (mayWait ? copies * body.length : 0));
  if (refusal !== undefined) throw refusal;
  if (mayWait) call.releaseBody();
  return request;
}

/** The response with the addresses of the listener by which the client has connected. */
function forClient(response: Encoded, { externalAddresses, route }: Call): Encoded {
  if (externalAddresses === undefined) return response;
  const rewrite = EXTERNAL_RESPONSES.get(route.desc.output.typeName);
  return rewrite?.(response, externalAddresses) ?? response;
}

/** Tells the client which server has served a forwarded call, so that it can send the next one there. */
function nameLeader(call: Call, { nodeId, address, partitionId }: Attempt["leader"]): void {
  // The next call that names this topic may belong to another partition.
  if (partitionId !== undefined) return;
  if (address === "") return;
  const hint = `${nodeId}@${address}`;
  // A value that no header can hold must not fail a call that has succeeded.
  if (/^[\x21-\x7e]+$/.test(hint)) call.responseHeader.set(FORWARDED_TO_HEADER, hint);
}

import { onAbort } from "../base/abortable.ts";
import type { LeaderPlace } from "../cluster/cluster-view.ts";
import type { CallerMeter } from "./access/caller-meter.ts";
import {
  countRequest,
  countResponse,
  meteredRequests,
  meteredResponses,
} from "./access/metering.ts";
import { NO_TOPIC, topicResource } from "./access/method-access.ts";
import type { Call } from "./calls/call.ts";
import { encodedOf } from "./calls/envelope.ts";
import {
  type ForwardedCall,
  type ForwardingClient,
  RequestStream,
} from "./forward/forwarding-client.ts";
import { LeaderSearch } from "./forward/leader-search.ts";
import type {
  BidiStreamingMethod,
  Encoded,
  MessageSource,
  Messages,
  Method,
  ServedMethod,
  SingleRequestMethod,
  Target,
} from "./method.ts";
import type { TopicsSource } from "./topics-source.ts";

/** The response to a stream without requests. */
const NO_MESSAGES: MessageSource = { next: () => undefined, close() {} };

/** A method with one request, and what depends on the kind of its response. */
interface RoutedMethod<Response> {
  readonly method: SingleRequestMethod<unknown, Response>;
  /** Has another server serve the call. */
  readonly forward: (forwarded: ForwardedCall, body: Uint8Array) => Promise<Response>;
  /** Counts the response for a caller with limits. */
  readonly metered: (meter: CallerMeter, response: Response, call: Call) => Response;
}

/**
 * Serves calls here, or forwards them to the leader of their topic, which gets the same bytes.
 */
export class MethodServer {
  readonly topics: TopicsSource;
  readonly forwarding: ForwardingClient;

  constructor(topics: TopicsSource, forwarding: ForwardingClient) {
    this.topics = topics;
    this.forwarding = forwarding;
  }

  /** Methods by their names, as calls are served. */
  all(methods: Readonly<Record<string, Method>>): Readonly<Record<string, ServedMethod>> {
    return Object.fromEntries(
      Object.entries(methods).map(([name, method]) => [name, this.#toServed(method)]),
    );
  }

  #toServed(method: Method): ServedMethod {
    const { isWrite } = method;
    const { forwarding } = this;
    switch (method.kind) {
      case "unary": {
        const forward = async (forwarded: ForwardedCall, body: Uint8Array) => {
          const { call } = forwarded;
          const { draining } = call.context;
          if (method.isLongPoll)
            call.whenOver(onAbort(draining, () => call.abort(draining.reason)));
          const response = await forwarding.unary(forwarded, body);
          return method.addLeader?.(response, forwarded.leader) ?? encodedOf(response);
        };
        const routed = { method, forward, metered: countResponse };
        const serve = (body: Uint8Array, call: Call) => {
          const serving = this.#serve(routed, body, call);
          return call.isAnonymous ? serving.then((response) => held(response, call)) : serving;
        };
        return { kind: "unary", isWrite, serve };
      }
      case "server_streaming": {
        const forward = (forwarded: ForwardedCall, body: Uint8Array) =>
          forwarding.serverStream(forwarded, body);
        const routed = { method, forward, metered: meteredResponses };
        const serve = (body: Uint8Array, call: Call) => this.#serve(routed, body, call);
        return { kind: "server_streaming", isWrite, serve };
      }
      case "bidi_streaming": {
        const serve = (input: AsyncIterable<Messages>, call: Call) => {
          const { meter } = call;
          if (meter === undefined) return this.#serveStream(method, input, call);
          return this.#serveStream(method, meteredRequests(meter, input, call), call).then(
            (responses) => meteredResponses(meter, responses, call),
          );
        };
        return { kind: "bidi_streaming", isWrite, serve };
      }
    }
  }

  #serve<R>(routed: RoutedMethod<R>, body: Uint8Array, call: Call): Promise<R> {
    const { meter } = call;
    if (meter === undefined) return this.#serveFirst(routed, body, call);
    countRequest(meter, call, body);
    return this.#serveFirst(routed, body, call).then((response) =>
      routed.metered(meter, response, call),
    );
  }

  /** Nearly all calls are served here at the first attempt. These need no {@link LeaderSearch}. */
  async #serveFirst<R>(routed: RoutedMethod<R>, body: Uint8Array, call: Call): Promise<R> {
    const { method } = routed;
    const request = method.read(body);
    const change = method.isWrite ? (request as object) : undefined;
    call.context.guard?.allow(call, method.resourceOf(request), change);
    const target = method.targetOf(request);
    if (target === undefined) return await method.serve(request, call, "replica");
    const { cluster } = this.topics;
    if (cluster?.routeTopic(target.topic, target.need).kind !== "here") {
      return await this.#serveWhereLed(routed, body, request, target, call);
    }
    try {
      return await method.serve(request, call, target.need);
    } catch (error) {
      return await this.#serveWhereLed(routed, body, request, target, call, { error });
    }
  }

  /** Serves the call where the topic is led. @param failed the error of an attempt here */
  async #serveWhereLed<R>(
    { forward, method }: RoutedMethod<R>,
    body: Uint8Array,
    request: unknown,
    target: Target,
    call: Call,
    failed?: { readonly error: unknown },
  ): Promise<R> {
    await this.topics.get(call);
    const { isWrite } = method;
    const search = new LeaderSearch(target, isWrite, call, this.topics.view);
    const attempt = async (leader: LeaderPlace | undefined): Promise<R> => {
      if (leader === undefined) return await method.serve(request, call, search.need);
      const bytes = method.toForward?.(body, request, call) ?? body;
      return await forward({ leader, topic: target.topic, isWrite, call }, bytes);
    };
    return await search.run(attempt, failed);
  }

  /** Serves a stream of requests. The first ones say which topic it is about. */
  async #serveStream(
    method: BidiStreamingMethod,
    input: AsyncIterable<Messages>,
    call: Call,
  ): Promise<MessageSource> {
    const { guard } = call.context;
    if (method.topicIn === undefined) {
      guard?.allow(call, NO_TOPIC);
      return method.serve(input, call);
    }
    await this.topics.get(call);
    const requests = new RequestStream(input);
    const topic = await requests.findTopic((some) => method.topicIn?.(some));
    if (topic === undefined) return NO_MESSAGES;
    guard?.allow(call, topicResource({ topic }));
    const { isWrite } = method;
    const search = new LeaderSearch({ topic, need: "leader" }, isWrite, call, this.topics.view);
    return await search.run(async (leader) => {
      if (leader === undefined) return method.serve(requests, call);
      return await this.forwarding.bidiStream({ leader, topic, isWrite, call }, requests);
    });
  }
}

/** @throws RATE_LIMITED */
function held(response: Encoded, call: Call): Encoded {
  call.holdResponse(response.byteLength);
  return response;
}

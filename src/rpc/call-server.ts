import { type BufferPool, poisoningPool } from "../base/buffer-pool.ts";
import type { Fields, HttpStream } from "../http/stream.ts";
import { Admission } from "../service/admission/admission.ts";
import { DeadlineWatch } from "../service/admission/deadlines.ts";
import type { RequestContext } from "../service/context.ts";
import type { ServingState } from "../service/serving-state.ts";
import { CallStats } from "../service/stats.ts";
import { Call, type CallContext } from "./calls/call.ts";
import type { FastCall } from "./calls/fast-call.ts";
import { type Framing, framingOf, isJson, protocolOf } from "./calls/protocol.ts";
import { ResponseCompression } from "./calls/response-compression.ts";
import { SingleRequestCall } from "./calls/single-request-call.ts";
import { BidiCall, DuplexCall } from "./calls/stream-calls.ts";
import { ConnectHandlers } from "./connect/connect-handlers.ts";
import { libraryCallBytes, serveWithLibrary } from "./connect/connect-server.ts";
import { pathAdvice } from "./connect/request-mistakes.ts";
import { type Route, routesOf, type ServedService } from "./method.ts";

export interface CallServerOptions
  extends Omit<CallContext, "buffers" | "compression" | "deadlines" | "draining"> {
  /** The pool for large request messages. Default: a poisoning pool. */
  readonly buffers?: BufferPool | undefined;
  readonly state: ServingState;
  /** Counts the calls; absent: nobody asks. */
  readonly stats?: CallStats | undefined;
  /** Called for every call before its body is read. What it throws refuses the call. */
  readonly hook?: ((context: RequestContext) => void) | undefined;
  /** Default true. False: the library serves all calls except those of other servers. */
  readonly fast?: boolean | undefined;
}

/** Without these fields, nginx and proxies that compress hold back the messages of a stream. */
const STREAM_FIELDS = { "cache-control": "no-transform", "x-accel-buffering": "no" } as const;

/** Without this field, a shared cache may answer a GET with an outdated or erased record, or with that of another caller. */
const GET_FIELDS = { "cache-control": "no-store" } as const;

/**
 * Passes calls of all protocols to the services, on one of two paths. The fast path ({@link FastCall}) serves
 * the uncompressed POST requests of the usual clients; Connect's library ({@link serveWithLibrary}) serves all
 * others. Both begin at {@link Admission}.
 */
export class CallServer {
  readonly context: CallContext;
  /** Also for what is no call of a method, such as a request for a stream. */
  readonly admission: Admission;
  readonly #routes: ReadonlyMap<string, Route>;
  readonly #library: ConnectHandlers;
  readonly #isFast: boolean;

  constructor(
    services: readonly ServedService[],
    { fast = true, hook, state, stats = new CallStats(), ...shared }: CallServerOptions,
  ) {
    const {
      buffers = poisoningPool(),
      clock,
      errors,
      externalAddresses,
      guard,
      browsers,
      limits,
      logger,
      serverId,
      clusterId,
      largestHold,
    } = shared;
    const { draining } = state;
    const deadlines = new DeadlineWatch(clock);
    this.context = {
      buffers,
      clock,
      compression: new ResponseCompression(clock),
      deadlines,
      draining,
      errors,
      externalAddresses,
      guard,
      browsers,
      limits,
      logger,
      serverId,
      clusterId,
      largestHold,
    };
    this.admission = new Admission(this.context, hook);
    this.#routes = routesOf(services, stats, limits);
    this.#library = new ConnectHandlers(errors);
    this.#isFast = fast;
  }

  /**
   * @param path of the request, without a query
   * @param added fields that the response is to have, such as those of CORS
   * @returns false when no method has that path
   */
  handle(stream: HttpStream, path: string, added?: Fields): boolean {
    const route = this.#routes.get(path);
    if (route === undefined) return false;
    let fields = route.isStreaming && !route.isPeer ? { ...added, ...STREAM_FIELDS } : added;
    if (stream.method === "GET") fields = { ...fields, ...GET_FIELDS };
    // Calls of other servers are binary, and are served on the fast path only.
    // Only the library's path checks a query.
    const isFast = route.isPeer ? !isJson(stream) : this.#isFast && stream.target === path;
    const framing = isFast ? framingOf(stream, route.method.kind) : undefined;
    if (framing === undefined) {
      const call = new Call(route, protocolOf(stream), stream, this.context, fields);
      call.isJson = isJson(stream);
      call.ownBytes = libraryCallBytes(stream);
      this.admission.enter(call);
      void serveWithLibrary(call, route, this.#library, this.admission.decompression);
    } else {
      const call = this.#fastCall(route, framing, stream, fields);
      this.admission.enter(call);
      call.begin();
    }
    return true;
  }

  /** What to tell a client that has requested a path which is neither a method nor a page. */
  adviceFor(path: string): string {
    return pathAdvice(path, this.#routes.values());
  }

  #fastCall(
    route: Route,
    framing: Framing,
    stream: HttpStream,
    added: Fields | undefined,
  ): FastCall {
    const { context } = this;
    switch (route.method.kind) {
      case "unary":
      case "server_streaming":
        return new SingleRequestCall(route, framing, stream, context, added);
      case "bidi_streaming":
        return new BidiCall(route, framing, stream, context, added);
      case "duplex":
        return new DuplexCall(route, framing, stream, context, added);
    }
  }
}

import type { Http2Session, SecureClientSessionOptions } from "node:http2";
import { Code, ConnectError, type Interceptor, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { CONNECTION_LIMIT_TEXT } from "../../base/connection-limit.ts";
import { addresseeOf, SERVER_ID_HEADER } from "../../base/routing-headers.ts";
import { withBlockCalls } from "./block-calls.ts";
import { unsentError } from "./failure.ts";

/**
 * Bytes that a connection and each of its streams may have under way to us.
 * HTTP/2's own 64 KiB would hold a far server to 64 KiB a round trip.
 */
const WINDOW_BYTES = 8 * 2 ** 20;
const SETTINGS = { initialWindowSize: WINDOW_BYTES };

/** When a silent connection is asked for a sign of life, and how long it may take to give one. */
const PINGS = { pingIntervalMs: 30_000, pingTimeoutMs: 10_000 };

/** The CA to trust, and the certificate to show. */
export interface TransportTls {
  /** CA of the server's certificate, PEM. Default: those the system trusts. */
  readonly ca?: string;
  /** Certificate and key by which the server knows us, PEM. */
  readonly certificate?: { readonly cert: string; readonly key: string };
}

/**
 * What Node's HTTP/2 may keep of one connection. Its default of 10 MB makes it reset
 * answers while several large batches are on their way.
 */
const SESSION_MEMORY_MIB = 1024;

/** A connection to one server, opened by the first call and again after it was lost. */
export interface Connection {
  readonly transport: Transport;
  close(): void;
}

/**
 * Speaks gRPC over HTTP/2.
 *
 * @param url where the server is: `http://HOST:PORT` or `https://HOST:PORT`
 * @param token says who calls; asked for each call, since tokens are replaced
 */
export function connect(
  url: string,
  { ca, certificate }: TransportTls = {},
  token?: () => Promise<string | undefined>,
  pings = PINGS,
): Connection {
  const manager = new WideSessionManager(url, pings, {
    settings: SETTINGS,
    maxSessionMemory: SESSION_MEMORY_MIB,
    ...(ca === undefined ? {} : { ca }),
    ...certificate,
  });
  const authorize: Interceptor = (next) => async (request) => {
    const found = await token?.();
    if (found !== undefined) request.header.set("authorization", `Bearer ${found}`);
    return await next(request);
  };
  const interceptors = token === undefined ? [] : [authorize];
  const library = createGrpcTransport({
    baseUrl: url,
    sessionManager: manager,
    // Batches are written once and read once: compressing them costs more than it saves here.
    acceptCompression: [],
    interceptors,
  });
  const transport = withBlockCalls(library, manager, url, interceptors);
  return { transport, close: () => manager.abort() };
}

/** Makes servers that are older than this program refuse the calls of a connection. */
export function needingOwnVersion({ transport, close }: Connection): Connection {
  const named = (header: ConstructorParameters<typeof Headers>[0]) => {
    const headers = new Headers(header);
    headers.set(SERVER_ID_HEADER, addresseeOf(headers.get(SERVER_ID_HEADER) ?? undefined));
    return headers;
  };
  return {
    transport: {
      unary: (method, signal, timeoutMs, header, ...call) =>
        transport.unary(method, signal, timeoutMs, named(header), ...call),
      stream: (method, signal, timeoutMs, header, ...call) =>
        transport.stream(method, signal, timeoutMs, named(header), ...call),
    },
    close,
  };
}

type Request = Http2SessionManager["request"];
type Stream = Awaited<ReturnType<Request>>;

/**
 * Adds four things to the library's connection: the connection's own window, for which there is no setting, the reason
 * for which a server has refused it, the right code for calls that get no response, and a probe that every proxy answers.
 */
class WideSessionManager extends Http2SessionManager {
  /** The open streams of each connection. */
  readonly #streams = new WeakMap<object, Set<Stream>>();

  readonly #pingTimeoutMs: number;

  constructor(url: string, pings: typeof PINGS, options: SecureClientSessionOptions) {
    super(url, pings, options);
    this.#pingTimeoutMs = pings.pingTimeoutMs;
  }

  override async request(...call: Parameters<Request>): ReturnType<Request> {
    const stream = await super.request(...call);
    const { session } = stream;
    const streams = session && (this.#streams.get(session) ?? this.#adopt(session));
    streams?.add(stream);
    // The library would report an internal error if the server ends the connection in good order before it responds.
    let isAnswered = false;
    stream.once("response", () => {
      isAnswered = true;
    });
    stream.once("close", () => {
      streams?.delete(stream);
      if (isAnswered || stream.rstCode !== 0) return;
      stream.emit(
        "error",
        new ConnectError("the stream was closed without a response", Code.Unavailable),
      );
    });
    return stream;
  }

  #adopt(session: NonNullable<Stream["session"]>): Set<Stream> {
    const streams = new Set<Stream>();
    this.#streams.set(session, streams);
    session.setLocalWindowSize(WINDOW_BYTES);
    askTwice(session, this.#pingTimeoutMs / 2);
    // Its streams report it; without a listener it would end the process.
    session.on("error", () => {});
    // The errors that the runtimes give to the streams lack this text.
    session.on("goaway", (_code, _lastId, text) => {
      if (`${text}` !== CONNECTION_LIMIT_TEXT) return;
      const message = `${text}; retry later, or raise --connections-max on the server`;
      for (const stream of streams) stream.emit("error", unsentError(message));
    });
    return streams;
  }
}

/**
 * Makes the pings of a session send SETTINGS too, if no answer has come after `waitMs`. A proxy may ignore PING, but
 * HTTP/2 does not work unless it acknowledges SETTINGS.
 */
function askTwice(session: Http2Session, waitMs: number): void {
  const sendPing = session.ping.bind(session);
  const ping = (onAnswer: (error: null, durationMs: number) => void) => {
    let isAnswered = false;
    // After an error, such as too many unanswered pings, the caller's timeout still applies.
    const answer = (error: Error | null) => {
      if (error || isAnswered) return;
      isAnswered = true;
      clearTimeout(timer);
      onAnswer(null, 0);
    };
    const timer = setTimeout(() => {
      if (!session.destroyed) session.settings(SETTINGS, answer);
    }, waitMs).unref();
    sendPing(answer);
  };
  Object.assign(session, { ping });
}

/** The items as a stream. */
export async function* each<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items;
}

import { pause } from "../base/pause.ts";
import type { HttpCall, HttpCalls } from "../http/client.ts";
import type { ResponseReader } from "../http/http2/client-connection.ts";
import {
  type BodyReader,
  type CloseListener,
  type DrainListener,
  type FieldSection,
  type Fields,
  type HttpConnection,
  type HttpHeaders,
  type HttpStream,
  WAITING_BYTES_MAX,
} from "../http/stream.ts";
import type { NetworkPort } from "./sim-network.ts";
import { SimPort } from "./sim-port.ts";

const WINDOW_BYTES = 2 ** 20;
const HEADER_BYTES = 100;
const OK = 200;
const NO_CONTENT = 204;

/** HTTP from one simulated machine to others. */
export class SimHttp implements HttpCalls {
  readonly #port: SimPort;
  /** So many of the next responses are lost on their way. */
  lossCount = 0;

  constructor(port: SimPort) {
    this.#port = port;
  }

  async open(address: string, fields: Fields): Promise<SimExchange> {
    const { network } = this.#port;
    const target = network.at(address);
    if (!(target instanceof SimPort) || target.onStream === undefined) {
      await pause(network.clock, 1);
      throw connectionError("ECONNREFUSED");
    }
    return new SimExchange(this, this.#port, target, fields);
  }

  openDedicated(address: string, fields: Fields): Promise<SimExchange> {
    return this.open(address, fields);
  }
}

/**
 * A request and its response, as the machine that calls has them. Both come whole and in order, or the connection
 * breaks for both sides.
 */
class SimExchange implements HttpCall {
  readonly windowBytes = WINDOW_BYTES;
  readonly isSilent = false;
  readonly #http: SimHttp;
  readonly #from: SimPort;
  readonly #target: SimPort;
  readonly #served: ServedStream;
  readonly #forget: readonly (() => void)[];
  readonly #requestParts = { sent: 0, arrived: 0 };
  readonly #responseParts = { sent: 0, arrived: 0 };
  #reader: ResponseReader | undefined;
  #isPaused = false;
  #isOver = false;
  /** Parts of the response that wait for the reader. */
  #inbox: (() => void)[] = [];
  #header: HttpHeaders | undefined;
  response: { readonly status: number; readonly headers: HttpHeaders } | undefined;
  /** Called when the header has come. */
  onHeader: (status: number, fields: HttpHeaders) => void = () => {};

  constructor(http: SimHttp, from: SimPort, target: SimPort, fields: Fields) {
    this.#http = http;
    this.#from = from;
    this.#target = target;
    this.#served = new ServedStream(this, from.connection, toHeaders(fields));
    const fail = () => this.#fail();
    this.#forget = [
      from.peers.track({ address: target.address, fail }),
      target.peers.track({ address: from.address, fail }),
    ];
    this.#request(HEADER_BYTES, () => target.onStream?.(this.#served));
  }

  read(reader: ResponseReader): void {
    this.#reader = reader;
    this.#deliver();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#deliver();
  }

  write(bytes: Uint8Array): boolean {
    const sent = bytes.slice();
    this.#request(sent.length, () => this.#served.take(sent));
    return true;
  }

  whenDrained(listener: () => void): void {
    listener();
  }

  end(): void {
    this.#request(0, () => this.#served.takeEnd());
  }

  cancel(): void {
    if (this.#isOver) return;
    this.#request(0, () => this.#served.close());
    this.#leave();
  }

  // What the other side answers.

  respond({ status = OK, fields }: FieldSection): void {
    const header = toHeaders(fields);
    this.#respond(HEADER_BYTES, () => {
      if (this.#http.lossCount > 0) {
        this.#http.lossCount -= 1;
        this.#fail();
        return;
      }
      this.#header = { ...header, ":status": `${status}` };
      this.response = { status, headers: header };
      this.onHeader(status, header);
    });
  }

  /** @param onTaken called when the caller has it */
  send(bytes: Uint8Array, onTaken: () => void): void {
    this.#respond(bytes.length, () => {
      this.#reader?.onData(bytes);
      onTaken();
    });
  }

  /** The response is complete. */
  finish(trailer: FieldSection | undefined): void {
    this.#respond(0, () => this.#finish(trailer && toHeaders(trailer.fields), undefined));
  }

  /** The other side breaks off. */
  reset(): void {
    this.#respond(0, () => this.#fail());
  }

  #fail(): void {
    if (this.#isOver) return;
    this.#inbox = [];
    this.#isPaused = false;
    this.#inbox.push(() => this.#finish(undefined, connectionError("ECONNRESET")));
    this.#deliver();
    // The server sees it by itself, unless it has stopped.
    this.#target.clock.schedule(1, () => this.#served.close());
  }

  #finish(trailer: HttpHeaders | undefined, cause: unknown): void {
    const reader = this.#reader;
    this.#leave();
    const isWhole = cause === undefined;
    reader?.onEnd({ header: this.#header, trailer, isWhole, isRefused: false, cause });
  }

  #leave(): void {
    this.#isOver = true;
    this.#inbox = [];
    for (const forget of this.#forget) forget();
  }

  #request(bytes: number, arrive: () => void): void {
    if (!this.#isOver) this.#carry(this.#from, this.#target, bytes, arrive);
  }

  #respond(bytes: number, arrive: () => void): void {
    this.#carry(this.#target, this.#from, bytes, () => {
      if (this.#isOver) return;
      this.#inbox.push(arrive);
      this.#deliver();
    });
  }

  #deliver(): void {
    while (this.#reader !== undefined && !this.#isPaused) {
      const next = this.#inbox.shift();
      if (next === undefined) return;
      next();
    }
  }

  #carry(from: NetworkPort, to: NetworkPort, bytes: number, arrive: () => void): void {
    const broken = () => this.#fail();
    const parts = from === this.#from ? this.#requestParts : this.#responseParts;
    const number = parts.sent;
    parts.sent += 1;
    // A link that was cut for a moment has dropped parts without breaking the connection.
    const arriveInOrder = () => {
      if (number !== parts.arrived) return broken();
      parts.arrived += 1;
      arrive();
    };
    const part = { bytes, label: "http", arrive: arriveInOrder, broken, timedOut: broken };
    const isTaken = from.isOver || this.#from.network.transit(from, to, part);
    if (!isTaken) this.#fail();
  }
}

/** A request as the simulated server has it that answers. */
class ServedStream implements HttpStream {
  readonly isHttp2 = true;
  readonly method: string;
  readonly target: string;
  readonly headers: HttpHeaders;
  readonly connection: HttpConnection;
  isOpen = true;
  pendingBytes = 0;
  readonly #exchange: SimExchange;
  #reader: BodyReader | undefined;
  #isPaused = true;
  #isEnded = false;
  #isDrainDue = false;
  /** Pieces of the body that wait; undefined is its end. */
  #body: (Uint8Array | undefined)[] = [];
  #closing: CloseListener[] = [];
  #draining: DrainListener | undefined;

  constructor(exchange: SimExchange, connection: HttpConnection, headers: HttpHeaders) {
    this.#exchange = exchange;
    this.connection = connection;
    this.headers = headers;
    this.method = `${headers[":method"]}`;
    this.target = `${headers[":path"]}`;
  }

  // What the caller does.

  take(bytes: Uint8Array): void {
    this.#body.push(bytes);
    this.#deliver();
  }

  takeEnd(): void {
    this.#body.push(undefined);
    this.#deliver();
  }

  /** The caller has given up, or the response has ended. */
  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#body = [];
    for (const listener of this.#closing) listener.onClosed();
  }

  // What the server does.

  whenClosed(listener: CloseListener): void {
    if (this.isOpen) this.#closing.push(listener);
    else listener.onClosed();
  }

  read(reader: BodyReader | undefined): void {
    this.#reader = reader ?? { onData() {}, onEnd() {} };
    queueMicrotask(() => this.resume());
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#deliver();
  }

  respond(header: FieldSection): void {
    if (this.#isWritable) this.#exchange.respond(header);
  }

  respondOnly(header: FieldSection): void {
    this.respond(header);
    this.end();
  }

  respondWhole(header: FieldSection, body: Uint8Array, trailer: FieldSection): void {
    this.respond(header);
    this.end(body, trailer);
  }

  write(bytes: Uint8Array, onSent?: () => void): boolean {
    if (!this.#isWritable) return true;
    this.pendingBytes += bytes.length;
    this.#exchange.send(bytes.slice(), () => this.#taken(bytes.length));
    if (onSent !== undefined) queueMicrotask(onSent);
    this.#isDrainDue ||= this.pendingBytes >= WAITING_BYTES_MAX;
    return !this.#isDrainDue;
  }

  end(bytes?: Uint8Array, trailer?: FieldSection): void {
    if (!this.#isWritable) return;
    if (bytes !== undefined) this.write(bytes);
    this.#isEnded = true;
    this.#exchange.finish(trailer);
    queueMicrotask(() => this.close());
  }

  whenDrained(listener: DrainListener): void {
    this.#draining = listener;
  }

  reset(): void {
    if (!this.isOpen) return;
    this.#exchange.reset();
    this.close();
  }

  get #isWritable(): boolean {
    return this.isOpen && !this.#isEnded;
  }

  #taken(byteCount: number): void {
    this.pendingBytes -= byteCount;
    if (!this.#isDrainDue || this.pendingBytes > 0 || !this.isOpen) return;
    this.#isDrainDue = false;
    this.#draining?.onDrained();
  }

  #deliver(): void {
    while (!this.#isPaused && this.#body.length > 0) {
      const bytes = this.#body.shift();
      if (bytes === undefined) this.#reader?.onEnd();
      else this.#reader?.onData(bytes);
    }
  }
}

/** An error as runtimes have it. */
function connectionError(code: "ECONNREFUSED" | "ECONNRESET"): Error {
  return Object.assign(new Error(`${code}, in the simulation`), { code });
}

function toHeaders(fields: Fields): HttpHeaders {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, `${value}`]));
}

/** `fetch` from a simulated machine. */
export async function simFetch(
  http: SimHttp,
  url: string,
  { body, headers, method = "GET", signal }: RequestInit,
): Promise<Response> {
  signal?.throwIfAborted();
  const { host, pathname, search } = new URL(url);
  const fields = {
    ":method": method,
    ":path": pathname + search,
    ...Object.fromEntries(new Headers(headers)),
  };
  const call = await http.open(host, fields).catch((cause) => {
    throw new TypeError("fetch failed", { cause });
  });
  const response = Promise.withResolvers<Response>();
  let stream: ReadableStreamDefaultController<Uint8Array> | undefined;
  const fail = (error: unknown) => {
    response.reject(error);
    stream?.error(error);
  };
  const abort = () => {
    call.cancel();
    fail(signal?.reason);
  };
  signal?.addEventListener("abort", abort, { once: true });
  call.onHeader = (status, received) => {
    const content = new ReadableStream<Uint8Array>({
      start: (controller) => {
        stream = controller;
      },
      pull: () => call.resume(),
      cancel: () => call.cancel(),
    });
    const options = { status, headers: received as Record<string, string> };
    response.resolve(new Response(status === NO_CONTENT ? null : content, options));
  };
  call.read({
    onData: (bytes) => {
      stream?.enqueue(bytes);
      if ((stream?.desiredSize ?? 1) <= 0) call.pause();
    },
    onEnd: ({ cause, isWhole }) => {
      signal?.removeEventListener("abort", abort);
      if (isWhole) stream?.close();
      else fail(new TypeError("fetch failed", { cause }));
    },
  });
  if (body instanceof Uint8Array) call.write(body);
  call.end();
  return await response.promise;
}

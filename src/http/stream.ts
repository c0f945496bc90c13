import type { IncomingHttpHeaders } from "node:http";
import type { Socket } from "node:net";
import type { Clock, Logger } from "../base/environment.ts";
import { KIB } from "../base/units.ts";
import type { CertificateVerdict } from "../platform/certificate-trust.ts";
import type { Arrivals } from "./arrivals.ts";
import type { HttpLimits } from "./limits.ts";

/**
 * The fields of a request's header by their names in small letters, joined as `node:http` joins them.
 * Requests of a connection may share them.
 */
export type HttpHeaders = Readonly<IncomingHttpHeaders>;

/** The memory of a field beside its characters: two strings, and an entry in a dictionary. */
export const FIELD_BYTES = 96;

/** The value of a field; several values are joined. */
export function fieldText(headers: HttpHeaders, name: string): string | undefined {
  const value = headers[name];
  return Array.isArray(value) ? value.join(", ") : value;
}

/** The connection of a request. */
export interface HttpConnection extends Socket {
  /** What the client's certificate proves. The port sets it before the first request. */
  clientCertificate?: CertificateVerdict | undefined;
  /** The port sets it if its external listener has accepted the connection. */
  isExternal?: boolean;
}

/** Fields to send; one with several values is sent several times. */
export type Fields = Readonly<Record<string, string | number | readonly string[]>>;

/** A header or a trailer to send. Make one that is sent often only once: HTTP/2 keeps its encoding. */
export class FieldSection {
  /** The status of a response; undefined for a trailer. */
  readonly status: number | undefined;
  readonly fields: Fields;
  /** Its encoding for HTTP/2, made when it is first needed. */
  encoded: Uint8Array | undefined;

  constructor(status: number | undefined, fields: Fields) {
    this.status = status;
    this.fields = fields;
  }
}

/**
 * Bytes that may wait for a client before the writer has to wait. Each of thousands of slow clients may have so many.
 */
export const WAITING_BYTES_MAX = 16 * KIB;

export interface BodyReader {
  /** A piece of it. `bytes` do not change later; copy a small part that is kept for long. */
  onData(bytes: Uint8Array): void;
  /** True if no view of the last piece is in use after `onData`, so that the connection may free its memory. */
  readonly hasCopied?: boolean;
  /** The body is complete. If the client aborts, the stream closes instead. */
  onEnd(): void;
}

/** A request and its response, the same for HTTP/1.1 and HTTP/2. */
export interface HttpStream {
  readonly isHttp2: boolean;
  readonly method: string;
  /** The request target as it was sent: a path, maybe with a query. */
  readonly target: string;
  readonly headers: HttpHeaders;
  /** The names and values of the header in turn, as they were spelled. Only on HTTP/1.1. */
  readonly rawHeaders?: readonly string[];
  /** The memory of the target and the headers. Absent in simulations. */
  readonly headerBytes?: number;
  readonly connection: HttpConnection;

  /** Calls `listener` once when the stream is closed, at once if it is already. */
  whenClosed(listener: CloseListener): void;
  /**
   * Calls `listener` when the client has closed its side of the connection, at once if it already has. The stream stays
   * open, because the client may still read. A later listener replaces an earlier one. Absent in simulations.
   */
  whenClientEnds?(listener: ClientEndListener): void;

  /**
   * Passes the body to `reader` from now on, and earlier parts in a later turn. The body waits until the first call.
   * `undefined`: the rest is dropped, also after {@link pause}.
   */
  read(reader: BodyReader | undefined): void;
  /** Holds the body back: the reader gets nothing until {@link resume}, and the client is slowed down. */
  pause(): void;
  resume(): void;
  /**
   * Tells `listener` how many bytes of the body wait in memory for the reader, now and after each change; `undefined`
   * ends that. On HTTP/1.1, the number is an estimate.
   */
  watchQueue?(listener: ((queuedBytes: number) => void) | undefined): void;
  /** Lets the client send about this many bytes without waiting, because the reader has room for them. */
  widen?(bytes: number): void;

  /** False when the stream is closed. Later writes are dropped. */
  readonly isOpen: boolean;
  /** Bytes that were written and wait for the client. */
  readonly pendingBytes: number;
  /**
   * Sends the header. Before anything else, once.
   * @throws {TypeError} when no header can hold a field, as `end` does for a trailer
   */
  respond(header: FieldSection): void;
  /** Sends a response that is a header only, and ends it. */
  respondOnly(header: FieldSection): void;
  /**
   * Sends a piece of the response's body, which must not change before it is sent.
   *
   * @param onSent called when `bytes` are needed no more; not when the stream closes before
   * @returns false when the caller should wait for {@link whenDrained}
   */
  write(bytes: Uint8Array, onSent?: () => void): boolean;
  /** Ends the response. HTTP/1.1 sends no trailer. */
  end(bytes?: Uint8Array, trailer?: FieldSection): void;
  respondWhole(header: FieldSection, body: Uint8Array, trailer: FieldSection): void;
  /** Calls `listener` each time when everything was sent after a `write` that returned false. */
  whenDrained(listener: DrainListener): void;
  /** Aborts the stream: data that was not sent yet is dropped. An HTTP/2 client gets ENHANCE_YOUR_CALM. */
  reset(): void;
}

export interface CloseListener {
  onClosed(): void;
}

export interface ClientEndListener {
  onClientEnded(): void;
}

export interface DrainListener {
  onDrained(): void;
}

/** Handles every request of the port. Must not throw. */
export type StreamHandler = (stream: HttpStream) => void;

/** What the connections of a port share. */
export interface PortContext {
  readonly onStream: StreamHandler;
  /** True for requests of other servers. Connections are reserved for them, and are served before the other arrivals. */
  readonly isFromServer?: (request: Pick<HttpStream, "target" | "headers">) => boolean;
  /** True for a connection that may be closed to make room for a new one. Absent: none may. */
  readonly isAnonymous?: (connection: HttpConnection) => boolean;
  readonly arrivals: Arrivals;
  readonly limits: HttpLimits;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Sends a whole response at once: with its length, and to HEAD without its body. */
export function reply(stream: HttpStream, status: number, fields: Fields, body: Uint8Array): void {
  const header = new FieldSection(status, { ...fields, "content-length": body.length });
  if (body.length === 0 || stream.method === "HEAD") {
    stream.respondOnly(header);
    return;
  }
  stream.respond(header);
  stream.end(body);
}

/** The scheme, host and port by which the client has addressed the server. */
export function baseUrlOf({ connection, headers }: HttpStream): string {
  const isTls = "encrypted" in connection || headers["x-forwarded-proto"] === "https";
  return `${isTls ? "https" : "http"}://${headers.host ?? headers[":authority"] ?? "localhost"}`;
}

/** Whether a proxy has added a header about its client. */
export function isProxied(headers: HttpHeaders): boolean {
  return ["via", "forwarded", "x-forwarded-for"].some((name) => headers[name] !== undefined);
}

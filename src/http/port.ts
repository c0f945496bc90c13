import { createPrivateKey } from "node:crypto";
import { once } from "node:events";
import { writeSync } from "node:fs";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import {
  createServer as createTlsServer,
  type TLSSocket,
  type Server as TlsServer,
} from "node:tls";
import type { Clock } from "../base/environment.ts";
import { type HostPort, printHostPort } from "../base/text.ts";
import { waitFor } from "../base/wait.ts";
import { certificatesIn, loadCertificateLibrary } from "../platform/certificate.ts";
import { ClientTrust } from "../platform/certificate-trust.ts";
import { limitReceiveBuffers } from "../platform/libc.ts";
import { requirePermission } from "../platform/permissions.ts";
import { IS_BUN, IS_DENO } from "../platform/runtime.ts";
import { resetSocket } from "../platform/socket-reset.ts";
import { Arrivals } from "./arrivals.ts";
import { Http1Connections } from "./http1.ts";
import { Http2Connections } from "./http2/connection.ts";
import { HTTP_LIMITS, type HttpLimits } from "./limits.ts";
import type { HttpConnection, PortContext } from "./stream.ts";

/**
 * The time by which clients are late. It stands still while the process does, because the machine is busy or the process
 * was stopped: what came meanwhile must be read before anybody is said to have been silent.
 */
export class ScanClock implements Clock {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  #scannedMs: number;
  #stoodMs = 0;

  /** @param intervalMs between two scans */
  constructor(clock: Clock, intervalMs: number) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#scannedMs = clock.monotonicMs();
  }

  scan(): number {
    const nowMs = this.#clock.monotonicMs();
    const lateMs = nowMs - this.#scannedMs - this.#intervalMs;
    if (lateMs > this.#intervalMs) this.#stoodMs += lateMs;
    this.#scannedMs = nowMs;
    return nowMs - this.#stoodMs;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs() - this.#stoodMs;
  }

  wallUs(): number {
    return this.#clock.wallUs();
  }

  schedule(delayMs: number, callback: () => void): () => void {
    return this.#clock.schedule(delayMs, callback);
  }
}

/** Certificates, as PEM. */
export interface TlsMaterial {
  readonly key: string | Buffer;
  readonly cert: string | Buffer;
  /** When set, clients must show a certificate that one of these signed. */
  readonly clientCa?: string | Buffer;
  /** Clients may also connect without one: the handler of their requests checks it. */
  readonly isClientOptional?: boolean;
}

export interface PortOptions extends Omit<PortContext, "arrivals" | "limits"> {
  /** Name or address to bind. */
  readonly host: string;
  /** 0 picks a free port. */
  readonly port: number;
  /** With it the port speaks TLS only, without it plaintext only. */
  readonly tls?: TlsMaterial;
  readonly limits?: Partial<HttpLimits>;
  /**
   * Takes over a paused connection that speaks Kafka's protocol. Without it, the port speaks only HTTP. The socket gets
   * the method `reset`, because a TLS socket cannot reset its TCP connection, and `addArrival` for what it delivers.
   */
  readonly onKafka?:
    | ((socket: Socket & { reset(): void; addArrival: Arrivals["add"] }) => void)
    | undefined;
}

/** Closes connections of HTTP/1.1 whose peers are gone. HTTP/2 has PING. */
const TCP_KEEP_ALIVE_MS = 60_000;
/** While the port is full, a connection that had valid credentials is asked about at most this often. */
const VERIFIED_MS = 1_000;
/** How long forced closing may take; then {@link Port.close} resolves anyway. */
const FORCED_CLOSE_MS = 200;
/** The log gets one line for so many refused connections. */
const REFUSALS_PER_LINE = 1000;
/** Between two lines in the log about TLS connections that failed. */
const HANDSHAKE_LINE_MS = 60_000;
const FIRST_BYTES_OF_HTTP2 = "PRI ";
/** The length of a Kafka request below 160 MiB begins with at most this. 0x0a is a line feed, which may precede HTTP/1.1. */
const KAFKA_FIRST_BYTE_MAX = 0x09;
/** For a client that speaks plain HTTP/1.1 to a port with TLS. */
const TLS_WANTED =
  "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n" +
  "This port requires TLS: use https://.\n";

type Protocol = "http1" | "http2" | "kafka";

/** An address at which a port accepts connections. */
interface Listener {
  readonly server: Server;
  /** The same server, if it uses TLS. */
  readonly tlsServer: TlsServer | undefined;
  readonly isExternal: boolean;
  readonly http1: Http1Connections;
  /** Sockets with a TLS handshake in progress, by peer: a secure socket does not tell which plain one it uses. */
  readonly bareSockets: Map<string, Socket>;
}

/**
 * Opens one port that speaks HTTP/1.1, HTTP/2 and Kafka's protocol. ALPN selects the protocol of a connection, or else
 * its first bytes do.
 *
 * @throws the platform's error when the port cannot be bound or a certificate is bad
 */
export async function openPort(options: PortOptions): Promise<Port> {
  const port = new Port(options);
  await port.open();
  return port;
}

export class Port {
  readonly #options: PortOptions;
  readonly #limits: HttpLimits;
  readonly #context: PortContext;
  readonly #listeners: Listener[] = [];
  readonly #http2: Http2Connections;
  readonly trust = new ClientTrust();
  /** All connections, with promises that resolve when they are closed. */
  readonly #sockets = new Map<Socket, Promise<void>>();
  /** Connections whose protocol is not known yet, with the time at which they are closed. */
  readonly #unknown = new Map<Socket, number>();
  /** Connections over the limit, oldest first. Each may stay if its first request is another server's. */
  readonly #candidates = new Set<Socket>();
  /** Connections that may be anonymous, oldest first: the accepted socket, and the one that carries its requests. */
  readonly #unverified = new Map<Socket, Socket>();
  /** The connections that had valid credentials. Those can expire or be revoked, so they are checked again. */
  readonly #verified = new Map<Socket, Socket>();
  #verifiedMs = Number.NEGATIVE_INFINITY;
  /** The port that was bound, also if 0 was asked for. */
  port = 0;
  /** Connections that were refused, since as many were open as may be. */
  refusalCount = 0;
  #nextHandshakeLineMs = Number.NEGATIVE_INFINITY;
  readonly #clock: ScanClock;
  #stopScan = () => {};

  constructor(options: PortOptions) {
    this.#options = options;
    this.#limits = { ...HTTP_LIMITS, ...options.limits };
    this.#clock = new ScanClock(options.clock, this.#limits.scanIntervalMs);
    this.#context = {
      ...options,
      arrivals: new Arrivals(),
      limits: this.#limits,
      clock: this.#clock,
    };
    this.#http2 = new Http2Connections(this.#context);
  }

  get connectionCount(): number {
    return this.#sockets.size;
  }

  /** Call it once, see {@link openPort}. */
  async open(): Promise<void> {
    const clientCa = this.#options.tls?.clientCa;
    if (clientCa !== undefined) {
      await loadCertificateLibrary();
      this.trust.configure(clientCa);
    }
    this.port = await this.#listen(this.#options, false);
    this.#scheduleScan();
  }

  /**
   * Also accepts connections at a second address, and marks them as external. They share all limits with the others.
   * Call it before {@link reloadTls}.
   * @returns the port that was bound
   * @throws the platform's error when it cannot be bound
   */
  openExternal(address: HostPort): Promise<number> {
    return this.#listen(address, true);
  }

  async #listen({ host, port }: HostPort, isExternal: boolean): Promise<number> {
    // Deno would report a refusal only as an uncaught error.
    requirePermission("net", printHostPort({ host, port }));
    const { tls } = this.#options;
    const { headerTimeoutMs, receiveBufferBytes } = this.#limits;
    const tlsServer =
      tls &&
      createTlsServer({
        ...tlsOptions(tls),
        ALPNProtocols: ["h2", "http/1.1"],
        handshakeTimeout: headerTimeoutMs,
        noDelay: true,
      });
    const server: Server = tlsServer ?? createServer({ noDelay: true });
    const http1 = new Http1Connections(this.#context);
    const listener: Listener = { server, tlsServer, http1, isExternal, bareSockets: new Map() };
    this.#listeners.push(listener);
    if (tlsServer === undefined) {
      server.on("connection", (socket: Socket) => this.#acceptPlain(listener, socket));
    } else {
      tlsServer.on("connection", (socket: Socket) => this.#acceptTls(listener, socket));
      tlsServer.on("secureConnection", (socket) => this.#acceptSecure(listener, socket));
      tlsServer.on("tlsClientError", (error, socket) =>
        this.#endHandshake(listener, error, socket),
      );
    }
    server.listen({ port, host });
    await once(server, "listening").catch((error: NodeJS.ErrnoException) => {
      // This is how Deno reports an address of another machine.
      if (IS_DENO && error.code === "EINVAL") error.code = "EADDRNOTAVAIL";
      throw error;
    });
    if (receiveBufferBytes > 0) await limitReceiveBuffers(server, receiveBufferBytes);
    return (server.address() as AddressInfo).port;
  }

  /**
   * New connections use `material`; open ones keep theirs.
   * @throws {Error} when key and certificate do not fit, or the port is plaintext
   */
  reloadTls(material: TlsMaterial): void {
    if (this.#options.tls === undefined)
      throw new Error("Cannot reload the TLS certificate: the port does not use TLS");
    for (const { tlsServer } of this.#listeners) tlsServer?.setSecureContext(tlsOptions(material));
    this.trust.configure(material.clientCa ?? "");
  }

  /**
   * Asks the clients of open connections to leave (GOAWAY, or the end of the connection after the current response).
   * New connections are accepted until these are closed, so that probes are answered; then no more are, and the last
   * ones are asked to leave. Resolves when no connection is open. After `graceMs` it closes the remaining ones.
   */
  async close(graceMs: number): Promise<void> {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + graceMs;
    const closesInTime = () =>
      waitFor(clock, Math.max(0, endMs - clock.monotonicMs()), this.#closed());
    // While calls are in progress, /readyz and health must still answer that the server drains.
    this.#leaveConnections();
    let isInTime = await closesInTime();
    for (const { server } of this.#listeners) server.close();
    this.#leaveConnections();
    while (isInTime && this.#sockets.size > 0) isInTime = await closesInTime();
    if (!isInTime) await this.#destroy();
    this.#stopScan();
  }

  /** Closes idle connections now, and the others after their responses. */
  #leaveConnections(): void {
    for (const { http1 } of this.#listeners) http1.close();
    this.#http2.close();
    for (const socket of this.#unknown.keys()) {
      // A TLS socket is listed after the accepted socket that carries it.
      if (this.#sockets.has(socket)) resetSocket(socket);
      else socket.destroy();
    }
  }

  /** Resolves when all connections that are open now are closed. */
  async #closed(): Promise<true> {
    await Promise.all(this.#sockets.values());
    return true;
  }

  /** Closes all connections by force. */
  async #destroy(): Promise<void> {
    this.#http2.destroy();
    for (const socket of this.#sockets.keys()) socket.destroy();
    await waitFor(this.#options.clock, FORCED_CLOSE_MS, this.#closed());
  }

  #acceptPlain(listener: Listener, socket: Socket): void {
    if (!this.#track(socket)) return;
    this.#unknown.set(socket, this.#clock.monotonicMs() + this.#limits.headerTimeoutMs);
    sniffProtocol(socket, (protocol) => this.#dispatchPaused(listener, socket, socket, protocol));
  }

  #acceptTls(listener: Listener, socket: Socket): void {
    if (!this.#track(socket)) return;
    const dueMs = this.#clock.monotonicMs() + this.#limits.headerTimeoutMs;
    this.#unknown.set(socket, dueMs);
    const peer = peerOf(socket);
    listener.bareSockets.set(peer, socket);
    socket.once("close", () => {
      if (listener.bareSockets.get(peer) === socket) listener.bareSockets.delete(peer);
    });
  }

  #acceptSecure(listener: Listener, socket: TLSSocket): void {
    const peer = peerOf(socket);
    const bare = listener.bareSockets.get(peer);
    listener.bareSockets.delete(peer);
    socket.on("error", () => {}); // "close" follows
    if (!this.#admit(socket)) {
      socket.destroy();
      return;
    }
    if (socket.alpnProtocol || this.#options.onKafka === undefined) {
      this.#dispatch(listener, socket, bare, socket.alpnProtocol === "h2" ? "http2" : "http1");
      return;
    }
    this.#unknown.set(socket, this.#clock.monotonicMs() + this.#limits.headerTimeoutMs);
    socket.once("close", () => this.#unknown.delete(socket));
    sniffProtocol(socket, (protocol) => {
      this.#unknown.delete(socket);
      // With TLS, HTTP/2 requires ALPN.
      this.#dispatchPaused(listener, socket, bare, protocol === "kafka" ? protocol : "http1");
    });
  }

  /** Records what the client's certificate proves. @returns false if the port requires a trusted one, and it has none */
  #admit(socket: TLSSocket & HttpConnection): boolean {
    const { tls } = this.#options;
    if (tls?.clientCa === undefined) return true;
    const verdict = this.trust.judge(socket);
    socket.clientCertificate = verdict;
    if (verdict?.trusted !== undefined || tls.isClientOptional === true) return true;
    this.#tellHandshake(new Error(verdict?.refusal ?? "it has no client certificate"), socket);
    return false;
  }

  #dispatchPaused(
    listener: Listener,
    socket: Socket,
    bare: Socket | undefined,
    found: Protocol,
  ): void {
    const protocol = found === "kafka" && this.#options.onKafka === undefined ? "http1" : found;
    this.#dispatch(listener, socket, bare, protocol);
    if (protocol !== "kafka") socket.resume();
  }

  /** After a handshake that has failed: nothing else closes the socket. */
  #endHandshake(listener: Listener, error: NodeJS.ErrnoException, socket: TLSSocket): void {
    this.#tellHandshake(error, socket);
    const bare = listener.bareSockets.get(peerOf(socket));
    const isHttp = error.code === "ERR_SSL_HTTP_REQUEST";
    // When the client does not close it, the time-out for its first request does.
    if (isHttp && bare?.writable === true) bare.end(TLS_WANTED);
    else {
      if (isHttp && IS_BUN) writeBare(socket, TLS_WANTED);
      socket.destroy();
    }
  }

  /** Logs one refused connection a minute: most clients are not told why. */
  #tellHandshake(error: NodeJS.ErrnoException, socket: TLSSocket): void {
    const { clock, logger } = this.#options;
    const { authorizationError, remoteAddress } = socket;
    const why = authorizationError ?? (error.code === "ECONNRESET" ? undefined : error.message);
    // A client that only checks whether the port is open.
    if (why === undefined || clock.monotonicMs() < this.#nextHandshakeLineMs) return;
    this.#nextHandshakeLineMs = clock.monotonicMs() + HANDSHAKE_LINE_MS;
    logger.warn("Refused a TLS connection", { from: remoteAddress, why: `${why}` });
  }

  /** @param bare the socket that was accepted: with TLS another one, which may be closed already */
  #dispatch(
    listener: Listener,
    socket: HttpConnection,
    bare: Socket | undefined,
    protocol: Protocol,
  ): void {
    if (listener.isExternal) socket.isExternal = true;
    // A client that has closed its side may still read. Each protocol ends ours after the last response.
    socket.allowHalfOpen = true;
    this.#context.arrivals.watch(socket);
    if (bare !== undefined) this.#unknown.delete(bare);
    if (bare !== undefined && (this.#unverified.has(bare) || this.#verified.delete(bare)))
      this.#unverified.set(bare, socket);
    const isCandidate = bare !== undefined && this.#candidates.has(bare);
    if (protocol === "http2") {
      this.#http2.accept(socket, isCandidate ? () => this.#candidates.delete(bare) : undefined);
    } else if (isCandidate) resetSocket(bare);
    else if (protocol === "kafka") this.#acceptKafka(socket, bare);
    else listener.http1.accept(socket);
  }

  #acceptKafka(socket: Socket, bare: Socket | undefined): void {
    const reset = () => {
      if (bare !== undefined && !socket.writableEnded && !socket.destroyed) resetSocket(bare);
      socket.destroy();
    };
    this.#options.onKafka?.(
      Object.assign(socket, { reset, addArrival: this.#context.arrivals.add }),
    );
  }

  /**
   * The port refuses connections with a reset. Some clients take an orderly close for wrong TLS settings, and do not retry.
   * @returns false when there are too many connections; then it is closed already.
   */
  #track(socket: Socket): boolean {
    socket.on("error", () => {}); // "close" follows
    const isFull =
      this.#sockets.size >= this.#limits.connectionsMax &&
      !this.#evictIdle() &&
      !this.#dropAnonymous();
    if (isFull && !this.#isCandidate(socket)) {
      this.#countRefusal();
      resetSocket(socket);
      return false;
    }
    const closed = Promise.withResolvers<void>();
    this.#sockets.set(socket, closed.promise);
    if (!isFull) this.#unverified.set(socket, socket);
    socket.setKeepAlive(true, TCP_KEEP_ALIVE_MS);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      this.#unknown.delete(socket);
      this.#unverified.delete(socket);
      this.#verified.delete(socket);
      if (this.#candidates.delete(socket)) this.#countRefusal();
      closed.resolve();
    });
    return true;
  }

  #evictIdle(): boolean {
    return [...this.#listeners].some(({ http1 }) => http1.evictIdle());
  }

  /**
   * Closes the oldest anonymous connection, so that anonymous callers cannot keep the others out.
   * @returns false when there is none
   */
  #dropAnonymous(): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#verifiedMs >= VERIFIED_MS) {
      this.#verifiedMs = nowMs;
      for (const [bare, socket] of this.#verified) this.#unverified.set(bare, socket);
      this.#verified.clear();
    }
    for (const [bare, socket] of this.#unverified) {
      this.#unverified.delete(bare);
      if (this.#options.isAnonymous?.(socket) !== true) {
        this.#verified.set(bare, socket);
        continue;
      }
      this.#sockets.delete(bare);
      this.#countRefusal();
      resetSocket(bare);
      socket.destroy();
      return true;
    }
    return false;
  }

  /**
   * A connection over the limit. Accepts it, if necessary in place of the oldest one that has not sent a request yet.
   */
  #isCandidate(socket: Socket): boolean {
    const { connectionsMax, serverConnectionsMax } = this.#limits;
    if (this.#options.isFromServer === undefined || serverConnectionsMax === 0) return false;
    if (this.#sockets.size >= connectionsMax + serverConnectionsMax) {
      const [oldest] = this.#candidates;
      if (oldest === undefined) return false;
      this.#candidates.delete(oldest);
      this.#sockets.delete(oldest);
      this.#countRefusal();
      resetSocket(oldest);
    }
    this.#candidates.add(socket);
    return true;
  }

  #countRefusal(): void {
    if (this.refusalCount % REFUSALS_PER_LINE === 0) {
      this.#options.logger.warn("Refused a connection: the connection limit has been reached", {
        connectionsMax: this.#limits.connectionsMax,
        refusals: this.refusalCount + 1,
      });
    }
    this.refusalCount += 1;
  }

  #scheduleScan(): void {
    this.#stopScan = this.#clock.schedule(this.#limits.scanIntervalMs, () => {
      const nowMs = this.#clock.scan();
      for (const [socket, dueMs] of this.#unknown) if (nowMs > dueMs) socket.destroy();
      for (const { http1 } of this.#listeners) http1.scan(nowMs);
      this.#http2.scan(nowMs);
      this.#scheduleScan();
    });
  }
}

/**
 * Calls `found` when the first bytes of `socket` show its protocol: an HTTP/2 connection begins with `PRI `, and no
 * method of HTTP/1.1 does. A Kafka request begins with its length, whose first byte is a control character.
 * The bytes are put back into the socket, which is paused until its new owner reads.
 *
 * The bytes are collected from `data` events and put back once: on Bun, `readable` with `unshift` loses them when the
 * preface comes byte by byte.
 */
function sniffProtocol(socket: Socket, found: (protocol: Protocol) => void): void {
  let seen: Buffer = Buffer.alloc(0);
  const onData = (chunk: Buffer) => {
    seen = seen.length === 0 ? chunk : Buffer.concat([seen, chunk]);
    const count = Math.min(seen.length, FIRST_BYTES_OF_HTTP2.length);
    const isHttp2 = seen.toString("latin1", 0, count) === FIRST_BYTES_OF_HTTP2.slice(0, count);
    if (isHttp2 && count < FIRST_BYTES_OF_HTTP2.length) return; // "P" may still become POST
    socket.off("data", onData);
    socket.pause();
    socket.unshift(seen);
    if (seen.readUInt8(0) <= KAFKA_FIRST_BYTE_MAX) found("kafka");
    else found(isHttp2 ? "http2" : "http1");
  };
  socket.on("data", onData);
}

/**
 * Writes to a client in plaintext. On Bun a TLS connection has no plain socket, and is closed after this turn of the
 * event loop; until then its file descriptor is open.
 */
function writeBare(socket: TLSSocket, text: string): void {
  const { _handle: handle } = socket as { readonly _handle?: { readonly fd?: number } | null };
  const fd = handle?.fd ?? -1;
  if (fd < 0) return;
  try {
    writeSync(fd, text);
  } catch {
    // The client is gone, or the platform cannot write to sockets like this: the connection ends without an
    // explanation.
  }
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

function tlsOptions({ key, cert, clientCa, isClientOptional }: TlsMaterial) {
  // Deno would accept these, and then fail every handshake.
  if (certificatesIn(cert)[0]?.x509.checkPrivateKey(createPrivateKey(key)) !== true) {
    throw new Error("Cannot use the TLS certificate: it is invalid, or does not match the key");
  }
  if (clientCa === undefined) return { key, cert };
  return { key, cert, ca: clientCa, requestCert: true, rejectUnauthorized: !isClientOptional };
}

import { promises as dns } from "node:dns";
import { connect as connectPlain, isIP, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { type Abortable, AbortSource } from "../base/abortable.ts";
import type { Clock } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import { type HostPort, parseHostPort } from "../base/text.ts";
import { MIB } from "../base/units.ts";
import { onDeadline } from "../base/wait.ts";
import { refusalOfServer } from "../platform/certificate-trust.ts";
import { lookup } from "../platform/lookup.ts";
import { CHECKS_PER_PING, ClientConnection, type ClientStream } from "./http2/client-connection.ts";
import { ConnectionError, NO_ERROR } from "./http2/frames.ts";
import { HTTP_CLIENT_LIMITS, type HttpClientLimits } from "./limits.ts";
import { FieldSection, type Fields } from "./stream.ts";

/** The certificate that a client shows, and the authorities that it trusts; PEM. */
export interface ClientTls {
  /** Default: those the system trusts. */
  readonly ca?: string | Buffer;
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
}

/** As `windowBytes` in the limits, for a connection with one call. */
const DEDICATED_WINDOW_BYTES = MIB;

/** A call to another server, as its caller uses it. */
export type HttpCall = Pick<
  ClientStream,
  | ("read" | "pause" | "resume" | "windowBytes")
  | ("write" | "whenDrained" | "end" | "cancel" | "isSilent")
>;

/** What the cluster adds to the connections of a client. */
export interface ClientHooks {
  /** Prepares a new connection before it gets calls. If it rejects, the connection is closed. */
  readonly introduce?: ((connection: ClientConnection) => Promise<void>) | undefined;
  /** Whether the server at `address` has yet to accept the current certificate. Default: it has accepted it. */
  readonly isRenewalPending?: ((address: string) => boolean) | undefined;
}

/** Begins calls to other servers: {@link HttpClient}, or a simulated network. */
export interface HttpCalls {
  /** See {@link HttpClient.open}. */
  open(address: string, fields: Fields, caller: Abortable): HttpCall | Promise<HttpCall>;
  openDedicated(address: string, fields: Fields, caller: Abortable): Promise<HttpCall>;
}

/**
 * HTTP/2 calls to other servers, in plaintext with prior knowledge or in TLS. Calls share connections, which are
 * opened when they are needed. A long stream with much data has a connection of its own.
 */
export class HttpClient implements HttpCalls {
  readonly #clock: Clock;
  readonly #tls: () => ClientTls | undefined;
  readonly #limits: HttpClientLimits;
  readonly #pools = new Map<string, Pool>();
  /** The certificate that each connection has shown. */
  readonly #certificates = new WeakMap<ClientConnection, ClientTls["cert"]>();
  readonly #hooks: ClientHooks;
  readonly #closing = new AbortSource();
  #dialCount = 0;
  #cancelScan: (() => void) | undefined;

  /** @param tls returns the current files; undefined: plaintext */
  constructor(
    clock: Clock,
    tls: () => ClientTls | undefined = () => undefined,
    limits: Partial<HttpClientLimits> = {},
    hooks: ClientHooks = {},
  ) {
    this.#hooks = hooks;
    this.#clock = clock;
    this.#tls = tls;
    this.#limits = { ...HTTP_CLIENT_LIMITS, ...limits };
  }

  /**
   * Begins a call on a connection that it shares with others.
   *
   * @param address `host:port`, or a name of SRV records
   * @param fields of the request's header, `:method` and `:path` first
   * @param caller may give up the wait for a connection; the call itself does not end with it
   * @returns a promise when there is no connection yet
   * @throws the platform's error when no server answers or all connections are full; the caller's reason. Nothing was
   *   sent then
   */
  open(address: string, fields: Fields, caller: Abortable): ClientStream | Promise<ClientStream> {
    const header = new FieldSection(undefined, fields);
    return this.#tryOpen(address, header) ?? this.#openLater(address, header, caller);
  }

  /** The same on a connection of its own, which ends with the call. */
  async openDedicated(address: string, fields: Fields, caller: Abortable): Promise<ClientStream> {
    const connection = await this.#dial(address, DEDICATED_WINDOW_BYTES, caller);
    try {
      const call = connection.open(new FieldSection(undefined, fields));
      if (call !== undefined) return call;
      throw closedError();
    } finally {
      connection.leave();
    }
  }

  /** Closes all shared connections with their calls, and opens no more. */
  close(): void {
    this.#closing.abort(new ProglogError("DRAINING", "The server is stopping"));
    this.#cancelScan?.();
    for (const { connections } of this.#pools.values()) {
      for (const connection of connections) connection.destroy();
    }
    this.#pools.clear();
  }

  #tryOpen(address: string, header: FieldSection): ClientStream | undefined {
    for (const connection of this.#pools.get(address)?.connections ?? []) {
      if (connection.callCount >= this.#limits.callsPerConnectionMax) continue;
      if (connection.cancelCount >= this.#limits.cancelsPerConnectionMax) connection.leave();
      const call = connection.open(header);
      if (call !== undefined) return call;
    }
    return undefined;
  }

  async #openLater(
    address: string,
    header: FieldSection,
    caller: Abortable,
  ): Promise<ClientStream> {
    for (;;) {
      await unlessAborted(this.#connect(address), caller);
      const call = this.#tryOpen(address, header); // others may have been faster
      if (call !== undefined) return call;
    }
  }

  /** One dial at a time: all waiting calls share its result. */
  #connect(address: string): Promise<void> {
    const pool = this.#pools.get(address) ?? { connections: [], dialling: undefined };
    const { connections } = pool;
    // Long calls can keep the connections of many earlier certificates open.
    const current = connections.filter((connection) => !this.#hasOldCertificate(connection));
    if (current.length >= this.#limits.connectionsPerAddressMax) {
      return Promise.reject(
        new Error(`All connections to ${address} have reached their stream limit`),
      );
    }
    this.#pools.set(address, pool);
    const forgetUnused = () => {
      if (connections.length === 0 && pool.dialling === undefined) this.#pools.delete(address);
    };
    pool.dialling ??= this.#dial(address, this.#limits.windowBytes, this.#closing)
      .then((connection) => {
        connections.push(connection);
        if (this.#closing.reason !== undefined) connection.destroy();
        connection.whenClosed(() => {
          connections.splice(connections.indexOf(connection), 1);
          forgetUnused();
        });
        this.#cancelScan ??= this.#scheduleScan();
        // Another dial would fail too: the caller decides when to try again.
        if (!connection.isOpen) throw this.#closing.reason ?? closedError();
      })
      .finally(() => {
        pool.dialling = undefined;
        forgetUnused();
      });
    return pool.dialling;
  }

  /** Connects, and waits for the server's SETTINGS: a server that sends none gets no call. */
  async #dial(address: string, windowBytes: number, caller: Abortable): Promise<ClientConnection> {
    this.#dialCount += 1;
    const tls = this.#tls();
    const { dialTimeoutMs, lastDialExtraMs } = this.#limits;
    const waiting = { timeoutMs: dialTimeoutMs + lastDialExtraMs, clock: this.#clock, caller };
    const attempt = this.#dialCount;
    const socket = await dial({
      address,
      attempt,
      tls,
      ...waiting,
      earlierTimeoutMs: dialTimeoutMs,
    });
    const scheme = tls === undefined ? "http" : "https";
    const connection = new ClientConnection(socket, address, scheme, windowBytes, this.#clock);
    this.#certificates.set(connection, tls?.cert);
    await whenOpen(connection, waiting, (settle) => connection.whenSettled(settle));
    const { introduce } = this.#hooks;
    if (introduce !== undefined) {
      await whenOpen(connection, waiting, (settle) => {
        introduce(connection).then(() => settle(), settle);
      });
    }
    return connection;
  }

  #hasOldCertificate(connection: ClientConnection): boolean {
    return this.#certificates.get(connection) !== this.#tls()?.cert;
  }

  #scheduleScan(): () => void {
    return this.#clock.schedule(this.#limits.pingIntervalMs / CHECKS_PER_PING, () => {
      const nowMs = this.#clock.monotonicMs();
      let count = 0;
      for (const [address, { connections }] of this.#pools) {
        for (const connection of [...connections]) {
          // The other server may stop trusting a replaced certificate, so its connections get no more calls. But
          // until the new one works, they cannot be replaced, and stay open even while they are idle.
          const isOld = this.#hasOldCertificate(connection);
          const isKept = isOld && this.#hooks.isRenewalPending?.(address) === true;
          connection.check(nowMs, this.#limits, isKept);
          if (isOld && !isKept) connection.leave();
        }
        count += connections.length;
      }
      this.#cancelScan = count > 0 ? this.#scheduleScan() : undefined;
    });
  }
}

interface Pool {
  readonly connections: ClientConnection[];
  dialling: Promise<void> | undefined;
}

function closedError(): ConnectionError {
  return new ConnectionError(NO_ERROR, "it closed the connection immediately");
}

/** Waits for `work` until the caller gives up. Others may go on waiting for the same work. */
async function unlessAborted(work: Promise<void>, caller: Abortable): Promise<void> {
  let leave = () => {};
  const aborted = new Promise<never>((_, reject) => {
    leave = caller.whenAborted(() => reject(caller.reason));
  });
  try {
    await Promise.race([work, aborted]);
  } finally {
    leave();
  }
}

/** A server that can be dialled: its host is an IP address. */
interface Endpoint extends HostPort {
  /** The name that was resolved to it, which its certificate must have. */
  readonly name: string;
}

interface DialOptions {
  /** `host:port`, or a name of SRV records; resolved at each dial. */
  readonly address: string;
  /** Selects the endpoint that is tried first, when there are several. One higher at each dial. */
  readonly attempt: number;
  readonly tls: ClientTls | undefined;
  /** For each endpoint of the address. */
  readonly timeoutMs: number;
  /** Replaces it for all endpoints but the last one. */
  readonly earlierTimeoutMs?: number;
  readonly clock: Clock;
  /** The wait ends when it gives up. */
  readonly caller: Abortable;
}

/** A name of SRV records, such as `_peer._tcp.proglog.example`: they say the port. */
const SERVICE = /^_[^.:]+\._[^.:]+\.[^:]+$/;

/** Connects to the first endpoint that answers. @throws the platform's last error; the caller's reason */
export async function dial(options: DialOptions): Promise<Socket> {
  const { address, attempt, caller, tls, earlierTimeoutMs = options.timeoutMs } = options;
  const endpoints = await resolveAddress(address);
  let failure: unknown = withCode("ENOTFOUND", `"${address}" does not resolve to any address`);
  for (const step of endpoints.keys()) {
    const endpoint = endpoints[(step + attempt) % endpoints.length];
    if (endpoint === undefined || caller.reason !== undefined) break;
    try {
      const socket = open(endpoint, tls);
      const timeoutMs = step < endpoints.length - 1 ? earlierTimeoutMs : options.timeoutMs;
      await whenOpen(socket, { ...options, timeoutMs }, (settle) => {
        socket.on("error", settle);
        socket.on("close", () =>
          settle(withCode("ECONNRESET", "The connection was closed immediately")),
        );
        if (tls === undefined) socket.once("connect", () => settle());
        socket.once("secureConnect", () => {
          refusalOfServer(socket as TLSSocket, endpoint.name, tls?.ca).then(
            (code) =>
              settle(code && withCode(code, `The server's certificate was rejected: ${code}`)),
            settle,
          );
        });
      });
      return socket;
    } catch (cause) {
      failure = cause;
    }
  }
  throw caller.reason ?? failure;
}

/**
 * The endpoints that `address` has now, in the resolver's order. Resolved at each dial, since names get new addresses
 * when machines are replaced. Bun caches for 30 s what its sockets resolve.
 *
 * @param address `host:port`, or a name of SRV records
 * @throws the platform's error when the name cannot be resolved; ERR_INVALID_URL when it is no address
 */
export async function resolveAddress(address: string): Promise<readonly Endpoint[]> {
  if (SERVICE.test(address)) return resolveService(address);
  const found = parseHostPort(address);
  if (found !== undefined && found.port !== 0) return endpointsOf(found.host, found.port);
  throw withCode("ERR_INVALID_URL", `Cannot parse the address "${address}": expected host:port`);
}

async function resolveService(service: string): Promise<readonly Endpoint[]> {
  const records = await dns.resolveSrv(service);
  records.sort((left, right) => left.priority - right.priority || right.weight - left.weight);
  const found: Endpoint[] = [];
  let failure: unknown;
  for (const { name, port } of records) {
    try {
      found.push(...(await endpointsOf(name, port)));
    } catch (cause) {
      failure = cause; // others may be resolved
    }
  }
  if (found.length === 0 && failure !== undefined) throw failure;
  return found;
}

async function endpointsOf(name: string, port: number): Promise<readonly Endpoint[]> {
  if (isIP(name) !== 0) return [{ host: name, port, name }];
  const hosts = await lookup(name);
  return hosts.map((host) => ({ host, port, name }));
}

/**
 * Resolves when a connection is open: a socket, or HTTP/2 on it. When it fails, takes too long, or the caller gives
 * up, it is destroyed.
 * @param listen calls `settle` when it is open, or with the error that has ended it. May call it again later
 * @throws the platform's error; the caller's reason
 */
async function whenOpen(
  opening: { destroy(): void },
  { caller, clock, timeoutMs }: Pick<DialOptions, "caller" | "clock" | "timeoutMs">,
  listen: (settle: (failure?: unknown) => void) => void,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const cancel = onDeadline(clock, timeoutMs, [caller], () =>
    reject(caller.reason ?? withCode("ETIMEDOUT", `No response within ${timeoutMs} ms`)),
  );
  listen((failure) => (failure === undefined ? resolve() : reject(failure)));
  try {
    await promise;
  } catch (cause) {
    opening.destroy();
    throw cause;
  } finally {
    cancel();
  }
}

function open({ host, port, name }: Endpoint, tls: ClientTls | undefined): Socket {
  if (tls === undefined) return connectPlain({ host, port, noDelay: true });
  const socket = connectTls({
    host,
    port,
    ALPNProtocols: ["h2"],
    // Servers may be told a name, not an address (RFC 6066, 3). The certificate is checked for either.
    ...(isIP(name) === 0 ? { servername: name } : {}),
    ...tls,
  });
  socket.setNoDelay(true);
  return socket;
}

function withCode(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}

/** Connects a command to its servers, and decides which credentials each address gets. */
import type { Clock } from "../../base/environment.ts";
import { messageOf } from "../../base/errors.ts";
import { SERVER_ID_HEADER } from "../../base/routing-headers.ts";
import { MIB } from "../../base/units.ts";
import { SEVERAL_CLUSTERS } from "../../client-core/cluster-choice.ts";
import { type ClientTls, type HttpCalls, HttpClient } from "../../http/client.ts";
import type { HttpClientLimits } from "../../http/limits.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { LogError } from "../../sdk/log-error.ts";
import type { Fetch } from "../../sdk/transport/fetch-calls.ts";
import { HEALTH_PATH, watchHealth } from "../../sdk/transport/health-checks.ts";
import { strangerError } from "./failure.ts";
import { fetchOn } from "./http2-fetch.ts";
import { CommandCalls } from "./transport.ts";

const LIMITS: Partial<HttpClientLimits> = {
  // A smaller window would limit the rate of a distant server.
  windowBytes: 8 * MIB,
  // A busy server gets the default of --timeout to accept a connection.
  lastDialExtraMs: 30_000,
  pingIntervalMs: 30_000,
  pingTimeoutMs: 10_000,
  mayHaveProxy: true,
};

/** The CA to trust, and the certificate to show. */
export interface TransportTls {
  /** CA of the server's certificate, PEM. Default: those the system trusts. */
  readonly ca?: string;
  /** Certificate and key by which the server knows us, PEM. */
  readonly certificate?: { readonly cert: string; readonly key: string };
}

export type HttpPool = Pick<HttpCalls, "open"> & { close?(): void };

export interface ConnectionOptions {
  /** The listed servers: `http://HOST:PORT` or `https://HOST:PORT`. */
  readonly urls: readonly string[];
  readonly tls?: TransportTls;
  /** Asked for each call, since tokens are replaced. */
  readonly tokenFor?: (url: string) => Promise<string | undefined> | undefined;
  /** While it returns false, no leader is sought, not even among the listed servers. Default: always false. */
  readonly seeksLeaders?: () => boolean;
  /** Whether the credentials may go to the advertised address of a leader. */
  readonly trustsLeaders?: boolean;
  /** Lets servers that are older than this program accept the calls. */
  readonly isForUpgrade?: boolean;
  readonly warn?: (message: string) => void;
  /** A simulation replaces these two. @param tls undefined: plain text */
  readonly clock?: Clock;
  readonly openPool?: (tls: ClientTls | undefined) => HttpPool;
}

export type Connection = ReturnType<typeof connect>;

/** No connection is opened before the first call. */
export function connect(options: ConnectionOptions) {
  const { urls, tls: { certificate, ...trusted } = {}, clock = new SystemClock() } = options;
  const { openPool = (tls) => new HttpClient(clock, () => tls, LIMITS) } = options;
  const pools = new Map<string, HttpPool>();
  let isClosed = false;
  const poolOf = (url: string, isProbe: boolean): HttpPool => {
    if (isClosed) throw new LogError("the command has ended", { code: "canceled" });
    // A runtime presents its certificate before it has verified the server.
    const shown = isProbe && !urls.includes(url) ? undefined : certificate;
    const tls = url.startsWith("https:") ? { ...trusted, ...shown } : undefined;
    // On the connection of the calls, a probe could wait behind megabytes of records.
    const name = `${isProbe} ${url}`;
    const pool = pools.get(name) ?? openPool(tls);
    pools.set(name, pool);
    return pool;
  };
  const send: Fetch = async (target, init) => {
    const url = new URL(target).origin;
    if (target.endsWith(HEALTH_PATH)) return await fetchOn(poolOf(url, true), target, init);
    const headers = { ...init.headers };
    if (options.isForUpgrade) Reflect.deleteProperty(headers, SERVER_ID_HEADER);
    const token = await options.tokenFor?.(url)?.catch((cause: unknown) => {
      // The file may be in the middle of its replacement.
      throw new LogError(messageOf(cause), { code: "unknown", isRetryable: true, cause });
    });
    if (token !== undefined) headers["authorization"] = `Bearer ${token}`;
    const answer = await fetchOn(poolOf(url, false), target, { ...init, headers });
    const expected = answer.ok ? headers["content-type"] : "application/json";
    if (answer.headers.get("content-type")?.startsWith(`${expected}`)) return answer;
    await answer.body?.cancel();
    throw strangerError(answer.status);
  };
  const direct = () => options.trustsLeaders === true;
  const seeksLeaders = async () => !options.isForUpgrade && options.seeksLeaders?.() === true;
  const calls = new CommandCalls(urls, { direct }, seeksLeaders, send, clock);
  // The command fails with the message about several clusters, so that one needs no warning.
  const warn = (text: string) =>
    text.includes(SEVERAL_CLUSTERS) || options.warn?.(text.replace(/^proglog: /, ""));
  watchHealth(calls, { warn, error: warn });
  return {
    calls,
    transport: calls.transport(),
    close(): void {
      isClosed = true;
      calls.endProbes();
      for (const pool of pools.values()) pool.close?.();
    },
  };
}

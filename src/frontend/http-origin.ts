import type { Credentials } from "../access/access-control.ts";
import type { TraceHeaders } from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import {
  CLUSTER_ID_HEADER,
  SERVER_ID_HEADER,
  STREAM_RECORDS_HEADER,
} from "../base/routing-headers.ts";
import type { HttpConnection, HttpHeaders, HttpStream } from "../http/stream.ts";
import { fieldText, isProxied } from "../http/stream.ts";
import type { ServerContext } from "../service/context.ts";
import type { Origin } from "../service/origin.ts";
import type { RpcSystem } from "../service/stats.ts";
import type { BrowserHosts } from "./browser-hosts.ts";
import type { Protocol } from "./deadline-header.ts";
import { readDeadline } from "./deadline-header.ts";

/** Header of forwarded calls, with the id of the server that forwards. Such a call is not forwarded again. */
export const FORWARDED_HEADER = "proglog-forwarded-by";

/** Marks a forwarded call whose caller is anonymous, so that the same budgets apply on both servers. */
export const ANONYMOUS_HEADER = "proglog-anonymous";

/** Marks a forwarded call of an end user, for the same reason. */
export const END_USER_HEADER = "proglog-end-user";

/** Names the caller of a forwarded write, percent-encoded. Only the header of a proven server is used. */
export const WRITER_HEADER = "proglog-writer";

/** Marks a forwarded call whose writer owns its producers. */
export const OWNER_HEADER = "proglog-owns-producers";

/** The ID of the partition for which a call is forwarded, if the call names only its topic. */
export const PARTITION_HEADER = "proglog-partition-id";

/** Marks a forwarded stream for which {@link mayBeForWebKit} is true. */
export const PAGE_HEADER = "proglog-for-page";

/** The headers that a server adds to a call that it forwards. */
export const SERVER_HEADERS: ReadonlySet<string> = new Set([
  FORWARDED_HEADER,
  ANONYMOUS_HEADER,
  END_USER_HEADER,
  WRITER_HEADER,
  OWNER_HEADER,
  PARTITION_HEADER,
  PAGE_HEADER,
  STREAM_RECORDS_HEADER,
]);

/** What a server allows web pages to do. */
export interface BrowserRules {
  /** Without it, requests may name any host. */
  readonly hosts?: BrowserHosts | undefined;
  /** Whether pages of another origin may use the browser's client certificate. */
  allowsCredentials(origin: string): boolean;
}

/** The objects that all HTTP requests of a server share. */
export interface HttpServerContext extends ServerContext {
  /** Without it, requests may name any host, and only the server's own pages may use a client certificate. */
  readonly browsers?: BrowserRules | undefined;
}

type HttpRequest = Pick<HttpStream, "headers" | "connection"> &
  Partial<Pick<HttpStream, "isHttp2" | "method" | "target">>;

/** Reads the origin of a request from its HTTP header, each part only when the service asks for it. */
export class HttpOrigin implements Origin {
  readonly headers: HttpHeaders;
  readonly connection: HttpConnection;
  readonly isHttp2Post: boolean;
  readonly isForMetrics: boolean;
  /** Only a read of a stream can have one. */
  ticket: string | undefined;
  readonly #protocol: Protocol;
  readonly #browsers: BrowserRules | undefined;

  constructor(
    { headers, connection, isHttp2, method, target }: HttpRequest,
    protocol: Protocol,
    browsers: BrowserRules | undefined,
  ) {
    this.headers = headers;
    this.connection = connection;
    this.isHttp2Post = isHttp2 === true && method === "POST";
    this.isForMetrics = target === "/metrics";
    this.#protocol = protocol;
    this.#browsers = browsers;
  }

  /** The semantic conventions count gRPC-Web as gRPC. */
  get system(): RpcSystem {
    return this.#protocol === "connect" ? "connectrpc" : "grpc";
  }

  get credentials(): Credentials {
    return this;
  }

  get isCertificateBorrowed(): boolean {
    const { connection, headers } = this;
    if (connection.clientCertificate?.trusted === undefined) return false;
    // The certificate of a proxy is not the user's.
    return isFromForeignPage(headers, this.#browsers) && !isProxied(headers);
  }

  get isForwarded(): boolean {
    return this.headers[FORWARDED_HEADER] !== undefined;
  }

  get isForAnonymous(): boolean {
    return this.headers[ANONYMOUS_HEADER] !== undefined;
  }

  get isForEndUser(): boolean {
    return this.headers[END_USER_HEADER] !== undefined;
  }

  get forwardedWriter(): string | undefined {
    try {
      return decodeURIComponent(fieldText(this.headers, WRITER_HEADER) ?? "") || undefined;
    } catch {
      return undefined;
    }
  }

  get forwardedPartitionId(): number | undefined {
    const text = fieldText(this.headers, PARTITION_HEADER) ?? "";
    return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
  }

  get addressee(): string | undefined {
    return fieldText(this.headers, SERVER_ID_HEADER);
  }

  get clusterId(): string | undefined {
    return fieldText(this.headers, CLUSTER_ID_HEADER);
  }

  get isForOwner(): boolean {
    return this.headers[OWNER_HEADER] !== undefined;
  }

  get usesStreamRecords(): boolean {
    return this.headers[STREAM_RECORDS_HEADER] === "true";
  }

  get requestId(): string | undefined {
    return fieldText(this.headers, "x-request-id");
  }

  get trace(): TraceHeaders {
    const traceparent = fieldText(this.headers, "traceparent");
    if (traceparent === undefined) return NO_TRACE;
    return { traceparent, tracestate: fieldText(this.headers, "tracestate") };
  }

  deadlineMs(): number | undefined {
    return readDeadline(this.#protocol, this.headers);
  }

  refusalWhileOpen(): ProglogError | undefined {
    return this.#browsers?.hosts?.refusalOf(this);
  }

  withToken(token: string): Origin {
    const headers = { ...this.headers, authorization: `Bearer ${token}` };
    const { connection, isHttp2Post } = this;
    const request = { headers, connection, ...(isHttp2Post && { isHttp2: true, method: "POST" }) };
    return new HttpOrigin(request, this.#protocol, this.#browsers);
  }
}

const NO_TRACE: TraceHeaders = {};

/** Chromium has kept the version of WebKit from which it was forked. WebKit names its own, also when it poses as Chrome. */
const CHROMIUM = / AppleWebKit\/537\.36 \(KHTML, like Gecko\) [^()]{0,100}Chrome\/\d/;
const FIREFOX = /\) Gecko\/[\d.]{1,20} Firefox\/\d/;
/** Browsers on these devices use WebKit, whatever else they call themselves. */
const IOS = /iPhone|iPad|iPod|iOS/;

/**
 * Whether a web page reads the response, in a browser that is not known to have another engine than WebKit.
 *
 * Browsers name the origin in every request except a GET of the page's own origin. That has `Sec-Fetch-Site` if the page
 * is secure, and `Referer` unless the page forbids it.
 */
export function mayBeForWebKit(headers: HttpHeaders): boolean {
  const { origin, referer, "sec-fetch-site": site, [PAGE_HEADER]: forwarded } = headers;
  if ((origin ?? site ?? referer ?? forwarded) === undefined) return false;
  const { "user-agent": agent = "" } = headers;
  return IOS.test(agent) || !(CHROMIUM.test(agent) || FIREFOX.test(agent));
}

/** Whether a web page has sent the request that is neither this server's own nor listed by name. */
function isFromForeignPage(headers: HttpHeaders, browsers: BrowserRules | undefined): boolean {
  const { origin, "sec-fetch-site": site } = headers;
  if (site === "same-origin") return false;
  if (origin === undefined) {
    // Requests for images, scripts and frames name no origin. A document in a tab of its own is shown only to the user.
    return site !== undefined && site !== "none" && headers["sec-fetch-dest"] !== "document";
  }
  const own = URL.parse(`https://${headers.host ?? headers[":authority"] ?? ""}`)?.origin;
  return origin !== own && browsers?.allowsCredentials(origin) !== true;
}

import type { ConnectError } from "@connectrpc/connect";
import { setTrailerStatus } from "@connectrpc/connect/protocol-grpc";
import type { Protocol } from "../../frontend/deadline-header.ts";
import { FieldSection, type HttpHeaders, type HttpStream, isProxied } from "../../http/stream.ts";

/** The protocol of a request, by its media type. Unknown types go to Connect, which refuses them. */
export function protocolOf({ headers }: { readonly headers: HttpHeaders }): Protocol {
  const contentType = headers["content-type"] ?? "";
  if (!/^application\/grpc/i.test(contentType)) return "connect";
  return /^application\/grpc-web/i.test(contentType) ? "grpc-web" : "grpc";
}

/** True when messages are in envelopes; in unary calls of Connect the body is the message. */
export function hasEnvelopes({ headers }: { readonly headers: HttpHeaders }): boolean {
  return /^application\/(?:grpc|connect\+)/i.test(headers["content-type"] ?? "");
}

/** True for messages in JSON, in the body or, with GET, in the address. */
export function isJson(stream: HttpStream): boolean {
  const { headers, method } = stream;
  if (method === "GET") return queryOf(stream).get("encoding") === "json";
  return /^application\/(?:grpc(?:-web)?\+|connect\+)?json\b/i.test(headers["content-type"] ?? "");
}

/** The query of a request, as Connect's library reads it. */
export function queryOf({ target }: HttpStream): URLSearchParams {
  return new URLSearchParams(/\?[^#]*/.exec(target)?.[0]);
}

// gRPC-Web as text: see connect-body.ts.

const WEB_MEDIA_TYPE = /^application\/grpc-web(-text)?(?:\+proto)?\s*(?:;|$)/i;
const ACCEPTS_TEXT = /\bapplication\/grpc-web-text\b/i;
const ACCEPTS_BINARY = /\bapplication\/grpc-web(?!-text)\b/i;

/** Whether the response must be text: as `Accept` says, or else as the request is. */
export function wantsWebText(headers: HttpHeaders): boolean {
  const { accept = "" } = headers;
  if (ACCEPTS_TEXT.test(accept)) return WEB_MEDIA_TYPE.test(headers["content-type"] ?? "");
  return isWebText(headers) && !ACCEPTS_BINARY.test(accept);
}

export function isWebText(headers: HttpHeaders): boolean {
  return WEB_MEDIA_TYPE.exec(headers["content-type"] ?? "")?.[1] !== undefined;
}

/** JSON contains fields that are 0, such as the offset 0. */
export const JSON_OPTIONS = { alwaysEmitImplicit: true } as const;

/** Which sides of a call send many messages; "duplex": both, between servers. */
type MethodKind = "unary" | "server_streaming" | "bidi_streaming" | "duplex";

/** How a protocol writes calls that are uncompressed and sent with POST. */
export interface Framing {
  readonly protocol: Protocol;
  readonly isJson: boolean;
  readonly contentType: string;
  /** The header of a response that has no other fields. */
  readonly header: FieldSection;
  /** The header of a request that names its compression. */
  readonly encodingHeader: string;
  /** False: the body is the message, without an envelope. */
  readonly hasEnvelopes: boolean;
  /** Marks the envelope that ends a response; 0: there are none. */
  readonly endFlag: number;
  /** The kinds of methods that use it. */
  readonly isFor: "unary" | "streams" | "all";
}

function typed(contentType: string): Pick<Framing, "contentType" | "header"> {
  return { contentType, header: new FieldSection(200, { "content-type": contentType }) };
}

const GRPC: Framing = {
  protocol: "grpc",
  isJson: false,
  ...typed("application/grpc+proto"),
  encodingHeader: "grpc-encoding",
  hasEnvelopes: true,
  endFlag: 0,
  isFor: "all",
};
const GRPC_WEB: Framing = {
  ...GRPC,
  protocol: "grpc-web",
  ...typed("application/grpc-web+proto"),
  endFlag: 0x80,
};
const CONNECT_UNARY: Framing = {
  protocol: "connect",
  isJson: false,
  ...typed("application/proto"),
  encodingHeader: "content-encoding",
  hasEnvelopes: false,
  endFlag: 0,
  isFor: "unary",
};
const CONNECT_STREAM: Framing = {
  protocol: "connect",
  isJson: false,
  ...typed("application/connect+proto"),
  encodingHeader: "connect-content-encoding",
  hasEnvelopes: true,
  endFlag: 0x02,
  isFor: "streams",
};
const JSON_UNARY: Framing = { ...CONNECT_UNARY, ...typed("application/json"), isJson: true };
const JSON_STREAM: Framing = {
  ...CONNECT_STREAM,
  ...typed("application/connect+json"),
  isJson: true,
};

/** By the exact media types of the usual clients. */
const FRAMINGS: ReadonlyMap<string | undefined, Framing> = new Map([
  ["application/grpc", GRPC],
  ["application/grpc+proto", GRPC],
  ["application/grpc-web", GRPC_WEB],
  ["application/grpc-web+proto", GRPC_WEB],
  ["application/proto", CONNECT_UNARY],
  ["application/connect+proto", CONNECT_STREAM],
  ["application/json", JSON_UNARY],
  // OkHttp and .NET add the character set.
  ["application/json; charset=utf-8", JSON_UNARY],
  ["application/connect+json", JSON_STREAM],
]);

/** The framing of a request on the fast path; undefined: the library serves it. */
export function framingOf(
  { headers, isHttp2, method }: Pick<HttpStream, "headers" | "isHttp2" | "method">,
  kind: MethodKind,
): Framing | undefined {
  if (method !== "POST") return undefined;
  const framing = FRAMINGS.get(headers["content-type"]);
  if (framing === undefined) return undefined;
  const { isFor, encodingHeader, protocol } = framing;
  if (isFor !== "all" && (isFor === "unary") !== (kind === "unary")) return undefined;
  if (framing.isJson && kind !== "unary" && kind !== "server_streaming") return undefined;
  // Over HTTP/1.1 a client sends all of its request before it reads. Connect's own library refuses that.
  const isTwoWay = kind === "duplex" || (kind === "bidi_streaming" && protocol !== "connect");
  if (!isHttp2 && (protocol === "grpc" || isTwoWay)) return undefined;
  if (protocol === "grpc-web" && wantsWebText(headers)) return undefined;
  const encoding = headers[encodingHeader];
  if (encoding !== undefined && encoding !== "identity") return undefined;
  return framing;
}

/**
 * True if connect-go itself has sent the request over HTTP/1.1. It sends the messages of a bidirectional stream, and then
 * reports `unimplemented` because of the version of the response.
 *
 * Such a stream works if connect-go has reached a proxy over HTTP/2. The proxy then either adds a header about its
 * client, or keeps the lowercase names of HTTP/2, whereas Go capitalizes them.
 */
export function isConnectGoOverHttp1({ headers, rawHeaders }: HttpStream): boolean {
  if (rawHeaders?.includes("User-Agent") !== true) return false;
  if (headers["user-agent"]?.startsWith("connect-go/") !== true) return false;
  return !isProxied(headers);
}

const MESSAGE = "grpc-message";
const SPACE = 0x20;
const TILDE = 0x7e;
const PERCENT = 0x25;

/** Sets the status fields of gRPC and gRPC-Web, as {@link plainMessage} leaves them. */
export function setStatus(fields: Headers, error: ConnectError): Headers {
  setTrailerStatus(fields, error);
  plainMessage(fields);
  return fields;
}

/**
 * Encodes `grpc-message` again as the gRPC specification says: only `%` and everything that is not printable ASCII.
 * The library encodes it as in addresses, and clients that do not decode it show `%20` and `%3A`.
 */
export function plainMessage(fields: Headers): void {
  const encoded = fields.get(MESSAGE);
  if (encoded?.includes("%") !== true) return;
  fields.set(MESSAGE, percentEncode(decodeURIComponent(encoded)));
}

function percentEncode(text: string): string {
  let encoded = "";
  for (const byte of new TextEncoder().encode(text)) {
    const isPlain = byte >= SPACE && byte <= TILDE && byte !== PERCENT;
    encoded += isPlain
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return encoded;
}

/** Fields of a response while it is being made. */
export type SentFields = Record<string, string | number | readonly string[]>;

/** Fields of the protocols, which are not the application's. */
export const PROTOCOL_FIELDS: ReadonlySet<string> = new Set([
  "connect-accept-encoding",
  "connect-content-encoding",
  "connect-protocol-version",
  "connect-timeout-ms",
  "content-encoding",
  "content-length",
  "content-type",
  "grpc-accept-encoding",
  "grpc-encoding",
  "grpc-timeout",
  "te",
]);

/** Received fields, without pseudo-header fields and the names in `without`. */
export function toHeaders(headers: HttpHeaders, without?: ReadonlySet<string>): Headers {
  const result = new Headers();
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined || name.startsWith(":") || without?.has(name) === true) continue;
    if (Array.isArray(value)) for (const one of value) result.append(name, one);
    else result.append(name, value);
  }
  return result;
}

/**
 * Adds `headers` to the fields of a response, except `connection`: the port sets it, since it depends on the runtime.
 */
export function putFields(fields: SentFields, headers: Headers | undefined, prefix: string): void {
  headers?.forEach((value, name) => {
    if (name === "connection") return;
    fields[prefix + name] = name === "set-cookie" ? headers.getSetCookie() : value;
  });
}

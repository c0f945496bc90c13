import type { DescMethod } from "@bufbuild/protobuf";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import { ProglogError } from "../../base/errors.ts";
import { isBase64, similarName } from "../../base/text.ts";
import type { HttpStream } from "../../http/stream.ts";
import { fieldError } from "../../service/request-errors.ts";
import { protocolOf, queryOf } from "../calls/protocol.ts";
import { unreadableError } from "../fields.ts";
import type { Route } from "../method.ts";
import { STREAM_ADVICE } from "../request-size.ts";

// Errors for requests that are not valid calls. Most are made by hand, so each error says what to send with curl.

export const HTTP_VERSION_UNSUPPORTED = 505;

/**
 * gRPC sends the result of a call after the response, and clients of HTTP/1.1 and most proxies drop that: the client
 * would not know the result of a write.
 * @returns why the request must not be served; undefined when it may
 */
export function grpcNeedsHttp2(stream: HttpStream): ProglogError | undefined {
  if (stream.isHttp2 || protocolOf(stream) !== "grpc") return undefined;
  return new ProglogError(
    "UNIMPLEMENTED",
    "gRPC requires HTTP/2, but this call arrived over HTTP/1.1. If a proxy is in front of the server, configure it to forward gRPC (grpc_pass in nginx)",
    { metadata: { httpStatus: HTTP_VERSION_UNSUPPORTED } },
  );
}

const GET_ADVICE =
  "a GET has no content-type and no body, and its query has the request: curl -G -d encoding=json --data-urlencode 'message={...}' URL";

/** The names by which methods select keys. */
const FILTERS = ["key", "keys", "keyprefix", "prefix"];

/**
 * Returns a query parameter that is meant as a field of the request, such as `?key=`, which would be ignored. Other
 * parameters are allowed, because they may be for a cache or a proxy.
 */
function misplacedField(query: URLSearchParams, { input }: DescMethod): string | undefined {
  const plain = (name: string) => name.toLowerCase().replace(/[-_]/g, "");
  const fields = input.fields.map(({ name }) => plain(name));
  if (fields.some((name) => FILTERS.includes(name))) fields.push(...FILTERS);
  return [...query.keys()].find(
    (name) => !GET_PARAMETERS.has(name) && fields.includes(plain(name)),
  );
}

const GET_PARAMETERS = new Set(["message", "encoding", "base64", "compression", "connect"]);

/** Checks the query, and the message of a GET: the library takes invalid base64 for a defect, or skips characters. */
export function queryError(stream: HttpStream, { desc }: Route): ProglogError | undefined {
  if (stream.method !== "GET" && !stream.target.includes("?")) return undefined;
  const query = queryOf(stream);
  const field = misplacedField(query, desc);
  if (field !== undefined) {
    const advice = stream.method === "GET" ? GET_ADVICE : "the body of a POST has the request";
    return unreadableError(`the query parameter "${field}" belongs in the message; ${advice}`);
  }
  if (stream.method !== "GET") return undefined;
  const text = query.get("message") ?? "";
  if (query.get("base64") === "1") {
    if (isBase64(text)) return undefined;
    const hint = text.includes(" ") ? "; encode + as - or %2B" : "";
    return unreadableError(`the query parameter "message" is not valid base64${hint}`);
  }
  const isPlainJson =
    query.get("encoding") === "json" && (query.get("compression") ?? "identity") === "identity";
  const acceptsGet =
    desc.methodKind === "unary" &&
    desc.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS;
  // Without --globoff, curl removes the braces from an address.
  if (!isPlainJson || !acceptsGet || text.trimStart().startsWith("{")) {
    return undefined;
  }
  return unreadableError(`the query parameter "message" must be a JSON object; ${GET_ADVICE}`);
}

export function mediaTypeError(stream: HttpStream, { isStreaming }: Route): ProglogError {
  const found = stream.headers["content-type"];
  const problem =
    found === undefined ? "the header is missing" : `the method does not accept "${found}"`;
  if (isStreaming) {
    const wanted = 'send a POST with "application/connect+json", or use gRPC';
    return fieldError("content-type", `${problem}; ${wanted}. ${STREAM_ADVICE}`);
  }
  if (stream.method === "GET") {
    if (found !== undefined) return fieldError("content-type", GET_ADVICE);
    return fieldError("encoding", `expected "json" or "proto"; ${GET_ADVICE}`);
  }
  const wanted = 'to use JSON, send the header "content-type: application/json"';
  return fieldError("content-type", `${problem}; ${wanted}`);
}

/** No method has a longer name. The comparison takes time that grows with the length. */
const NAME_CHARACTERS_MAX = 32;

/** A sentence for a request with an unknown path, which names the method that was probably meant. */
export function pathAdvice(path: string, routes: Iterable<Route>): string {
  const [word = "", service] = path.toLowerCase().split(/[/.]+/).filter(Boolean).reverse();
  const known = [...routes].filter(({ isPeer }) => !isPeer);
  const nameOf = ({ desc }: Route) => desc.name.toLowerCase();
  const meant = similarName(word.slice(0, NAME_CHARACTERS_MAX), known.map(nameOf));
  const namesakes = known.filter((route) => nameOf(route) === meant);
  const route =
    namesakes.find(({ desc }) => desc.parent.name.toLowerCase() === service) ?? namesakes[0];
  if (route !== undefined) return `Did you mean "/${route.name}"?`;
  return "GET / describes this server, and GET /openapi.json its methods.";
}

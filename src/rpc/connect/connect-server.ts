import { Code, ConnectError, createContextValues } from "@connectrpc/connect";
import {
  encodeEnvelope,
  type UniversalHandler,
  type UniversalServerRequest,
  type UniversalServerResponse,
} from "@connectrpc/connect/protocol";
import {
  codeToHttpStatus,
  createEndStreamSerialization,
  endStreamFlag,
  errorFromJsonBytes,
  errorToJsonBytes,
} from "@connectrpc/connect/protocol-connect";
import { findTrailerError } from "@connectrpc/connect/protocol-grpc";
import { trailerFlag, trailerParse, trailerSerialize } from "@connectrpc/connect/protocol-grpc-web";
import { ProglogError } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { DEADLINE_HEADERS } from "../../frontend/deadline-header.ts";
import { FieldSection, type Fields, type HttpStream, reply } from "../../http/stream.ts";
import { COMPRESSION_NAMES } from "../../platform/compression.ts";
import type { Pacer } from "../../service/admission/pacer.ts";
import { tooLargeError } from "../../service/request-errors.ts";
import { CALL_KEY, type Call, compressedError } from "../calls/call.ts";
import { COMPRESSED_FLAG, ENVELOPE_HEADER_BYTES } from "../calls/envelope.ts";
import type { ErrorMap } from "../calls/error-map.ts";
import { ForwardedError } from "../calls/forwarded-error.ts";
import {
  hasEnvelopes,
  JSON_OPTIONS,
  plainMessage,
  protocolOf,
  putFields,
  queryOf,
  type SentFields,
  setStatus,
  toHeaders,
} from "../calls/protocol.ts";
import { unreadableError } from "../fields.ts";
import type { Route } from "../method.ts";
import { BodySource, decodeWebText, encodeWebText, joined } from "./connect-body.ts";
import type { ConnectHandlers } from "./connect-handlers.ts";
import { MessageCheck } from "./message-check.ts";
import {
  grpcNeedsHttp2,
  HTTP_VERSION_UNSUPPORTED,
  mediaTypeError,
  queryError,
} from "./request-mistakes.ts";

/** The origin that HTTP/1.1 requests may have before the path, as for a proxy. It is ignored. */
export const ORIGIN = /^https?:\/\/[^/]*/i;

const HTTP_ERROR_MIN = 400;

const ENCODING_HEADERS = ["grpc-encoding", "connect-content-encoding", "content-encoding"];
const ACCEPT_HEADERS = ["grpc-accept-encoding", "connect-accept-encoding", "accept-encoding"];

/** The memory of the library's generators for one call, and of the handler that a compressed call has for itself. */
const PIPELINE_BYTES = 24 * KIB;
const HANDLER_BYTES = 24 * KIB;

/** The memory of a call that the library serves. It includes the library's copy of the headers. */
export function libraryCallBytes(stream: HttpStream): number {
  const handlerBytes = mayBeCompressed(stream) ? HANDLER_BYTES : 0;
  return PIPELINE_BYTES + handlerBytes + (stream.headerBytes ?? 0);
}

/**
 * Serves a call with a handler of Connect's library, which knows all legal forms: JSON, compression, GET. Converts the
 * request for it, and writes its response to the connection. Never rejects.
 */
export async function serveWithLibrary(
  call: Call,
  route: Route,
  handlers: ConnectHandlers,
  decompression: Pacer,
): Promise<void> {
  try {
    if (call.admission !== undefined) await call.admission;
    const { stream } = call;
    const check = new MessageCheck(call, decompression);
    await serve(call, route, check, handlers.of(route, check, mayBeCompressed(stream)));
  } catch (thrown) {
    const { server, method, stream } = call;
    server.logger.warn("Cannot write a response", { method }, thrown);
    if (stream.isOpen) stream.reset();
  }
}

async function serve(
  call: Call,
  route: Route,
  check: MessageCheck,
  handler: UniversalHandler,
): Promise<void> {
  const { addedFields, stream } = call;
  const refusal = grpcNeedsHttp2(stream) ?? queryError(stream, route);
  if (refusal !== undefined) {
    answerBare(stream, ended(call, refusal), 400, addedFields);
    return;
  }
  let response: UniversalServerResponse;
  try {
    response = await handler(toUniversal(call, route, check));
  } catch (thrown) {
    // The library cannot encode an error that quotes half of a pair of surrogates from JSON: no header can hold it.
    const isQuote = thrown instanceof URIError;
    const error = isQuote
      ? new ProglogError(
          "MESSAGE_INVALID",
          "Cannot read the request: it contains a name that is not valid Unicode",
        )
      : call.toError(thrown);
    answerBare(stream, ended(call, error), isQuote ? 400 : 500, addedFields);
    return;
  }
  const { status, header, body } = response;
  if (status >= HTTP_ERROR_MIN && body === undefined) {
    answerStatus(call, status, route, handler.allowedMethods.join(", "));
    return;
  }
  if (isCompressed(stream)) header?.set(acceptHeaderOf(stream), COMPRESSION_NAMES.join(","));
  await respond(call, response);
}

/** Ends a call with an error that no handler of the library encodes. @returns the encoded error */
function ended(call: Call, error: ProglogError): ConnectError {
  call.failed(error);
  call.isAnswered = true;
  return call.server.errors.encode(error);
}

/** Without the deadline, which is checked here: the library would abort the call without a reason of our table. */
function toUniversal(call: Call, { desc }: Route, check: MessageCheck): UniversalServerRequest {
  const { protocol, stream } = call;
  const without = [DEADLINE_HEADERS[protocol], ...(isCompressed(stream) ? [] : ACCEPT_HEADERS)];
  const header = toHeaders(stream.headers, new Set(without));
  const sendsMany = desc.methodKind === "client_streaming" || desc.methodKind === "bidi_streaming";
  const source = new BodySource(call, !sendsMany);
  const pieces = decodeWebText(call, header, source);
  const messages = joined(pieces, hasEnvelopes(stream), check.size.bytesMax, (isBegun) => {
    source.mayBeSilent = sendsMany && !isBegun;
  });
  return {
    httpVersion: stream.isHttp2 ? "2.0" : "1.1",
    method: stream.method,
    url: new URL(stream.target.replace(ORIGIN, ""), "http://localhost").toString(),
    header,
    body: check.uncompressed(messages),
    signal: call.signal,
    contextValues: createContextValues().set(CALL_KEY, call),
  };
}

/** Writes a response piece by piece: a slow client costs one piece and what the connection buffers. */
async function respond(call: Call, response: UniversalServerResponse): Promise<void> {
  const { stream } = call;
  const encode = encodeWebText(call, response);
  const pieces = response.body?.[Symbol.asyncIterator]();
  const next = async (): Promise<Uint8Array | undefined> => {
    const piece = await pieces?.next();
    return piece?.done === false ? completeError(call, response, piece.value) : undefined;
  };
  let wake = () => {};
  call.whenOver(() => wake());
  stream.whenDrained({ onDrained: () => wake() });
  try {
    let bytes = await next();
    // The header is sent with the first piece: until then a handler may set fields.
    const fields = fieldsOf(response.header, call.addedFields);
    /** The library keeps the body that it has made, also when a compressed one is sent in its place. */
    let keptBytes = 0;
    if (bytes !== undefined && response.status === 200 && isBare(call) && !call.isOver) {
      const body = (await call.server.compression.compress(call, fields, bytes)) ?? bytes;
      if (body !== bytes) keptBytes = bytes.length;
      bytes = body;
    }
    if (!call.isOver) stream.respond(new FieldSection(response.status, fields));
    while (bytes !== undefined) {
      if (call.isOver) return;
      if (!stream.write(encode?.(bytes) ?? bytes)) {
        // The method has counted its message, and this is the library's copy of it.
        call.share?.pend(stream.pendingBytes + keptBytes);
        call.share?.wait();
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
        call.share?.pend(0);
        call.share?.giveBack();
        if (call.isOver) return;
      }
      bytes = await next();
    }
    if (response.trailer !== undefined) completeTrailer(call, response.trailer);
    call.isAnswered = true;
    stream.end(
      undefined,
      response.trailer && new FieldSection(undefined, fieldsOf(response.trailer)),
    );
  } finally {
    // Ends the generators behind it. One that still waits is woken by the call's signal.
    pieces?.return?.().catch(() => {});
  }
}

function fieldsOf(headers: Headers | undefined, added?: Fields): SentFields {
  const fields: SentFields = { ...added };
  putFields(fields, headers, "");
  return fields;
}

/** True if the body of the response is one message without an envelope. */
function isBare({ protocol, route }: Call): boolean {
  return protocol === "connect" && !route.isStreaming;
}

/**
 * True when the request is compressed. Only then the library compresses the response, too: most clients accept gzip
 * without being asked, and compressing fast tails for all of them would cost many times what serving them does.
 */
function isCompressed(stream: HttpStream): boolean {
  return ENCODING_HEADERS.some((name) => (stream.headers[name] ?? "identity") !== "identity");
}

function mayBeCompressed(stream: HttpStream): boolean {
  return isCompressed(stream) || (stream.method === "GET" && queryOf(stream).has("compression"));
}

/** The header of a response with the accepted compressions. */
function acceptHeaderOf(stream: HttpStream): string {
  if (protocolOf(stream) !== "connect") return "grpc-accept-encoding";
  return hasEnvelopes(stream) ? "connect-accept-encoding" : "accept-encoding";
}

/** The part of a request's media type that a response can repeat. */
const MEDIA_TYPE = /^[\w/.+-]+/;

/**
 * Responds with an error in the call's own protocol, for errors that no handler of the library encodes.
 *
 * @param httpStatus for Connect; other protocols use `grpc-status`
 * @param added fields of the response, such as those of CORS
 */
function answerBare(
  stream: HttpStream,
  error: ConnectError,
  httpStatus: number,
  added: Fields | undefined,
): void {
  const protocol = protocolOf(stream);
  if (protocol === "connect") {
    const fields = { ...added, "content-type": "application/json" };
    reply(stream, httpStatus, fields, errorToJsonBytes(error, undefined));
    return;
  }
  // The status is sent in the header: gRPC-Web and HTTP/1.1 have no other place without a body.
  const fields = {
    ...added,
    "content-type": MEDIA_TYPE.exec(stream.headers["content-type"] ?? "")?.[0] ?? "",
    ...Object.fromEntries(setStatus(new Headers(), error)),
  };
  if (protocol === "grpc-web" || !stream.isHttp2) reply(stream, 200, fields, new Uint8Array());
  else stream.respondOnly(new FieldSection(200, fields));
}

/** `/package.Service/Method` */
const METHOD_PATH = /^\/[\w.]+\/\w+$/;
const CALL_MEDIA_TYPE = /^application\/(?:grpc|connect\+|json\b|proto\b)/i;

const METHOD_NOT_ALLOWED = 405;
const MEDIA_TYPE_UNSUPPORTED = 415;

/**
 * Responds to a call of an unknown method in its protocol.
 * @param adviceFor returns a sentence about what the caller may have meant
 * @returns false when the request is no call
 */
export function answerUnknownMethod(
  stream: HttpStream,
  path: string,
  adviceFor: (path: string) => string,
  errors: ErrorMap,
  added: Fields | undefined,
): boolean {
  const contentType = stream.headers["content-type"] ?? "";
  if (stream.method !== "POST" || !METHOD_PATH.test(path)) return false;
  if (!CALL_MEDIA_TYPE.test(contentType)) return false;
  const method = path.slice(1);
  const error = new ProglogError(
    "UNIMPLEMENTED",
    `This server has no method "${method}". ${adviceFor(path)}`,
    {
      metadata: { method },
    },
  );
  answerBare(stream, errors.encode(error), 404, added);
  return true;
}

/**
 * Answers a request that the library has refused with an HTTP status alone. The reason is text, for people who call
 * by hand. Clients of Connect use the status, and would use JSON instead if there were some.
 */
function answerStatus(call: Call, status: number, route: Route, allowed: string): void {
  const { addedFields, stream } = call;
  let why = `the request was refused with HTTP status ${status}`;
  if (status === METHOD_NOT_ALLOWED) why = `expected HTTP method ${allowed}, got ${stream.method}`;
  if (status === HTTP_VERSION_UNSUPPORTED) why = "bidirectional streaming requires HTTP/2";
  const error =
    status === MEDIA_TYPE_UNSUPPORTED
      ? mediaTypeError(stream, route)
      : new ProglogError("UNIMPLEMENTED", `Cannot call ${route.name}: ${why}`, {
          metadata: { httpStatus: status },
        });
  const fields = {
    ...addedFields,
    "content-type": "text/plain; charset=utf-8",
    ...(status === METHOD_NOT_ALLOWED && { allow: allowed }),
  };
  const { rawMessage } = ended(call, error);
  reply(stream, status, fields, new TextEncoder().encode(`${rawMessage}\n`));
}

/*
 * Errors that Connect's own code makes (a message that is too large, bytes that do not decode, an unknown compression)
 * arrive here encoded, without a reason. They are found in responses that have an error without details, and replaced
 * by an error of our table. Responses without an error cost one look at a status or a flag.
 */

/** The library's words for unreadable bytes, whatever its code for them. */
const UNREADABLE = /^(?:parse binary: |decompression failed|protocol error: incomplete envelope)/;
/** And for a compressed message in a request that names no compression. */
const NO_COMPRESSION = "received compressed envelope";

/** Completes the error in `piece`, if there is one; may change status and headers of `response`. */
function completeError(
  call: Call,
  response: UniversalServerResponse,
  piece: Uint8Array,
): Uint8Array {
  if (call.protocol === "grpc") return piece;
  if (call.protocol === "grpc-web") return completeWebTrailer(call, piece);
  const contentType = response.header?.get("content-type") ?? "";
  if (contentType.startsWith("application/connect+")) return completeEndStream(call, piece);
  return response.status === 200 ? piece : completeUnary(call, response, piece);
}

/** The same for a gRPC trailer. @returns false when there is no error in it */
function completeTrailer(call: Call, trailer: Headers): boolean {
  const status = trailer.get("grpc-status");
  if (status === null || status === "0") return false;
  const error = explained(call, findTrailerError(trailer));
  if (error === undefined) plainMessage(trailer);
  else setStatus(trailer, error);
  return true;
}

function completeUnary(
  call: Call,
  response: UniversalServerResponse,
  piece: Uint8Array,
): Uint8Array {
  if (response.header?.has("content-encoding") === true) return piece;
  const error = explained(call, parseUnaryError(piece));
  if (error === undefined) return piece;
  const bytes = errorToJsonBytes(error, JSON_OPTIONS);
  response.status = codeToHttpStatus(error.code);
  response.header?.set("content-length", `${bytes.byteLength}`);
  return bytes;
}

function completeEndStream(call: Call, piece: Uint8Array): Uint8Array {
  const flags = piece[0] ?? 0;
  if ((flags & endStreamFlag) === 0 || (flags & COMPRESSED_FLAG) !== 0) return piece;
  const serialization = createEndStreamSerialization(JSON_OPTIONS);
  const end = serialization.parse(piece.subarray(ENVELOPE_HEADER_BYTES));
  const error = explained(call, end.error);
  if (error === undefined) return piece;
  return encodeEnvelope(flags, serialization.serialize({ metadata: end.metadata, error }));
}

function completeWebTrailer(call: Call, piece: Uint8Array): Uint8Array {
  const flags = piece[0] ?? 0;
  if ((flags & trailerFlag) === 0 || (flags & COMPRESSED_FLAG) !== 0) return piece;
  const trailer = trailerParse(piece.subarray(ENVELOPE_HEADER_BYTES));
  if (!completeTrailer(call, trailer)) return piece;
  return encodeEnvelope(flags, trailerSerialize(trailer));
}

/** The error of our table for one of the library, encoded. @returns undefined when `found` is sent unchanged */
function explained(call: Call, found: ConnectError | undefined): ConnectError | undefined {
  if (found === undefined || isComplete(call, found)) return undefined;
  const error = toProglogError(call, found);
  call.failed(error);
  return call.server.errors.encode(error);
}

function toProglogError(call: Call, found: ConnectError): ProglogError {
  const { code, rawMessage } = found;
  const { errors } = call.server;
  if (call.reason !== undefined) return call.reason;
  if (code === Code.ResourceExhausted) {
    const { statedBytesMax, advice } = call.sizeLimit;
    return tooLargeError(statedBytesMax, advice);
  }
  if (code === Code.Unimplemented) return new ProglogError("UNIMPLEMENTED", rawMessage);
  if (code === Code.InvalidArgument || UNREADABLE.test(rawMessage)) {
    return unreadableError(rawMessage);
  }
  if (rawMessage.startsWith(NO_COMPRESSION)) return compressedError(call);
  return errors.toProglogError(found, call.method);
}

/** True for errors that are sent unchanged: those of handlers, and ours about a request in JSON. */
function isComplete(call: Call, found: ConnectError): boolean {
  if (call.hasEncodedError) return true;
  if (found.details.length === 0) return false;
  if (call.outcome === undefined) call.failed(new ForwardedError(found));
  return true;
}

function parseUnaryError(bytes: Uint8Array): ConnectError | undefined {
  const none = new ConnectError("");
  try {
    return errorFromJsonBytes(bytes, undefined, none);
  } catch {
    return undefined;
  }
}

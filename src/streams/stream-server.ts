import { Code } from "@connectrpc/connect";
import { codeFromString, codeToHttpStatus } from "@connectrpc/connect/protocol-connect";
import { EMPTY_BYTES, encodeText } from "../base/bytes.ts";
import { ProglogError, shortened } from "../base/errors.ts";
import { type ErrorCode, REASONS, type Reason } from "../base/reasons.ts";
import type { HttpServerContext } from "../frontend/http-origin.ts";
import { baseUrlOf, type Fields, fieldText, type HttpStream } from "../http/stream.ts";
import type { Admission } from "../service/admission/admission.ts";
import type { Entrance } from "../service/context.ts";
import { fieldError } from "../service/request-errors.ts";
import type { CallStats } from "../service/stats.ts";
import { cacheControlOf, isPublic } from "./caching.ts";
import { HttpCall } from "./http-call.ts";
import { Pipelines } from "./pipelines.ts";
import {
  bodyOf,
  cursorFor,
  isTextType,
  type Piece,
  type ReadableStream,
  StreamReader,
} from "./reader.ts";
import { repeatIfUnknown } from "./repeats.ts";
import {
  checkNotReserved,
  printOffset,
  type ReadRequest,
  readAppend,
  readNewStream,
  readPlace,
  readQuery,
  STREAMS_PATH,
} from "./requests.ts";
import type { StreamPlace } from "./state.ts";
import { isClosed, STATE_GROWTH, tailOf } from "./state.ts";
import { deletionResource, type StreamLog, streamResource } from "./stream-log.ts";
import { checkTicket, ticketIn } from "./tickets.ts";
import { type Receipt, StreamWriter, type Written } from "./writer.ts";

/** The HTTP methods that streams support. The access matrix tests each of them. */
export const STREAM_VERBS = ["GET", "HEAD", "PUT", "POST", "DELETE"] as const;

const ALLOWED = [...STREAM_VERBS, "OPTIONS"].join(", ");

/** HTTP statuses for which the protocol differs from Connect. */
const STATUSES: Readonly<Partial<Record<ErrorCode | Reason, number>>> = {
  failed_precondition: 409,
  out_of_range: 410,
  BATCH_TOO_LARGE: 413,
  DISK_FULL: 507,
  PRODUCER_FENCED: 403,
  PRODUCER_UNKNOWN: 400,
  RECORD_TOO_LARGE: 413,
  REQUEST_TOO_LARGE: 413,
};

/**
 * Serves `/streams/TOPIC/NAME`, as the Durable Streams protocol defines it. A stream is the records of one key, plus one
 * record with its state (`state.ts`).
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | this file | The service admits the request, `pipelines.ts` gives it its turn, and `requests.ts` parses its path and header. |
 * | 2 | `writer.ts` | A write reads the state, decides, and appends the data and the new state as one conditional batch. |
 * | 3 | `reader.ts` | A read returns a page of data, waits for more, or sends server-sent events. |
 * | 4 | `stream-log.ts` | Both run operations of the service, on this server or on the topic's leader. |
 */
export class StreamServer {
  readonly #server: HttpServerContext;
  readonly #admission: Admission;
  readonly #reader: StreamReader;
  readonly #writer: StreamWriter;
  readonly #pipelines = new Pipelines();
  readonly #entrances: Readonly<Record<"Follow" | "Read" | "Write", Entrance>>;

  constructor(log: StreamLog, server: HttpServerContext, admission: Admission, stats: CallStats) {
    this.#server = server;
    this.#admission = admission;
    this.#writer = new StreamWriter(log, server);
    this.#reader = new StreamReader(log, this.#writer);
    const entranceOf = (name: string, isStreaming: boolean): Entrance => {
      return { name, isStreaming, endsWithDrain: true, isPeer: false, stats: stats.of(name) };
    };
    this.#entrances = {
      Follow: entranceOf("streams/Follow", true),
      Read: entranceOf("streams/Read", false),
      Write: entranceOf("streams/Write", false),
    };
  }

  /** @param added fields that the response is to have @returns false when the request is for no stream */
  handle(stream: HttpStream, path: string, added: Fields | undefined): boolean {
    if (!path.startsWith(STREAMS_PATH)) return false;
    const isRead = stream.method === "GET" || stream.method === "HEAD";
    const query = stream.target.slice(stream.target.indexOf(path) + path.length + 1);
    const isFollowed = isRead && /(?:^|&)live=sse(?:&|$)/.test(query);
    const entrance = this.#entrances[isFollowed ? "Follow" : isRead ? "Read" : "Write"];
    const ticket = isRead ? ticketIn(query, stream.headers) : undefined;
    const call = new HttpCall(entrance, stream, this.#server, added, ticket);
    this.#admission.enter(call);
    this.#pipelines.add(stream, isRead, (turn) => this.#serve(call, path, query, turn));
    return true;
  }

  async #serve(
    call: HttpCall,
    path: string,
    query: string,
    turn: Promise<void> | undefined,
  ): Promise<void> {
    try {
      await call.admitted();
      await this.#admission.delay(call, turn);
      checkPage(call);
      const place = { ...readPlace(path), isToDelete: call.stream.method === "DELETE" };
      checkTicket(call, place);
      // The service authorizes every operation. This refuses the request before its body is read.
      call.server.guard?.allow(call, streamResource(place));
      await this.#answer(call, place, query);
    } catch (thrown) {
      const error = call.toError(thrown);
      call.failed(error);
      try {
        fail(call, error);
      } catch (cause) {
        // A header cannot hold a field of the response.
        call.server.logger.warn("Cannot write a response", { method: call.method }, cause);
        call.stream.reset();
      }
    }
  }

  async #answer(call: HttpCall, place: StreamPlace, query: string): Promise<void> {
    const { method } = call.stream;
    if (place.key === "" && method !== "POST") {
      throw fieldError("the path", "it names only a topic; expected /streams/TOPIC/NAME");
    }
    if (method === "PUT" || method === "POST") checkNotReserved(place);
    switch (method) {
      case "GET":
        return await this.#read(call, place, readQuery(query, call.headers));
      case "HEAD":
        return await this.#describe(call, place);
      case "PUT":
        return await this.#create(call, place);
      case "POST":
        return await this.#append(call, place);
      case "DELETE":
        await this.#writer.delete(place, call);
        return call.respond(204, {});
      default:
        return call.respond(405, { allow: ALLOWED }, EMPTY_BYTES);
    }
  }

  async #create(call: HttpCall, place: StreamPlace): Promise<void> {
    const wanted = readNewStream(call.headers);
    // An expiry deletes the key, including what other callers append to it.
    const expires = (wanted.ttl ?? wanted.expires) !== undefined;
    const { guard } = call.server;
    if (expires) guard?.allow(call, deletionResource(place));
    const creating = this.#writer.create(place, wanted, await call.readBody(), call);
    const expiry = { deed: "Made streams expire", topic: place.topic, keyCount: 1 } as const;
    if (expires) guard?.deletes(call, expiry, creating);
    const written = await creating;
    const fields = {
      "content-type": written.known.state?.type ?? wanted.type,
      location: addressOf(call),
      ...endFields(written),
    };
    call.respond(written.isRepeated ? 200 : 201, fields, EMPTY_BYTES);
  }

  async #append(call: HttpCall, place: StreamPlace): Promise<void> {
    const { producer: named, ...options } = readAppend(call.headers);
    // A caller with only `append` must not fence the producers of other callers.
    const scope = call.access.producerOwner === undefined ? "" : `${call.access.producerOwner}/`;
    const producer = named && { ...named, id: scope + named.id };
    const request = { ...options, producer };
    const body = await call.readBody();
    if (place.key === "") {
      const receipt = await this.#writer.appendToTopic(place.topic, request, body, call);
      const partition =
        receipt?.partition === undefined ? {} : { "proglog-partition": `${receipt.partition}` };
      return call.respond(204, { ...receiptFields(receipt), ...partition });
    }
    const append = () => this.#writer.append(place, request, body, call);
    const written = await (producer === undefined ? append() : repeatIfUnknown(call, append));
    const isNew = producer !== undefined && !written.isRepeated && body.length > 0;
    const last = written.known.state?.producers?.find(({ id }) => id === producer?.id) ?? producer;
    const fields = {
      ...endFields(written),
      ...receiptFields(written.receipt),
      ...(last && { "producer-epoch": `${last.epoch}`, "producer-seq": `${last.seq}` }),
    };
    call.respond(isNew ? 200 : 204, fields, isNew ? EMPTY_BYTES : undefined);
  }

  async #describe(call: HttpCall, place: StreamPlace): Promise<void> {
    const stream = await this.#reader.open(place, call);
    const { expires, ttl } = stream.known.state ?? {};
    call.respond(200, {
      "content-type": stream.type,
      "cache-control": "no-store",
      "stream-next-offset": printOffset(stream.tail),
      ...(ttl !== undefined && { "stream-ttl": `${ttl}` }),
      ...(expires !== undefined && { "stream-expires-at": expires }),
      ...(stream.isClosed && { "stream-closed": "true" }),
    });
  }

  async #read(call: HttpCall, place: StreamPlace, request: ReadRequest): Promise<void> {
    const stream = await this.#reader.open(place, call);
    const refusal = call.retain(STATE_GROWTH * (stream.known.stateBytes ?? 0));
    if (refusal !== undefined) throw refusal;
    const offset = this.#reader.offsetOf(stream, request.from);
    await this.#reader.keepAlive(stream, call);
    if (request.live === "sse") return await this.#follow(call, stream, offset, request);
    const isPoll = request.live === "long-poll";
    const mustWait = isPoll && offset === stream.tail && !stream.isClosed;
    const piece = mustWait
      ? await this.#reader.poll(stream, call)
      : await this.#reader.read(stream, offset, call);
    const isEmptyPoll = isPoll && piece.values.length === 0;
    const etag = isEmptyPoll || request.from === "end" ? undefined : etagOf(stream, offset, piece);
    const fields = {
      ...pieceFields(piece),
      "cache-control": etag === undefined ? "no-store" : cacheControlOf(call, stream, piece),
      ...(etag !== undefined && { etag }),
      ...(isPoll && { "stream-cursor": cursorFor(call.server.clock.wallUs(), request.cursor) }),
    };
    if (isEmptyPoll) return call.respond(204, fields);
    const known = call.headers["if-none-match"];
    if (etag !== undefined && known?.includes(etag) === true) return call.respond(304, fields);
    const { type } = stream;
    const body = bodyOf(type, piece.values);
    call.holdResponse(body.length);
    call.respond(200, { "content-type": type, ...fields }, body);
  }

  async #follow(
    call: HttpCall,
    stream: ReadableStream,
    offset: number,
    { cursor, isResumed }: ReadRequest,
  ): Promise<void> {
    // This status tells browsers not to reconnect.
    if (isResumed && stream.isClosed && offset === stream.tail) return call.respond(204, {});
    const fields = {
      "content-type": "text/event-stream",
      "cache-control": `${isPublic(call) ? "" : "private, "}no-cache, no-transform`,
      "x-accel-buffering": "no",
      ...(!isTextType(stream.type) && { "stream-sse-data-encoding": "base64" }),
    };
    await this.#reader.sendEvents(stream, offset, cursor, call, () => call.beginBody(fields));
    call.endBody();
  }
}

/**
 * Browsers allow any page to send simple requests, and only hide the response from it. So pages that may not call
 * must not write, either.
 * @throws ACCESS_DENIED
 */
function checkPage(call: HttpCall): void {
  const { addedFields, server, headers, entrance } = call;
  const { host, origin } = headers;
  if (origin === undefined || entrance.name !== "streams/Write") return;
  if (addedFields["access-control-allow-origin"] !== undefined) return;
  if (URL.canParse(origin) && new URL(origin).host === (host ?? headers[":authority"])) return;
  const shown = shortened(origin, 200);
  const error = new ProglogError(
    "ACCESS_DENIED",
    `Web pages from ${shown} are not allowed to write to this server: add the origin to --cors-origins`,
    { metadata: { caller: "a web page", action: "produce", origin: shown } },
  );
  server.guard?.refused(call, error);
  throw error;
}

function pieceFields({ isEnd, isUpToDate, nextOffset }: Piece): Fields {
  return {
    "stream-next-offset": printOffset(nextOffset),
    ...(isUpToDate && { "stream-up-to-date": "true" }),
    ...(isEnd && { "stream-closed": "true" }),
  };
}

function endFields({ known }: Written): Fields {
  return {
    "stream-next-offset": printOffset(tailOf(known)),
    ...(isClosed(known.state) && { "stream-closed": "true" }),
  };
}

/** A repeated request gets the offset that the first one got. */
function receiptFields(receipt: Receipt | undefined): Fields {
  if (receipt === undefined) return {};
  const { endOffset, isReplayed } = receipt;
  return { "stream-next-offset": printOffset(endOffset), "idempotent-replayed": `${isReplayed}` };
}

function etagOf({ known, start }: ReadableStream, offset: number, piece: Piece): string {
  // A 304 cannot remove a header from a cached response, so the tag differs whenever the headers do.
  const end = piece.isEnd ? ":c" : piece.isUpToDate ? "" : ":m";
  return `"${known.firstTopicId}:${start}:${offset}:${piece.nextOffset}${end}"`;
}

/** The address that the client has used. */
function addressOf({ stream }: HttpCall): string {
  return `${baseUrlOf(stream)}${stream.target.split("?", 1)[0]}`;
}

function statusOf(call: HttpCall, reason: Reason): number {
  const { code } = REASONS[reason];
  // To a producer, status 403 means a stale epoch. The official clients then take the next epoch and retry without end.
  if (reason === "ACCESS_DENIED" && call.isOfProducer) return 401;
  const usual = codeToHttpStatus(codeFromString(code) ?? Code.Internal);
  return STATUSES[reason] ?? STATUSES[code] ?? usual;
}

function fail(call: HttpCall, error: ProglogError): void {
  if (call.hasBegun) {
    call.endBody(); // the client reconnects, and gets the error then
    return;
  }
  const { message, metadata, reason } = error;
  const status = statusOf(call, reason);
  const isEventSource = call.entrance.isStreaming && call.origin.credentials.ticket !== undefined;
  if (isEventSource && (status === 429 || status >= 503) && call.stream.method === "GET") {
    // EventSource gives up after any status but 200. It reconnects when a stream of events ends.
    const fields = {
      "content-type": "text/event-stream",
      "cache-control": "no-store, no-transform",
    };
    call.respond(200, fields, encodeText(`: ${reason}\nretry: 1000\n\n`));
    return;
  }
  const { currentEpoch, expectedSequence, nextOffset, sequence } = metadata;
  const isGap = reason === "SEQUENCE_GAP";
  // Without an expected number, the official client takes every 409 for a gap and repeats the request for ever.
  const producerSeq = status === 409 ? fieldText(call.headers, "producer-seq") : undefined;
  const fields = {
    "content-type": "application/json",
    "cache-control": "no-store",
    ...(status === 401 && { "www-authenticate": "Bearer" }),
    ...((status === 429 || status === 503) && { "retry-after": "1" }),
    ...(reason === "PRODUCER_FENCED" && { "producer-epoch": currentEpoch ?? "" }),
    ...(producerSeq !== undefined && { "producer-expected-seq": producerSeq }),
    ...(isGap && { "producer-expected-seq": expectedSequence ?? "" }),
    ...(isGap && { "producer-received-seq": sequence ?? "" }),
    ...(reason === "STREAM_CLOSED" && { "stream-closed": "true" }),
    ...(reason === "STREAM_CLOSED" && { "stream-next-offset": nextOffset ?? "" }),
  };
  const text = `${JSON.stringify({ reason, message, metadata })}\n`;
  call.respond(status, fields, encodeText(text));
}

import { base64Encode } from "@bufbuild/protobuf/wire";
import { concat, EMPTY_BYTES, encodeText } from "../base/bytes.ts";
import { hasReason, ProglogError } from "../base/errors.ts";
import { Wakeup } from "../base/wakeup.ts";
import { mayBeForWebKit } from "../frontend/http-origin.ts";
import type { RequestContext } from "../service/context.ts";
import { HEARTBEAT_MS_DEFAULT, HEARTBEAT_MS_MIN } from "../service/limits.ts";
import { EarlyHeartbeats } from "../service/log/early-heartbeats.ts";
import type { HttpCall } from "./http-call.ts";
import { isJson } from "./json-syntax.ts";
import { isJsonType, mediaTypeOf, printOffset, type ReadRequest } from "./requests.ts";
import type { StreamPlace } from "./state.ts";
import { isClosed, needsTouch, notFound, standingOf, startOf, tailOf } from "./state.ts";
import type { PageOptions, StreamLog, StreamPage, StreamRecord } from "./stream-log.ts";
import { EventText, endsWhole, INCOMPLETE_BYTES_MAX, mayContinue } from "./text.ts";
import type { StreamWriter } from "./writer.ts";

/** A long poll is silent while it waits, so it must end within the read timeouts for which heartbeats are sent. */
const POLL_MS = HEARTBEAT_MS_DEFAULT;
/** `fetch` in browsers and Node.js, which sends `Sec-Fetch-Mode`, waits for minutes. Longer polls cost much less. */
const FETCH_POLL_MS = 20_000;

/** Connections end after so long, so that proxies can join readers at the same place. Clients reconnect. */
const CONNECTION_MS = 60_000;

const OPEN = encodeText("[");
const COMMA = encodeText(",");
const CLOSE = encodeText("]");

/** A stream that can be read, as it was at one moment. */
export type ReadableStream = Awaited<ReturnType<StreamReader["open"]>>;

/** Some of the data of a stream. */
export interface Piece {
  readonly values: readonly Uint8Array[];
  readonly nextOffset: number;
  /** There was no later data. */
  readonly isUpToDate: boolean;
  /** The stream ends with it. */
  readonly isEnd: boolean;
}

/** What a `control` event reports. */
type Position = Omit<Piece, "values">;

export class StreamReader {
  readonly #log: StreamLog;
  readonly #writer: Pick<StreamWriter, "touch">;

  constructor(log: StreamLog, writer: Pick<StreamWriter, "touch">) {
    this.#log = log;
    this.#writer = writer;
  }

  /** @throws STREAM_NOT_FOUND */
  async open(place: StreamPlace, call: RequestContext) {
    const known = await this.#log.look(place, call);
    const standing = standingOf(known, call.server.clock.wallUs());
    if (standing === "missing" || standing === "ended") throw notFound(place);
    const { last, state } = known;
    const guessed = last?.isJson === true ? "application/json" : undefined;
    return {
      place,
      known,
      type: state?.type ?? guessed ?? "application/octet-stream",
      /** Offset of its first record. */
      start: startOf(known),
      /** Offset after its last data. */
      tail: tailOf(known),
      isClosed: isClosed(state),
    };
  }

  /** The stream as it is now. @throws STREAM_NOT_FOUND if it was deleted, even if its name is in use again */
  async #reopen({ place, start }: ReadableStream, call: RequestContext): Promise<ReadableStream> {
    const now = await this.open(place, call);
    if (now.start > start) throw notFound(place);
    return now;
  }

  /** Counts a read as a use of the stream, which then has at least its time-to-live left. */
  async keepAlive({ known, place }: ReadableStream, call: RequestContext): Promise<void> {
    if (needsTouch(known, call.server.clock.wallUs())) await this.#writer.touch(place, call);
  }

  /** Where a read begins. @throws OFFSET_OUT_OF_RANGE for a place that the stream does not have */
  offsetOf({ place, start, tail }: ReadableStream, from: ReadRequest["from"]): number {
    if (from === "start") return start;
    if (from === "end") return tail;
    if (from >= start && from <= tail) return from;
    throw new ProglogError(
      "OFFSET_OUT_OF_RANGE",
      `Cannot read stream "${place.key}" at offset ${printOffset(from)}: its offsets range from ${printOffset(start)} to ${printOffset(tail)}. It may have been deleted and created again; read it from the start`,
      { metadata: { offset: from, firstOffset: start, nextOffset: tail } },
    );
  }

  /** Data from `offset` on, without waiting for more. */
  async read(stream: ReadableStream, offset: number, call: RequestContext): Promise<Piece> {
    const { place, start, tail } = stream;
    let next = offset;
    while (next < tail) {
      const isFromStart = next === start && offset === start;
      const found = await this.#consume(place, next, {}, isFromStart, call);
      const records = found.records.filter((record) => record.offset < tail);
      next = Math.max(next, Math.min(found.resumeOffset, tail));
      const { nextOffset, values } = dataIn(pageOf(stream, records), tail);
      if (values.length > 0) return pieceOf(stream, values, nextOffset);
    }
    return pieceOf(stream, [], tail);
  }

  /** Waits for data behind the tail of an open stream. Without data: the stream has changed, or none came. */
  async poll(stream: ReadableStream, call: HttpCall): Promise<Piece> {
    const { place, tail } = stream;
    const pollMs = call.headers["sec-fetch-mode"] === undefined ? POLL_MS : FETCH_POLL_MS;
    const waitMs = Math.min(pollMs, renewalMsOf(stream));
    const found = await this.#consume(place, waitOffsetOf(stream), { waitMs }, false, call);
    const { hasMark, nextOffset, values } = dataIn(found.records, tail);
    const isUpToDate = found.resumeOffset >= found.highWatermark;
    if (!hasMark) return { values, nextOffset, isUpToDate, isEnd: false };
    const now = await this.#reopen(stream, call);
    if (values.length === 0) return { values, nextOffset, isUpToDate, isEnd: now.isClosed };
    return pieceOf(now, values, Math.min(nextOffset, now.tail));
  }

  /**
   * Sends a stream as server-sent events: its data, and then new data.
   * @param cursor of the request
   * @param begin sends the header. That follows the first read, whose error must become the status of the response
   * @returns a promise that resolves at the end of the stream or of the connection's time
   */
  async sendEvents(
    opened: ReadableStream,
    offset: number,
    cursor: number | undefined,
    call: HttpCall,
    begin: () => void,
  ): Promise<void> {
    const { server, share, stream } = call;
    const { place, type } = opened;
    const { clock } = server;
    const endMs = clock.monotonicMs() + CONNECTION_MS;
    const room = new Wakeup();
    stream.whenDrained({ onDrained: room.wake });
    call.whenOver(room.wake);
    let text: EventText | undefined;
    const dataOf = async ({ isEnd, values }: Piece) => {
      if (values.length === 0) return text?.decode(EMPTY_BYTES, isEnd) ?? "";
      const body = bodyOf(type, values);
      if (!isTextType(type)) return base64Encode(body);
      text ??= new EventText(
        mayContinue(body) ? await this.#before(opened, offset, call) : undefined,
      );
      return text.decode(body, isEnd);
    };
    let nextOffset = offset;
    let isFull = false;
    const encode = (data: string, position: Position) =>
      encodeText(eventsOf(data, position, cursorFor(clock.wallUs(), cursor)));
    const onSent = mayBeForWebKit(call.headers) ? repeatEarly(call, encode) : undefined;
    // A suspended function keeps its variables, so only functions that return before the next wait see records.
    const write = async (piece: Piece) => {
      const { isEnd, isUpToDate } = piece;
      const data = await dataOf(piece);
      nextOffset = piece.nextOffset;
      if (stream.isOpen) {
        if (!call.hasBegun) begin();
        isFull = !stream.write(encode(data, piece));
        if (isFull) share?.pend(stream.pendingBytes);
        onSent?.(data.length, { isEnd, isUpToDate, nextOffset });
      }
      return { isEnd, isUpToDate };
    };
    const whenRoom = async () => {
      if (!isFull) return;
      await room.wait();
      isFull = false;
      share?.pend(0);
    };
    /** @returns whether the events end */
    const writePage = async (page: StreamPage | undefined, isFirst: boolean) => {
      if (page === undefined) return true;
      const { highWatermark, records, resumeOffset } = page;
      const { hasMark, ...data } = dataIn(records, nextOffset);
      const isEnd = hasMark && (await this.#reopen(opened, call)).isClosed;
      // The first page comes at once, and may have nothing new.
      if (isFirst && records.length === 0) return isEnd;
      return (await write({ ...data, isUpToDate: resumeOffset >= highWatermark, isEnd })).isEnd;
    };

    const renewalMs = renewalMsOf(opened);
    let renewedMs = clock.monotonicMs();
    const renew = async () => {
      if (clock.monotonicMs() - renewedMs < renewalMs / 2) return;
      renewedMs = clock.monotonicMs();
      await this.keepAlive(await this.#reopen(opened, call), call);
    };

    for (let isUpToDate = false; !isUpToDate; await whenRoom().then(renew)) {
      const written = await this.read(opened, nextOffset, call).then(write);
      if (written.isEnd) return;
      isUpToDate = written.isUpToDate;
    }
    const heartbeatMs = Math.max(HEARTBEAT_MS_MIN, Math.min(HEARTBEAT_MS_DEFAULT, renewalMs));
    const pages = await this.#log.follow(place, waitOffsetOf(opened), heartbeatMs, call);
    try {
      for (let isFirst = true; ; isFirst = false) {
        if (await pages.next().then((page) => writePage(page, isFirst))) return;
        await whenRoom();
        await renew();
        if (clock.monotonicMs() >= endMs) return;
      }
    } finally {
      pages.close();
    }
  }

  /** The last bytes of a stream before `offset`: an earlier connection has withheld those of an incomplete character. */
  async #before(
    { place, start }: ReadableStream,
    offset: number,
    call: RequestContext,
  ): Promise<Uint8Array> {
    const more = { isNewestFirst: true, recordsMax: 1, consistency: "leader" } as const;
    let bytes: Uint8Array = EMPTY_BYTES;
    try {
      for (let end = offset; end > start && bytes.length < INCOMPLETE_BYTES_MAX;) {
        const { records, resumeOffset } = await this.#consume(place, end, more, false, call);
        const [found] = records;
        const value = found && found.offset >= start ? found.value : undefined;
        bytes = concat([value?.subarray(-INCOMPLETE_BYTES_MAX) ?? EMPTY_BYTES, bytes]);
        if (resumeOffset >= end) break;
        end = resumeOffset;
      }
    } catch (thrown) {
      // Retention has removed them.
      if (!hasReason(thrown, "OFFSET_OUT_OF_RANGE")) throw thrown;
    }
    return bytes;
  }

  async #consume(
    place: StreamPlace,
    offset: number,
    options: PageOptions,
    isFromStart: boolean,
    call: RequestContext,
  ) {
    try {
      return await this.#log.read(place, offset, options, call);
    } catch (thrown) {
      if (!isFromStart || !hasReason(thrown, "OFFSET_OUT_OF_RANGE")) throw thrown;
      // The start of the stream is what retention has left of it.
      return await this.#log.read(place, undefined, options, call);
    }
  }
}

/**
 * Repeats the last `control` event as an early heartbeat. The tail cannot send these, because it begins after the data
 * that the stream already had.
 * @returns a function to call after each write
 */
function repeatEarly(call: HttpCall, encode: (data: string, position: Position) => Uint8Array) {
  const { server, stream } = call;
  const early = new EarlyHeartbeats();
  let cancel = () => {};
  call.whenOver(() => cancel());
  const onSent = (dataBytes: number, position: Position): void => {
    cancel();
    const waitMs = early.sent(dataBytes, server.clock.monotonicMs());
    if (waitMs >= HEARTBEAT_MS_DEFAULT) return;
    cancel = server.clock.schedule(waitMs, () => {
      if (call.isAnswered || !stream.isOpen) return;
      // Bytes that are still to be sent have the same effect.
      if (stream.pendingBytes === 0) stream.write(encode("", position));
      onSent(0, position);
    });
  };
  return onSent;
}

/** Where a reader waits for new data. Retention may have passed the tail of a stream without data, but not its state. */
function waitOffsetOf({ known, tail }: ReadableStream): number {
  return known.last === undefined ? Math.max(tail, known.stateOffset) : tail;
}

/** The longest that a live reader waits before it uses its stream again: half of the time-to-live. */
function renewalMsOf({ known }: ReadableStream): number {
  return (known.state?.ttl ?? Number.POSITIVE_INFINITY) * 500;
}

/** The records of a response. Clients decode each response by itself, so a text that goes on ends after a whole character if it can. */
function pageOf({ tail, type }: ReadableStream, records: readonly StreamRecord[]) {
  const isLast = (records.at(-1)?.offset ?? 0) + 1 >= tail;
  if (isLast || isJsonType(type) || !isTextType(type)) return records;
  const values = records.map(({ value }) => value);
  const last = values.findLastIndex((value, at) => value.length > 0 && endsWhole(values, at + 1));
  return last < 0 ? records : records.slice(0, last + 1);
}

/** The data of records, and the offset after it, or else `before`. Records without a value mark an end. */
function dataIn(records: readonly StreamRecord[], before: number) {
  const data = records.filter(({ value }) => value.length > 0);
  const last = data.at(-1);
  return {
    values: data.map(({ value }) => value),
    nextOffset: last === undefined ? before : last.offset + 1,
    hasMark: data.length < records.length,
  };
}

function pieceOf(stream: ReadableStream, values: readonly Uint8Array[], nextOffset: number): Piece {
  const isUpToDate = nextOffset >= stream.tail;
  return { values, nextOffset, isUpToDate, isEnd: isUpToDate && stream.isClosed };
}

/** Data as clients get it: an array of the messages in JSON, or the bytes one after the other. */
export function bodyOf(type: string, values: readonly Uint8Array[]): Uint8Array {
  if (!isJsonType(type)) return concat(values);
  const parts: Uint8Array[] = [OPEN];
  for (const value of values) {
    if (parts.length > 1) parts.push(COMMA);
    // A producer may have appended other data than JSON to the key of the stream.
    parts.push(isJson(value) ? value : encodeText(JSON.stringify(new TextDecoder().decode(value))));
  }
  parts.push(CLOSE);
  return concat(parts);
}

/** The length of a cursor's interval, and the time from which intervals count. */
const INTERVAL_S = 20;
const FIRST_INTERVAL_S = Date.UTC(2024, 9, 9) / 1_000;
/** A cursor that is not new is moved on by up to an hour. */
const JITTER_INTERVALS = 3_600 / INTERVAL_S;

/** The cursor of a response: above that of the request, so that no cache gives an old response for ever. */
export function cursorFor(nowUs: number, given: number | undefined): string {
  const interval = Math.floor((nowUs / 1_000_000 - FIRST_INTERVAL_S) / INTERVAL_S);
  if (given === undefined || given < interval) return `${interval}`;
  return `${given + 1 + (nowUs % JITTER_INTERVALS)}`;
}

/** True for types whose data is sent as text; other data is sent in base64. */
export function isTextType(type: string): boolean {
  return isJsonType(type) || mediaTypeOf(type).startsWith("text/");
}

function eventsOf(data: string, position: Position, streamCursor: string): string {
  const { isEnd, isUpToDate, nextOffset } = position;
  const control = {
    streamNextOffset: printOffset(nextOffset),
    ...(!isEnd && { streamCursor }),
    ...(isUpToDate && { upToDate: true }),
    ...(isEnd && { streamClosed: true }),
  };
  // Browsers send the last id when they reconnect.
  const id = `id: ${printOffset(nextOffset)}\n`;
  const end = `event: control\ndata:${JSON.stringify(control)}\n${id}\n`;
  return data === "" ? end : `event: data\n${linesOf(data)}${id}\n${end}`;
}

/** Splits a text so that it stays within its event, whatever it contains. Clients drop the first space of a line. */
function linesOf(text: string): string {
  return text
    .split(/\r\n|\r|\n/)
    .map((line) => `data:${line.startsWith(" ") ? " " : ""}${line}\n`)
    .join("");
}

// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
import type { Socket } from "node:net";
import type { Http2Limits } from "../limits.ts";
import { type FrameListener, FrameReader, HeaderFrames } from "./frame-reader.ts";
import { FrameWriter, PING_BYTES, type SentListener } from "./frame-writer.ts";
import * as h2 from "./frames.ts";
import { ConnectionError, readUint31, readUint32 } from "./frames.ts";
import { MessageSender, type StreamState } from "./message-sender.ts";

/** Changing the windows of so many streams counts as one frame without data. */
const WINDOWS_PER_FRAME = 8;

/** Lengths of the frames that have only one. */
const LENGTHS: ReadonlyMap<number, number> = new Map([
  [h2.PRIORITY, h2.PRIORITY_BYTES],
  [h2.RST_STREAM, 4],
  [h2.PING, PING_BYTES],
  [h2.WINDOW_UPDATE, 4],
]);

/**
 * One side of a connection of HTTP/2 (RFC 9113): what client and server do alike with the frames that arrive. The
 * subclasses decide about streams.
 */
export abstract class Endpoint<S extends StreamState> implements FrameListener, SentListener {
  readonly socket: Socket;
  /** Sends the messages of all streams. */
  readonly messages: MessageSender<S>;
  protected readonly incoming: FrameReader;
  protected readonly frames: FrameWriter;
  protected readonly streams = new StreamList<S>();
  /** "new": no SETTINGS have arrived; "left": begins no more calls; "ended": further input is dropped. */
  protected state: "new" | "open" | "left" | "ended" = "new";

  /** The header block that is arriving. */
  protected readonly header: HeaderFrames;
  /** Since when a frame or header is incomplete, as of the last check; below 0: one was completed since. */
  protected partialMs = -1;
  /** The stream whose DATA is arriving; undefined when it is dropped. */
  #data: S | undefined;
  #isDataLast = false;
  /** A stream may have kept a view of the last chunk that was handled. Headers and other frames are always copied. */
  protected isChunkKept = false;

  /** Bytes that all bodies may still send. */
  protected receiveWindow: number;
  /** The peer's initial window for each new stream. */
  protected streamSendWindow = h2.INITIAL_WINDOW_BYTES;
  /** Calls that the peer allows at once. */
  protected streamsMax = Number.POSITIVE_INFINITY;

  /** @param windowBytes the window of all bodies */
  constructor(
    socket: Socket,
    isClient: boolean,
    date: { readonly encoded: Uint8Array },
    windowBytes: number,
    { headerBlockBytesMax, continuationsMax }: Http2Limits,
  ) {
    this.socket = socket;
    this.incoming = new FrameReader(this, isClient);
    this.frames = new FrameWriter(socket, this, isClient);
    this.messages = new MessageSender(this.frames, date, this);
    this.header = new HeaderFrames(headerBlockBytesMax, continuationsMax);
    this.receiveWindow = windowBytes;
  }

  /** True for streams that were not begun, and for ids that no client may use. */
  protected abstract isIdle(id: number): boolean;
  /** A complete header or trailer. It must be decoded in any case, because it changes the table. */
  protected abstract onHeader(
    id: number,
    flags: number,
    bytes: Buffer,
    begin: number,
    end: number,
  ): void;
  /** DATA begins. @returns false when its body is dropped */
  protected abstract takesData(stream: S | undefined, id: number, length: number): boolean;
  /** The whole message of the peer has arrived. */
  protected abstract onWhole(stream: S): void;
  protected abstract onReset(stream: S, code: number): void;
  protected abstract onPingAck(data: Buffer): void;
  /** The peer has applied our SETTINGS. */
  protected onSettingsAck(): void {}
  protected onGoaway(_bytes: Buffer, _payload: number, _end: number): void {}
  /** Counts frames without data. @throws ConnectionError when there are too many */
  protected abstract countControl(count: number): void;
  /** Opens the window of the connection again. */
  protected abstract renewWindow(): void;
  /** The same for a stream, while its body is being read. */
  protected abstract renewStreamWindow(stream: S): void;
  protected abstract failStream(stream: S, code: number, why: string): void;
  /** Ends the connection for a fault of the peer, or of this program. */
  protected abstract fail(error: unknown): void;
  /** The last byte of a message was sent. */
  abstract onMessageSent(stream: S): void;

  /** Handles what has arrived with `read`, and sends all answers together. */
  protected handle(chunk: Buffer): void {
    this.frames.isHeld = true;
    this.isChunkKept = false;
    this.messages.beginTurn();
    try {
      this.read(chunk);
    } catch (error) {
      this.fail(error);
    }
    this.frames.isHeld = false;
    this.messages.sendReady();
    this.frames.flushHandled();
  }

  protected abstract read(chunk: Buffer): void;

  /** The socket has room again. */
  onSent(): void {
    this.messages.beginTurn();
    this.messages.sendReady();
    this.frames.flush();
  }

  onData(flags: number, id: number, length: number, bodyBytes: number): void {
    const isNew = this.state === "new";
    if (isNew || this.header.openId !== 0) this.header.checkOrder(isNew, h2.DATA, flags, id);
    const isLast = (flags & h2.FLAG_END_STREAM) !== 0;
    this.#isDataLast = isLast;
    this.#data = undefined;
    if (length === 0 && !isLast) this.countControl(1);
    this.receiveWindow -= length;
    if (this.receiveWindow < 0) {
      throw new ConnectionError(h2.FLOW_CONTROL_ERROR, "the flow-control window was exceeded");
    }
    const stream = this.streams.get(id);
    if (stream !== undefined) stream.receiveWindow -= length;
    if (!this.takesData(stream, id, length) || stream === undefined) return;
    if (stream.receiveWindow < 0) {
      this.failStream(stream, h2.FLOW_CONTROL_ERROR, "the flow-control window was exceeded");
      return;
    }
    if (stream.bodyBytesLeft >= 0) {
      stream.bodyBytesLeft -= bodyBytes;
      const isShort = isLast && stream.bodyBytesLeft > 0;
      if (isShort || stream.bodyBytesLeft < 0) {
        const why = `the body is ${isShort ? "shorter" : "longer"} than its content-length`;
        this.failStream(stream, h2.PROTOCOL_ERROR, why);
        return;
      }
    }
    this.#data = stream;
  }

  onBody(bytes: Uint8Array, isLast: boolean): void {
    const stream = this.#data;
    if (bytes.length > 0 && stream?.takeBody(bytes) === false) this.isChunkKept = true;
    if (!isLast) return;
    this.#data = undefined;
    this.renewWindow();
    if (stream === undefined || !stream.isOpen) return;
    if (this.#isDataLast) this.onWhole(stream);
    else this.renewStreamWindow(stream);
  }

  onFrame(
    type: number,
    flags: number,
    id: number,
    bytes: Buffer,
    payload: number,
    end: number,
  ): void {
    const { header } = this;
    const isNew = this.state === "new";
    if (isNew || header.openId !== 0) header.checkOrder(isNew, type, flags, id);
    if (header.openId === 0) this.partialMs = -1;
    if (type === h2.HEADERS && (flags & h2.HEADER_SHAPE) === h2.FLAG_END_HEADERS) {
      this.onHeader(id, flags, bytes, payload, end); // nothing but the header, as nearly all are
    } else if (type === h2.HEADERS) {
      const block = header.start(flags, id, bytes.subarray(payload, end));
      if (block !== undefined) this.onHeader(id, flags, block, 0, block.length);
    } else if (type === h2.CONTINUATION) {
      this.countControl(1);
      const block = header.goOn(flags, bytes.subarray(payload, end));
      if (block === undefined) return;
      this.partialMs = -1;
      this.onHeader(id, header.flags, block, 0, block.length);
    } else {
      checkShape(type, flags, id, end - payload);
      this.#onControl(type, flags, id, bytes, payload, end);
    }
  }

  #onControl(
    type: number,
    flags: number,
    id: number,
    bytes: Buffer,
    payload: number,
    end: number,
  ): void {
    switch (type) {
      case h2.WINDOW_UPDATE:
        this.countControl(1);
        this.#onWindowUpdate(id, readUint31(bytes, payload));
        break;
      case h2.SETTINGS:
        if (this.state !== "new") this.countControl(1);
        if ((flags & h2.FLAG_ACK) !== 0) this.onSettingsAck();
        else this.onSettings(bytes, payload, end);
        break;
      case h2.PING: {
        this.countControl(1);
        const data = bytes.subarray(payload, end);
        if ((flags & h2.FLAG_ACK) === 0) this.frames.ping(h2.FLAG_ACK, data);
        else this.onPingAck(data);
        break;
      }
      case h2.RST_STREAM: {
        const stream = this.#openStream(id);
        if (stream === undefined) this.countControl(1);
        else this.onReset(stream, readUint32(bytes, payload));
        break;
      }
      case h2.GOAWAY:
        this.countControl(1);
        this.onGoaway(bytes, payload, end);
        break;
      case h2.PUSH_PROMISE:
        throw new ConnectionError(h2.PROTOCOL_ERROR, "PUSH_PROMISE is not allowed");
      case h2.PRIORITY:
        if (id === 0 || readUint31(bytes, payload) === id) {
          throw new ConnectionError(h2.PROTOCOL_ERROR, "invalid PRIORITY frame");
        }
        this.countControl(1); // it is obsolete, and ignored
        break;
      default:
        this.countControl(1); // unknown types are ignored
        break;
    }
  }

  /** The stream of a frame; undefined when it has ended. @throws ConnectionError when it was never begun */
  #openStream(id: number): S | undefined {
    const stream = this.streams.get(id);
    if (stream === undefined) this.checkBegun(id);
    return stream;
  }

  protected checkBegun(id: number): void {
    if (this.isIdle(id))
      throw new ConnectionError(h2.PROTOCOL_ERROR, "a frame arrived on an idle stream");
  }

  #onWindowUpdate(id: number, added: number): void {
    if (id === 0) {
      if (added === 0)
        throw new ConnectionError(h2.PROTOCOL_ERROR, "WINDOW_UPDATE has an increment of 0");
      checkWindow(this.messages.openWindow(added));
      return;
    }
    const stream = this.#openStream(id);
    if (stream === undefined) return;
    if (added === 0) {
      this.failStream(stream, h2.PROTOCOL_ERROR, "WINDOW_UPDATE has an increment of 0");
    } else if (this.messages.openStreamWindow(stream, added) > h2.WINDOW_BYTES_MAX) {
      this.failStream(stream, h2.FLOW_CONTROL_ERROR, "the flow-control window is too large");
    }
  }

  protected onSettings(bytes: Buffer, payload: number, end: number): void {
    if (this.state === "new") this.state = "open";
    for (let at = payload; at < end; at += h2.SETTING_BYTES) {
      this.#onSetting((bytes[at]! << 8) | bytes[at + 1]!, readUint32(bytes, at + 2));
    }
    this.frames.settingsAck();
  }

  /** The size of the peer's header table does not matter: we use none. */
  #onSetting(name: number, value: number): void {
    if (name === h2.SETTING_ENABLE_PUSH && value > 1) {
      throw new ConnectionError(h2.PROTOCOL_ERROR, "ENABLE_PUSH is neither 0 nor 1");
    }
    if (name === h2.SETTING_MAX_CONCURRENT_STREAMS) this.streamsMax = value;
    if (name === h2.SETTING_MAX_FRAME_SIZE) this.messages.allowFrames(value);
    if (name !== h2.SETTING_INITIAL_WINDOW_SIZE) return;
    checkWindow(value);
    this.countControl(this.streams.size / WINDOWS_PER_FRAME);
    const added = value - this.streamSendWindow;
    this.streamSendWindow = value;
    for (const stream of this.streams.toArray()) {
      checkWindow(this.messages.openStreamWindow(stream, added));
    }
  }
}

/** @throws ConnectionError for a length, or a stream, that frames of this type cannot have */
function checkShape(type: number, flags: number, id: number, length: number): void {
  if (id !== 0 && (type === h2.SETTINGS || type === h2.PING || type === h2.GOAWAY)) {
    throw new ConnectionError(h2.PROTOCOL_ERROR, "a connection-level frame has a stream ID");
  }
  let isRight = length === (LENGTHS.get(type) ?? length);
  if (type === h2.GOAWAY) isRight = length >= h2.GOAWAY_BYTES;
  if (type === h2.SETTINGS) {
    isRight = (flags & h2.FLAG_ACK) === 0 ? length % h2.SETTING_BYTES === 0 : length === 0;
  }
  if (!isRight) throw new ConnectionError(h2.FRAME_SIZE_ERROR, "a frame has an invalid length");
}

function checkWindow(bytes: number): void {
  if (bytes <= h2.WINDOW_BYTES_MAX) return;
  throw new ConnectionError(h2.FLOW_CONTROL_ERROR, "the flow-control window is too large");
}

/**
 * The open streams of a connection, in the order of their ids. There are few, and they come and go with every call:
 * `IndexedSet` has the reason against a Map.
 */
export class StreamList<Stream extends { readonly id: number }> {
  readonly #streams: Stream[] = [];

  size = 0;

  /** @param stream with a higher id than all others */
  add(stream: Stream): void {
    this.#streams.push(stream);
    this.size += 1;
  }

  /** Mostly it is the last one. */
  get(id: number): Stream | undefined {
    const streams = this.#streams;
    let high = streams.length - 1;
    const last = streams[high];
    if (last === undefined || last.id <= id) return last?.id === id ? last : undefined;
    let low = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((streams[middle]?.id ?? 0) < id) low = middle + 1;
      else high = middle;
    }
    return streams[low]?.id === id ? streams[low] : undefined;
  }

  delete(stream: Stream): void {
    const streams = this.#streams;
    const place = streams.lastIndexOf(stream);
    if (place < 0) return;
    // In place: runtimes are slow at moving parts of an array.
    for (let at = place + 1; at < streams.length; at += 1) streams[at - 1] = streams[at] as Stream;
    streams.pop();
    this.size -= 1;
  }

  /** A copy, since streams may be closed meanwhile. */
  toArray(): Stream[] {
    return this.#streams.slice();
  }
}

import type { IncomingHttpHeaders } from "node:http";
import type { Socket } from "node:net";
import { KIB } from "../../../../src/base/units.ts";
import * as frames from "../../../../src/http/http2/frames.ts";
import { HeaderReader, toResponseFields } from "../../../../src/http/http2/header-reader.ts";
import { frame, initialWindow, windowUpdate } from "../../../http/http2/raw-frames.ts";
import {
  data,
  fields as encodeFields,
  headers,
  settingsAck,
} from "../../fuzz/support/http2-bytes.ts";

/** Receives one response. */
export interface ResponseReader {
  onHeaders(status: number, fields: IncomingHttpHeaders): void;
  onData(bytes: Buffer): void;
  /** The response has ended, or its stream or connection was closed. */
  onEnd(): void;
}

interface Stream {
  readonly reader: ResponseReader;
  readonly ends: boolean;
  rest: Uint8Array;
  /** The flow-control window, apart from the server's initial one. */
  window: number;
}

/**
 * Sends requests frame by frame, within the server's flow control. The client of Node.js takes several times the CPU
 * time, and aborts the process when a connection is reset while much is queued.
 */
export class Http2Client {
  readonly #socket: Socket;
  readonly #streams = new Map<number, Stream>();
  readonly #headers = new HeaderReader(64 * KIB, 256, toResponseFields);
  #input: Buffer = Buffer.alloc(0);
  #nextId = 1;
  #window = frames.INITIAL_WINDOW_BYTES;
  #initialWindow = frames.INITIAL_WINDOW_BYTES;

  /** @param reads false: the server gets no window, so the kernel's buffers hide no part of a response */
  constructor(socket: Socket, reads: boolean) {
    this.#socket = socket;
    const more = windowUpdate(0, frames.WINDOW_BYTES_MAX - frames.INITIAL_WINDOW_BYTES);
    const settings = initialWindow(reads ? frames.WINDOW_BYTES_MAX : 0);
    socket.write(Buffer.concat([frames.PREFACE, settings, more]));
    socket.on("data", (chunk: Buffer) => this.#onInput(chunk));
    socket.on("drain", () => this.#sendBodies());
    socket.on("close", () => {
      for (const id of this.#streams.keys()) this.#end(id);
    });
  }

  /** @param ends false: the request stays open after its body */
  request(
    fields: Readonly<Record<string, string>>,
    body: Uint8Array,
    ends: boolean,
    reader: ResponseReader,
  ): void {
    const id = this.#nextId;
    this.#nextId += 2;
    this.#streams.set(id, { reader, ends, rest: body, window: 0 });
    this.#socket.write(headers(id, encodeFields(fields), { endStream: ends && body.length === 0 }));
    this.#sendBodies();
  }

  /** Each stream sends one frame in its turn. */
  #sendBodies(): void {
    for (let hasSent = true; hasSent;) {
      hasSent = false;
      for (const [id, stream] of this.#streams) {
        if (this.#socket.writableNeedDrain || this.#socket.destroyed) return;
        const room = Math.min(this.#window, this.#initialWindow + stream.window);
        const length = Math.min(room, stream.rest.length, frames.FRAME_BYTES_MAX);
        if (length <= 0) continue;
        const isLast = stream.ends && length === stream.rest.length;
        this.#socket.write(data(id, stream.rest.subarray(0, length), isLast));
        stream.rest = stream.rest.subarray(length);
        stream.window -= length;
        this.#window -= length;
        hasSent = true;
      }
    }
  }

  #onInput(chunk: Buffer): void {
    let input = this.#input.length === 0 ? chunk : Buffer.concat([this.#input, chunk]);
    while (input.length >= frames.FRAME_HEAD_BYTES) {
      const end = frames.FRAME_HEAD_BYTES + input.readUIntBE(0, 3);
      if (input.length < end) break;
      const body = input.subarray(frames.FRAME_HEAD_BYTES, end);
      this.#onFrame(input.readUInt8(3), input.readUInt8(4), input.readUInt32BE(5), body);
      input = input.subarray(end);
    }
    this.#input = input;
    this.#sendBodies();
  }

  #onFrame(type: number, flags: number, id: number, body: Buffer): void {
    const stream = this.#streams.get(id);
    if (type === frames.HEADERS) {
      const fields = this.#headers.read(body, 0, body.length);
      if (fields !== undefined) stream?.reader.onHeaders(fields.status, fields.headers);
    } else if (type === frames.DATA) stream?.reader.onData(body);
    else if (type === frames.WINDOW_UPDATE && id === 0) this.#window += body.readUInt32BE();
    else if (type === frames.WINDOW_UPDATE && stream) stream.window += body.readUInt32BE();
    else if (type === frames.SETTINGS && flags !== frames.FLAG_ACK) this.#onSettings(body);
    else if (type === frames.PING) this.#socket.write(frame(type, frames.FLAG_ACK, 0, body));
    const isMessage = type === frames.HEADERS || type === frames.DATA;
    if (type === frames.RST_STREAM || (isMessage && flags & frames.FLAG_END_STREAM)) this.#end(id);
  }

  #onSettings(body: Buffer): void {
    for (let at = 0; at < body.length; at += frames.SETTING_BYTES) {
      if (body.readUInt16BE(at) !== frames.SETTING_INITIAL_WINDOW_SIZE) continue;
      this.#initialWindow = body.readUInt32BE(at + 2);
    }
    this.#socket.write(settingsAck());
  }

  #end(id: number): void {
    this.#streams.get(id)?.reader.onEnd();
    this.#streams.delete(id);
  }
}

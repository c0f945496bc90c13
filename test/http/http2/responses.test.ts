import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { Arrivals } from "../../../src/http/arrivals.ts";
import { Http2Connection, Http2Connections } from "../../../src/http/http2/connection.ts";
import { HTTP_LIMITS } from "../../../src/http/limits.ts";
import { FieldSection, type HttpStream } from "../../../src/http/stream.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";
import * as h2 from "../../system/fuzz/support/http2-bytes.ts";
import { initialWindow, request, reset, windowUpdate } from "./raw-frames.ts";

/** `FUZZ_RUNS=100000` is for a night. */
const RUNS = Number(process.env["FUZZ_RUNS"] ?? 100);
const STEPS_MAX = 300;
const HEADER = new FieldSection(200, { "x-a": "b" });
const TRAILER = new FieldSection(undefined, { "x-last": "1" });
const CANCEL = 8;
const ACK = 1;
const END_STREAM = 1;

type Callback = (error?: Error | null) => void;

/** A socket that takes what is written at once, or as long as it is full when it is told to. */
class StubSocket extends EventEmitter {
  readonly destroyed = false;
  writableEnded = false;
  isFull = false;
  readonly #onBytes: (bytes: Buffer) => void;
  #waiting: { readonly bytes: Buffer; readonly copy: Buffer; readonly callback: Callback }[] = [];

  constructor(onBytes: (bytes: Buffer) => void) {
    super();
    this.#onBytes = onBytes;
  }

  get writableLength(): number {
    return this.#waiting.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  write(data: Buffer | string, callback: Callback = () => {}): boolean {
    const bytes = Buffer.isBuffer(data) ? data : Buffer.from(data);
    if (this.isFull || this.#waiting.length > 0) {
      this.#waiting.push({ bytes, copy: Buffer.from(bytes), callback });
      return false;
    }
    this.#onBytes(Buffer.from(bytes));
    process.nextTick(callback);
    return true;
  }

  take(): void {
    this.isFull = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { bytes, copy } of waiting) {
      assert.ok(bytes.equals(copy), "nobody writes on what the socket has not taken");
      this.#onBytes(copy);
    }
    for (const { callback } of waiting) callback();
  }

  end(): void {
    this.writableEnded = true;
  }

  destroy(): void {}
}

/** A response as its client sees it. */
interface Seen {
  window: number;
  /** SETTINGS that it was begun after. */
  readonly settings: number;
  readonly body: Buffer[];
  isWhole: boolean;
  isReset: boolean;
}

/** A client that knows what it allows, and finds whoever sends more. */
class Client {
  readonly seen = new Map<number, Seen>();
  window = 65_535;
  initialWindow = 65_535;
  /** By how much each SETTINGS changes windows that are open, in their order. */
  readonly changes: number[] = [];
  #acks = 0;
  #unread = Buffer.alloc(0);

  read(bytes: Buffer): void {
    this.#unread = Buffer.concat([this.#unread, bytes]);
    while (this.#unread.length >= 9) {
      const end = 9 + this.#unread.readUIntBE(0, 3);
      if (this.#unread.length < end) return;
      this.#onFrame(this.#unread.subarray(0, end));
      this.#unread = this.#unread.subarray(end);
    }
  }

  #onFrame(frame: Buffer): void {
    const [, , , type, flags = 0] = frame;
    const id = frame.readUInt32BE(5);
    assert.notEqual(type, h2.FRAME.goaway, frame.toString("latin1", 17));
    if (type === h2.FRAME.settings && flags === ACK) this.#onAck();
    const seen = this.seen.get(id);
    if (seen === undefined) return;
    assert.ok(!seen.isWhole || type === h2.FRAME.reset, "nothing comes behind the end");
    if (type === h2.FRAME.reset) seen.isReset = true;
    if (type === h2.FRAME.data) {
      seen.window -= frame.length - 9;
      this.window -= frame.length - 9;
      const isAllowed = frame.length === 9 || (seen.window >= 0 && this.window >= 0);
      assert.ok(isAllowed || seen.isReset, `stream ${id}: no more than windows allow`);
      seen.body.push(frame.subarray(9));
    }
    const mayEnd = type === h2.FRAME.data || type === h2.FRAME.headers;
    if (mayEnd && (flags & END_STREAM) !== 0) seen.isWhole = true;
  }

  #onAck(): void {
    const change = this.changes[this.#acks] ?? 0;
    this.#acks += 1;
    for (const seen of this.seen.values()) {
      if (seen.settings < this.#acks) seen.window += change;
    }
  }
}

/** A response as its handler writes it. */
interface Written {
  readonly stream: HttpStream;
  readonly body: Buffer[];
  /** Pieces of which it is not known whether they are sent. */
  unsent: number;
  isWaiting: boolean;
  isEnded: boolean;
  isClosed: boolean;
}

const turn = () => new Promise((resolve) => setImmediate(resolve));

// Goal: whatever windows and the socket do, a response comes whole and in order, and no more is
// sent than the client allows. Method: random steps of handlers, client and socket.
for (const seed of seedsFromEnv(RUNS)) {
  test(`responses come whole, within all windows (seed ${seed})`, async () => {
    const random = makeRandom(seed);
    const clock = new SimClock();
    const client = new Client();
    const socket = new StubSocket((bytes) => client.read(bytes));
    const written = new Map<number, Written>();
    const onStream = (stream: HttpStream) => {
      const id = 2 * written.size + 1;
      const state: Written = {
        stream,
        body: [],
        unsent: 0,
        isWaiting: false,
        isEnded: false,
        isClosed: false,
      };
      written.set(id, state);
      stream.respond(HEADER);
      stream.whenDrained({
        onDrained: () => {
          assert.ok(state.isWaiting && !state.isClosed, "only who waits is told");
          assert.equal(stream.pendingBytes, 0);
          state.isWaiting = false;
        },
      });
      stream.whenClosed({
        onClosed: () => {
          assert.ok(!state.isClosed);
          state.isClosed = true;
        },
      });
    };
    const port = new Http2Connections({
      onStream,
      arrivals: new Arrivals(),
      limits: HTTP_LIMITS,
      clock,
      logger: SILENT_LOGGER,
    });
    const connection = new Http2Connection(socket as unknown as Socket, port);
    connection.take(Buffer.concat([h2.PREFACE, h2.settings()]));
    client.changes.push(0);

    const pick = (): [id: number, seen: Seen, state: Written] | undefined => {
      const id = 2 * integerFrom(random, 0, Math.max(0, written.size - 1)) + 1;
      const [seen, state] = [client.seen.get(id), written.get(id)];
      return seen === undefined || state === undefined ? undefined : [id, seen, state];
    };
    const open = () => {
      const settings = client.changes.length;
      const window = client.initialWindow;
      const id = 2 * written.size + 1;
      client.seen.set(id, { window, settings, body: [], isWhole: false, isReset: false });
      connection.take(request(id));
    };
    const write = (state: Written) => {
      if (state.isEnded || state.isWaiting || state.isClosed) return;
      const piece = Buffer.alloc(integerFrom(random, 0, random() < 0.3 ? 200_000 : 3000));
      for (let at = 0; at < piece.length; at += 97) piece[at] = integerFrom(random, 0, 255);
      state.body.push(Buffer.from(piece));
      if (random() < 0.2) {
        state.isEnded = true;
        state.stream.end(piece, random() < 0.5 ? TRAILER : undefined);
        return;
      }
      state.unsent += 1;
      const onSent = () => {
        state.unsent -= 1;
        piece.fill(0xee); // whoever still sends it is found
      };
      if (!state.stream.write(piece, onSent)) state.isWaiting = true;
    };
    const allow = (id: number, seen: Seen, bytes: number) => {
      seen.window += bytes;
      connection.take(windowUpdate(id, bytes));
    };
    const allowAll = (bytes: number) => {
      client.window += bytes;
      connection.take(windowUpdate(0, bytes));
    };
    const changeWindows = (bytes: number) => {
      client.changes.push(bytes - client.initialWindow);
      client.initialWindow = bytes;
      connection.take(initialWindow(bytes));
    };

    for (let step = integerFrom(random, 1, STEPS_MAX); step > 0; step -= 1) {
      const kind = integerFrom(random, 0, 13);
      const [id, seen, state] = pick() ?? [];
      if (kind === 0 || id === undefined || seen === undefined || state === undefined) open();
      else if (kind <= 5) write(state);
      else if (kind === 6) allow(id, seen, integerFrom(random, 1, 100_000));
      else if (kind === 7) allowAll(integerFrom(random, 1, 300_000));
      else if (kind === 8) changeWindows(integerFrom(random, 0, 200_000));
      else if (kind === 9) socket.isFull = true;
      else if (kind === 10) socket.take();
      else if (kind === 11) await turn();
      else if (random() < 0.2) {
        if (random() < 0.5) state.stream.reset();
        else connection.take(reset(id, CANCEL));
        seen.isReset = true;
      }
    }

    // Now everything may go, at once or little by little.
    const bytesMax = random() < 0.5 ? 2 ** 30 : 100_000;
    changeWindows(2 ** 29);
    if (bytesMax > 2 ** 20) allowAll(bytesMax);
    for (const state of written.values()) {
      if (!state.isEnded) state.stream.end(undefined, TRAILER);
      state.isEnded = true;
    }
    for (let left = true; left;) {
      socket.take();
      if (bytesMax < 2 ** 20) allowAll(bytesMax);
      await turn();
      left = [...client.seen.values()].some(({ isWhole, isReset }) => !isWhole && !isReset);
    }
    await turn();
    for (const [id, { body, isReset }] of client.seen) {
      const state = written.get(id);
      assert.ok(state?.isClosed, `stream ${id} is closed`);
      if (isReset) continue;
      assert.ok(Buffer.concat(body).equals(Buffer.concat(state.body)), `stream ${id} is whole`);
      assert.equal(state.unsent, 0);
    }
  });
}

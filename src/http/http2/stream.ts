import { KIB } from "../../base/units.ts";
import type {
  BodyReader,
  ClientEndListener,
  CloseListener,
  DrainListener,
  FieldSection,
  HttpConnection,
  HttpHeaders,
  HttpStream,
} from "../stream.ts";
import { ENHANCE_YOUR_CALM } from "./frames.ts";
import type { RequestHead } from "./header-reader.ts";
import { type MessageSender, StreamState } from "./message-sender.ts";

export interface StreamOwner {
  readonly socket: HttpConnection;
  readonly messages: MessageSender<Http2Stream>;
  resetStream(stream: Http2Stream, code: number): void;
  widen(stream: Http2Stream, bytes: number): void;
  /** `bytes` of the stream's body were queued for its reader; 0 or less: they have left the queue. */
  onQueued(stream: Http2Stream, bytes: number): void;
}

/** A request of HTTP/2 and its response. */
export class Http2Stream extends StreamState implements HttpStream {
  readonly isHttp2 = true;
  readonly method: string;
  readonly target: string;
  readonly headers: HttpHeaders;
  readonly headerBytes: number;
  readonly connection: HttpConnection;
  readonly #owner: StreamOwner;
  readonly #expectsContinue: boolean;

  /** The whole request has arrived. */
  isRequestWhole = false;
  /** Bytes that have arrived after the end of the response. */
  lateBytes = 0;

  #reader: BodyReader | undefined;
  /** The rest of the body is dropped. */
  #isDropped = false;
  #isPaused = false;
  #queue: BodyQueue | undefined;
  #queuedBytes = 0;
  #queueListener: ((queuedBytes: number) => void) | undefined;
  #isDeliveryDue = false;
  #closeListeners: CloseListener | CloseListener[] | undefined;
  #endListener: ClientEndListener | undefined;
  #drainListener: DrainListener | undefined;

  constructor(
    owner: StreamOwner,
    id: number,
    head: RequestHead,
    sendWindow: number,
    receiveWindow: number,
  ) {
    super(id, sendWindow, receiveWindow, head.bodyBytes);
    this.#owner = owner;
    this.method = head.method;
    this.target = head.target;
    this.headers = head.headers;
    this.headerBytes = head.headerBytes;
    this.connection = owner.socket;
    this.#expectsContinue = head.expectsContinue;
  }

  whenClosed(listener: CloseListener): void {
    const listeners = this.#closeListeners;
    if (!this.isOpen) listener.onClosed();
    else if (listeners === undefined) this.#closeListeners = listener;
    else if (Array.isArray(listeners)) listeners.push(listener);
    else this.#closeListeners = [listeners, listener];
  }

  whenClientEnds(listener: ClientEndListener): void {
    if (this.connection.readableEnded) listener.onClientEnded();
    else this.#endListener = listener;
  }

  onClientEnded(): void {
    this.#endListener?.onClientEnded();
  }

  // The body of the request.

  read(reader: BodyReader | undefined): void {
    if (this.#isDropped) return;
    this.#reader = reader;
    if (reader === undefined) {
      this.drop();
      return;
    }
    if (this.#expectsContinue && !this.isRequestWhole) this.#owner.messages.sendContinue(this);
    if (this.#queue !== undefined || this.isRequestWhole) this.#deliverSoon();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#deliverSoon();
  }

  watchQueue(listener: ((queuedBytes: number) => void) | undefined): void {
    this.#queueListener = listener;
    listener?.(this.#queuedBytes);
  }

  widen(bytes: number): void {
    this.#owner.widen(this, bytes);
  }

  #onQueued(bytes: number): void {
    this.#queuedBytes += bytes;
    this.#owner.onQueued(this, bytes);
    this.#queueListener?.(this.#queuedBytes);
  }

  /** The body is passed on as it arrives. */
  get isFlowing(): boolean {
    if (this.#isDropped) return true;
    return this.#reader !== undefined && !this.#isPaused && this.#queue === undefined;
  }

  takeBody(bytes: Uint8Array): boolean {
    if (this.#isDropped) return true;
    const reader = this.#reader;
    if (reader !== undefined && !this.#isPaused && this.#queue === undefined) {
      reader.onData(bytes);
      return reader.hasCopied === true;
    }
    this.#queue ??= new BodyQueue();
    this.#queue.add(bytes);
    this.#onQueued(bytes.length);
    return false;
  }

  /** The whole request has arrived. */
  endBody(): void {
    this.isRequestWhole = true;
    if (this.#reader === undefined || this.#isPaused || this.#queue !== undefined) return;
    const reader = this.#reader;
    this.#reader = undefined;
    this.#isDropped = true;
    reader.onEnd();
  }

  /** Drops the body, including what arrives later. */
  drop(): void {
    this.#isDropped = true;
    this.#reader = undefined;
    const queue = this.#queue;
    this.#queue = undefined;
    for (let next = queue?.take(); next !== undefined; next = queue?.take()) {
      this.#onQueued(-next.length);
    }
  }

  #deliverSoon(): void {
    if (this.#isDeliveryDue) return;
    this.#isDeliveryDue = true;
    process.nextTick(deliver, this);
  }

  /** Passes the waiting bytes to the reader. */
  deliver(): void {
    this.#isDeliveryDue = false;
    while (this.#reader !== undefined && !this.#isPaused && this.isOpen) {
      const bytes = this.#queue?.take();
      if (bytes === undefined) {
        this.#queue = undefined;
        this.#onQueued(0);
        if (this.isRequestWhole) this.endBody();
        return;
      }
      this.#onQueued(-bytes.length);
      this.#reader.onData(bytes);
    }
  }

  // The response.

  respond(header: FieldSection): void {
    this.#owner.messages.sendHeader(this, header, false);
  }

  respondOnly(header: FieldSection): void {
    this.#owner.messages.sendHeader(this, header, true);
  }

  write(bytes: Uint8Array, onSent?: () => void): boolean {
    return this.#owner.messages.sendData(this, bytes, onSent);
  }

  end(bytes?: Uint8Array, trailer?: FieldSection): void {
    this.#owner.messages.sendEnd(this, bytes, trailer);
  }

  respondWhole(header: FieldSection, body: Uint8Array, trailer: FieldSection): void {
    this.#owner.messages.sendWhole(this, header, body, trailer);
  }

  whenDrained(listener: DrainListener): void {
    this.#drainListener = listener;
  }

  reset(): void {
    this.#owner.resetStream(this, ENHANCE_YOUR_CALM);
  }

  tellDrained(): void {
    this.isDrainDue = false;
    this.#drainListener?.onDrained();
  }

  /** The stream is closed: nothing more is sent or received. */
  close(): void {
    this.isOpen = false;
    this.isEnded = true;
    if (!this.#isDropped) this.drop();
    this.header = undefined;
    this.waiting = undefined;
    const listeners = this.#closeListeners;
    this.#closeListeners = undefined;
    if (Array.isArray(listeners)) for (const listener of listeners) listener.onClosed();
    else listeners?.onClosed();
  }
}

function deliver(stream: Http2Stream): void {
  stream.deliver();
}

const GATHERED_BYTES_MIN = KIB;
const GATHERED_BYTES_MAX = 64 * KIB;
const NOTHING: Buffer = Buffer.alloc(0);

/** Pieces of a body that wait for their reader. Small ones are copied together: each would keep a whole chunk. */
class BodyQueue {
  #pieces: Uint8Array[] = [];
  #first = 0;
  /** Small pieces are copied here. */
  #gathered = NOTHING;
  #gatheredBytes = 0;

  add(piece: Uint8Array): void {
    const { length } = piece;
    if (length >= GATHERED_BYTES_MIN && length > piece.buffer.byteLength / 2) {
      this.#closeGathered();
      this.#pieces.push(piece);
      return;
    }
    if (this.#gatheredBytes + length > this.#gathered.length) {
      const next = Math.min(
        Math.max(2 * this.#gathered.length, GATHERED_BYTES_MIN),
        GATHERED_BYTES_MAX,
      );
      this.#closeGathered();
      this.#gathered = Buffer.allocUnsafeSlow(Math.max(next, length));
    }
    this.#gathered.set(piece, this.#gatheredBytes);
    this.#gatheredBytes += length;
  }

  /** The next bytes; undefined when there are none. */
  take(): Uint8Array | undefined {
    const piece = this.#pieces[this.#first];
    if (piece === undefined) {
      const rest = this.#gathered.subarray(0, this.#gatheredBytes);
      this.#gathered = NOTHING;
      this.#gatheredBytes = 0;
      return rest.length === 0 ? undefined : rest;
    }
    this.#first += 1;
    if (this.#first === this.#pieces.length) {
      this.#pieces = [];
      this.#first = 0;
    }
    return piece;
  }

  /** The next piece cannot be copied to the gathered ones. */
  #closeGathered(): void {
    if (this.#gatheredBytes > 0) {
      this.#pieces.push(this.#gathered.subarray(0, this.#gatheredBytes));
    }
    this.#gathered = NOTHING;
    this.#gatheredBytes = 0;
  }
}

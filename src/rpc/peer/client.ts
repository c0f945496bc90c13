import { findTrailerError } from "@connectrpc/connect/protocol-grpc";
import type { Abortable } from "../../base/abortable.ts";
import { ProglogError } from "../../base/errors.ts";
import type { HttpCall, HttpCalls } from "../../http/client.ts";
import type { ResponseEnding, ResponseReader } from "../../http/http2/client-connection.ts";
import { withSlack } from "../../service/limits.ts";
import { AttemptError } from "../../service/routing/errors.ts";
import { EnvelopeReader, encodedOf, piecesOf } from "../calls/envelope.ts";
import { ForwardedError } from "../calls/forwarded-error.ts";
import { toHeaders } from "../calls/protocol.ts";
import { describeConnectionFailure } from "./connection-failures.ts";

/* gRPC between servers: forwarded calls, calls between nodes, copies, and Raft's streams. */

const HTTP_OK = 200;
/** From this status on, the fault is the server's. */
const HTTP_FAULT = 500;

interface GrpcRequest {
  /** `host:port`, or a name of SRV records. */
  readonly address: string;
  /** Such as `proglog.v1.LogService/Produce`. */
  readonly method: string;
  /** Further fields of the header. */
  readonly fields?: Readonly<Record<string, string>>;
  /** The call gets a connection of its own: it has much data, or it is not known yet which server is at the address. */
  readonly isDedicated?: boolean;
  /** Of one message of the response. */
  readonly messageBytesMax: number;
  /** The call ends when it gives up. */
  readonly caller: Abortable;
}

export function callFields(method: string): Readonly<Record<string, string>> {
  return {
    ":method": "POST",
    ":path": `/${method}`,
    "content-type": "application/grpc+proto",
    te: "trailers",
  };
}

/** Begins a call. @throws AttemptError: nothing was sent */
export async function openGrpc(client: HttpCalls, options: GrpcRequest): Promise<GrpcStream> {
  const { address, caller, isDedicated } = options;
  const fields = { ...callFields(options.method), ...options.fields };
  try {
    const opening =
      isDedicated === true
        ? client.openDedicated(address, fields, caller)
        : client.open(address, fields, caller);
    return new GrpcStream(opening instanceof Promise ? await opening : opening, options);
  } catch (cause) {
    throw new AttemptError("Cannot connect to the server", false, { cause });
  }
}

/**
 * A call to another server: messages in both directions, as bytes. Received messages wait until they are taken; when
 * many wait, the other server is slowed down.
 */
export class GrpcStream implements ResponseReader {
  readonly #http: HttpCall;
  readonly #caller: Abortable;
  readonly #reader: EnvelopeReader;
  #leave = () => {};
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #isPaused = false;
  /** Of the response, including an incomplete message. */
  receivedBytes = 0;
  /** Nothing is sent any more. */
  isOver = false;
  /** Why it ended; undefined when it ended well, or has not. */
  #failure: unknown;
  #wake = () => {};

  constructor(
    http: HttpCall,
    { caller, messageBytesMax }: Pick<GrpcRequest, "caller" | "messageBytesMax">,
  ) {
    this.#http = http;
    this.#caller = caller;
    const compressed =
      "Cannot read the response: compressed responses are not supported between servers";
    const refuse = () => new ProglogError("PROTOCOL_UNKNOWN", compressed);
    this.#reader = new EnvelopeReader(0, withSlack(messageBytesMax), refuse);
    this.#reader.isTrusted = true;
    http.read(this);
    if (!this.isOver) this.#leave = caller.whenAborted(() => this.cancel());
  }

  /** Bytes of the response that may be under way, or wait to be taken. */
  get windowBytes(): number {
    return this.#http.windowBytes;
  }

  /** Sends messages. @returns false when {@link whenRoom} is to be awaited before the next ones */
  send(messages: readonly Uint8Array[]): boolean {
    let byteLength = 0;
    for (const message of messages) byteLength += message.length;
    let hasRoom = true;
    for (const piece of piecesOf(messages.map(encodedOf), byteLength)) hasRoom = this.write(piece);
    return hasRoom;
  }

  /** Sends messages that are in their envelopes already. @returns as {@link send} */
  write(bytes: Uint8Array, onSent?: () => void): boolean {
    return this.isOver || this.#http.write(bytes, onSent);
  }

  end(): void {
    this.#http.end();
  }

  /** After a `send` that returned false: resolves when everything was sent, or the call is over. */
  async whenRoom(): Promise<void> {
    if (this.isOver) return;
    await new Promise<void>((resolve) => this.#http.whenDrained(resolve));
  }

  /** A message that has arrived; undefined when there is none at the moment. */
  take(): Uint8Array | undefined {
    const message = this.#waiting.shift();
    if (message === undefined) return undefined;
    this.#waitingBytes -= message.length;
    if (this.#isPaused && this.#waitingBytes < this.#http.windowBytes / 2) {
      this.#isPaused = false;
      this.#http.resume();
    }
    return message;
  }

  /**
   * The next message; undefined when the response has ended well.
   * @throws AttemptError; ForwardedError; INTERNAL when the response cannot be read
   */
  async next(): Promise<Uint8Array | undefined> {
    for (;;) {
      const message = this.take();
      if (message !== undefined) return message;
      if (this.#failure !== undefined) throw this.#failure;
      if (this.isOver) return undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  cancel(): void {
    if (this.isOver) return;
    const { isSilent: isSilence } = this.#http;
    const cause = this.#caller.reason;
    this.#breakOff(new AttemptError("The call was canceled", true, { cause, isSilence }));
  }

  onData(bytes: Uint8Array): void {
    this.receivedBytes += bytes.length;
    const before = this.#waiting.length;
    const unreadable = this.#reader.read(bytes, this.#waiting);
    if (unreadable !== undefined) {
      // This is a defect, and another attempt would have the same result.
      const error = new ProglogError("INTERNAL", "Cannot read the response from another server", {
        metadata: { outcome: "unknown" },
        cause: unreadable,
      });
      this.#breakOff(error);
      return;
    }
    for (let at = before; at < this.#waiting.length; at += 1) {
      this.#waitingBytes += this.#waiting[at]?.length ?? 0;
    }
    if (this.#waitingBytes >= this.#http.windowBytes / 2 && !this.#isPaused) {
      this.#isPaused = true;
      this.#http.pause();
    }
    if (this.#waiting.length > before) this.#wake();
  }

  onEnd(ending: ResponseEnding): void {
    this.#end(failureOf(ending, this.#reader.restBytes === 0));
  }

  #breakOff(failure: unknown): void {
    this.#http.cancel();
    this.#waiting = [];
    this.#end(failure);
  }

  #end(failure: unknown): void {
    this.isOver = true;
    this.#failure = failure;
    this.#leave();
    this.#wake();
  }
}

/** The error that the end of a response means; undefined when the response is complete. */
function failureOf(ending: ResponseEnding, isWhole: boolean): unknown {
  const { cause, header, isRefused, trailer } = ending;
  const status = ending.isWhole ? (trailer ?? header)?.["grpc-status"] : undefined;
  if (status === "0") {
    return isWhole
      ? undefined
      : new AttemptError("The response was truncated in the middle of a message", true);
  }
  if (status !== undefined) {
    try {
      const error = findTrailerError(toHeaders(trailer ?? header ?? {}));
      return error
        ? new ForwardedError(error)
        : new AttemptError("The response has no status", true);
    } catch (cause) {
      return new AttemptError("Cannot read the status of the response", true, { cause });
    }
  }
  const httpStatus = Number(header?.[":status"] ?? HTTP_OK);
  if (httpStatus === HTTP_OK)
    return new AttemptError("The connection was lost", !isRefused, { cause });
  // Another program responds, such as a proxy. If it reports a fault, the server behind it may have got the call.
  const why = `Cannot communicate with the server: expected a gRPC response, got HTTP status ${httpStatus}`;
  return new AttemptError(why, httpStatus >= HTTP_FAULT, {
    cause: new ProglogError("PROTOCOL_UNKNOWN", why),
  });
}

/** The error of a call to `address`, as one of our table. @param thrown by the call */
export function toCallError(thrown: unknown, address: string): ProglogError {
  // A client of this server must not get the error of an internal call in its original encoding.
  if (thrown instanceof ForwardedError) {
    const { reason, message, metadata, cause } = thrown;
    return new ProglogError(reason, message, { metadata, cause });
  }
  if (thrown instanceof ProglogError) return thrown;
  const cause = thrown instanceof AttemptError ? thrown.cause : thrown;
  if (cause instanceof ProglogError) return cause;
  const why = describeConnectionFailure(cause, thrown instanceof AttemptError && thrown.isSent);
  return new ProglogError("SERVER_UNREACHABLE", `Cannot reach the server at ${address}: ${why}`, {
    metadata: { address },
    cause: thrown,
  });
}

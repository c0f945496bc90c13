/*
 * The typed calls inside PeerService's CallCuts, CallKafka, CallReplicas and CallTransactions. Each of these protocols is a
 * table of calls. The tag and the fields of a call never change: something new needs a new kind of call.
 */
import { ByteWriter, concat, MalformedBytesError } from "../../base/bytes.ts";
import { type Codec, type Decoded, decodeWith } from "../../base/codec.ts";
import { assert, ProglogError, withOutcome } from "../../base/errors.ts";
import { countAllocation } from "../../platform/allocations.ts";

interface CallFormat<Request, Response> {
  readonly tag: number;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
}

/** The calls of a protocol, by kind. */
export type CallTable = Readonly<Record<string, CallFormat<unknown, unknown>>>;
export type RequestIn<T extends CallTable, K extends keyof T> = Decoded<T[K]["request"]>;
export type ResponseIn<T extends CallTable, K extends keyof T> = Decoded<T[K]["response"]>;

type Handler<T extends CallTable> = <K extends keyof T>(
  kind: K,
  request: RequestIn<T, K>,
) => ResponseIn<T, K> | Promise<ResponseIn<T, K>>;

/** An encoded request. The tag is undefined if a peer has sent none. */
export interface TaggedRequest<Tag = number> {
  readonly tag: Tag;
  readonly body: Uint8Array;
}

type MessageRole = "request" | "response";

/** Both ends of a protocol. Its owner transports the bytes, and handles the requests. */
export class PeerProtocol<T extends CallTable> {
  readonly #calls: T;
  readonly #kindsByTag = new Map<number | undefined, keyof T>();

  constructor(calls: T) {
    this.#calls = calls;
    for (const [kind, { tag }] of Object.entries(calls)) {
      assert(!this.#kindsByTag.has(tag), "Two calls have the same tag, %s", tag);
      this.#kindsByTag.set(tag, kind);
    }
  }

  /**
   * @param send resolves with what the peer's {@link serve} has returned
   * @param capacity the expected size of a large request, in bytes
   * @throws the error of `send`; FIELD_INVALID if the response is malformed
   */
  call<K extends keyof T>(
    kind: K,
    request: RequestIn<T, K>,
    send: (request: TaggedRequest) => Promise<Uint8Array>,
    capacity?: number,
  ): Promise<ResponseIn<T, K>> {
    const format = this.#formatOf(kind);
    const sent = send({ tag: format.tag, body: encodeMessage(format.request, request, capacity) });
    return sent.then((bytes) => decodeMessage("response", format.response, bytes));
  }

  /** @throws the error of `handle`; FIELD_INVALID if the request is malformed or of an unknown kind */
  async serve(
    { tag, body }: TaggedRequest<number | undefined>,
    handle: Handler<T>,
  ): Promise<Uint8Array> {
    const kind = this.#kindsByTag.get(tag);
    if (kind === undefined) throw malformedMessage("request", "Its kind is unknown");
    const format = this.#formatOf(kind);
    const response = await handle(kind, decodeMessage("request", format.request, body));
    return encodeMessage(format.response, response);
  }

  #formatOf<K extends keyof T>(kind: K) {
    return this.#calls[kind] as CallFormat<RequestIn<T, K>, ResponseIn<T, K>>;
  }
}

/** Returns `[tag u8][body]`, the format of an RPC that carries a single request. */
export function joinTag({ tag, body }: TaggedRequest): Uint8Array {
  return concat([Uint8Array.of(tag), body]);
}

/** The inverse of {@link joinTag}. */
export function splitTag(bytes: Uint8Array): TaggedRequest<number | undefined> {
  return { tag: bytes[0], body: bytes.subarray(1) };
}

export function encodeMessage<V>(codec: Codec<V>, value: V, capacity?: number): Uint8Array {
  const writer = new ByteWriter(capacity);
  codec.write(writer, value);
  countAllocation(writer.size);
  return writer.bytes;
}

/** @throws FIELD_INVALID */
export function decodeMessage<V>(role: MessageRole, codec: Codec<V>, bytes: Uint8Array): V {
  try {
    return decodeWith(codec, bytes);
  } catch (error) {
    throw error instanceof MalformedBytesError ? malformedMessage(role, error.message) : error;
  }
}

/** A malformed response is not a refusal: the request may have taken effect. */
export function malformedMessage(role: MessageRole, why: string): ProglogError {
  const message = `Cannot read the ${role} of another server: ${why}`;
  const error = new ProglogError("FIELD_INVALID", message, { metadata: { field: role } });
  return role === "response" ? withOutcome(error, "unknown") : error;
}

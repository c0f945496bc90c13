import {
  fromJson,
  fromJsonString,
  type JsonReadOptions,
  type JsonWriteOptions,
  type Message,
  toBinary,
  toJsonString,
} from "@bufbuild/protobuf";
import { encodeText } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import { countAllocation } from "../../platform/allocations.ts";
import { unreadableError } from "../fields.ts";
import type { Route } from "../method.ts";
import { type CheckedJson, checkedJson } from "./json-check.ts";
import { toShownMessage } from "./json-records.ts";

/** Decoding or encoding a message in JSON leaves about this many copies of it as garbage. */
export const GARBAGE_COPIES = 6;

const codecs = new WeakMap<Route, JsonCodec>();

/** The codec of a method. It is created at the method's first call in JSON, since most methods never get one. */
export function jsonCodecOf(route: Route): JsonCodec {
  let codec = codecs.get(route);
  if (codec === undefined) {
    codec = new JsonCodec(route);
    codecs.set(route, codec);
  }
  return codec;
}

/**
 * Converts the messages of one method between JSON and the binary encoding, which is all that the method sees.
 *
 *     request    JSON -> check -> protobuf-es -> toRequest -> binary
 *     response   binary -> toResponse -> protobuf-es -> JSON
 *
 * The fast path takes these steps with {@link decode} and {@link encode}. Connect's library calls protobuf-es itself.
 */
export class JsonCodec {
  readonly options: Partial<JsonReadOptions & JsonWriteOptions>;
  readonly #route: Route;
  /** Weak, so that a large message does not stay in memory until the next one. */
  #lastShared: WeakRef<{ readonly binary: Uint8Array; readonly json: Uint8Array }> | undefined;

  constructor(route: Route) {
    this.#route = route;
    this.options = { ...route.jsonOptions, ignoreUnknownFields: false };
  }

  /** Checks a request. @throws FIELD_INVALID, FIELD_UNKNOWN, MESSAGE_INVALID */
  check(json: Uint8Array): CheckedJson {
    return checkedJson(this.#route.desc.input, json);
  }

  toRequest(message: Message): Uint8Array {
    return toBinary(this.#route.desc.input, message);
  }

  /** @throws STORE_CORRUPT for a record that cannot be shown */
  toResponse(binary: Uint8Array): Message {
    countAllocation(GARBAGE_COPIES * binary.length);
    return toShownMessage(this.#route.desc.output, binary);
  }

  /** Converts a request to binary. @throws as {@link check} */
  decode(json: Uint8Array): Uint8Array {
    const binary = this.toRequest(this.#toMessage(this.check(json)));
    countAllocation(GARBAGE_COPIES * binary.length);
    return binary;
  }

  #toMessage({ text, value, mayRepeatKeys }: CheckedJson): Message {
    const { input } = this.#route.desc;
    try {
      // Only the text shows a repeated key, but reading it again takes longer than everything else.
      if (mayRepeatKeys) return fromJsonString(input, text, this.options);
      return fromJson(input, value, this.options);
    } catch (thrown) {
      throw unreadableError(messageOf(thrown));
    }
  }

  /** Converts a response to JSON. @throws as {@link toResponse} */
  encode(binary: Uint8Array): Uint8Array {
    const { output } = this.#route.desc;
    return encodeText(toJsonString(output, this.toResponse(binary), this.options));
  }

  /**
   * As {@link encode}, for a message of a stream. An append wakes its tails together, so they ask for the same message
   * one after the other, and get the same bytes.
   */
  encodeShared(binary: Uint8Array): Uint8Array {
    const last = this.#lastShared?.deref();
    if (last !== undefined && Buffer.compare(last.binary, binary) === 0) return last.json;
    const json = this.encode(binary);
    this.#lastShared = new WeakRef({ binary, json });
    return json;
  }
}

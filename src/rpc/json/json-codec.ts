import {
  type DescMessage,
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
import { ListKeysRequestSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import { countAllocation } from "../../platform/allocations.ts";
import { unreadableError } from "../fields.ts";
import type { Route } from "../method.ts";
import {
  IGNORED_FIELDS_HEADER,
  IgnoredFields,
  type WrappedRequest,
  wrapperOf,
} from "./ignored-fields.ts";
import { type CheckedJson, checkedJson } from "./json-check.ts";
import { toShownMessage } from "./json-records.ts";

/** Decoding or encoding a message in JSON leaves about this many copies of it as garbage. */
export const GARBAGE_COPIES = 6;

/** A call whose response has not begun. */
interface OpenCall {
  readonly responseHeader: Headers;
}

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
 * The direct path takes these steps with {@link decode} and {@link encode}. Connect's library calls protobuf-es itself.
 */
export class JsonCodec {
  /** The type into which protobuf-es decodes the result of {@link check}. */
  readonly input: DescMessage;
  readonly options: Partial<JsonReadOptions & JsonWriteOptions>;
  readonly #route: Route;
  readonly #ignoresUnknown: boolean;
  /** Weak, so that a large message does not stay in memory until the next one. */
  #lastShared: WeakRef<{ readonly binary: Uint8Array; readonly json: Uint8Array }> | undefined;

  constructor(route: Route) {
    const { desc, isPeer, jsonOptions, method } = route;
    this.#route = route;
    // An unknown field could be a misspelt condition, or the misspelt prefix of the keys that a caller is about to delete.
    this.#ignoresUnknown = !method.isWrite && !isPeer && desc.input !== ListKeysRequestSchema;
    this.input = this.#ignoresUnknown ? wrapperOf(desc.input) : desc.input;
    this.options = { ...jsonOptions, ignoreUnknownFields: this.#ignoresUnknown };
  }

  /**
   * Checks a request. That of a method which only reads becomes a {@link WrappedRequest}.
   * @throws FIELD_INVALID, FIELD_UNKNOWN, MESSAGE_INVALID
   */
  check(json: Uint8Array): CheckedJson {
    const ignored = this.#ignoresUnknown ? new IgnoredFields() : undefined;
    const checked = checkedJson(this.#route.desc.input, json, ignored);
    if (ignored === undefined) return checked;
    const { header } = ignored;
    return {
      text: `{"request":${checked.text},"ignored":${JSON.stringify(header)}}`,
      value: { request: checked.value, ignored: header },
      mayRepeatKeys: checked.mayRepeatKeys,
    };
  }

  /** Encodes a message of the type {@link input}, and names its unknown fields in the header of the response. */
  toRequest(message: Message, call: OpenCall): Uint8Array {
    const { input } = this.#route.desc;
    if (!this.#ignoresUnknown) return toBinary(input, message);
    const { request, ignored } = message as WrappedRequest;
    if (ignored !== "") call.responseHeader.set(IGNORED_FIELDS_HEADER, ignored);
    return toBinary(input, request);
  }

  /** @throws STORE_CORRUPT for a record that cannot be shown */
  toResponse(binary: Uint8Array): Message {
    countAllocation(GARBAGE_COPIES * binary.length);
    return toShownMessage(this.#route.desc.output, binary);
  }

  /** Converts a request to binary. @throws as {@link check} */
  decode(json: Uint8Array, call: OpenCall): Uint8Array {
    const binary = this.toRequest(this.#toMessage(this.check(json)), call);
    countAllocation(GARBAGE_COPIES * binary.length);
    return binary;
  }

  #toMessage({ text, value, mayRepeatKeys }: CheckedJson): Message {
    try {
      // Only the text shows a repeated key, but reading it again takes longer than everything else.
      if (mayRepeatKeys) return fromJsonString(this.input, text, this.options);
      return fromJson(this.input, value, this.options);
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

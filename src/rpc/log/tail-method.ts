import { CONSUME_STREAM_RESPONSE_RECORDS_NUMBER } from "../../gen/fields.ts";
import {
  type ConsumeStreamRequest,
  ConsumeStreamRequestSchema,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { afterGrowth, outlastsGrowth } from "../../service/log/growth.ts";
import type { RecordSlice } from "../../service/log/slices.ts";
import type { SliceSource, TailRequest, TailResult } from "../../service/log/tail.ts";
import { TAIL_TOPIC } from "../../service/log/whole/tail.ts";
import { fieldError } from "../../service/request-errors.ts";
import type { Call } from "../calls/call.ts";
import { readRequest } from "../check-request.ts";
import { toHeartbeatMs } from "../fields.ts";
import { encodeTail } from "../forward/grpc-remote-log.ts";
import type { Encoded, MessageSource, ServerStreamingMethod } from "../method.ts";
import { recordsAt } from "../record-count.ts";
import {
  encodeConsumeResponse,
  type ResponseExtras,
  SharedResponses,
  sizesFor,
} from "./responses.ts";
import { type Filtered, toSelection } from "./selection.ts";

/** ConsumeStream, which also serves the subscriptions of Follow. */
export interface TailMethod extends ServerStreamingMethod<Filtered<TailRequest>, TailResult> {
  toRequest(
    message: ConsumeStreamRequest,
    call: Pick<Call, "isCopied" | "isJson" | "isOfLibrary" | "isHttp2" | "origin">,
  ): Filtered<TailRequest>;
}

export function consumeStream(): TailMethod {
  const shared = new SharedResponses();
  const toRequest: TailMethod["toRequest"] = (message, call) => {
    if (message.endOffset !== undefined && message.end.case !== undefined)
      throw fieldError("end_offset", "it cannot be combined with another end");
    if (message.partitions.length > 0 && !call.origin.isForwarded)
      throw fieldError("partitions", "only servers may set it; name the topic or one partition");
    const selection = toSelection(message, sizesFor(call));
    const isEncodedOnce = !call.isCopied && !selection.isFiltered;
    return {
      ...selection,
      // The key is a view of the request, which a tail must not keep in memory.
      key: new Uint8Array(selection.key),
      sharedMeasure: isEncodedOnce ? shared.measure : undefined,
      partitions: message.partitions.length === 0 ? undefined : message.partitions,
      endOffset: message.endOffset === undefined ? undefined : Number(message.endOffset),
      heartbeatMs: toHeartbeatMs(message.heartbeatInterval),
      // On HTTP/1.1, Bun and TLS copy the whole message for a client that is slow.
      isShared: isEncodedOnce && call.isHttp2,
      givesBack: true,
      keepsLast: call.isOfLibrary,
    };
  };
  return {
    kind: "server_streaming",
    operation: TAIL_TOPIC,
    toRequest,
    decode: (body, call) => toRequest(readRequest(ConsumeStreamRequestSchema, body), call),
    encode(
      { slices, topicId, partition, cleanOffset, splitOffset, isEncodedOnce },
      { heartbeatMs, isFiltered, isPrefix },
    ) {
      const first = {
        topicId,
        partition,
        heartbeatMs,
        isFiltered,
        isPrefix,
        cleanOffset,
        splitOffset,
      };
      return new TailMessages(slices, isEncodedOnce ? shared : undefined, first);
    },
    continuationOf(request) {
      if (!outlastsGrowth(request, true)) return undefined;
      return (thrown) => {
        const next = afterGrowth(request, thrown);
        return next && { request: next, message: () => encodeTail(next) };
      };
    },
    countRelayed: recordsAt(CONSUME_STREAM_RESPONSE_RECORDS_NUMBER),
  };
}

class TailMessages implements MessageSource {
  readonly #slices: SliceSource;
  readonly #shared: SharedResponses | undefined;
  #first: ResponseExtras | undefined;

  /**
   * @param shared encodes the messages, if other calls may get the same ones
   * @param first the values that only the first message has
   */
  constructor(slices: SliceSource, shared: SharedResponses | undefined, first: ResponseExtras) {
    this.#slices = slices;
    this.#shared = shared;
    this.#first = first;
  }

  next(): Encoded | undefined | Promise<Encoded | undefined> {
    const found = this.#slices.next();
    return found instanceof Promise ? found.then(this.#encode) : this.#encode(found);
  }

  pause(): void {
    this.#slices.pause?.();
  }

  close(): void {
    this.#slices.close();
  }

  readonly #encode = (slice: RecordSlice | undefined): Encoded | undefined => {
    if (slice === undefined) return undefined;
    const { cleanOffset } = slice;
    const extras = cleanOffset === undefined ? this.#first : { ...this.#first, cleanOffset };
    this.#first = undefined;
    return this.#shared?.encode(slice, extras) ?? encodeConsumeResponse(slice, extras ?? {});
  };
}

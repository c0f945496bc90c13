import {
  CONSUME_RESPONSE_RECORDS_NUMBER,
  CONSUME_STREAM_RESPONSE_RECORDS_NUMBER,
  PRODUCE_REQUEST_RECORDS_NUMBER,
  PRODUCE_STREAM_REQUEST_BATCHES_NUMBER,
} from "../../gen/fields.ts";
import { Log } from "../../gen/log/v1/log_pb.ts";
import type { ConsumeStreamRequest } from "../../gen/proglog/v1/log_service_pb.ts";
import {
  type ConsumeRequest,
  ConsumeRequestSchema,
  ConsumeStreamRequestSchema,
  LogService,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../gen/proglog/v1/record_pb.ts";
import { fieldText } from "../../http/stream.ts";
import type { RequestLimits } from "../../service/limits.ts";
import { CONSUME_BYTES_MAX } from "../../service/limits.ts";
import type { AppendRequest } from "../../service/log/append.ts";
import { APPEND, itemBytesOf, OPEN_PRODUCER } from "../../service/log/append.ts";
import type { AppendPipeline, AppendStreamRequest } from "../../service/log/append-stream.ts";
import { APPEND_STREAM, allowBatch, numbered } from "../../service/log/append-stream.ts";
import { idOfIdempotencyKey } from "../../service/log/idempotency-key.ts";
import type { Produced } from "../../service/log/produced.ts";
import type { ReadRequest, ReadResult } from "../../service/log/read.ts";
import { READ_VALUE } from "../../service/log/read.ts";
import type { Selection } from "../../service/log/selection.ts";
import type { RecordSlice, ResponseSizes } from "../../service/log/slices.ts";
import type { SliceSource, TailRequest, TailResult } from "../../service/log/tail.ts";
import { TAIL } from "../../service/log/tail.ts";
import { READ_TOPIC } from "../../service/log/whole/read.ts";
import { PRODUCE } from "../../service/log/whole-append.ts";
import { fieldError } from "../../service/request-errors.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { encodeRecords } from "../../topics/records/record.ts";
import type { Call } from "../calls/call.ts";
import { readRequest } from "../check-request.ts";
import { toConsistency, toHeartbeatMs, toMilliseconds } from "../fields.ts";
import { encodeAppend } from "../forward/grpc-remote-log.ts";
import { limitForJson, messages, withLeaderHint } from "../message-method.ts";
import { ANNOTATED_RECORD_BYTES, withIds } from "../messages/record-options.ts";
import type {
  BidiStreamingMethod,
  Encoded,
  MessageSource,
  Messages,
  Method,
  Screened,
  ServerStreamingMethod,
  UnaryMethod,
} from "../method.ts";
import { ONE, recordsAt } from "../record-count.ts";
import { DELETE_KEYS_METHOD } from "./delete-keys.ts";
import { GET_LATEST_METHOD } from "./get-latest.ts";
import { LIST_KEYS_METHOD } from "./list-keys.ts";
import { toPlaces } from "./places.ts";
import { ProduceScanner, toAppendRequest } from "./produce-request.ts";
import { encodeProduced } from "./produced-records.ts";
import type { ResponseExtras } from "./responses.ts";
import {
  encodeConsumeResponse,
  encodeProduceStreamResponse,
  SharedResponses,
  sizesFor,
} from "./responses.ts";

/** `proglog.v1.LogService`, by the local names of its methods. */
export function logService(limits: RequestLimits) {
  return {
    produce: produce(limits),
    produceStream: produceStream(limits),
    openProducer: messages(
      LogService.method.openProducer,
      OPEN_PRODUCER,
      ({ topic, producerId }) => ({ topic, producerId }),
      ({ epoch, maxInFlight, producerId = "" }) => ({
        epoch: BigInt(epoch),
        maxInFlight,
        producerId,
      }),
    ),
    consume: CONSUME,
    consumeStream: consumeStream(),
    getLatest: GET_LATEST_METHOD,
    listKeys: LIST_KEYS_METHOD,
    deleteKeys: DELETE_KEYS_METHOD,
  } satisfies Record<string, Method>;
}

function produce(
  limits: RequestLimits,
): UnaryMethod<AppendRequest & { readonly isRewritten?: true }, Produced> {
  const scanner = new ProduceScanner(limits);
  return {
    kind: "unary",
    operation: PRODUCE,
    releasesBody: true,
    decodedBytes: itemBytesOf,
    workBytes: ({ options }) => (options?.length ?? 0) * ANNOTATED_RECORD_BYTES,
    decode(body, call) {
      const request = toAppendRequest(scanner.scanRequest(body));
      const key = idOfIdempotencyKey(fieldText(call.headers, "idempotency-key"));
      const isRefused = request.invalid !== undefined || request.oversize !== undefined;
      if (key === undefined || isRefused) return request;
      return { ...request, options: withIds(request, key), sharedId: key, isRewritten: true };
    },
    toForward: (body, request) => (request.isRewritten ? encodeAppend(request) : body),
    encode: encodeProduced,
    addLeader: withLeaderHint,
  };
}

function produceStream(
  limits: RequestLimits,
): BidiStreamingMethod<AppendStreamRequest, AppendPipeline> {
  function* batchesIn(messages: Messages, scanner: ProduceScanner): Generator<AppendRequest> {
    for (const message of messages) {
      scanner.openStreamRequest(message);
      for (let found = scanner.nextBatch(); found !== undefined; found = scanner.nextBatch()) {
        yield toAppendRequest(found);
      }
    }
  }
  function firstBatchIn(messages: Messages): AppendRequest | undefined {
    return batchesIn(messages, new ProduceScanner(limits)).next().value;
  }
  /** Each batch holds the buffer of its message, and so does the scanner until it has found the last one. */
  function* claimedBatchesIn(messages: Messages, scanner: ProduceScanner, call: Call) {
    for (const received of messages) {
      const claimed = call.claim(received);
      scanner.openStreamRequest(claimed?.message ?? received);
      for (let found = scanner.nextBatch(); found !== undefined; found = scanner.nextBatch()) {
        claimed?.buffer.retain();
        yield toAppendRequest(found, claimed?.buffer);
      }
      claimed?.buffer.release();
    }
  }
  /** Runs only on the server that appends the batches, so the messages of a forwarded stream are never claimed. */
  async function* decode(input: AsyncIterable<Messages>, call: Call) {
    const scanner = new ProduceScanner(limits);
    for await (const messages of input) yield claimedBatchesIn(messages, scanner, call);
  }
  /** A message is a sequence of batches, so the part before a refused batch is a message too. */
  function screenFor(call: Call) {
    const scanner = new ProduceScanner(limits);
    let batchNumber = 0;
    return (messages: Messages): Screened => {
      for (const [at, message] of messages.entries()) {
        let end = 0;
        try {
          scanner.openStreamRequest(message);
          for (let found = scanner.nextBatch(); found !== undefined; found = scanner.nextBatch()) {
            allowBatch(toAppendRequest(found), call);
            batchNumber += 1;
            end = scanner.position;
          }
        } catch (thrown) {
          const allowed = [...messages.slice(0, at), message.subarray(0, end)];
          const refusal = { thrown: numbered(thrown, batchNumber) };
          // The leader would never answer a stream that begins without a batch.
          return { allowed: allowed.filter(({ length }) => length > 0), refusal };
        }
      }
      return { allowed: messages };
    };
  }
  return {
    kind: "bidi_streaming",
    screenFor,
    operation: APPEND_STREAM,
    topicIn: (messages) => firstBatchIn(messages)?.topic,
    decode: (input, topic, call, first) => ({
      topic,
      batches: decode(input, call),
      firstBatch: () => firstBatchIn(first),
    }),
    encode: (pipeline) => ({
      next: () => pipeline.next().then((due) => due && encodeProduceStreamResponse(due)),
      close: () => pipeline.close(),
    }),
    countRelayed: recordsAt(PRODUCE_STREAM_REQUEST_BATCHES_NUMBER, PRODUCE_REQUEST_RECORDS_NUMBER),
  };
}

/** A read, and whether its response has to confirm that the server has applied the selection. */
type Filtered<Request> = Request & { readonly isFiltered: boolean };

function toSelection(
  message: ConsumeRequest | ConsumeStreamRequest,
  sizes: ResponseSizes,
): Filtered<Selection> {
  const { key, direction } = message;
  if (message.keyIsPrefix && key.length === 0)
    throw fieldError("key", "a value is required when key_is_prefix is set");
  return {
    topic: message.topic,
    ...toPlaces(message),
    onePartition: message.onePartition,
    consistency: toConsistency(message.consistency),
    key,
    isPrefix: message.keyIsPrefix,
    isNewestFirst: direction === ReadDirection.NEWEST_FIRST,
    requiresUncompacted: message.requireUncompacted,
    sizes,
    isFiltered: key.length > 0 || direction !== ReadDirection.UNSPECIFIED,
  };
}

const CONSUME: UnaryMethod<Filtered<ReadRequest>, ReadResult> = {
  kind: "unary",
  operation: READ_TOPIC,
  decode(body, call) {
    const message = readRequest(ConsumeRequestSchema, body);
    const { maxRecords: recordsMax, maxBytes: bytesMax, wait } = message;
    const waitMs = wait === undefined ? 0 : toMilliseconds(wait, "wait");
    return Object.assign(toSelection(message, sizesFor(call)), { recordsMax, bytesMax, waitMs });
  },
  encode: ({ slice, topicId, partition, cleanOffset }, { isFiltered, isPrefix }) =>
    encodeConsumeResponse(slice, { topicId, partition, isFiltered, isPrefix, cleanOffset }),
  toForward: (body, { bytesMax }, call) => limitForJson(body, bytesMax, call),
  countRelayed: recordsAt(CONSUME_RESPONSE_RECORDS_NUMBER),
};

/** ConsumeStream, which also serves the subscriptions of Follow. */
export interface TailMethod extends ServerStreamingMethod<Filtered<TailRequest>, TailResult> {
  toRequest(
    message: ConsumeStreamRequest,
    call: Pick<Call, "isCopied" | "isJson" | "isOfLibrary" | "isHttp2">,
  ): Filtered<TailRequest>;
}

function consumeStream(): TailMethod {
  const shared = new SharedResponses();
  const sharedSizes = { measure: shared.measure, answerBytesMax: CONSUME_BYTES_MAX };
  const toRequest: TailMethod["toRequest"] = (message, call) => {
    const selection = toSelection(message, sizesFor(call));
    const isEncodedOnce = !call.isCopied && !selection.isFiltered;
    return {
      ...selection,
      // The key is a view of the request, which a tail must not keep in memory.
      key: new Uint8Array(selection.key),
      sizes: isEncodedOnce ? sharedSizes : selection.sizes,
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
    operation: TAIL,
    toRequest,
    decode: (body, call) => toRequest(readRequest(ConsumeStreamRequestSchema, body), call),
    encode(
      { slices, topicId, partition, cleanOffset },
      { heartbeatMs, isFiltered, isPrefix, sizes },
    ) {
      const first = { topicId, partition, heartbeatMs, isFiltered, isPrefix, cleanOffset };
      return new TailMessages(slices, sizes === sharedSizes ? shared : undefined, first);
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

/** `log.v1.Log`, the API of proglog-rs, over the values of the topic `default`. */
export function proglogRsService(): Readonly<Record<string, Method>> {
  const topic = DEFAULT_TOPIC_NAME;
  const consume = messages(
    Log.method.consume,
    READ_VALUE,
    ({ offset }) => ({ topic, offset }),
    (record, { offset }) => ({ record, offset }),
  );
  return {
    produce: messages(
      Log.method.produce,
      APPEND,
      ({ record }) => ({ topic, records: encodeRecords([{ value: record }]) }),
      ({ firstOffset }) => ({ offset: BigInt(firstOffset) }),
    ),
    consume: { ...consume, countRelayed: ONE },
  };
}

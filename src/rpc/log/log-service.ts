import {
  CONSUME_RESPONSE_RECORDS_NUMBER,
  PRODUCE_REQUEST_RECORDS_NUMBER,
  PRODUCE_STREAM_REQUEST_BATCHES_NUMBER,
} from "../../gen/fields.ts";
import { Log } from "../../gen/log/v1/log_pb.ts";
import { ConsumeRequestSchema, LogService } from "../../gen/proglog/v1/log_service_pb.ts";
import { fieldText } from "../../http/stream.ts";
import type { RequestLimits } from "../../service/limits.ts";
import type { AppendRequest } from "../../service/log/append.ts";
import { APPEND, itemBytesOf, OPEN_PRODUCER } from "../../service/log/append.ts";
import type { AppendPipeline, AppendStreamRequest } from "../../service/log/append-stream.ts";
import { APPEND_STREAM, allowBatch, numbered } from "../../service/log/append-stream.ts";
import { idOfIdempotencyKey } from "../../service/log/idempotency-key.ts";
import type { Produced } from "../../service/log/produced.ts";
import type { ReadRequest, ReadResult } from "../../service/log/read.ts";
import { READ_VALUE } from "../../service/log/read.ts";
import { POLL_TOPIC } from "../../service/log/whole/long-poll.ts";
import { PRODUCE } from "../../service/produce/produce.ts";
import { DEFAULT_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { encodeRecords } from "../../topics/records/record.ts";
import type { Call } from "../calls/call.ts";
import { readRequest } from "../check-request.ts";
import { toMilliseconds } from "../fields.ts";
import { encodeAppend } from "../forward/grpc-remote-log.ts";
import { limitForJson, messages, withLeaderHint } from "../message-method.ts";
import { ANNOTATED_RECORD_BYTES, withIds } from "../messages/record-options.ts";
import type { BidiStreamingMethod, Messages, Method, Screened, UnaryMethod } from "../method.ts";
import { ONE, recordsAt } from "../record-count.ts";
import { DELETE_KEYS_METHOD } from "./delete-keys.ts";
import { GET_LATEST_METHOD } from "./get-latest.ts";
import { LIST_KEYS_METHOD } from "./list-keys.ts";
import { ProduceScanner, toAppendRequest } from "./produce-request.ts";
import {
  encodeConsumeResponse,
  encodeProduceResponse,
  encodeProduceStreamResponse,
  sizesFor,
} from "./responses.ts";
import { type Filtered, toSelection } from "./selection.ts";
import { consumeStream } from "./tail-method.ts";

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
    encode: encodeProduceResponse,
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

const CONSUME: UnaryMethod<Filtered<ReadRequest>, ReadResult> = {
  kind: "unary",
  operation: POLL_TOPIC,
  decode(body, call) {
    const message = readRequest(ConsumeRequestSchema, body);
    const { maxRecords: recordsMax, maxBytes: bytesMax, wait } = message;
    const waitMs = wait === undefined ? 0 : toMilliseconds(wait, "wait");
    return Object.assign(toSelection(message, sizesFor(call)), { recordsMax, bytesMax, waitMs });
  },
  encode: ({ slice, topicId, partition, cleanOffset, splitOffset }, { isFiltered, isPrefix }) =>
    encodeConsumeResponse(slice, {
      topicId,
      partition,
      isFiltered,
      isPrefix,
      cleanOffset,
      splitOffset,
    }),
  toForward: (body, { bytesMax }, call) => limitForJson(body, bytesMax, call),
  countRelayed: recordsAt(CONSUME_RESPONSE_RECORDS_NUMBER),
};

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

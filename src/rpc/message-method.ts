import {
  create,
  type DescMessage,
  type DescMethodBiDiStreaming,
  type DescMethodServerStreaming,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { ByteWriter, concat } from "../base/bytes.ts";
import type { LeaderPlace, TopicNeed } from "../cluster/cluster-view.ts";
import { ProduceResponseSchema } from "../gen/proglog/v1/log_service_pb.ts";
import type { LeaderHintSchema, ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import { CLUSTER_TOPIC_NAME, DEFAULT_TOPIC_NAME } from "../topics/names.ts";
import { NO_TOPIC, type Resource, topicResource } from "./access/method-access.ts";
import type { Call } from "./calls/call.ts";
import { encodedOf } from "./calls/envelope.ts";
import { checkKnownFields, readRequest } from "./check-request.ts";
import { FORWARDED_JSON_BYTES_MAX } from "./limits.ts";
import { needOfRead } from "./log/topic-tail.ts";
import type {
  BidiStreamingMethod,
  Encoded,
  MessageSource,
  Messages,
  ServerStreamingMethod,
  Target,
  UnaryMethod,
} from "./method.ts";

/* Methods that get decoded messages, for those that are not called so often that the cost matters. */

/** @param rule what its requests are about, and which server serves them */
export function messages<Input extends DescMessage, Output extends DescMessage>(
  { input, output }: DescMethodUnary<Input, Output>,
  { isWrite, resourceOf, targetOf }: Rule<MessageShape<Input>>,
  serve: (
    request: MessageShape<Input>,
    call: Call,
    need: TopicNeed,
  ) => Promise<MessageInitShape<Output>>,
): UnaryMethod<MessageShape<Input>> {
  return {
    kind: "unary",
    isWrite,
    read(body) {
      const request = readRequest(input, body);
      if (isWrite) checkKnownFields(input, request);
      return request;
    },
    resourceOf,
    targetOf,
    serve: async (request, call, need) => encode(output, await serve(request, call, need)),
  };
}

/** A method with a stream of responses that every server serves, and that changes nothing. */
export function serverStream<Input extends DescMessage, Output extends DescMessage>(
  { input, output }: DescMethodServerStreaming<Input, Output>,
  serve: (
    request: MessageShape<Input>,
    call: Call,
  ) => AsyncGenerator<MessageInitShape<Output>, void>,
): ServerStreamingMethod<MessageShape<Input>> {
  return {
    kind: "server_streaming",
    isWrite: false,
    read: (body) => readRequest(input, body),
    resourceOf: () => NO_TOPIC,
    targetOf: () => undefined,
    serve: async (request, call) => generated(output, serve(request, call)),
  };
}

/** The same with a stream of requests. */
export function bidiStream<Input extends DescMessage, Output extends DescMessage>(
  { input, output }: DescMethodBiDiStreaming<Input, Output>,
  serve: (
    requests: AsyncIterable<MessageShape<Input>>,
    call: Call,
  ) => AsyncGenerator<MessageInitShape<Output>, void>,
): BidiStreamingMethod {
  async function* decoded(bodies: AsyncIterable<Messages>): AsyncGenerator<MessageShape<Input>> {
    for await (const some of bodies) for (const body of some) yield readRequest(input, body);
  }
  return {
    kind: "bidi_streaming",
    isWrite: false,
    serve: (bodies, call) => generated(output, serve(decoded(bodies), call)),
  };
}

function encode<Desc extends DescMessage>(desc: Desc, message: MessageInitShape<Desc>): Encoded {
  return encodedOf(toBinary(desc, create(desc, message)));
}

/** Field 8, `max_bytes`, of all requests that read records. */
const MAX_BYTES_TAG = 8 << 3;

/** A request for the leader, which does not know that its response becomes JSON: so `max_bytes` is lower. */
export function limitForJson(body: Uint8Array, maxBytes: number, { copiedAs }: Call): Uint8Array {
  if (copiedAs !== "json" || (maxBytes > 0 && maxBytes <= FORWARDED_JSON_BYTES_MAX)) return body;
  const limit = new ByteWriter(8).varint(MAX_BYTES_TAG).varint(FORWARDED_JSON_BYTES_MAX);
  return concat([body, limit.finish()]); // if a field is there twice, the last one counts
}

/** The messages of a generator, encoded. */
export function generated<Desc extends DescMessage>(
  desc: Desc,
  items: AsyncGenerator<MessageInitShape<Desc>, void>,
): MessageSource {
  return generatedBy(items, (item) => encode(desc, item));
}

/** The items of a generator as the messages of a response. */
export function generatedBy<T>(
  items: AsyncGenerator<T, void>,
  encodeItem: (item: T) => Encoded,
): MessageSource {
  return {
    async next() {
      const { done, value } = await items.next();
      return done === true || value === undefined ? undefined : encodeItem(value);
    },
    close() {
      items.return().catch(() => {}); // a generator that waits is woken by the end of the call
    },
  };
}

/** What the requests of a method are about, and which server serves them. `SingleRequestMethod` describes the fields. */
export interface Rule<Request> {
  readonly isWrite: boolean;
  readonly resourceOf: (request: Request) => Resource;
  readonly targetOf: (request: Request) => Target | undefined;
}

interface NamesTopic {
  readonly topic: string;
}

/** For requests that name a topic. */
function ofTopic(need: TopicNeed, isWrite: boolean): Rule<NamesTopic> {
  return { isWrite, resourceOf: topicResource, targetOf: ({ topic }) => ({ topic, need }) };
}

/** For requests that are about one and the same topic. */
function ofOne(topic: string, need: TopicNeed, isWrite: boolean): Rule<unknown> {
  return { isWrite, resourceOf: () => topicResource({ topic }), targetOf: () => ({ topic, need }) };
}

/** For requests that the leader of the catalogue serves. */
function ofCatalogue(isWrite: boolean): Rule<unknown> {
  return { ...ofOne(CLUSTER_TOPIC_NAME, "leader", isWrite), resourceOf: () => NO_TOPIC };
}

/** Changes of a topic. */
export const TO_LEADER = ofTopic("leader", true);
/** Reads that only the leader of a topic can serve. */
export const FROM_LEADER = ofTopic("leader", false);
/** Reads that every replica of a topic can serve. */
export const FROM_REPLICA = ofTopic("replica", false);
/** Changes of servers and of access. */
export const TO_CATALOGUE = ofCatalogue(true);
/** Changes of the catalogue that create or delete the named topic. */
export const TOPIC_TO_CATALOGUE: Rule<NamesTopic> = { ...TO_CATALOGUE, resourceOf: topicResource };
/** Reads of the catalogue that must be up to date. */
export const FROM_CATALOGUE = ofCatalogue(false);
export const PROGLOG_RS_WRITE = ofOne(DEFAULT_TOPIC_NAME, "leader", true);
export const PROGLOG_RS_READ = ofOne(DEFAULT_TOPIC_NAME, "replica", false);

export const OF_END: Rule<NamesTopic & { readonly consistency: ReadConsistency }> = {
  isWrite: false,
  resourceOf: topicResource,
  targetOf: ({ topic, consistency }) => ({ topic, need: needOfRead(consistency, "leader") }),
};

/** Reads that every server can serve. */
export const ANYWHERE: Rule<unknown> = {
  isWrite: false,
  resourceOf: () => NO_TOPIC,
  targetOf: () => undefined,
};

/** The same, but the leader of the named topic knows more. */
export const BEST_BY_LEADER: Rule<NamesTopic> = {
  ...ANYWHERE,
  targetOf: ({ topic }) => (topic === "" ? undefined : { topic, need: "leader", orHere: true }),
};

export function toLeaderHint(place: LeaderPlace): MessageInitShape<typeof LeaderHintSchema> {
  const { nodeId: serverId, address, term } = place;
  return { serverId, address, term: BigInt(term) };
}

/** A ProduceResponse of the leader, followed by the field that names the leader: fields may come in any order. */
export function withLeaderHint(response: Uint8Array, place: LeaderPlace): Encoded {
  const hint = create(ProduceResponseSchema, { leaderHint: toLeaderHint(place) });
  const bytes = toBinary(ProduceResponseSchema, hint);
  return { parts: [response, bytes], byteLength: response.length + bytes.length };
}

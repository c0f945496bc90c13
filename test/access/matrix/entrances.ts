import type { DescMethod } from "@bufbuild/protobuf";
import { encodeText } from "../../../src/base/bytes.ts";
import { FollowService } from "../../../src/gen/proglog/v1/follow_service_pb.ts";
import { KeyOrder, LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { TransactionService } from "../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { ACCESS_RULES } from "../../../src/service/access/rules.ts";
import { STREAM_VERBS } from "../../../src/streams/stream-server.ts";
import { SERVICES } from "../../support/all-services.ts";
import { ENCODINGS, GRPC } from "./encodings.ts";
import {
  type Fields,
  GROUP,
  HARMLESS_ERRORS,
  KEY,
  NAME_PREFIX,
  requestOf,
  type Scene,
  SECRET,
} from "./requests.ts";
import {
  type NarrowRule,
  narrowRuleOf,
  narrowRuleOfStreamVerb,
  type PartitionRule,
  partitionRuleOf,
  type Rule,
  ruleOf,
  ruleOfPage,
  ruleOfStreamVerb,
} from "./rules.ts";
import type { HttpRequest, HttpResponse, IsEnough } from "./sender.ts";

/** A method, a route of `/streams` or a page: one row of the matrix. */
export interface Entrance {
  readonly name: string;
  /** Its key in the server's table of rules. */
  readonly guardName: string;
  readonly rule: Rule;
  readonly narrow?: NarrowRule | undefined;
  /** Undefined: its requests name no topic. */
  readonly partitioned?: PartitionRule | undefined;
  /** The outcomes of an authorized request. */
  readonly allowed: RegExp;
  readonly isEnough?: IsEnough | undefined;
  /** Finds a refusal in a response that has succeeded as a whole. */
  readonly refusalIn?: ((response: HttpResponse) => string | undefined) | undefined;
  /** Creates the state for one valid request. @returns that request in each encoding, and the topic that it names */
  prepare(scene: Scene): Promise<{ readonly topic: string; readonly requests: readonly Encoded[] }>;
}

export type Encoded = readonly [encoding: string, request: HttpRequest];

export function hasSecret(body: Buffer): boolean {
  return body.includes(SECRET) || body.includes(Buffer.from(SECRET).toString("base64"));
}

const REFUSAL = /ACCESS_DENIED|CREDENTIALS_|PARTITION_REQUIRED|NOT_LEADER/;

const REFUSALS_WITHIN: Readonly<Record<string, Entrance["refusalIn"]>> = {
  // The subscription ends, and its stream continues. Invalid credentials must not even open the stream.
  Follow: ({ body }) =>
    /ACCESS_DENIED|CREDENTIALS_MISSING|PARTITION_REQUIRED|NOT_LEADER/.exec(
      body.toString("latin1"),
    )?.[0],
  // The list omits what the caller may not see.
  ListTopics: ({ body }) => (body.includes("guarded") ? undefined : "omitted"),
  TakeCut: omittedUnless(NAME_PREFIX),
  ReadCut: omittedUnless(GROUP),
};

/** For a response with encoded bytes, which JSON has in base64. */
function omittedUnless(text: string): Entrance["refusalIn"] {
  return ({ body }) => {
    const decoded = `${body}`.split('"').map((part) => Buffer.from(part, "base64"));
    return [body, ...decoded].some((bytes) => bytes.includes(text)) ? undefined : "omitted";
  };
}

function isEnoughOf({ methodKind, name, parent }: DescMethod): IsEnough | undefined {
  if (methodKind !== "server_streaming" || parent.typeName.includes(".internal.")) return undefined;
  if (name === "Watch") return hasMessage;
  const isRefused = (body: Buffer) =>
    name === "Follow" && hasMessage(body) && REFUSAL.test(body.toString("latin1"));
  return (body) => hasSecret(body) || isRefused(body);
}

/** The first envelope is a message, and not the end of the response. */
function hasMessage(body: Buffer): boolean {
  return body[0] === 0;
}

/** @param fields replace those of the usual request */
function ofMethod(method: DescMethod, fields: (scene: Scene) => Fields = () => ({})): Entrance {
  const name = `${method.parent.typeName}/${method.name}`;
  const rule = ruleOf(method);
  // Servers speak gRPC only, and their own tests cover what follows the guard.
  const isOfServers = name.startsWith("proglog.internal.");
  const usual = rule === "server" ? /^(?!SERVER_UNPROVEN|ACCESS_|CREDENTIALS_|INTERNAL)/ : /^ok$/;
  return {
    name,
    guardName: name,
    rule,
    narrow: narrowRuleOf(method),
    partitioned: partitionRuleOf(method),
    allowed: HARMLESS_ERRORS[method.name] ?? usual,
    isEnough: isEnoughOf(method),
    refusalIn: REFUSALS_WITHIN[method.name],
    async prepare(scene) {
      const { message, topic } = await requestOf(method, scene, fields(scene));
      const requests = (isOfServers ? [GRPC] : ENCODINGS).flatMap((encoding): Encoded[] => {
        const request = encoding.encode(method, message);
        return request === undefined ? [] : [[encoding.name, request]];
      });
      return { topic, requests };
    },
  };
}

/** A read of one key. */
function ofKeyedRead(method: DescMethod): Entrance {
  const key = encodeText(KEY);
  const fields = ({ topic }: Scene) => ({ key, subscriptions: [{ id: 1n, read: { topic, key } }] });
  const entrance = ofMethod(method, fields);
  const name = `${entrance.name} with a key`;
  return { ...entrance, name, narrow: ["read", "own"], partitioned: {} };
}

/** The fields of a record that delete its key, now or later. */
const DELETING_FIELDS = {
  "a tombstone": { deletion: true },
  "a ttl": { ttl: { seconds: 3_600n } },
};

function ofDeletion(method: DescMethod, [what, fields]: readonly [string, Fields]): Entrance {
  const entrance = ofMethod(method, (scene) => {
    const key = encodeText(scene.newKey());
    const batch = { topic: scene.topic, records: [{ key, ...fields }] };
    return { ...batch, batches: [batch], appends: [batch] };
  });
  const narrow = entrance.narrow && (["delete", "own"] as const);
  return { ...entrance, name: `${entrance.name} with ${what}`, rule: "delete", narrow };
}

/** The fields that select a prefix in each of {@link PREFIX_METHODS}. */
export function fieldsOfPrefix(method: DescMethod, topic: string, prefix: string): Fields {
  if (method === LogService.method.listKeys) return { topic, keyPrefix: encodeText(prefix) };
  const read = { topic, key: encodeText(prefix), keyIsPrefix: true };
  return { ...read, subscriptions: [{ id: 1n, read }] };
}

/** A read of the keys that begin with {@link NAME_PREFIX}, which is indexed. */
function ofPrefixRead(method: DescMethod, others: Fields = {}): Entrance {
  const entrance = ofMethod(method, ({ topic }) => ({
    ...fieldsOfPrefix(method, topic, NAME_PREFIX),
    ...others,
  }));
  return {
    ...entrance,
    name: `${entrance.name} with a prefix`,
    narrow: ["read", "own"],
    async prepare(scene) {
      await scene.ensurePrefix();
      return await entrance.prepare(scene);
    },
  };
}

/** A list of the keys that begin with {@link NAME_PREFIX}, in their order. */
function ofOrderedList(): Entrance {
  const method = LogService.method.listKeys;
  const entrance = ofPrefixRead(method, { order: KeyOrder.ASCENDING, startAfter: encodeText("!") });
  return { ...entrance, name: `${entrance.name} by key` };
}

function overBothVersions(request: Omit<HttpRequest, "isHttp1">): readonly Encoded[] {
  return [
    ["HTTP/1.1", { ...request, isHttp1: true }],
    ["HTTP/2", { ...request, isHttp1: false }],
  ];
}

/**
 * @param suffix what follows the topic in the path; `NEW` stands for a new stream
 * @param expiry a header that makes the stream expire, which needs `delete`
 */
function ofStream(verb: string, suffix: string, expiry?: Record<string, string>): Entrance {
  const rule = ruleOfStreamVerb(expiry ? "DELETE" : verb);
  const isSse = suffix.includes("sse");
  return {
    name: [verb, `/streams/TOPIC${suffix}`, ...Object.keys(expiry ?? {})].join(" "),
    guardName: `streams/${isSse ? "Follow" : rule === "consume" ? "Read" : "Write"}`,
    rule,
    narrow: narrowRuleOfStreamVerb(expiry ? "DELETE" : verb, suffix !== ""),
    partitioned: {},
    allowed: /^ok$/,
    isEnough: isSse ? hasSecret : undefined,
    async prepare(scene) {
      const { topic } = scene;
      const key = scene.newKey();
      if (verb === "DELETE") await scene.append(key);
      const path = `/streams/${topic}${suffix.replace("NEW", key)}`;
      const body = verb === "PUT" || verb === "POST" ? { body: encodeText("data") } : {};
      return { topic, requests: overBothVersions({ verb, path, headers: { ...expiry }, ...body }) };
    },
  };
}

function ofPage(path: string): Entrance {
  return {
    name: `GET ${path}`,
    guardName: path,
    rule: ruleOfPage(path),
    allowed: /^ok$/,
    prepare: async ({ topic }) => {
      return { topic, requests: overBothVersions({ verb: "GET", path, headers: {} }) };
    },
  };
}

const DELETING_METHODS = [
  LogService.method.produce,
  LogService.method.produceStream,
  TransactionService.method.commit,
];

const KEY_METHODS = [
  LogService.method.consume,
  LogService.method.consumeStream,
  FollowService.method.follow,
];

export const PREFIX_METHODS = [...KEY_METHODS, LogService.method.listKeys];

/** Every method of every generated service, every verb of `/streams`, and every page that the server can serve. */
export const ENTRANCES: readonly Entrance[] = [
  ...SERVICES.flatMap(({ methods }) => methods.map((method) => ofMethod(method))),
  ...DELETING_METHODS.flatMap((method) =>
    Object.entries(DELETING_FIELDS).map((one) => ofDeletion(method, one)),
  ),
  ...KEY_METHODS.map(ofKeyedRead),
  ...PREFIX_METHODS.map((method) => ofPrefixRead(method)),
  ofOrderedList(),
  ...STREAM_VERBS.map((verb) => ofStream(verb, /PUT|DELETE/.test(verb) ? "/NEW" : `/${KEY}`)),
  ofStream("PUT", "/NEW", { "stream-ttl": "3600" }),
  ofStream("PUT", "/NEW", { "stream-expires-at": "2999-01-01T00:00:00Z" }),
  ofStream("POST", ""),
  ofStream("GET", `/${KEY}?offset=-1&live=long-poll`),
  ofStream("GET", `/${KEY}?offset=-1&live=sse`),
  ...Object.keys(ACCESS_RULES)
    .filter((name) => name.startsWith("/"))
    .map(ofPage),
];

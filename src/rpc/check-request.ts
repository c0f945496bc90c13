import {
  create,
  type DescEnum,
  type DescField,
  type DescMessage,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import type { Duration } from "@bufbuild/protobuf/wkt";
import { GRANTS_PER_HOLDER_MAX } from "../access/access-state.ts";
import { isCallerName } from "../access/caller.ts";
import { isTopicPattern } from "../access/grants.ts";
import { PARTITION_COUNT_MAX } from "../base/partitions.ts";
import {
  GROUP_SETTINGS,
  type SettingDefinitions,
  TOPIC_SETTINGS,
} from "../base/setting-definitions.ts";
import { parseHostPort } from "../base/text.ts";
import { KIB } from "../base/units.ts";
import { SERVER_TEXTS } from "../metadata/members.ts";
import { NAME_BYTES_MAX } from "../service/kafka/groups/errors.ts";
import {
  REQUEST_LIMITS,
  SETTLED_OFFSETS_MAX,
  TRANSACTION_PARTITIONS_MAX,
  UNCHANGED_KEYS_MAX,
  VALUES_MAX,
} from "../service/limits.ts";
import { fieldError } from "../service/request-errors.ts";
import {
  checkKnownTopicName,
  checkTopicName,
  FENCING_SCOPE,
  GROUP_NAME,
  PARTITION_NAME_LENGTH,
  PRODUCER_ID,
  RECORD_ID_LENGTH_MAX,
  TOPIC_NAME_LENGTH,
  ZONE,
} from "../topics/definitions/names.ts";
import { SCHEDULE_LIMITS } from "../topics/schedules/limits.ts";
import { toMilliseconds, unknownFieldError } from "./fields.ts";
import { decodeRequest } from "./protobuf.ts";
import { hasTooManyFields, tooManyValues } from "./value-count.ts";

/*
 * The limits of all fields of requests, for every protocol and encoding. `test/rpc/request-limits.test.ts` compares
 * them with the comments in the proto files.
 */

/**
 * The range of a number, or of a length: characters of a text, bytes, items of a list, or the presence of a message,
 * with 1 where it must be set. Both ends are allowed.
 */
interface FieldLimit {
  readonly min: number;
  readonly max: number;
  /** The form of a text, and its description for errors. */
  readonly pattern?: { test(text: string): boolean };
  readonly form?: string;
  /** Checks a text whose error has a reason of its own. */
  readonly check?: (text: string) => void;
  /** Not checked here: the topic, the settings or the state of a stream decide. The range is for documentation. */
  readonly isCheckedLater?: true;
}

/** Limits by type, for fields that are not in {@link FIELD_LIMITS}: no field is without limits. */
export const TYPE_LIMITS = {
  /** Counts and sizes; signed, since some languages have no others. */
  int32: { min: 0, max: 2 ** 31 - 1 },
  /** Offsets, ids, epochs, sequences, tokens, times: exact in every language. */
  int64: { min: 0, max: Number.MAX_SAFE_INTEGER },
  text: { min: 0, max: 1_024 },
  bytes: { min: 0, max: 1_024 },
  list: { min: 0, max: 1_000 },
} as const satisfies Record<string, FieldLimit>;

const TOPIC = { ...PARTITION_NAME_LENGTH, check: checkKnownTopicName };
/**
 * All values of the type: an offset after the end of a topic has an error of its own or means the end, and bytes are
 * limited by the topic and the size of a request.
 */
const ANY = {
  min: Number.NEGATIVE_INFINITY,
  max: Number.POSITIVE_INFINITY,
  isCheckedLater: true,
} as const;
/** It can have a position for each partition, as a cursor does. */
const PAGE_TOKEN = { min: 0, max: 65_536 };

const IN_GROUP = { topic: TOPIC, group: GROUP_NAME };
const OF_SCHEDULE = { topic: TOPIC, name: { min: 1, max: SCHEDULE_LIMITS.nameLength } };
const IN_KAFKA_GROUP = { topic: TOPIC, group: { min: 1, max: NAME_BYTES_MAX } };
/** A member of a group is named as a producer is. */
const MEMBER = PRODUCER_ID;
const START = { offset: ANY, last_records: ANY, append_time_unix_us: ANY };
const CURSORS = { cursor: PAGE_TOKEN, end_cursor: PAGE_TOKEN, end_time_unix_us: ANY };
/** Checked as they are read: a call may have many. */
const SETTLED_OFFSETS = { min: 0, max: SETTLED_OFFSETS_MAX, isCheckedLater: true } as const;

const SERVER_ID = {
  min: 1,
  max: 64,
  pattern: SERVER_TEXTS.nodeId,
  form: "1 to 64 characters of [a-zA-Z0-9._-]",
};
const SERVER_ID_OR_NONE = { ...SERVER_ID, min: 0 };
const ADDRESS = {
  min: 1,
  max: 259,
  pattern: { test: (text: string) => (parseHostPort(text)?.port ?? 0) > 0 },
  form: "HOST:PORT",
};

const TOKEN_NAME = {
  min: 1,
  max: 128,
  pattern: /^[a-zA-Z0-9._@-]{1,128}$/,
  form: "1 to 128 characters of [a-zA-Z0-9._@-]",
};
const CALLER_NAME = {
  min: 1,
  max: 256,
  pattern: { test: isCallerName },
  form: "1 to 256 characters without control characters",
};
const RESTORE_SOURCE = { min: 1, max: 200 };
const GRANTS = { min: 1, max: GRANTS_PER_HOLDER_MAX };

/** The ranges of the numeric settings, which are checked with the other settings of the topic or group. */
function settingLimits(definitions: SettingDefinitions): Record<string, FieldLimit> {
  const limits: Record<string, FieldLimit> = {};
  for (const { field, kind, min, max } of Object.values(definitions)) {
    if (kind === "character") limits[field] = { min: 0, max: 1, isCheckedLater: true };
    else if (kind !== "switch" && kind !== "choice")
      limits[field] = { min, max, isCheckedLater: true };
  }
  return limits;
}

/** By message and field. */
export const FIELD_LIMITS: Readonly<Record<string, Readonly<Record<string, FieldLimit>>>> = {
  "proglog.v1.ProduceRequest": {
    topic: { ...PARTITION_NAME_LENGTH, isCheckedLater: true },
    records: { min: 1, max: REQUEST_LIMITS.batchRecordsMax, isCheckedLater: true },
    unchanged_keys: { min: 0, max: UNCHANGED_KEYS_MAX, isCheckedLater: true },
    fencing_scope: FENCING_SCOPE,
    record_options: { min: 0, max: REQUEST_LIMITS.batchRecordsMax, isCheckedLater: true },
  },
  "proglog.v1.ExpectedKey": { key: { ...TYPE_LIMITS.bytes, min: 1 } },
  "proglog.v1.RecordOptions": { id: { min: 0, max: RECORD_ID_LENGTH_MAX, isCheckedLater: true } },
  // Checked by records.ts, and by the topic.
  "proglog.v1.Record": { key: ANY, value: ANY, headers: ANY, client_time_unix_us: ANY },
  "proglog.v1.Header": { name: ANY, value: ANY },
  "proglog.v1.Producer": { id: { ...PRODUCER_ID, isCheckedLater: true } },
  "proglog.v1.ProduceStreamRequest": { batches: ANY },
  "proglog.v1.OpenProducerRequest": { topic: TOPIC, producer_id: PRODUCER_ID },
  "proglog.v1.ConsumeRequest": { topic: TOPIC, ...START, ...CURSORS },
  "proglog.v1.ConsumeStreamRequest": {
    topic: TOPIC,
    ...START,
    ...CURSORS,
    partitions: { min: 0, max: PARTITION_COUNT_MAX },
  },
  "proglog.v1.GetLatestRequest": { topic: TOPIC, read_offset: ANY },
  "proglog.v1.ListKeysRequest": {
    topic: TOPIC,
    page_token: PAGE_TOKEN,
    read_offset: ANY,
    before_offset: ANY,
  },
  "proglog.v1.DeleteKeysRequest": { topic: TOPIC, key: { min: 0, max: 16 * KIB } },

  "proglog.v1.Subscription": {
    read: { min: 1, max: 1 },
    token: { min: 0, max: 16 * KIB, pattern: /^[\x21-\x7e]*$/, form: "an access token or JWT" },
  },

  "proglog.v1.CreateTopicRequest": { topic: { ...TOPIC_NAME_LENGTH, check: checkTopicName } },
  "proglog.v1.TopicSettings": settingLimits(TOPIC_SETTINGS),
  "proglog.v1.GetTopicRequest": { topic: TOPIC },
  "proglog.v1.ListTopicsRequest": { page_token: PAGE_TOKEN },
  "proglog.v1.UpdateTopicRequest": { topic: TOPIC },
  "proglog.v1.AddPartitionsRequest": { topic: TOPIC },
  "proglog.v1.DeleteTopicRequest": { topic: TOPIC },
  "proglog.v1.TrimTopicRequest": { topic: TOPIC, before_offset: ANY, preview_before_offset: ANY },
  "proglog.v1.EraseDeletedKeysRequest": { topic: TOPIC },
  "proglog.v1.GetSchemaRequest": { topic: TOPIC },
  "proglog.v1.FindOffsetRequest": { topic: TOPIC, last_records: ANY, append_time_unix_us: ANY },

  "proglog.v1.CreateGroupRequest": { ...IN_GROUP, ...START },
  "proglog.v1.GroupSettings": settingLimits(GROUP_SETTINGS),
  "proglog.v1.GetGroupRequest": IN_GROUP,
  "proglog.v1.ListGroupsRequest": { topic: TOPIC, page_token: PAGE_TOKEN },
  "proglog.v1.ListKafkaGroupsRequest": { topic: TOPIC },
  "proglog.v1.GetKafkaGroupRequest": IN_KAFKA_GROUP,
  "proglog.v1.ResetKafkaOffsetsRequest": {
    ...IN_KAFKA_GROUP,
    ...START,
    partitions: { min: 0, max: PARTITION_COUNT_MAX },
  },
  "proglog.v1.DeleteKafkaOffsetsRequest": IN_KAFKA_GROUP,
  "proglog.v1.UpdateGroupRequest": IN_GROUP,
  "proglog.v1.DeleteGroupRequest": IN_GROUP,
  "proglog.v1.ReceiveRequest": { ...IN_GROUP, member: MEMBER },
  "proglog.v1.SettleRequest": { ...IN_GROUP, member: MEMBER },
  "proglog.v1.FindReadyPartitionsRequest": {
    ...IN_GROUP,
    member: { ...MEMBER, min: 0 },
    partitions: { min: 0, max: PARTITION_COUNT_MAX },
  },
  "proglog.v1.Settlement": { offsets: SETTLED_OFFSETS, reason: ANY },
  "proglog.v1.MoveGroupRequest": { ...IN_GROUP, ...START },
  "proglog.v1.ListAsideRequest": { ...IN_GROUP, page_token: PAGE_TOKEN },
  "proglog.v1.RetryAsideRequest": { ...IN_GROUP, offsets: SETTLED_OFFSETS },
  "proglog.v1.SkipAsideRequest": { ...IN_GROUP, offsets: { ...SETTLED_OFFSETS, min: 1 } },
  "proglog.v1.ListRetryingRequest": { ...IN_GROUP, page_token: PAGE_TOKEN },
  "proglog.v1.ListSchedulesRequest": { topic: TOPIC, page_token: PAGE_TOKEN },
  "proglog.v1.RegisterScheduleRequest": {
    ...OF_SCHEDULE,
    cron: { min: 0, max: SCHEDULE_LIMITS.cronLength },
    time_zone: { min: 0, max: SCHEDULE_LIMITS.timeZoneLength },
    next_times_unix_us: { min: 0, max: SCHEDULE_LIMITS.nextTimes },
  },
  "proglog.v1.DeleteScheduleRequest": OF_SCHEDULE,
  "proglog.v1.ListDelayedRequest": { topic: TOPIC, page_token: PAGE_TOKEN },
  "proglog.v1.CancelDelayedRequest": { topic: TOPIC, offsets: { ...SETTLED_OFFSETS, min: 1 } },
  "proglog.v1.GetJobRequest": IN_GROUP,
  "proglog.v1.CancelJobRequest": IN_GROUP,
  "proglog.v1.RescheduleJobRequest": { ...IN_GROUP, request_id: { min: 0, max: 64 } },
  "proglog.v1.ListQueuedRequest": { ...IN_GROUP, page_token: PAGE_TOKEN },
  "proglog.v1.ListRunningRequest": { ...IN_GROUP, page_token: PAGE_TOKEN },
  "proglog.v1.ListBlockingRequest": { ...IN_GROUP, page_token: PAGE_TOKEN },

  "proglog.v1.CommitRequest": {
    id: { min: 1, max: RECORD_ID_LENGTH_MAX },
    appends: { min: 0, max: TRANSACTION_PARTITIONS_MAX },
  },
  "proglog.v1.TransactionAppend": {
    topic: TOPIC,
    records: { min: 1, max: REQUEST_LIMITS.batchRecordsMax, isCheckedLater: true },
    record_options: { min: 0, max: REQUEST_LIMITS.batchRecordsMax, isCheckedLater: true },
  },
  "proglog.v1.KeyCondition": { topic: TOPIC, keys: { min: 1, max: UNCHANGED_KEYS_MAX } },
  "proglog.v1.KeyExpectation": { topic: TOPIC, keys: { min: 1, max: UNCHANGED_KEYS_MAX } },
  "proglog.v1.TransactionSettlement": { ...IN_GROUP, deliveries: { ...TYPE_LIMITS.list, min: 1 } },
  "proglog.v1.SettledDelivery": {
    offsets: { min: 1, max: SETTLED_OFFSETS_MAX },
    earlier_offsets: { min: 0, max: SETTLED_OFFSETS_MAX },
  },
  "proglog.v1.ListTransactionsRequest": { topic: TOPIC },
  "proglog.v1.AbortTransactionRequest": {
    topic: TOPIC,
    transaction: {
      min: 1,
      max: 33,
      pattern: /^\d{1,16}:\d{1,16}$/,
      form: "NUMBER:NUMBER, as in the list of transactions",
    },
  },
  "proglog.v1.DeleteTransactionalIdRequest": {
    transactional_id: { ...TYPE_LIMITS.text, min: 1 },
  },

  "proglog.v1.ListServersRequest": { page_token: PAGE_TOKEN },
  "proglog.v1.ListReplicasRequest": {
    page_token: PAGE_TOKEN,
    topic: { ...TOPIC, min: 0 },
    server_id: SERVER_ID_OR_NONE,
  },
  "proglog.v1.AddServerRequest": { address: ADDRESS },
  "proglog.v1.UpdateServerRequest": { server: { min: 1, max: 1 } },
  "proglog.v1.Server": { id: SERVER_ID, zone: ZONE },
  "proglog.v1.RemoveServerRequest": { server_id: SERVER_ID },
  "proglog.v1.TransferLeadershipRequest": { topic: TOPIC, server_id: SERVER_ID_OR_NONE },
  "proglog.v1.MoveReplicaRequest": {
    topic: TOPIC,
    source_server_id: SERVER_ID,
    target_server_id: SERVER_ID,
  },

  "proglog.v1.Grant": {
    actions: { min: 1, max: 10 },
    topic: {
      ...TOPIC_NAME_LENGTH,
      pattern: { test: isTopicPattern },
      form: 'a topic name, a prefix followed by "*", or "*"',
    },
    key: { min: 0, max: 256 },
    group: { min: 0, max: GROUP_NAME.max },
  },
  "proglog.v1.CreateTicketRequest": { topic: TOPIC, key: { min: 1, max: KIB } },
  "proglog.v1.CreateTokenRequest": { name: TOKEN_NAME, grants: GRANTS },
  "proglog.v1.ReplaceTokenRequest": { name: TOKEN_NAME },
  "proglog.v1.RevokeTokenRequest": { name: TOKEN_NAME },
  "proglog.v1.ListTokensRequest": { page_token: PAGE_TOKEN },
  "proglog.v1.GrantAccessRequest": { name: CALLER_NAME, grants: GRANTS },
  "proglog.v1.RevokeAccessRequest": { name: CALLER_NAME, grants: { ...GRANTS, min: 0 } },
  "proglog.v1.ListAccessRequest": { page_token: PAGE_TOKEN },

  "proglog.v1.RestoreAccessRequest": { state: ANY },

  "proglog.v1.CaptureTopicRequest": { topic: TOPIC },
  "proglog.v1.ReadBlockRequest": { topic: TOPIC },
  "proglog.v1.ReadCutRequest": { topic: TOPIC },
  "proglog.v1.GetRestoreRequest": { topic: TOPIC },
  "proglog.v1.BeginRestoreRequest": { topic: TOPIC, state: ANY, source: { min: 0, max: 64 } },
  "proglog.v1.RestoreBlockRequest": { topic: TOPIC, source: RESTORE_SOURCE, block: ANY },
  "proglog.v1.RestoreStateRequest": {
    topic: TOPIC,
    source: RESTORE_SOURCE,
    state_id: RESTORE_SOURCE,
    piece: ANY,
  },
  "proglog.v1.CheckRestoreRequest": { topic: TOPIC, source: RESTORE_SOURCE, ignored: ANY },
  "proglog.v1.EndRestoreRequest": { topic: TOPIC, source: RESTORE_SOURCE, state: ANY, sizes: ANY },

  "log.v1.ProduceRequest": { record: ANY },
  "log.v1.ConsumeRequest": { offset: ANY },

  "proglog.internal.v1.JoinRequest": {
    server_id: SERVER_ID,
    address: { ...ADDRESS, min: 0 },
    zone: ZONE,
    version: { min: 0, max: 64, pattern: SERVER_TEXTS.version },
    folder_nonce: { min: 0, max: 32 },
    process_nonce: ANY,
  },
  "proglog.internal.v1.AuthenticateRequest": {
    nonce: { min: 0, max: 32 },
    proof: { min: 0, max: 32 },
  },
  "proglog.internal.v1.Hello": { process_nonce: ANY },
  "proglog.internal.v1.ProposeRequest": { command: ANY },
  "proglog.internal.v1.CallKafkaRequest": { request: ANY },
  "proglog.internal.v1.CallTransactionsRequest": { request: ANY },
  "proglog.internal.v1.CallCutsRequest": { request: ANY },
  "proglog.internal.v1.CallReplicasRequest": { request: ANY },
  "proglog.internal.v1.FlushArchiveRequest": { topic_ids: { min: 0, max: PARTITION_COUNT_MAX } },
};

/** A message, or an object with the same names, and with numbers or bigints for integers. */
type Fields = Readonly<Record<string, unknown>>;

/** @param path names the value in errors */
type ValueCheck = (value: unknown, path: string) => void;

/** The checks of a message, made at its first request. Many messages have none. */
const plans = new WeakMap<DescMessage, readonly ((message: Fields, path: string) => void)[]>();

/**
 * Checks everything that depends only on the request, by {@link FIELD_LIMITS}. Requests of all protocols and
 * encodings are checked here.
 * @throws FIELD_INVALID with the field's path, TOPIC_NAME_INVALID
 */
export function checkRequest(desc: DescMessage, request: object, path = ""): void {
  let plan = plans.get(desc);
  if (plan === undefined) {
    plan = desc.fields.flatMap((field) => {
      const check = checkOf(field);
      const read = readerOf(field);
      if (check === undefined) return [];
      return (found: Fields, prefix: string) => {
        const value = read(found);
        if (value !== undefined) check(value, prefix === "" ? field.name : prefix + field.name);
      };
    });
    plans.set(desc, plan);
  }
  for (const check of plan) check(request as Fields, path);
}

/**
 * Decodes a request and checks it.
 * @param scan replaces the library's decoder
 * @throws MESSAGE_INVALID, and as {@link checkRequest}
 */
export function readRequest<D extends DescMessage>(
  desc: D,
  body: Uint8Array,
  scan?: (body: Uint8Array) => MessageShape<D>,
): MessageShape<D> {
  const valuesMax = valuesMaxOf(desc);
  if (hasTooManyFields(desc, body, valuesMax)) throw tooManyValues(valuesMax);
  const request = scan?.(body) ?? decodeRequest(desc, body);
  checkRequest(desc, request);
  return request;
}

/**
 * Refuses unknown fields in a request that changes something: one could be a condition. For binary requests;
 * `connect-handlers.ts` checks the others.
 * @throws FIELD_UNKNOWN
 */
export function checkKnownFields(desc: DescMessage, request: object, path = ""): void {
  const message = request as Fields & { readonly $unknown?: readonly { readonly no: number }[] };
  const unknown = message.$unknown?.[0];
  if (unknown !== undefined) throw unknownFieldError(`${path}${unknown.no}`);
  for (const field of desc.fields) {
    if (field.message === undefined || limitOf(field)?.isCheckedLater === true) continue;
    const value = readerOf(field)(message);
    if (value === undefined || field.fieldKind === "map") continue;
    for (const item of Array.isArray(value) ? value : [value]) {
      checkKnownFields(field.message, item, `${path}${field.name}.`);
    }
  }
}

/** Values that every request may have: unknown fields of newer clients, or a list that is too long. */
const SPARE_VALUES = 256;

const valueLimits = new WeakMap<DescMessage, number>();

/** The most fields and list items that a request may have: twice as many as the largest valid one, and some more. */
export function valuesMaxOf(desc: DescMessage): number {
  let valuesMax = valueLimits.get(desc);
  if (valuesMax === undefined) {
    valuesMax = Math.min(2 * mostValuesOf(desc) + SPARE_VALUES, VALUES_MAX);
    valueLimits.set(desc, valuesMax);
  }
  return valuesMax;
}

function mostValuesOf({ fields }: DescMessage): number {
  return fields.reduce((count, field) => {
    const items = field.fieldKind === "list" ? (limitOf(field) ?? TYPE_LIMITS.list).max : 1;
    return count + items * (1 + (field.message === undefined ? 0 : mostValuesOf(field.message)));
  }, 0);
}

/** The limit of a field; undefined when every value of its type is valid. */
export function limitOf(field: DescField): FieldLimit | undefined {
  const own = FIELD_LIMITS[field.parent.typeName]?.[field.name];
  if (own !== undefined) return own;
  return field.fieldKind === "list" ? TYPE_LIMITS.list : scalarLimitOf(field.scalar);
}

/** The limit of a value of that type in a list, or in a field that has no limit of its own. */
export function scalarLimitOf(type: ScalarType | undefined): FieldLimit | undefined {
  switch (type) {
    case ScalarType.STRING:
      return TYPE_LIMITS.text;
    case ScalarType.BYTES:
      return TYPE_LIMITS.bytes;
    case ScalarType.INT32:
      return TYPE_LIMITS.int32;
    case ScalarType.INT64:
    case ScalarType.UINT64:
    case ScalarType.FIXED64:
      return TYPE_LIMITS.int64;
    default:
      return undefined;
  }
}

/**
 * Returns a function that reads the value, which is undefined when it is not set. A missing message that must be set
 * counts as an empty one.
 */
function readerOf(field: DescField): (message: Fields) => unknown {
  const { localName, oneof } = field;
  if (field.fieldKind === "message" && limitOf(field)?.min === 1) {
    const empty = create(field.message);
    return (message) => message[localName] ?? empty;
  }
  if (oneof === undefined) return (message) => message[localName];
  return (message) => {
    const chosen = message[oneof.localName] as { case?: string; value?: unknown } | undefined;
    return chosen?.case === localName ? chosen.value : undefined;
  };
}

function checkOf(field: DescField): ValueCheck | undefined {
  const limit = limitOf(field);
  if (limit?.isCheckedLater === true || field.fieldKind === "map") return undefined;
  if (field.fieldKind !== "list") return valueCheckOf(field, limit);
  const check = valueCheckOf(field, scalarLimitOf(field.scalar));
  const { max } = limit ?? TYPE_LIMITS.list;
  return (value, path) => {
    const items = value as readonly unknown[];
    if (items.length > max) {
      throw fieldError(path, `expected at most ${max} items, got ${items.length}`);
    }
    for (let at = 0; at < items.length; at += 1) check?.(items[at], `${path}[${at}]`);
  };
}

/** The check of one value: of a field, or of an item of a list. */
function valueCheckOf(
  { enum: values, message: desc, scalar }: DescField,
  limit: FieldLimit | undefined,
): ValueCheck | undefined {
  if (values !== undefined) return (value, path) => checkEnum(values, value as number, path);
  if (desc?.typeName === "google.protobuf.Duration") {
    return (value, path) => {
      toMilliseconds(value as Duration, path);
    };
  }
  if (desc !== undefined) {
    return (value, path) => checkRequest(desc, value as Fields, `${path}.`);
  }
  if (limit === undefined) return undefined;
  if (scalar === ScalarType.STRING) {
    return (value, path) => checkText(value as string, limit, path);
  }
  if (scalar === ScalarType.BYTES) {
    return (value, path) => checkBytes(value as Uint8Array, limit, path);
  }
  return (value, path) => checkNumber(value as number | bigint, limit, path);
}

function checkNumber(value: number | bigint, { min, max }: FieldLimit, path: string): void {
  if (value >= min && value <= max) return;
  const rule =
    max === Number.MAX_SAFE_INTEGER && value > max ? "a value below 2^53" : `${min} or more`;
  throw fieldError(path, `expected ${rule}, got ${value}`);
}

/** Characters of a text that an error repeats. */
const SHOWN_MAX = 64;

function checkText(text: string, limit: FieldLimit, path: string): void {
  const { min, max, pattern, form, check } = limit;
  if (text === "" && min === 0) return;
  if (check !== undefined) {
    check(text);
    return;
  }
  if (text === "") throw fieldError(path, "a value is required");
  if (text.length <= max && pattern?.test(text) !== false) return;
  if (form !== undefined) {
    const shown = JSON.stringify(text.slice(0, SHOWN_MAX));
    throw fieldError(path, `expected ${form}, got ${shown}`);
  }
  throw fieldError(path, `expected ${min} to ${max} characters, got ${text.length}`);
}

function checkBytes({ length }: Uint8Array, { min, max }: FieldLimit, path: string): void {
  if (length >= min && length <= max) return;
  const rule = min === 0 ? `at most ${max}` : `${min} to ${max}`;
  throw fieldError(path, `expected ${rule} bytes, got ${length}`);
}

/** An unknown enum value could ask for something that this server cannot do. */
function checkEnum({ values }: DescEnum, value: number, path: string): void {
  if (values.some(({ number }) => number === value)) return;
  throw fieldError(path, `this server does not support the enum value ${value}`);
}

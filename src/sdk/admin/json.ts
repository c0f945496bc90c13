/**
 * Translates between the options and results of `proglog/admin` and the JSON encoding of the API's messages. That encoding
 * has 64-bit integers and durations as strings, and may omit fields that have their default value.
 */

import {
  checkKnown,
  invalid,
  toByteCount,
  toChoice,
  toCount,
  toFlag,
  toMs,
  toName,
} from "../input.ts";
import type {
  Access,
  Action,
  Caller,
  Grant,
  GroupInfo,
  GroupProgress,
  GroupSettings,
  KafkaGroupList,
  KeyErasure,
  Limits,
  LogStatus,
  NewToken,
  Reported,
  SplitProgress,
  TokenInfo,
  TopicDetails,
  TopicInfo,
  TopicSettings,
} from "./types.ts";

export type Json = Readonly<Record<string, unknown>>;

/** The zero value of every enum. */
const UNSPECIFIED = "unspecified";

interface Codec {
  encode(value: unknown, name: string): unknown;
  /** @returns undefined if the value means that the field is not set */
  decode(json: unknown): unknown;
}

const COUNT: Codec = { encode: toCount, decode: Number };
const SIZE: Codec = { encode: toByteCount, decode: Number };
const QUOTA: Codec = { encode: toCount, decode: (json) => Number(json) || undefined };
const CHARACTER: Codec = {
  encode: (value, name) => (value === "" ? value : toName(value, name)),
  decode: (json) => json || undefined,
};
const FLAG: Codec = { encode: toFlag, decode: Boolean };
/** The API has "auto" as an absent field. */
const FLAG_OR_AUTO: Codec = {
  ...FLAG,
  encode: (value, name) => (value === "auto" ? undefined : toFlag(value, name)),
};
const DURATION: Codec = { encode: encodeDuration, decode: decodeDuration };
const ORDER: Codec = {
  encode: (value, name) =>
    toEnum("GROUP_ORDER", toChoice(value, name, ["per-key", "total", "none"])),
  decode(json) {
    const order = fromEnum("GROUP_ORDER", json);
    return order === UNSPECIFIED ? undefined : order;
  },
};

const PARTITIONING: Codec = {
  encode: (value, name) => toEnum("PARTITIONING", toChoice(value, name, ["key", "client"])),
  decode: (json) => (fromEnum("PARTITIONING", json) === "client" ? "client" : "key"),
};

const KEY_INDEX: Codec = {
  encode: (value, name) => toEnum("KEY_INDEX_MODE", toChoice(value, name, ["auto", "on", "off"])),
  decode: (json) => fromEnum("KEY_INDEX_MODE", json),
};

/** Each option with its codec, and the name of its field if that differs. */
export type Fields<T> = { readonly [Name in keyof T]-?: readonly [Codec, field?: string] };
type AnyFields = Fields<Record<string, unknown>>;

export const TOPIC_FIELDS: Fields<TopicSettings> = {
  retentionAge: [DURATION],
  retentionBytes: [SIZE],
  replicationFactor: [COUNT],
  maxRecordBytes: [SIZE],
  maxSegmentBytes: [SIZE],
  maxSegmentRecords: [COUNT],
  conflictWindowRecords: [COUNT],
  compaction: [FLAG],
  compactionMinLag: [DURATION],
  compactionMaxLag: [DURATION],
  tombstoneRetention: [DURATION, "deletionRetention"],
  deduplicationWindow: [DURATION],
  stampWriter: [FLAG],
  compression: [FLAG],
  transactions: [FLAG],
  keyIndex: [KEY_INDEX],
  prefixDelimiter: [CHARACTER],
  eraseDeletedKeys: [FLAG_OR_AUTO],
  keyTtl: [DURATION],
  maxDelay: [DURATION],
  partitions: [COUNT],
  partitioning: [PARTITIONING],
};

export const GROUP_FIELDS: Fields<GroupSettings> = {
  order: [ORDER],
  lease: [DURATION],
  maxAttempts: [COUNT],
  retryDelay: [DURATION],
  maxOpenRecords: [COUNT],
  maxDeadLetters: [COUNT, "maxAsideRecords"],
  maxBlockedKeys: [COUNT, "maxKeysBehind"],
  continuePastDeadLetters: [FLAG, "continuePastAside"],
  holdsRetention: [FLAG],
  paused: [FLAG],
  maxExpiries: [COUNT],
  decodeGrace: [DURATION],
  deadLetterHold: [DURATION],
  maxConcurrency: [COUNT],
  maxRate: [COUNT],
  ratePeriod: [DURATION],
  skipTombstones: [FLAG],
};

export const LIMIT_FIELDS: Fields<Limits> = {
  callsPerSecond: [QUOTA],
  recordsPerSecond: [QUOTA],
  bytesPerSecond: [{ ...QUOTA, encode: toByteCount }],
  streams: [QUOTA],
};

const ACTIONS: readonly Action[] = [
  ...(["read", "append", "work", "delete"] as const),
  ...(["consume", "produce", "manage", "monitor", "admin"] as const),
];

const LIMITS: Json = {
  "open-records": "maxOpenRecords",
  "aside-records": "maxDeadLetters",
  "keys-behind": "maxBlockedKeys",
  concurrency: "maxConcurrency",
  rate: "maxRate",
};

/** @param others options that are not fields. A field that is null is left out. @throws {TypeError} */
export function encodeFields(fields: AnyFields, options: object, others = {}): Json {
  checkKnown(options, { ...fields, ...others });
  const json: Record<string, unknown> = {};
  for (const [name, [codec, field = name]] of Object.entries(fields)) {
    const value = (options as Json)[name];
    if (value !== undefined && value !== null) json[field] = codec.encode(value, name);
  }
  return json;
}

/** The fields of a request that changes settings. @returns undefined if nothing changes @throws {TypeError} */
export function encodeChanges(fields: AnyFields, changes: object): Json | undefined {
  const settings = encodeFields(fields, changes);
  const updateMask = Object.entries(fields)
    .filter(([name]) => (changes as Json)[name] !== undefined)
    .map(([name, [, field = name]]) => field)
    .join(",");
  return updateMask === "" ? undefined : { settings, updateMask };
}

export function decodeFields<T>(fields: Fields<T>, json: unknown = {}): Reported<T> {
  const entries = Object.entries(fields as AnyFields).flatMap(([name, [codec, field = name]]) => {
    const encoded = (json as Json)[field];
    const value = encoded === undefined ? undefined : codec.decode(encoded);
    return value === undefined ? [] : [[name, value]];
  });
  return Object.fromEntries(entries) as Reported<T>;
}

/** @returns undefined for undefined @throws {TypeError} */
export function encodeDuration(value: unknown, name: string): string | undefined {
  return value === undefined ? undefined : `${(Math.ceil(toMs(value, name)) / 1_000).toFixed(3)}s`;
}

function decodeDuration(json: unknown): number {
  return Math.round(Number.parseFloat(`${json}`) * 1_000);
}

/** @throws {TypeError}, also for a `key` or `group` that is undefined or empty, which would widen the grant */
export function encodeGrants(grants: readonly Grant[]): Json[] {
  if (!Array.isArray(grants) || grants.length === 0) {
    throw new TypeError("Cannot use the grants: expected an array of at least one grant");
  }
  return grants.map((grant: Grant) => {
    checkKnown(grant, { actions: 1, topic: 1, key: 1, group: 1 });
    const { actions, topic, key, group } = grant;
    if (!Array.isArray(actions)) throw invalid(actions, "actions", 'an array such as ["read"]');
    return {
      actions: actions.map((action) => toEnum("ACTION", toChoice(action, "an action", ACTIONS))),
      topic: toName(topic, "the topic of a grant"),
      ...("key" in grant && { key: toName(key, "the key of a grant") }),
      ...("group" in grant && { group: toName(group, "the group of a grant") }),
    };
  });
}

export function decodeTopic(json: unknown): TopicInfo {
  const { name, id, createTime, settings, effectiveSettings } = json as Json;
  return {
    name: `${name}`,
    id: Number(id),
    createTime: timeOf(createTime),
    settings: { eraseDeletedKeys: "auto", ...decodeFields(TOPIC_FIELDS, effectiveSettings) },
    ownSettings: decodeFields(TOPIC_FIELDS, settings),
  };
}

export function decodeTopicDetails({ topic, status, partitions = [] }: Json): TopicDetails {
  if (status !== undefined) return { ...decodeTopic(topic), ...decodeStatus(status) };
  const all = (partitions as Json[]).map(({ partition, status, error, settingsDiffer }) => ({
    partition: countOf(partition),
    status: status === undefined ? undefined : decodeStatus(status),
    error: status === undefined ? `${error}` : undefined,
    settingsDiffer: settingsDiffer === true,
  }));
  const known = all.flatMap((one) => one.status ?? []);
  const isComplete = known.length === all.length;
  const timesMs = known.flatMap(({ lastAppendTime }) => lastAppendTime?.getTime() ?? []);
  const windows = known.flatMap((one) => one.shortenedDeduplicationWindow ?? []);
  return {
    ...decodeTopic(topic),
    firstOffset: undefined,
    nextOffset: undefined,
    diskBytes: isComplete ? known.reduce((sum, one) => sum + one.diskBytes, 0) : undefined,
    lastAppendTime: isComplete && timesMs.length > 0 ? new Date(Math.max(...timesMs)) : undefined,
    shortenedDeduplicationWindow: windows.length > 0 ? Math.min(...windows) : undefined,
    partitions: all,
  };
}

function decodeStatus(status: unknown): LogStatus {
  const { firstOffset, nextOffset, diskBytes, lastAppendTimeUnixUs, deduplication, keyErasure } =
    status as Json;
  const { split } = status as Json;
  const { shortenedWindow } = (deduplication ?? {}) as Json;
  return {
    firstOffset: countOf(firstOffset),
    nextOffset: countOf(nextOffset),
    diskBytes: countOf(diskBytes),
    lastAppendTime: timeOfUs(lastAppendTimeUnixUs),
    shortenedDeduplicationWindow:
      shortenedWindow === undefined ? undefined : decodeDuration(shortenedWindow),
    ...(keyErasure !== undefined && { keyErasure: decodeErasure(keyErasure as Json) }),
    ...(split !== undefined && { split: decodeSplit(split as Json) }),
  };
}

function decodeSplit({ pruning, awaitedOutcomes, replicas = [] }: Json): SplitProgress {
  const sizes = (replicas as Json[]).map(({ pendingBytes }) => pendingBytes);
  return {
    isPruning: pruning === true,
    awaitedOutcomes: countOf(awaitedOutcomes),
    pendingBytes: sizes.includes(undefined)
      ? undefined
      : sizes.reduce<number>((sum, size) => sum + countOf(size), 0),
  };
}

function decodeErasure(json: Json): KeyErasure {
  const { erasedOffset, waitingTombstones, waitingFor, dueTimeUnixUs, rewritingServers } = json;
  const jobs = ((json["unfinishedJobs"] ?? []) as Json[]).map(({ group, jobId = "" }) => ({
    group: group as string,
    jobId: jobId as string,
  }));
  return {
    erasedOffset: countOf(erasedOffset),
    waitingTombstones: waitingTombstones === undefined ? undefined : countOf(waitingTombstones),
    waitingFor: fromEnum("KEY_ERASURE_WAIT", waitingFor ?? UNSPECIFIED),
    dueTime: timeOfUs(dueTimeUnixUs),
    rewritingServers: (rewritingServers ?? []) as string[],
    ...(jobs.length > 0 && { unfinishedJobs: jobs }),
  };
}

export function decodeKafkaGroups(json: Json): KafkaGroupList {
  const { groups = [], omittedGroups, unknownPartitions = [] } = json;
  return {
    groups: (groups as Json[]).map((group) => ({
      name: `${group["name"] ?? ""}`,
      lag: countOf(group["lagRecords"]),
      isIncomplete: group["incomplete"] === true,
      committedPartitions: countOf(group["committedPartitions"]),
      commitTime: timeOfUs(group["commitTimeUnixUs"]),
    })),
    omittedGroups: countOf(omittedGroups),
    unknownPartitions: unknownPartitions as number[],
  };
}

export function decodeGroup(json: unknown): GroupInfo {
  const {
    topic,
    name,
    createTime,
    settings,
    effectiveSettings,
    status = {},
    ...rest
  } = json as Json;
  const partitions = (rest["partitions"] as Json[] | undefined)?.map((one) => ({
    partition: countOf(one["partition"]),
    progress: one["status"] === undefined ? undefined : decodeProgress(one["status"]),
    error: one["error"] === undefined ? undefined : `${one["error"]}`,
    isMissing: one["missing"] === true,
    hasOtherSettings: one["settingsDiffer"] === true,
  }));
  return {
    topic: `${topic}`,
    name: `${name}`,
    createTime: timeOf(createTime),
    settings: decodeFields(GROUP_FIELDS, effectiveSettings),
    ownSettings: decodeFields(GROUP_FIELDS, settings),
    ...decodeProgress(status),
    isIncomplete: rest["incomplete"] === true,
    ...(partitions?.[0] && { partitions, position: undefined, oldestOpenOffset: undefined }),
  };
}

function decodeProgress(status: unknown): GroupProgress {
  const field = (key: string) => (status as Json)[key];
  const count = (key: string) => countOf(field(key));
  const optional = (key: string) => (field(key) === undefined ? undefined : count(key));
  const limit = fromEnum("REACHED_LIMIT", field("reachedLimit") ?? UNSPECIFIED);
  return {
    lag: count("lagRecords"),
    position: count("position"),
    oldestOpenOffset: count("oldestOpenOffset"),
    oldestOpenTime: timeOfUs(field("oldestOpenTimeUnixUs")),
    inFlightRecords: count("inFlightRecords"),
    waitingRecords: count("waitingRecords"),
    delayedRecords: optional("delayedRecords"),
    blockedRecords: optional("blockedRecords"),
    blockedKeys: count("keysBehind"),
    deadLetters: count("asideRecords"),
    overtakenRecords: count("overtakenRecords"),
    activeMembers: count("activeMembers"),
    ...(field("dividing") === true && { isDividing: true }),
    isSeeking: field("moving") === true,
    isFailed: field("failed") === true,
    reachedLimit: limit === UNSPECIFIED ? undefined : `${LIMITS[limit] ?? limit}`,
    ...(count("partitionsAtShare") > 0 && { partitionsAtShare: count("partitionsAtShare") }),
    blockingOffset: optional("blockingOffset"),
  };
}

export function decodeAccess(json: unknown): Access {
  const { name = "", grants = [], limits } = json as Json;
  return {
    name: `${name}`,
    grants: (grants as Json[]).map(({ actions = [], topic, key, group }) => ({
      actions: (actions as unknown[]).map((action) => fromEnum("ACTION", action) as Action),
      topic: `${topic}`,
      ...(key ? { key: `${key}` } : {}),
      ...(group ? { group: `${group}` } : {}),
    })),
    limits: decodeFields(LIMIT_FIELDS, limits),
  };
}

export function decodeToken(json: unknown): TokenInfo {
  const { createTime, expireTime } = json as Json;
  return { ...decodeAccess(json), createTime: timeOf(createTime), expireTime: timeOf(expireTime) };
}

export function decodeNewToken({ token, secret }: Json): NewToken {
  return { ...decodeToken(token), secret: `${secret}` };
}

export function decodeCaller(json: Json): Caller {
  const { kind = UNSPECIFIED, expireTime, unguarded } = json;
  return {
    ...decodeAccess(json),
    kind: fromEnum("CALLER_KIND", kind),
    expireTime: timeOf(expireTime),
    isUnguarded: unguarded === true,
  };
}

/** Reads an integer field that is omitted when it is 0. */
export function countOf(json: unknown): number {
  return Number(json ?? 0);
}

export function timeOf(timestamp: unknown): Date | undefined {
  return timestamp === undefined ? undefined : new Date(`${timestamp}`);
}

export function timeOfUs(json: unknown): Date | undefined {
  return json === undefined ? undefined : new Date(Number(json) / 1_000);
}

function toEnum(prefix: string, word: string): string {
  return `${prefix}_${word.toUpperCase().replaceAll("-", "_")}`;
}

function fromEnum(prefix: string, json: unknown): string {
  return `${json}`.replace(`${prefix}_`, "").toLowerCase().replaceAll("_", "-");
}

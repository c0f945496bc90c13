// Generated from src/sdk/admin/json.ts by "npm run generate -- code". Do not edit.
/**
 * Translates between the options and results of `proglog/admin` and the JSON encoding of the API's messages. That encoding
 * has 64-bit integers and durations as strings, and may omit fields that have their default value.
 */
import { checkKnown, invalid, toByteCount, toChoice, toCount, toFlag, toMs, toName, } from "../input.js";
/** The zero value of every enum. */
const UNSPECIFIED = "unspecified";
const COUNT = { encode: toCount, decode: Number };
const SIZE = { encode: toByteCount, decode: Number };
const QUOTA = { encode: toCount, decode: (json) => Number(json) || undefined };
const CHARACTER = {
    encode: (value, name) => (value === "" ? value : toName(value, name)),
    decode: (json) => json || undefined,
};
const FLAG = { encode: toFlag, decode: Boolean };
/** The API has "auto" as an absent field. */
const FLAG_OR_AUTO = {
    ...FLAG,
    encode: (value, name) => (value === "auto" ? undefined : toFlag(value, name)),
};
const DURATION = { encode: encodeDuration, decode: decodeDuration };
const ORDER = {
    encode: (value, name) => toEnum("GROUP_ORDER", toChoice(value, name, ["per-key", "total", "none"])),
    decode(json) {
        const order = fromEnum("GROUP_ORDER", json);
        return order === UNSPECIFIED ? undefined : order;
    },
};
const PARTITIONING = {
    encode: (value, name) => toEnum("PARTITIONING", toChoice(value, name, ["key", "client"])),
    decode: (json) => (fromEnum("PARTITIONING", json) === "client" ? "client" : "key"),
};
const KEY_INDEX = {
    encode: (value, name) => toEnum("KEY_INDEX_MODE", toChoice(value, name, ["auto", "on", "off"])),
    decode: (json) => fromEnum("KEY_INDEX_MODE", json),
};
export const TOPIC_FIELDS = {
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
export const GROUP_FIELDS = {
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
export const LIMIT_FIELDS = {
    callsPerSecond: [QUOTA],
    recordsPerSecond: [QUOTA],
    bytesPerSecond: [{ ...QUOTA, encode: toByteCount }],
    streams: [QUOTA],
};
const ACTIONS = [
    ...["read", "append", "work", "delete"],
    ...["consume", "produce", "manage", "monitor", "admin"],
];
const LIMITS = {
    "open-records": "maxOpenRecords",
    "aside-records": "maxDeadLetters",
    "keys-behind": "maxBlockedKeys",
    concurrency: "maxConcurrency",
    rate: "maxRate",
};
/** @param others options that are not fields. A field that is null is left out. @throws {TypeError} */
export function encodeFields(fields, options, others = {}) {
    checkKnown(options, { ...fields, ...others });
    const json = {};
    for (const [name, [codec, field = name]] of Object.entries(fields)) {
        const value = options[name];
        if (value !== undefined && value !== null)
            json[field] = codec.encode(value, name);
    }
    return json;
}
/** The fields of a request that changes settings. @returns undefined if nothing changes @throws {TypeError} */
export function encodeChanges(fields, changes) {
    const settings = encodeFields(fields, changes);
    const updateMask = Object.entries(fields)
        .filter(([name]) => changes[name] !== undefined)
        .map(([name, [, field = name]]) => field)
        .join(",");
    return updateMask === "" ? undefined : { settings, updateMask };
}
export function decodeFields(fields, json = {}) {
    const entries = Object.entries(fields).flatMap(([name, [codec, field = name]]) => {
        const encoded = json[field];
        const value = encoded === undefined ? undefined : codec.decode(encoded);
        return value === undefined ? [] : [[name, value]];
    });
    return Object.fromEntries(entries);
}
/** @returns undefined for undefined @throws {TypeError} */
export function encodeDuration(value, name) {
    return value === undefined ? undefined : `${(Math.ceil(toMs(value, name)) / 1_000).toFixed(3)}s`;
}
function decodeDuration(json) {
    return Math.round(Number.parseFloat(`${json}`) * 1_000);
}
/** @throws {TypeError}, also for a `key` or `group` that is undefined or empty, which would widen the grant */
export function encodeGrants(grants) {
    if (!Array.isArray(grants) || grants.length === 0) {
        throw new TypeError("Cannot use the grants: expected an array of at least one grant");
    }
    return grants.map((grant) => {
        checkKnown(grant, { actions: 1, topic: 1, key: 1, group: 1 });
        const { actions, topic, key, group } = grant;
        if (!Array.isArray(actions))
            throw invalid(actions, "actions", 'an array such as ["read"]');
        return {
            actions: actions.map((action) => toEnum("ACTION", toChoice(action, "an action", ACTIONS))),
            topic: toName(topic, "the topic of a grant"),
            ...("key" in grant && { key: toName(key, "the key of a grant") }),
            ...("group" in grant && { group: toName(group, "the group of a grant") }),
        };
    });
}
export function decodeTopic(json) {
    const { name, id, createTime, settings, effectiveSettings } = json;
    return {
        name: `${name}`,
        id: Number(id),
        createTime: timeOf(createTime),
        settings: { eraseDeletedKeys: "auto", ...decodeFields(TOPIC_FIELDS, effectiveSettings) },
        ownSettings: decodeFields(TOPIC_FIELDS, settings),
    };
}
export function decodeTopicDetails({ topic, status, partitions = [] }) {
    if (status !== undefined)
        return { ...decodeTopic(topic), ...decodeStatus(status) };
    const all = partitions.map(({ partition, status, error, settingsDiffer }) => ({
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
function decodeStatus(status) {
    const { firstOffset, nextOffset, diskBytes, lastAppendTimeUnixUs, deduplication, keyErasure } = status;
    const { split } = status;
    const { shortenedWindow } = (deduplication ?? {});
    return {
        firstOffset: countOf(firstOffset),
        nextOffset: countOf(nextOffset),
        diskBytes: countOf(diskBytes),
        lastAppendTime: timeOfUs(lastAppendTimeUnixUs),
        shortenedDeduplicationWindow: shortenedWindow === undefined ? undefined : decodeDuration(shortenedWindow),
        ...(keyErasure !== undefined && { keyErasure: decodeErasure(keyErasure) }),
        ...(split !== undefined && { split: decodeSplit(split) }),
    };
}
function decodeSplit({ pruning, awaitedOutcomes, replicas = [] }) {
    const sizes = replicas.map(({ pendingBytes }) => pendingBytes);
    return {
        isPruning: pruning === true,
        awaitedOutcomes: countOf(awaitedOutcomes),
        pendingBytes: sizes.includes(undefined)
            ? undefined
            : sizes.reduce((sum, size) => sum + countOf(size), 0),
    };
}
function decodeErasure(json) {
    const { erasedOffset, waitingTombstones, waitingFor, dueTimeUnixUs, rewritingServers } = json;
    const jobs = (json["unfinishedJobs"] ?? []).map(({ group, jobId = "" }) => ({
        group: group,
        jobId: jobId,
    }));
    return {
        erasedOffset: countOf(erasedOffset),
        waitingTombstones: waitingTombstones === undefined ? undefined : countOf(waitingTombstones),
        waitingFor: fromEnum("KEY_ERASURE_WAIT", waitingFor ?? UNSPECIFIED),
        dueTime: timeOfUs(dueTimeUnixUs),
        rewritingServers: (rewritingServers ?? []),
        ...(jobs.length > 0 && { unfinishedJobs: jobs }),
    };
}
export function decodeKafkaGroups(json) {
    const { groups = [], omittedGroups, unknownPartitions = [] } = json;
    return {
        groups: groups.map((group) => ({
            name: `${group["name"] ?? ""}`,
            lag: countOf(group["lagRecords"]),
            isIncomplete: group["incomplete"] === true,
            committedPartitions: countOf(group["committedPartitions"]),
            commitTime: timeOfUs(group["commitTimeUnixUs"]),
        })),
        omittedGroups: countOf(omittedGroups),
        unknownPartitions: unknownPartitions,
    };
}
export function decodeGroup(json) {
    const { topic, name, createTime, settings, effectiveSettings, status = {}, ...rest } = json;
    const partitions = rest["partitions"]?.map((one) => ({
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
function decodeProgress(status) {
    const field = (key) => status[key];
    const count = (key) => countOf(field(key));
    const optional = (key) => (field(key) === undefined ? undefined : count(key));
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
export function decodeAccess(json) {
    const { name = "", grants = [], limits } = json;
    return {
        name: `${name}`,
        grants: grants.map(({ actions = [], topic, key, group }) => ({
            actions: actions.map((action) => fromEnum("ACTION", action)),
            topic: `${topic}`,
            ...(key ? { key: `${key}` } : {}),
            ...(group ? { group: `${group}` } : {}),
        })),
        limits: decodeFields(LIMIT_FIELDS, limits),
    };
}
export function decodeToken(json) {
    const { createTime, expireTime } = json;
    return { ...decodeAccess(json), createTime: timeOf(createTime), expireTime: timeOf(expireTime) };
}
export function decodeNewToken({ token, secret }) {
    return { ...decodeToken(token), secret: `${secret}` };
}
export function decodeCaller(json) {
    const { kind = UNSPECIFIED, expireTime, unguarded } = json;
    return {
        ...decodeAccess(json),
        kind: fromEnum("CALLER_KIND", kind),
        expireTime: timeOf(expireTime),
        isUnguarded: unguarded === true,
    };
}
/** Reads an integer field that is omitted when it is 0. */
export function countOf(json) {
    return Number(json ?? 0);
}
export function timeOf(timestamp) {
    return timestamp === undefined ? undefined : new Date(`${timestamp}`);
}
export function timeOfUs(json) {
    return json === undefined ? undefined : new Date(Number(json) / 1_000);
}
function toEnum(prefix, word) {
    return `${prefix}_${word.toUpperCase().replaceAll("-", "_")}`;
}
function fromEnum(prefix, json) {
    return `${json}`.replace(`${prefix}_`, "").toLowerCase().replaceAll("_", "-");
}

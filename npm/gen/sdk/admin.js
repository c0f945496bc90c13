// Generated from src/sdk/admin.ts by "npm run generate -- code". Do not edit.
/**
 * Manages topics, consumer groups and access from a program. It is an entry of its own, so that pages that only append and
 * read do not load it. See docs/guides/typescript.md for examples.
 */
import { describeUnarchived } from "../base/archive-status.js";
import { BOOLEAN, checkNoOptions, wrongKind } from "../base/option-names.js";
import { partitionName, topicOfName } from "../base/partitions.js";
import { layoutOf } from "../client-core/partition-layout.js";
import { AdminCalls } from "./admin/calls.js";
import { decodeDelayed, decodeLetter, decodeRetrying, listJobs } from "./admin/job-lists.js";
import { countOf, decodeAccess, decodeCaller, decodeGroup, decodeKafkaGroups, decodeNewToken, decodeToken, decodeTopic, decodeTopicDetails, encodeChanges, encodeDuration, encodeFields, encodeGrants, GROUP_FIELDS, LIMIT_FIELDS, TOPIC_FIELDS, timeOf, } from "./admin/json.js";
import { scheduleMethods } from "./admin/schedules.js";
import { readStart } from "./arguments.js";
import { checkKnown, invalid, toCount, toName } from "./input.js";
import { report } from "./logging.js";
import { partitionRequired } from "./partition-errors.js";
import { createTopic, getTopic, topicOf, updateTopic } from "./topic-calls.js";
export function createAdmin(log, extra) {
    checkNoOptions(extra);
    if (log?.calls === undefined) {
        throw new TypeError("Cannot create an admin without a client: pass the result of connect()");
    }
    const calls = new AdminCalls(log);
    const admin = {
        ...topicMethods(calls, log),
        ...groupMethods(calls),
        ...jobMethods(calls),
        ...scheduleMethods(calls),
        ...accessMethods(calls),
    };
    for (const [name, method] of Object.entries(admin)) {
        Reflect.set(admin, name, async (...args) => {
            checkNoOptions(args[PARAMETER_COUNTS[name]]);
            return await method(...args);
        });
    }
    return admin;
}
/** Options after this many arguments are refused. */
const PARAMETER_COUNTS = {
    createTopic: 2,
    getTopic: 1,
    listTopics: 1,
    updateTopic: 2,
    addPartitions: 3,
    deleteTopic: 1,
    trimTopic: 3,
    createGroup: 3,
    getGroup: 2,
    listGroups: 1,
    listKafkaGroups: 1,
    updateGroup: 3,
    deleteGroup: 2,
    seekGroup: 4,
    listDeadLetters: 3,
    retryDeadLetters: 3,
    skipDeadLetters: 3,
    listDelayed: 2,
    cancelDelayed: 2,
    listRetrying: 3,
    listSchedules: 1,
    deleteSchedule: 2,
    createToken: 2,
    replaceToken: 2,
    listTokens: 0,
    revokeToken: 1,
    grantAccess: 3,
    revokeAccess: 2,
    listAccess: 0,
    whoAmI: 0,
    createTicket: 3,
};
function topicMethods(calls, log) {
    return {
        createTopic: (name, options = {}) => createTopic(calls, name, options),
        getTopic: async (name) => decodeTopicDetails(await getTopic(calls, name)),
        async listTopics(options = {}) {
            checkKnown(options, { prefix: 1 });
            if ("prefix" in options && typeof options.prefix !== "string")
                throw wrongKind(options.prefix, "prefix", "a string");
            const request = { namePrefix: options.prefix };
            return (await calls.list("TopicService/ListTopics", request, "topics")).map(decodeTopic);
        },
        updateTopic: (name, changes) => updateTopic(calls, name, changes),
        async addPartitions(name, total, options = {}) {
            checkKnown(options, { partitioning: 1 });
            const request = {
                ...topicOf(name),
                ...encodeFields(TOPIC_FIELDS, options),
                partitions: toCount(total, "the number of partitions"),
            };
            await calls.repeatable("TopicService/AddPartitions", request);
        },
        async deleteTopic(name) {
            const response = await calls.once("TopicService/DeleteTopic", topicOf(name));
            const unarchived = response["unarchivedPartitions"];
            if (!unarchived?.length)
                return;
            const text = `the topic ${name} was deleted. ${describeUnarchived(unarchived)}`;
            report(log, "warn", text, { topic: name });
        },
        async trimTopic(name, before, options = {}) {
            checkKnown(options, { partition: 1 });
            const topic = await addressOf(calls, name, options.partition);
            try {
                const { offset: beforeOffset, topicId } = await resolve(calls, topic, before);
                const request = { ...topicOf(topic), beforeOffset, topicId };
                const { firstOffset, droppedJobs } = await calls.repeatable("TopicService/TrimTopic", request);
                return {
                    firstOffset: countOf(firstOffset),
                    droppedJobs: droppedJobs === undefined ? undefined : countOf(droppedJobs),
                };
            }
            catch (thrown) {
                const { reason, metadata } = thrown;
                if (reason !== "PARTITION_REQUIRED")
                    throw thrown;
                throw partitionRequired(name, layoutOf(metadata), "trim the topic");
            }
        },
    };
}
/** The name by which requests address a topic, or one of its partitions. The only partition of a topic has the topic's own name. */
async function addressOf(calls, name, partition) {
    if (partition === undefined)
        return name;
    const named = partitionName(topicOf(name).topic, toCount(partition, "partition"));
    if (partition > 0)
        return named;
    return await calls.repeatable("TopicService/GetTopic", { topic: named }).then(() => named, (thrown) => (thrown.reason === "TOPIC_NOT_FOUND" ? name : Promise.reject(thrown)));
}
function groupMethods(calls) {
    const get = (topic, group) => calls.repeatable("GroupService/GetGroup", groupOf(topic, group));
    const updateGroup = async (topic, name, changes) => {
        const change = encodeChanges(GROUP_FIELDS, changes);
        const request = { ...groupOf(topic, name), ...change };
        const { group } = await (change
            ? calls.repeatable("GroupService/UpdateGroup", request)
            : get(topic, name));
        return decodeGroup(group);
    };
    return {
        async createGroup(topic, group, options = {}) {
            const encoded = encodeFields(GROUP_FIELDS, options, { from: 1, ifExists: 1 });
            const { from = "start", ifExists, order, ...settings } = options;
            const request = {
                ...groupOf(topic, group),
                ...startOf(from),
                settings: encoded,
            };
            const created = await calls.create("GroupService/CreateGroup", request, ifExists);
            if (created !== undefined)
                return decodeGroup(created["group"]);
            const existing = await updateGroup(topic, group, {});
            if (ifExists !== "update")
                return existing;
            // The server explains why another order is refused.
            const isSameOrder = order === existing.settings.order;
            return await updateGroup(topic, group, isSameOrder ? settings : { ...settings, order });
        },
        async getGroup(topic, name) {
            const { group, members = [] } = await get(topic, name);
            return {
                ...decodeGroup(group),
                members: members.map(({ name, inFlightRecords }) => ({
                    name: `${name}`,
                    inFlightRecords: countOf(inFlightRecords),
                })),
            };
        },
        listGroups: async (topic) => (await calls.list("GroupService/ListGroups", topicOf(topic), "groups")).map(decodeGroup),
        listKafkaGroups: async (topic) => decodeKafkaGroups(await calls.repeatable("GroupService/ListKafkaGroups", topicOf(topic))),
        updateGroup,
        async deleteGroup(topic, group) {
            await calls.once("GroupService/DeleteGroup", groupOf(topic, group));
        },
        async seekGroup(name, group, to, options = {}) {
            checkKnown(options, { partition: 1, skipUnfinished: BOOLEAN });
            const topic = await addressOf(calls, name, options.partition);
            const names = {
                ...groupOf(topic, group),
                ...(options.skipUnfinished && { skipUnfinished: true }),
            };
            const start = startOf(to);
            // The server must tell the end, which skips the backlog, from a time that no record has reached, which does not.
            const isResolved = Boolean(start.lastRecords);
            const request = { ...names, ...(isResolved ? await resolve(calls, topic, to) : start) };
            // A retry would skip the records that were appended in the meantime.
            const send = start.lastRecords === 0 ? "once" : "repeatable";
            const { offset, partitions = [], skippedRecords, } = await calls[send]("GroupService/MoveGroup", request);
            return {
                offset: partitions.length === 0 ? countOf(offset) : undefined,
                skippedRecords: skippedRecords === undefined ? undefined : countOf(skippedRecords),
            };
        },
    };
}
/** The most offsets that a request may have. */
const OFFSETS_MAX = 10_000;
function jobMethods(calls) {
    const settle = async (method, request) => countOf((await calls.once(`GroupService/${method}`, request))["count"]);
    /** Makes no call for an empty list, which for the server means all. */
    const settleEach = async (method, names, which) => {
        let count = 0;
        for (const [topic, offsets] of offsetsByPartition(names.topic, which)) {
            for (let at = 0; at < offsets.length; at += OFFSETS_MAX)
                count += await settle(method, {
                    ...names,
                    topic,
                    offsets: offsets.slice(at, at + OFFSETS_MAX),
                });
        }
        return count;
    };
    const list = async (method, names, options = {}) => {
        checkKnown(options, { limit: 1, partition: 1 });
        const topic = await addressOf(calls, names.topic, options.partition);
        const { limit = Number.MAX_SAFE_INTEGER } = options;
        return await listJobs(calls, method, { ...names, topic }, toCount(limit, "limit"));
    };
    return {
        listDelayed: async (topic, options) => (await list("ListDelayed", topicOf(topic), options)).map(decodeDelayed),
        cancelDelayed: async (topic, job) => (await settleEach("CancelDelayed", topicOf(topic), [job])) > 0,
        listRetrying: async (topic, group, options) => (await list("ListRetrying", groupOf(topic, group), options)).map(decodeRetrying),
        listDeadLetters: async (topic, group, options) => (await list("ListAside", groupOf(topic, group), options)).map(decodeLetter),
        async retryDeadLetters(topic, group, which) {
            const names = groupOf(topic, group);
            if (which === "all")
                return await settle("RetryAside", names);
            return await settleEach("RetryAside", names, which);
        },
        async skipDeadLetters(topic, group, which) {
            const names = groupOf(topic, group);
            if (which !== "all")
                return await settleEach("SkipAside", names, which);
            const listed = await calls.list("GroupService/ListAside", names, "records", ({ offset, partition }) => ({ offset, partition }));
            const letters = listed.map(({ offset, partition }) => ({
                offset: countOf(offset),
                partition: partition === undefined ? undefined : countOf(partition),
            }));
            return await settleEach("SkipAside", names, letters);
        },
    };
}
function accessMethods(calls) {
    const named = (name) => ({ name: toName(name, "the name") });
    const limitsOf = (limits) => limits === undefined ? undefined : encodeFields(LIMIT_FIELDS, limits);
    return {
        async createToken(name, options) {
            checkKnown(options, { grants: 1, ttl: 1, limits: 1 });
            const request = {
                ...named(name),
                grants: encodeGrants(options.grants),
                ttl: encodeDuration(options.ttl, "ttl"),
                limits: limitsOf(options.limits),
            };
            return decodeNewToken(await calls.once("AccessService/CreateToken", request));
        },
        async replaceToken(name, options = {}) {
            checkKnown(options, { ttl: 1, oldTtl: 1 });
            const request = {
                ...named(name),
                ttl: encodeDuration(options.ttl, "ttl"),
                oldTtl: encodeDuration(options.oldTtl, "oldTtl"),
            };
            return decodeNewToken(await calls.once("AccessService/ReplaceToken", request));
        },
        listTokens: async () => (await calls.list("AccessService/ListTokens", {}, "tokens")).map(decodeToken),
        async revokeToken(name) {
            await calls.once("AccessService/RevokeToken", named(name));
        },
        async grantAccess(name, grants, options = {}) {
            checkKnown(options, { limits: 1 });
            const request = {
                ...named(name),
                grants: encodeGrants(grants),
                limits: limitsOf(options.limits),
            };
            return decodeAccess((await calls.repeatable("AccessService/GrantAccess", request))["access"]);
        },
        async revokeAccess(name, grants) {
            const request = { ...named(name), grants: grants === "all" ? [] : encodeGrants(grants) };
            const { access = { name } } = await calls.once("AccessService/RevokeAccess", request);
            return decodeAccess(access);
        },
        listAccess: async () => (await calls.list("AccessService/ListAccess", {}, "names")).map(decodeAccess),
        whoAmI: async () => decodeCaller(await calls.repeatable("AccessService/WhoAmI", {})),
        async createTicket(topic, key, options = {}) {
            checkKnown(options, { ttl: 1 });
            const ttl = encodeDuration(options.ttl, "ttl");
            const request = { ...topicOf(topic), key: toName(key, "the key"), ttl };
            const { ticket, expireTime } = await calls.repeatable("AccessService/CreateTicket", request);
            return { ticket: `${ticket}`, expireTime: timeOf(expireTime) };
        },
    };
}
/** Turns a position into an offset, with the ID of the topic in which it was found. */
async function resolve(calls, topic, position) {
    const start = startOf(position);
    if (start.offset !== undefined)
        return { offset: start.offset };
    // Without it, the end or a time would resolve to the first offset of an open transaction.
    const consistency = position === "start" ? undefined : "READ_CONSISTENCY_LINEARIZABLE";
    const found = await calls.repeatable("TopicService/FindOffset", {
        ...topicOf(topic),
        ...start,
        consistency,
    });
    return { offset: countOf(found["offset"]), topicId: found["topicId"] };
}
function startOf(position) {
    const { offset, lastRecords, timeUs } = readStart(position);
    return { offset, lastRecords, appendTimeUnixUs: timeUs };
}
/** The offsets of dead letters, by the name of their topic or partition. */
function offsetsByPartition(topic, letters) {
    if (!Array.isArray(letters))
        throw invalid(letters, "offsets", 'an array of offsets, or "all"');
    const byName = new Map();
    for (const letter of letters) {
        const { offset = letter, partition } = Object(letter);
        const name = partition === undefined
            ? topic
            : partitionName(topicOfName(topic), toCount(partition, "a partition"));
        const offsets = byName.get(name) ?? [];
        offsets.push(toCount(offset, "an offset"));
        byName.set(name, offsets);
    }
    return byName;
}
function groupOf(topic, group) {
    return { ...topicOf(topic), group: toName(group, "the consumer group") };
}

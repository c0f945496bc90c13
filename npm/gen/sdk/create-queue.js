// Generated from src/sdk/create-queue.ts by "npm run generate -- code". Do not edit.
import { ATTEMPTS_MAX, attemptsFor, RETRY_FOR_MS, retriesLastMs } from "../base/retries.js";
import { DAY_MS } from "../base/units.js";
import { AFTER_DEAD_LETTER, groupWarning, QUEUE_RETRY_DELAY_MS, retentionWarning, } from "../client-core/queue-settings.js";
import { createAdmin } from "./admin.js";
import { checkKnown, invalid, toChoice, toCount, toMs } from "./input.js";
import { report } from "./logging.js";
const OPTIONS = {
    afterDeadLetter: 1,
    retryFor: 1,
    lease: 1,
    retention: 1,
    decodeGrace: 1,
    partitions: 1,
    maxConcurrency: 1,
    maxRate: 1,
    ratePeriod: 1,
    skipTombstones: 1,
    schema: 1,
};
/** `Log.createQueue`. It looks first, so that it needs no permission to create what exists. */
export async function createQueue(log, ...[topic, group, options = {}]) {
    checkKnown(options, OPTIONS);
    const { schema } = options;
    const handle = schema === undefined ? log.topic(topic) : log.topic(topic, { schema });
    const wanted = readOptions(options);
    const { partitions, retentionMs } = wanted;
    const admin = createAdmin(log);
    const createGroup = (skipsTombstones = wanted.skipsTombstones ?? true) => admin.createGroup(topic, group, {
        maxAttempts: wanted.attemptsMax,
        ifExists: "keep",
        ...defined({
            continuePastDeadLetters: wanted.continues,
            lease: wanted.leaseMs,
            holdsRetention: wanted.holdsRetention,
            maxConcurrency: wanted.concurrencyMax,
            maxRate: wanted.rateMax,
            ratePeriod: wanted.ratePeriodMs,
            decodeGrace: wanted.decodeGraceMs,
            skipTombstones: skipsTombstones || undefined,
        }),
    });
    const found = await admin.getGroup(topic, group).then((existing) => existing.partitions?.some(({ isMissing }) => isMissing)
        ? createGroup(existing.settings.skipTombstones)
        : existing, async (error) => {
        if (error.reason === "TOPIC_NOT_FOUND")
            await log.createTopic(topic, defined({ partitions, retentionAge: retentionMs }));
        else if (error.reason !== "GROUP_NOT_FOUND")
            throw error;
        return await createGroup();
    });
    const warn = (text) => text && report(log, "warn", text, { topic, group });
    const { settings } = found;
    warn(groupWarning(topic, group, wanted, {
        retryDelayMs: settings.retryDelay ?? 0,
        attemptsMax: settings.maxAttempts ?? 0,
        continues: settings.continuePastDeadLetters,
        leaseMs: settings.lease,
        decodeGraceMs: settings.decodeGrace,
        holdsRetention: settings.holdsRetention,
        concurrencyMax: settings.maxConcurrency,
        rateMax: settings.maxRate,
        ratePeriodMs: settings.ratePeriod,
        skipsTombstones: settings.skipTombstones,
    }));
    if (retentionMs !== undefined) {
        const info = await admin.getTopic(topic).catch((error) => {
            // A worker may be allowed to see only its group.
            if (error.code !== "permission_denied")
                throw error;
        });
        if (info)
            warn(retentionWarning(topic, group, retentionMs, info.settings.retentionAge ?? 0));
    }
    const count = found.partitions?.length ?? 1;
    if ((partitions ?? count) !== count) {
        warn(`the topic ${topic} exists, and its number of partitions is ${count}, not ${partitions}.`);
    }
    return handle;
}
/** @throws {TypeError} */
function readOptions(options) {
    const { afterDeadLetter, skipTombstones } = options;
    if (skipTombstones !== undefined && typeof skipTombstones !== "boolean")
        throw invalid(skipTombstones, "skipTombstones", "true or false");
    const partitions = options.partitions === undefined ? undefined : toCount(options.partitions, "partitions");
    const limitOf = (name) => {
        const limit = options[name] === undefined ? undefined : toCount(options[name], name);
        // The server would refuse the group only after the topic has been created.
        if (limit && limit < (partitions ?? 1))
            throw invalid(limit, name, "at least 1 for each partition");
        return limit;
    };
    const msOf = (name) => options[name] === undefined ? undefined : Math.ceil(toMs(options[name], name));
    const retryForMs = msOf("retryFor") ?? RETRY_FOR_MS;
    const attemptsMax = attemptsFor(QUEUE_RETRY_DELAY_MS, retryForMs);
    if (attemptsMax === undefined) {
        const days = Math.floor(retriesLastMs(QUEUE_RETRY_DELAY_MS, ATTEMPTS_MAX) / DAY_MS);
        throw invalid(options.retryFor, "retryFor", `at most ${days} days`);
    }
    const retentionMs = msOf("retention");
    return {
        retryForMs,
        attemptsMax,
        retentionMs,
        holdsRetention: retentionMs ? true : undefined,
        leaseMs: msOf("lease"),
        decodeGraceMs: msOf("decodeGrace"),
        partitions,
        concurrencyMax: limitOf("maxConcurrency"),
        rateMax: limitOf("maxRate"),
        ratePeriodMs: msOf("ratePeriod"),
        skipsTombstones: skipTombstones,
        continues: afterDeadLetter === undefined
            ? undefined
            : toChoice(afterDeadLetter, "afterDeadLetter", AFTER_DEAD_LETTER) === "continue",
    };
}
function defined(fields) {
    const entries = Object.entries(fields).filter(([, value]) => value !== undefined);
    return Object.fromEntries(entries);
}

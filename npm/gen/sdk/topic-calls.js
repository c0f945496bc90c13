// Generated from src/sdk/topic-calls.ts by "npm run generate -- code". Do not edit.
/** Creates topics and changes their settings, for `Log.createTopic` and for `proglog/admin`. */
import { warningOnce } from "../base/warnings.js";
import { decodeFields, decodeTopic, encodeChanges, encodeFields, TOPIC_FIELDS, } from "./admin/json.js";
import { toName } from "./input.js";
export function topicOf(topic) {
    return { topic: toName(topic, "the topic") };
}
export function getTopic(calls, name) {
    return calls.repeatable("TopicService/GetTopic", topicOf(name));
}
export async function updateTopic(calls, name, changes) {
    const change = encodeChanges(TOPIC_FIELDS, changes);
    const request = { ...topicOf(name), ...change };
    const { topic } = await (change
        ? calls.repeatable("TopicService/UpdateTopic", request)
        : getTopic(calls, name));
    return decodeTopic(topic);
}
export async function createTopic(calls, name, options) {
    const encoded = encodeFields(TOPIC_FIELDS, options, { ifExists: 1 });
    const { ifExists, partitions, partitioning, ...settings } = options;
    const request = { ...topicOf(name), settings: encoded };
    const created = await calls.create("TopicService/CreateTopic", request, ifExists);
    if (created !== undefined)
        return decodeTopic(created["topic"]);
    if (ifExists === "update" && (partitions ?? partitioning) === undefined)
        return await updateTopic(calls, name, settings);
    const existing = await updateTopic(calls, name, {});
    const { partitions: count = 1, partitioning: kind } = existing.settings;
    if (ifExists !== "update") {
        const present = { ...existing.settings, partitions: count };
        warnOfDifferences(name, decodeFields(TOPIC_FIELDS, encoded), present);
        return existing;
    }
    // The server explains why other partitions are refused.
    return await updateTopic(calls, name, {
        ...settings,
        ...(partitions !== count && { partitions }),
        ...(count > 1 && partitioning !== kind && { partitioning }),
    });
}
const warnOnce = /* @__PURE__ */ warningOnce();
function warnOfDifferences(topic, wanted, present) {
    const differences = Object.entries(wanted).flatMap(([name, value]) => {
        // A topic with one partition reports no partitioning.
        const kept = present[name] ?? value;
        return kept === value ? [] : `${name} is ${kept}, not ${value}`;
    });
    if (differences.length === 0)
        return;
    warnOnce(`topic "${topic}" already exists and keeps its settings: ${differences.join("; ")}.`, ' To change settings other than the partitions, pass ifExists: "update".');
}

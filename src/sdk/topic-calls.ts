/** Creates topics and changes their settings, for `Log.createTopic` and for `proglog/admin`. */
import { warningOnce } from "../base/warnings.ts";
import type { AdminCalls } from "./admin/calls.ts";
import {
  decodeFields,
  decodeTopic,
  encodeChanges,
  encodeFields,
  type Json,
  TOPIC_FIELDS,
} from "./admin/json.ts";
import type { CreateOptions, Reported, TopicInfo, TopicSettings } from "./admin/types.ts";
import { toName } from "./input.ts";

export function topicOf(topic: string) {
  return { topic: toName(topic, "the topic") };
}

export function getTopic(calls: AdminCalls, name: string): Promise<Json> {
  return calls.repeatable("TopicService/GetTopic", topicOf(name));
}

export async function updateTopic(
  calls: AdminCalls,
  name: string,
  changes: object,
): Promise<TopicInfo> {
  const change = encodeChanges(TOPIC_FIELDS, changes);
  const request = { ...topicOf(name), ...change };
  const { topic } = await (change
    ? calls.repeatable("TopicService/UpdateTopic", request)
    : getTopic(calls, name));
  return decodeTopic(topic);
}

export async function createTopic(
  calls: AdminCalls,
  name: string,
  options: TopicSettings & CreateOptions,
): Promise<TopicInfo> {
  const encoded = encodeFields(TOPIC_FIELDS, options, { ifExists: 1 });
  const { ifExists, partitions, partitioning, ...settings } = options;
  const request = { ...topicOf(name), settings: encoded };
  const created = await calls.create("TopicService/CreateTopic", request, ifExists);
  if (created !== undefined) return decodeTopic(created["topic"]);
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

function warnOfDifferences(
  topic: string,
  wanted: Reported<TopicSettings>,
  present: Reported<TopicSettings>,
): void {
  const differences = Object.entries(wanted).flatMap(([name, value]) => {
    // A topic with one partition reports no partitioning.
    const kept = present[name as keyof TopicSettings] ?? value;
    return kept === value ? [] : `${name} is ${kept}, not ${value}`;
  });
  if (differences.length === 0) return;
  warnOnce(
    `topic "${topic}" already exists and keeps its settings: ${differences.join("; ")}.`,
    ' To change settings other than the partitions, pass ifExists: "update".',
  );
}

import type { MessageInitShape } from "@bufbuild/protobuf";
import type { FieldMask } from "@bufbuild/protobuf/wkt";
import { hasReason, ProglogError } from "../../base/errors.ts";
import type { ArchiveStatus, PartitionRoute } from "../../cluster/cluster-view.ts";
import {
  Partitioning,
  TopicService,
  type TopicSettings as TopicSettingsMessage,
  type TopicSettingsSchema,
} from "../../gen/proglog/v1/topic_service_pb.ts";
import { fieldError } from "../../service/request-errors.ts";
import {
  CREATE_TOPIC,
  DELETE_TOPIC,
  FIND_OFFSET,
  GET_TOPIC,
  LIST_TOPICS,
  TRIM_TOPIC,
  UPDATE_TOPIC,
} from "../../service/topics.ts";
import {
  PARTITIONED_BY_CLIENT,
  PARTITIONED_BY_KEY,
  type StoredSettingName,
  type TopicSettingName,
  type TopicSettings,
} from "../../topics/settings.ts";
import type { DeduplicationStatus, TopicInfo } from "../../topics/topics.ts";
import {
  pageOf,
  readPage,
  toConsistency,
  toDuration,
  toMilliseconds,
  toOffsetValue,
  toSafeInteger,
  toSetting,
  toStart,
  toTimestamp,
  toTopicRequest,
} from "../fields.ts";
import { messages, toLeaderHint } from "../message-method.ts";
import type { Method } from "../method.ts";
import { spanning } from "../spanning.ts";
import { readKafkaConfigs, toKafkaConfigsField } from "./kafka-configs-field.ts";
import { getPartitionedTopic, updatePartitionedTopic } from "./partitioned-topics.ts";

export interface ServerSelf {
  readonly serverId: string;
  /** Where clients reach it, `host:port`. */
  readonly address: string;
}

/**
 * `proglog.v1.TopicService`, by the local names of its methods.
 * @param self returns undefined until it is known
 */
export function topicService(self: () => ServerSelf | undefined): Readonly<Record<string, Method>> {
  const { method } = TopicService;
  const toResponse = (info: TopicInfo) => ({ topic: toTopicMessage(info) });
  return {
    createTopic: withFieldNames(
      FIELDS,
      messages(
        method.createTopic,
        CREATE_TOPIC,
        ({ topic, settings, kafkaConfigs }) => ({
          topic,
          settings: { ...toSettings(settings), ...readKafkaConfigs(kafkaConfigs).changes },
        }),
        toResponse,
      ),
    ),

    getTopic: spanning(
      messages(
        method.getTopic,
        GET_TOPIC,
        ({ topic, consistency, includePartitions }) => ({
          topic,
          consistency: toConsistency(consistency),
          includesPartitions: includePartitions,
        }),
        ({ info, status, compaction, deduplication, hasArchivedName, archive, route }) => {
          const { firstOffset, nextOffset, diskBytes, lastAppendTimeUs } = status;
          const leader = leaderOf(route, self());
          return {
            topic: toTopicMessage(info),
            status: {
              firstOffset: BigInt(firstOffset),
              nextOffset: BigInt(nextOffset),
              diskBytes: BigInt(diskBytes),
              hasArchivedName,
              ...(archive && { archiveVerification: toVerificationMessage(archive) }),
              ...(lastAppendTimeUs !== undefined && {
                lastAppendTimeUnixUs: BigInt(lastAppendTimeUs),
              }),
              ...(leader !== undefined && { leader }),
              ...(deduplication && { deduplication: toDeduplicationMessage(deduplication) }),
              ...(compaction !== undefined && {
                compaction: {
                  cleanOffset: BigInt(compaction.cleanOffset),
                  pendingBytes: BigInt(compaction.pendingBytes),
                  removedRecords: BigInt(compaction.removedRecords),
                  freedBytes: BigInt(compaction.freedBytes),
                  deletionMarks: BigInt(compaction.markCount),
                },
              }),
            },
          };
        },
      ),
      method.getTopic.output,
      getPartitionedTopic,
    ),

    listTopics: messages(
      method.listTopics,
      LIST_TOPICS,
      (message) => ({ ...readPage(message, message.namePrefix), prefix: message.namePrefix }),
      (found, page) => {
        const { items, nextPageToken } = pageOf(found, page, ({ name }) => name);
        return { topics: items.map(toTopicMessage), nextPageToken };
      },
    ),

    updateTopic: withFieldNames(
      FIELDS,
      spanning(
        messages(
          method.updateTopic,
          UPDATE_TOPIC,
          ({ topic, settings, updateMask, kafkaConfigs }) => {
            const ours = toChanges<TopicSettingName>(FIELDS, toSettings(settings), updateMask);
            const { changes, cleared } = readKafkaConfigs(kafkaConfigs);
            return {
              topic,
              changes: { ...ours.changes, ...changes },
              cleared: [...ours.cleared, ...cleared],
            };
          },
          toResponse,
        ),
        method.updateTopic.output,
        updatePartitionedTopic,
      ),
    ),

    deleteTopic: messages(method.deleteTopic, DELETE_TOPIC, toTopicRequest, () => ({})),

    trimTopic: messages(
      method.trimTopic,
      TRIM_TOPIC,
      (message) => ({
        ...toTopicRequest(message),
        beforeOffset: toOffsetValue(message.beforeOffset),
      }),
      ({ firstOffset }) => ({ firstOffset: BigInt(firstOffset) }),
    ),

    findOffset: messages(
      method.findOffset,
      FIND_OFFSET,
      ({ topic, start, consistency }) => ({
        topic,
        start: toStart(start),
        consistency: toConsistency(consistency),
      }),
      ({ offset, status, topicId, cleanOffset }) => ({
        offset: BigInt(offset),
        firstOffset: BigInt(status.firstOffset),
        nextOffset: BigInt(status.nextOffset),
        topicId: BigInt(topicId),
        cleanOffset: BigInt(cleanOffset),
      }),
    ),
  };
}

function toDeduplicationMessage(status: DeduplicationStatus) {
  const { ids, idsMax, evictedIds, shortenedWindowMs } = status;
  return {
    ids: BigInt(ids),
    maxIds: BigInt(idsMax),
    evictedIds: BigInt(evictedIds),
    ...(shortenedWindowMs !== undefined && { shortenedWindow: toDuration(shortenedWindowMs) }),
  };
}

function leaderOf(route: PartitionRoute, self: ServerSelf | undefined) {
  if (route.kind === "there") return toLeaderHint(route.leader);
  if (route.kind !== "here" || self === undefined) return undefined;
  return { ...self, term: BigInt(route.term ?? 0) };
}

/** Names of settings in the proto file, as in errors and field masks. */
const FIELDS = {
  maxRecordBytes: "max_record_bytes",
  maxSegmentBytes: "max_segment_bytes",
  maxSegmentRecords: "max_segment_records",
  retentionAgeMs: "retention_age",
  retentionBytes: "retention_bytes",
  replicationFactor: "replication_factor",
  conflictWindowRecords: "conflict_window_records",
  compaction: "compaction",
  compactionMinLagMs: "compaction_min_lag",
  compactionMaxLagMs: "compaction_max_lag",
  deletionRetentionMs: "deletion_retention",
  deduplicationWindowMs: "deduplication_window",
  stampWriter: "stamp_writer",
  maxDelayMs: "max_delay",
  partitions: "partitions",
  partitioning: "partitioning",
} as const satisfies Record<TopicSettingName, string>;

const NUMBERS = [
  ...["maxRecordBytes", "maxSegmentBytes", "maxSegmentRecords"],
  ...["replicationFactor", "conflictWindowRecords", "partitions"],
] as const satisfies readonly TopicSettingName[];

/** Settings that are durations, by their fields. */
const AGES = [
  ["retentionAgeMs", "retentionAge"],
  ["compactionMinLagMs", "compactionMinLag"],
  ["compactionMaxLagMs", "compactionMaxLag"],
  ["deletionRetentionMs", "deletionRetention"],
  ["deduplicationWindowMs", "deduplicationWindow"],
  ["maxDelayMs", "maxDelay"],
] as const satisfies (readonly [TopicSettingName, keyof TopicSettingsMessage])[];

/** Settings of a request. Ranges are checked later. @throws SETTING_INVALID */
export function toSettings(message: TopicSettingsMessage | undefined): TopicSettings {
  const settings: { -readonly [N in TopicSettingName]?: number } = {};
  if (message === undefined) return settings;
  const { compaction, partitioning, retentionBytes, stampWriter } = message;
  if (partitioning !== undefined) {
    const isByClient = partitioning === Partitioning.CLIENT;
    settings.partitioning = isByClient ? PARTITIONED_BY_CLIENT : PARTITIONED_BY_KEY;
  }
  if (stampWriter !== undefined) settings.stampWriter = Number(stampWriter);
  if (compaction !== undefined) settings.compaction = Number(compaction);
  if (retentionBytes !== undefined) {
    const field = "settings.retention_bytes";
    settings.retentionBytes = toSetting(toSafeInteger, retentionBytes, field);
  }
  for (const name of NUMBERS) {
    const value = message[name];
    if (value !== undefined) settings[name] = value;
  }
  for (const [name, field] of AGES) {
    const age = message[field];
    if (age === undefined) continue;
    settings[name] = toSetting(toMilliseconds, age, `settings.${FIELDS[name]}`);
  }
  return settings;
}

export function toSettingsMessage(
  settings: TopicSettings,
): MessageInitShape<typeof TopicSettingsSchema> {
  const { retentionBytes, compaction, partitioning, stampWriter, ...rest } = settings;
  const message: MessageInitShape<typeof TopicSettingsSchema> = {
    ...rest,
    ...(retentionBytes !== undefined && { retentionBytes: BigInt(retentionBytes) }),
    ...(compaction !== undefined && { compaction: compaction === 1 }),
    ...(stampWriter !== undefined && { stampWriter: stampWriter === 1 }),
  };
  if (partitioning !== undefined) {
    const isByClient = partitioning === PARTITIONED_BY_CLIENT;
    message.partitioning = isByClient ? Partitioning.CLIENT : Partitioning.KEY;
  }
  for (const [name, field] of AGES) {
    const ageMs = settings[name];
    if (ageMs !== undefined) message[field] = toDuration(ageMs);
  }
  return message;
}

/** The inverse of {@link toChanges}. */
export function toUpdateMask(changes: TopicSettings, cleared: readonly StoredSettingName[]) {
  const names = namesOf(FIELDS).filter((name) => name in changes || cleared.includes(name));
  return { paths: names.map((name) => FIELDS[name]) };
}

function toTopicMessage(info: TopicInfo) {
  return {
    name: info.name,
    id: BigInt(info.id),
    createTime: toTimestamp(info.createTimeUs),
    settings: toSettingsMessage(info.settings),
    effectiveSettings: toSettingsMessage(info.effectiveSettings),
    kafkaConfigs: toKafkaConfigsField(info.settings),
  };
}

/** By the names of settings: those in the proto file, as in errors and field masks. */
type FieldNames<N extends string> = Readonly<Record<N, string>>;

/**
 * The changes of an update. Without a mask: all settings of the request.
 * @param given settings of the request
 * @returns in `cleared` those that the mask names and the request does not set: they get their defaults back
 * @throws FIELD_INVALID for an unknown path
 */
export function toChanges<N extends string>(
  fields: FieldNames<N>,
  given: Readonly<Partial<Record<N, number>>>,
  updateMask: FieldMask | undefined,
) {
  const paths = updateMask?.paths ?? [];
  const changes: Partial<Record<N, number>> = paths.length === 0 ? given : {};
  const cleared: N[] = [];
  for (const path of new Set(paths)) {
    const name = namesOf(fields).find((candidate) => fields[candidate] === path);
    if (name === undefined) throw fieldError("update_mask", `"${path}" is not a setting`);
    const value = given[name];
    if (value === undefined) cleared.push(name);
    else changes[name] = value;
  }
  return { changes, cleared };
}

/** Makes the errors of a method name a setting as the proto file does. */
export function withFieldNames<N extends string>(fields: FieldNames<N>, method: Method): Method {
  const explain = (thrown: unknown) => {
    if (!hasReason(thrown, "SETTING_INVALID")) return thrown;
    const name = namesOf(fields).find((candidate) => candidate === thrown.metadata["field"]);
    if (name === undefined) return thrown;
    return new ProglogError("SETTING_INVALID", thrown.message.replace(name, fields[name]), {
      metadata: { ...thrown.metadata, field: `settings.${fields[name]}` },
      cause: thrown,
    });
  };
  return { ...method, explain };
}

function namesOf<N extends string>(fields: FieldNames<N>): readonly N[] {
  return Object.keys(fields) as N[];
}

const DAMAGED_RANGES_MAX = 10;

/** Without the keys of the objects: any reader of the topic gets it. */
function toVerificationMessage(archive: ArchiveStatus | "unknown") {
  if (archive === "unknown") return {};
  const { verifiedUs, damage } = archive;
  const parts = damage.flatMap(({ part }) => part ?? []).slice(0, DAMAGED_RANGES_MAX);
  return {
    known: true,
    ...(verifiedUs !== undefined && { verifyTimeUnixUs: BigInt(Math.floor(verifiedUs)) }),
    damagedObjects: damage.length,
    affectsLatest: damage.some(({ isCurrent }) => isCurrent),
    damagedRanges: parts.map(({ first, end }) => {
      return { firstOffset: BigInt(first), endOffset: BigInt(end) };
    }),
  };
}

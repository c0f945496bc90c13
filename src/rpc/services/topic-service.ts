import type {
  ArchiveStatus,
  KeyErasureStatus,
  PartitionRoute,
  SplitStatus,
} from "../../cluster/cluster-view.ts";
import type { TransactionSummary } from "../../cluster/transactions/messages.ts";
import {
  KeyErasureWait,
  Partitioning,
  TopicService,
} from "../../gen/proglog/v1/topic_service_pb.ts";
import { requireAll } from "../../service/routing/all-partitions.ts";
import {
  ADD_PARTITIONS,
  CREATE_TOPIC,
  DELETE_TOPIC,
  ERASE_DELETED_KEYS,
  FIND_OFFSET,
  GET_TOPIC,
  LIST_TOPICS,
  TRIM_TOPIC,
  UPDATE_TOPIC,
} from "../../service/topics.ts";
import type { DeduplicationStatus } from "../../topics/records/appends.ts";
import type { Lineage } from "../../topics/state/splits.ts";
import type { TopicInfo } from "../../topics/topics.ts";
import {
  pageOf,
  readPage,
  toConsistency,
  toDuration,
  toKeySelector,
  toOffsetValue,
  toStart,
  toTimestamp,
  toTopicRequest,
} from "../fields.ts";
import { messages, toLeaderHint } from "../message-method.ts";
import { readKafkaConfigs, toKafkaConfigsField } from "../messages/kafka-configs-field.ts";
import { TOPIC_FIELDS } from "../messages/setting-fields.ts";
import type { Method } from "../method.ts";
import { spanning } from "../spanning.ts";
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
    createTopic: TOPIC_FIELDS.withFieldNames(
      messages(
        method.createTopic,
        CREATE_TOPIC,
        ({ topic, settings, kafkaConfigs }) => ({
          topic,
          settings: { ...TOPIC_FIELDS.read(settings), ...readKafkaConfigs(kafkaConfigs).changes },
        }),
        toResponse,
      ),
    ),

    getTopic: spanning(
      messages(
        method.getTopic,
        GET_TOPIC,
        ({ topic, consistency }) => ({ topic, consistency: toConsistency(consistency) }),
        ({
          info,
          status,
          compaction,
          keyErasure,
          split,
          lineage,
          deduplication,
          hasArchivedName,
          archive,
          transactions,
          route,
        }) => {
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
              ...(transactions && { openTransactions: toSummaryMessage(transactions) }),
              ...(lastAppendTimeUs !== undefined && {
                lastAppendTimeUnixUs: BigInt(lastAppendTimeUs),
              }),
              ...(leader !== undefined && { leader }),
              ...(deduplication && { deduplication: toDeduplicationMessage(deduplication) }),
              ...(keyErasure && { keyErasure: toKeyErasureMessage(keyErasure) }),
              ...(lineage && toDividedField(lineage, firstOffset)),
              ...(split && { split: toSplitMessage(split) }),
              ...(compaction !== undefined && {
                compaction: {
                  cleanOffset: BigInt(compaction.cleanOffset),
                  pendingBytes: BigInt(compaction.pendingBytes),
                  removedRecords: BigInt(compaction.removedRecords),
                  freedBytes: BigInt(compaction.freedBytes),
                  deletionMarks: BigInt(compaction.tombstoneCount),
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
        return { topics: items.map((info) => toTopicMessage(info)), nextPageToken };
      },
    ),

    updateTopic: TOPIC_FIELDS.withFieldNames(
      spanning(
        messages(
          method.updateTopic,
          UPDATE_TOPIC,
          ({ topic, settings, updateMask, kafkaConfigs }) => {
            const ours = TOPIC_FIELDS.readUpdate(settings, updateMask);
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

    addPartitions: messages(
      method.addPartitions,
      ADD_PARTITIONS,
      ({ topic, partitions, partitioning, validateOnly }) => ({
        topic,
        partitionCount: partitions,
        isByClient: partitioning === Partitioning.CLIENT,
        isByKey: partitioning === Partitioning.KEY,
        validateOnly,
      }),
      (previousPartitions) => ({ previousPartitions }),
    ),

    deleteTopic: messages(method.deleteTopic, DELETE_TOPIC, toTopicRequest, (deleted) => deleted),

    trimTopic: messages(
      method.trimTopic,
      TRIM_TOPIC,
      (message) => ({
        ...toTopicRequest(message),
        beforeOffset: toOffsetValue(message.beforeOffset),
        ...(message.previewBeforeOffset !== undefined && {
          previewBeforeOffset: toOffsetValue(message.previewBeforeOffset),
          validateOnly: true,
        }),
      }),
      ({ firstOffset, droppedJobs }) => ({
        firstOffset: BigInt(firstOffset),
        ...(droppedJobs !== undefined && { droppedJobs: BigInt(droppedJobs) }),
      }),
    ),

    eraseDeletedKeys: spanning(
      messages(
        method.eraseDeletedKeys,
        ERASE_DELETED_KEYS,
        (message) => ({ ...toTopicRequest(message), selector: toKeySelector(message) }),
        () => ({}),
      ),
      method.eraseDeletedKeys.output,
      async ({ serveAll }) => {
        requireAll(await serveAll());
        return {};
      },
    ),

    findOffset: messages(
      method.findOffset,
      FIND_OFFSET,
      ({ topic, start, consistency }) => ({
        topic,
        start: toStart(start),
        consistency: toConsistency(consistency),
      }),
      ({ offset, status, topicId, cleanOffset, isHeldBack }) => ({
        offset: BigInt(offset),
        firstOffset: BigInt(status.firstOffset),
        nextOffset: BigInt(status.nextOffset),
        topicId: BigInt(topicId),
        cleanOffset: BigInt(cleanOffset),
        heldBack: isHeldBack,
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

function toSplitMessage({ awaitedCount, isPruning, replicas }: SplitStatus) {
  return {
    pruning: isPruning,
    awaitedOutcomes: awaitedCount,
    replicas: replicas.map(({ nodeId, pendingBytes }) => ({
      serverId: nodeId,
      ...(pendingBytes !== undefined && { pendingBytes: BigInt(pendingBytes) }),
    })),
  };
}

function toDividedField({ partition, splits }: Lineage, firstOffset: number) {
  const endOffset = splits.at(-1)?.offset ?? 0;
  if (firstOffset >= endOffset) return undefined;
  const birth = splits.find(
    ({ countBefore, count }) => partition >= countBefore && partition < count,
  );
  const inherited = birth && {
    parent: partition % birth.countBefore,
    inheritedEndOffset: BigInt(birth.offset),
  };
  return { dividedOffsets: { endOffset: BigInt(endOffset), ...inherited } };
}

function toSummaryMessage({ count, heldBackRecords, oldestAgeMs }: TransactionSummary) {
  return { count, oldestAge: toDuration(oldestAgeMs), heldBackRecords: BigInt(heldBackRecords) };
}

function leaderOf(route: PartitionRoute, self: ServerSelf | undefined) {
  if (route.kind === "there") return toLeaderHint(route.leader);
  if (route.kind !== "here" || self === undefined) return undefined;
  return { ...self, term: BigInt(route.term ?? 0) };
}

function toTopicMessage(info: TopicInfo) {
  return {
    name: info.name,
    id: BigInt(info.id),
    createTime: toTimestamp(info.createTimeUs),
    settings: TOPIC_FIELDS.toMessage(info.settings),
    effectiveSettings: TOPIC_FIELDS.toMessage(info.effectiveSettings),
    kafkaConfigs: toKafkaConfigsField(info.settings),
  };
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

const ERASURE_WAITS = {
  nothing: KeyErasureWait.NOTHING,
  index: KeyErasureWait.INDEX,
  "due-time": KeyErasureWait.DUE_TIME,
  transaction: KeyErasureWait.TRANSACTION,
  archive: KeyErasureWait.ARCHIVE,
  job: KeyErasureWait.JOB,
} as const satisfies Record<KeyErasureStatus["waitingFor"], KeyErasureWait>;

function toKeyErasureMessage(status: KeyErasureStatus) {
  const { dueTimeUs } = status;
  return {
    erasedOffset: BigInt(status.erasedOffset),
    waitingTombstones: status.waitingCount,
    waitingFor: ERASURE_WAITS[status.waitingFor],
    dueTimeUnixUs: dueTimeUs === undefined ? undefined : BigInt(dueTimeUs),
    rewritingServers: [...status.rewritingNodeIds],
    unfinishedJobs: [...status.jobs],
    keepsTombstones: status.keepsTombstones ?? false,
  };
}

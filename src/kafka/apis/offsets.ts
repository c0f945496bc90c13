import { forEachOf } from "../../base/for-each.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import { OffsetSearch } from "../../service/kafka/groups/offset-search.ts";
import {
  COMMIT_OFFSETS,
  DELETE_OFFSETS,
  FETCH_OFFSETS,
  type FetchedOffset,
} from "../../service/kafka/groups/offsets.ts";
import type { NamedPartition } from "../../service/kafka/named-partitions.ts";
import { STAGE_OFFSETS } from "../../service/kafka/transactions/pending-offsets.ts";
import { resolveTopic, type TopicReference, uuidOf } from "../addressing.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes, OF_TRANSACTIONS } from "../errors.ts";
import {
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  type OffsetCommitRequest,
  type OffsetDeleteRequest,
  type OffsetFetchRequest,
  TXN_OFFSET_COMMIT,
  type TxnOffsetCommitRequest,
} from "../gen/messages.ts";
import { memberOf, reportOfGroup } from "../group-fields.ts";
import { NO_UUID } from "../wire/schema.ts";
import { producerOf } from "./transactions.ts";

/** From this version on, clients know UNSTABLE_OFFSET_COMMIT (KIP-447). */
const FETCH_VERSION_WITH_UNSTABLE = 7;
const FETCH_VERSION_WITH_GROUPS = 8;
/** From this version on, TxnOffsetCommit begins a transaction if none is open (KIP-890). */
const BEGINNING_VERSION = 5;

/** The memory of an offset on its way to its partition and to the transaction's coordinator, in list items. */
const STAGED_OFFSET_ITEMS = 16;

/** Groups of one request whose offsets are read at the same time. */
const FETCHES_MAX = 8;

/** For the error of one partition. Its leader's errors must not make the client look for another coordinator. */
const PARTITION_CODES: ErrorCodes = {
  byReason: {
    ...denialsAs("TOPIC_AUTHORIZATION_FAILED"),
    ...OF_TRANSACTIONS,
    TOPIC_NOT_FOUND: "UNKNOWN_TOPIC_OR_PARTITION",
    GROUP_LIMIT: "INVALID_COMMIT_OFFSET_SIZE",
    FENCED: "NOT_COORDINATOR",
  },
  otherwise: "COORDINATOR_LOAD_IN_PROGRESS",
};

/** The codes of an OffsetFetch after which a consumer must ask again. */
const TEMPORARY_CODES: ReadonlySet<number> = new Set([
  KAFKA_CODES.COORDINATOR_LOAD_IN_PROGRESS,
  KAFKA_CODES.COORDINATOR_NOT_AVAILABLE,
  KAFKA_CODES.NOT_COORDINATOR,
  KAFKA_CODES.UNSTABLE_OFFSET_COMMIT,
]);

/**
 * The result of a partition after which every client asks again. After other codes, librdkafka can stop reading the partition
 * until it is assigned again. If its assignment has changed meanwhile, it also adopts the offset despite the error: -1 would
 * trigger `auto.offset.reset`, whereas -1000 is its constant for "fetch the committed offset".
 */
const ASK_AGAIN = { errorCode: KAFKA_CODES.UNSTABLE_OFFSET_COMMIT, committedOffset: -1_000 };

type CommitFields = OffsetCommitRequest["topics"][number]["partitions"][number];
type GroupFetch = OffsetFetchRequest["groups"][number];

export function offsetApis(): Api[] {
  return [
    api(OFFSET_COMMIT, commitOffsets),
    api(TXN_OFFSET_COMMIT, stageOffsets, { describedItems: stagedItemsOf }),
    api(OFFSET_FETCH, fetchOffsets, { describedItems: unnamedPartitionsOf }),
    api(OFFSET_DELETE, deleteOffsets),
  ];
}

function commitOffsets(request: OffsetCommitRequest, call: KafkaCall) {
  return changeOffsets(request.topics, call, (items) =>
    call.run(COMMIT_OFFSETS, commitOf(request, items)),
  );
}

function stageOffsets(request: TxnOffsetCommitRequest, call: KafkaCall) {
  const mode = call.version >= BEGINNING_VERSION ? "begin" : "extend";
  return changeOffsets(request.topics, call, (items) =>
    call.run(STAGE_OFFSETS, { ...commitOf(request, items), producer: producerOf(request), mode }),
  );
}

function stagedItemsOf({ topics }: TxnOffsetCommitRequest, { service }: KafkaCall): number {
  const count = topics.reduce((sum, { partitions }) => sum + partitions.length, 0);
  return STAGED_OFFSET_ITEMS * Math.min(count, service.kafka.partitionCount);
}

function commitOf(
  request: OffsetCommitRequest | TxnOffsetCommitRequest,
  items: readonly { fields: CommitFields; named: NamedPartition }[],
) {
  return {
    ...memberOf(request),
    group: request.groupId,
    generation: request.generationIdOrMemberEpoch,
    commits: items.map(({ fields, named }) => ({
      ...named,
      offset: fields.committedOffset,
      metadata: fields.committedMetadata ?? "",
    })),
  };
}

function deleteOffsets({ groupId: group, topics }: OffsetDeleteRequest, call: KafkaCall) {
  return changeOffsets(topics, call, (items) =>
    call.run(DELETE_OFFSETS, { group, partitions: items.map(({ named }) => named) }),
  );
}

/** Passes the partitions of the known topics to `change`. An error of the group is given to every partition too. */
async function changeOffsets<Fields extends { readonly partitionIndex: number }>(
  requested: readonly (TopicReference & { name: string; partitions: readonly Fields[] })[],
  call: KafkaCall,
  change: (items: { fields: Fields; named: NamedPartition }[]) => Promise<unknown[]>,
) {
  const items: { fields: Fields; named: NamedPartition; result: { errorCode: number } }[] = [];
  const topics = requested.map((topic) => {
    const { errorCode, found } = findTopic(topic, call);
    const partitions = topic.partitions.map((fields) => {
      const result = { partitionIndex: fields.partitionIndex, errorCode };
      if (found !== undefined)
        items.push({ fields, result, named: { ...found, partition: fields.partitionIndex } });
      return result;
    });
    return { ...topic, partitions };
  });
  try {
    const errors = await change(items);
    for (const [at, { result }] of items.entries()) result.errorCode = codeOf(errors[at], call);
    return { topics };
  } catch (thrown) {
    const { errorCode } = reportOfGroup(call, thrown);
    for (const { partitions } of topics) for (const one of partitions) one.errorCode = errorCode;
    return { errorCode, topics };
  }
}

function groupsOf(request: OffsetFetchRequest, { version }: KafkaCall) {
  return version < FETCH_VERSION_WITH_GROUPS ? [request] : request.groups;
}

/** A request without topics gets the offsets of all partitions. */
function unnamedPartitionsOf(request: OffsetFetchRequest, call: KafkaCall): number {
  const unnamed = groupsOf(request, call).filter(({ topics }) => topics === null);
  return call.service.kafka.partitionCount * unnamed.length;
}

async function fetchOffsets(request: OffsetFetchRequest, call: KafkaCall) {
  call.limitTime();
  const search = new OffsetSearch(groupsOf(request, call).map(({ groupId }) => groupId));
  const shared = { search, mustBeStable: request.requireStable };
  if (call.version < FETCH_VERSION_WITH_GROUPS) {
    const topics = request.topics?.map((topic) => ({ ...topic, topicId: NO_UUID })) ?? null;
    const { groupId } = request;
    return await fetchOfGroup({ groupId, memberId: null, memberEpoch: -1, topics }, shared, call);
  }
  // What a request repeats is answered once, so that a small request cannot cause a huge response.
  const requested = [...new Map(request.groups.map((one) => [one.groupId, one])).values()];
  const groups = requested.map(({ groupId }) => ({ groupId }));
  await forEachOf([...requested.entries()], FETCHES_MAX, async ([at, group]) => {
    groups[at] = await fetchOfGroup(group, shared, call);
  });
  return { groups };
}

async function fetchOfGroup(
  { groupId, memberEpoch, memberId, topics }: GroupFetch,
  shared: { readonly search: OffsetSearch; readonly mustBeStable: boolean },
  call: KafkaCall,
) {
  const wanted = topics === null ? undefined : distinctTopics(topics, call);
  const partitions = wanted?.flatMap(({ found, indexes }) =>
    found === undefined ? [] : indexes.map((partition) => ({ ...found, partition })),
  );
  const member = { memberId: memberId ?? "", instanceId: undefined, generation: memberEpoch };
  let fetched: FetchedOffset[] = [];
  let errorCode = 0;
  try {
    fetched = await call.run(FETCH_OFFSETS, { ...member, group: groupId, partitions, ...shared });
  } catch (thrown) {
    errorCode = reportOfGroup(call, thrown).errorCode;
  }
  const fieldsOf = ({ committed, error, partition }: FetchedOffset) => ({
    partitionIndex: partition,
    committedOffset: committed?.offset ?? -1,
    metadata: committed?.metadata ?? "",
    errorCode: codeOf(error, call),
  });
  const byTopic = Map.groupBy(fetched, ({ topic }) => topic);
  if (wanted === undefined) {
    const all = Array.from(byTopic, ([name, offsets]) => ({
      name,
      topicId: uuidOf(call.service.clusterId, offsets[0]?.topicId ?? 0),
      partitions: offsets.map(fieldsOf),
    }));
    return { groupId, errorCode, topics: all };
  }
  const knowsUnstable = call.version >= FETCH_VERSION_WITH_UNSTABLE;
  // Sarama ignores the group's code, and would ask this server again for as long as the connection lasts.
  if (knowsUnstable && errorCode === KAFKA_CODES.NOT_COORDINATOR) call.session.finish();
  // Some clients look only at the errors of partitions, so an error of the group is given to each.
  const answered = wanted.map(({ found, indexes, reference, ...topic }) => {
    const failed = { committedOffset: -1, metadata: "", errorCode: errorCode || topic.errorCode };
    const offsets = found && byTopic.get(found.topic)?.map(fieldsOf);
    const partitions = offsets ?? indexes.map((partitionIndex) => ({ ...failed, partitionIndex }));
    if (knowsUnstable) {
      for (const one of partitions)
        if (TEMPORARY_CODES.has(one.errorCode)) Object.assign(one, ASK_AGAIN);
    }
    return { ...reference, partitions };
  });
  return { groupId, errorCode, topics: answered };
}

function distinctTopics(topics: NonNullable<GroupFetch["topics"]>, call: KafkaCall) {
  const same = Map.groupBy(topics, ({ name, topicId }) =>
    topicId === NO_UUID ? name : `/${topicId}`,
  );
  return Array.from(same.values(), (repeats) => {
    const { name, topicId } = repeats[0] as (typeof repeats)[number];
    const indexes = [...new Set(repeats.flatMap(({ partitionIndexes }) => partitionIndexes))];
    return { reference: { name, topicId }, indexes, ...findTopic({ name, topicId }, call) };
  });
}

/** A name is left for the coordinator to resolve, which does so after it has confirmed its catalogue. */
function findTopic(reference: TopicReference, call: KafkaCall) {
  try {
    const topic = resolveTopic(call, reference);
    const isById = (reference.topicId ?? NO_UUID) !== NO_UUID;
    return { errorCode: 0, found: { topic: topic.name, topicId: isById ? topic.id : undefined } };
  } catch (thrown) {
    return { errorCode: codeOf(thrown, call), found: undefined };
  }
}

function codeOf(error: unknown, call: KafkaCall): number {
  return error === undefined ? 0 : call.report(error, PARTITION_CODES).errorCode;
}

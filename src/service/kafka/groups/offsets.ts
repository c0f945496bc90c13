import { hasReason, ProglogError } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import type {
  CommittedOffset,
  OffsetChange,
  TopicPartition,
} from "../../../cluster/kafka/committed-offsets.ts";
import { topicNotFound } from "../../../topics/definitions/errors.ts";
import type { Connection } from "../../origin.ts";
import { locatePartitions, type NamedPartition } from "../named-partitions.ts";
import { keyOf, type PartitionKey } from "./assignors.ts";
import {
  groupInTransaction,
  groupNotEmpty,
  groupNotFound,
  invalid,
  unknownMember,
} from "./errors.ts";
import type { MemberName } from "./group.ts";
import { audit, type GroupCall, type GroupRequest, groupOperation } from "./group-operation.ts";
import { deletionOf } from "./offset-keeper.ts";
import type { OffsetSearch } from "./offset-search.ts";
import { CONSUMER_PROTOCOL_TYPE } from "./subscription.ts";

/* The operations on committed offsets. Each first confirms that this server is still the coordinator. */

export const OFFSET_METADATA_BYTES_MAX = 4_096;

/** A consumer that assigns partitions to itself commits as an administrator does, but every few seconds. */
const AUDIT_INTERVAL_MS = 60_000;

interface Commit extends NamedPartition {
  /** A negative offset deletes the committed one. */
  readonly offset: number;
  readonly metadata: string;
}

interface MemberRequest extends GroupRequest, MemberName {
  /** The generation or the member's epoch. It is negative if the caller is not a member. */
  readonly generation: number;
}

export interface CommitRequest extends MemberRequest {
  readonly commits: readonly Commit[];
}

interface FetchRequest extends MemberRequest {
  /** Undefined selects all that have an offset, in the topics that the caller may consume. */
  readonly partitions: readonly NamedPartition[] | undefined;
  readonly search: OffsetSearch;
  /** An offset that an open transaction may change is reported as an error (KIP-447). */
  readonly mustBeStable: boolean;
}

interface DeleteRequest extends GroupRequest {
  readonly partitions: readonly NamedPartition[];
}

export interface FetchedOffset extends NamedPartition {
  /** Undefined if nothing is committed, or if there is an error. */
  readonly committed?: CommittedOffset | undefined;
  readonly error?: ProglogError;
}

/** The last commit from outside a group that was logged for each connection. */
const auditedCommits = new WeakMap<Connection, { readonly group: string; readonly atMs: number }>();

/** Returns the error of each commit, or undefined. */
export const COMMIT_OFFSETS = groupOperation((request: CommitRequest, call) =>
  call.coordinator.keeper.track(request.group, commit(request, call)),
);

/** As {@link COMMIT_OFFSETS}, for an administrator. */
export const RESET_OFFSETS = groupOperation(async (request: CommitRequest, call) => {
  const { keeper } = call.coordinator;
  await keeper.settled(request.group);
  await checkNonePending(request.group, request.commits, call);
  return await keeper.track(request.group, commit(request, call));
});

/** Fails as a whole if any offset is unknown, because a client that is told of none starts from another position. */
export const FETCH_OFFSETS = groupOperation(
  async (request: FetchRequest, call): Promise<FetchedOffset[]> => {
    const { context, coordinator, requester, view } = call;
    const { group: id, partitions } = request;
    // A request may name thousands of groups, and outlast its client or its deadline.
    if (context.reason !== undefined) throw context.reason;
    await Promise.all([coordinator.confirm(), coordinator.keeper.settled(id)]);
    const group = coordinator.group(id);
    if (group?.type === "consumer" && request.generation >= 0)
      group.checkCommit(request, request.generation, requester);
    if (partitions === undefined) return await fetchAll(request, call).catch(notLoaded);
    const located = locateAll(partitions, call);
    const results = await forValid(located, (valid) =>
      view.kafka.offsets.read(id, valid, request.mustBeStable),
    );
    return partitions.map((partition, at) => {
      const result = results[at];
      if (result instanceof ProglogError)
        return hasReason(result, "TOPIC_NOT_FOUND") ? partition : { ...partition, error: result };
      if (result?.status === "fulfilled") return { ...partition, committed: result.value };
      if (hasReason(result?.reason, "TRANSACTION_PENDING"))
        return { ...partition, error: unstable() };
      return notLoaded(result?.reason);
    });
  },
);

/** Returns the error of each partition, or undefined. */
export const DELETE_OFFSETS = groupOperation(
  async ({ group: id, partitions }: DeleteRequest, call) => {
    const { context, coordinator, requester, view } = call;
    await coordinator.confirm();
    coordinator.expireMembers(id);
    await coordinator.keeper.settled(id);
    await checkNonePending(id, partitions, call);
    if (coordinator.group(id) === undefined) {
      const found = await view.kafka.offsets.find(id).catch(notLoaded);
      if (!found.some(({ topic }) => requester.mayConsume(topic))) throw groupNotFound();
    }
    await coordinator.stored(id);
    const group = coordinator.group(id);
    const subscribed = group?.topics() ?? new Set();
    requester.needGroup(subscribed);
    if (group !== undefined && group.protocolType !== CONSUMER_PROTOCOL_TYPE) throw groupNotEmpty();
    const changes = locateAll(partitions, call).map((located) => {
      if (located instanceof ProglogError) return located;
      if (!subscribed.has(located.topic)) return deletionOf(located);
      return invalid("A member of the group subscribes to the topic", "GROUP_SUBSCRIBED_TO_TOPIC");
    });
    audit(context, id, topicsOf(changes));
    return await forValid(changes, (valid) => coordinator.keeper.change(id, valid));
  },
);

/** A commit is checked and stamped in one step, so a member that loses a partition cannot overwrite its next owner. */
async function commit(request: CommitRequest, call: GroupCall): Promise<unknown[]> {
  const { coordinator, requester, view } = call;
  const { generation, group: id } = request;
  await coordinator.confirm();
  const isOutside = generation < 0 && request.memberId === "";
  if (isOutside) {
    coordinator.expireMembers(id);
    // The next coordinator must not revive members that would overwrite this commit.
    await coordinator.stored(id);
  }
  const group = coordinator.group(id);
  if (group === undefined ? generation >= 0 : isOutside) throw unknownMember();
  const current = checkedChanges(request, call, (keys) =>
    group?.checkCommit(request, generation, requester, keys),
  );
  return await forValid(current, (valid) => {
    if (group === undefined) {
      auditReset(id, valid, call);
      // A restore can replace the offsets of an existing topic without partitions, and the keeper does not learn that.
      for (const one of valid)
        if (view.kafka.topic(one.topic)?.partitionCount === 1) coordinator.keeper.forget(id, one);
    }
    return coordinator.keeper.change(id, valid);
  });
}

/** The change or the error of each commit. @param checkMember throws unless the sender may commit in those partitions */
export function checkedChanges(
  request: CommitRequest,
  call: GroupCall,
  checkMember: (keys: PartitionKey[]) => void,
): (OffsetChange | ProglogError)[] {
  const { commits, memberId } = request;
  const group = call.coordinator.group(request.group);
  const changes = locateAll(commits, call).map((located, at) =>
    located instanceof ProglogError ? located : changeOf(located, commits[at] as Commit),
  );
  const keys = changes.flatMap((one) =>
    one instanceof ProglogError ? [] : keyOf(one.topicId, one.partition),
  );
  checkMember(keys);
  const replaced =
    group?.type === "consumer" && memberId !== "" ? group.replacedAmong(request, keys) : undefined;
  return changes.map((one) =>
    one instanceof ProglogError || !replaced?.has(keyOf(one.topicId, one.partition))
      ? one
      : topicNotFound(one.topic),
  );
}

/** An administrator's change would supersede the offsets of an open transaction. @throws NON_EMPTY_GROUP */
async function checkNonePending(
  group: string,
  partitions: readonly NamedPartition[],
  { requester, view }: GroupCall,
): Promise<void> {
  const topics = [...new Set(partitions.map(({ topic }) => topic))].filter(requester.mayConsume);
  const pending = await view.kafka.offsets.findPending(group, topics).catch(notLoaded);
  if (pending.length > 0) throw groupInTransaction();
}

async function fetchAll(
  { group, mustBeStable, search }: FetchRequest,
  call: GroupCall,
): Promise<FetchedOffset[]> {
  const { requester, view } = call;
  const pending = mustBeStable ? await search.findPending(call, group) : [];
  const all = new Map<PartitionKey, FetchedOffset>();
  for (const one of await search.find(view.kafka.offsets, group))
    all.set(keyOf(one.topicId, one.partition), { ...one, committed: one });
  for (const one of pending)
    all.set(keyOf(one.topicId, one.partition), { ...one, error: unstable() });
  return [...all.values()].filter(({ topic }) => requester.mayConsume(topic));
}

function unstable(): KafkaError {
  return new KafkaError(
    "UNSTABLE_OFFSET_COMMIT",
    "TRANSACTION_PENDING",
    "An open transaction may change the offset",
  );
}

function changeOf(partition: TopicPartition, { metadata, offset }: Commit) {
  if (Buffer.byteLength(metadata) > OFFSET_METADATA_BYTES_MAX) {
    const message = `The metadata of an offset must have at most ${OFFSET_METADATA_BYTES_MAX} bytes`;
    return invalid(message, "OFFSET_METADATA_TOO_LARGE");
  }
  if (offset > Number.MAX_SAFE_INTEGER)
    return invalid("An offset must be below 2^53", "INVALID_COMMIT_OFFSET_SIZE");
  return { ...partition, committed: offset < 0 ? undefined : { offset, metadata } };
}

export function auditReset(group: string, changes: readonly OffsetChange[], call: GroupCall): void {
  const { context, coordinator } = call;
  if (changes.every((change) => coordinator.keeper.isUnchanged(group, change))) return;
  const atMs = context.server.clock.monotonicMs();
  const last = auditedCommits.get(context.origin.connection);
  if (last?.group === group && atMs - last.atMs < AUDIT_INTERVAL_MS) return;
  auditedCommits.set(context.origin.connection, { group, atMs });
  audit(context, group, topicsOf(changes));
}

function locateAll(partitions: readonly NamedPartition[], { requester, view }: GroupCall) {
  return locatePartitions(partitions, view, (topic) => requester.needTopics([topic]));
}

/** Runs `work`, synchronously, on the items that are not errors, and puts its results in their places. */
export async function forValid<Item, Result>(
  items: readonly (Item | ProglogError)[],
  work: (valid: Item[]) => Promise<Result[]>,
): Promise<(Result | ProglogError | undefined)[]> {
  const valid = items.filter((item): item is Item => !(item instanceof ProglogError));
  const results = (valid.length === 0 ? [] : await work(valid)).values();
  return items.map((item) => (item instanceof ProglogError ? item : results.next().value));
}

function topicsOf(changes: readonly (OffsetChange | ProglogError)[]): string[] {
  return changes.flatMap((change) => (change instanceof ProglogError ? [] : change.topic));
}

/** Kafka sends this code after each of its own fail-overs, so all clients retry it. */
export function notLoaded(thrown: unknown): never {
  if (!(thrown instanceof ProglogError)) throw thrown;
  throw new KafkaError("COORDINATOR_LOAD_IN_PROGRESS", thrown.reason, thrown.message);
}

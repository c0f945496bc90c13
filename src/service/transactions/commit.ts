import { encodeText } from "../../base/bytes.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { topicIdsOf } from "../../base/generations.ts";
import { parsePartitionName, partitionOfId, topicOfName } from "../../base/partitions.ts";
import { hasRecords } from "../../cluster/transactions/parts.ts";
import { sha256 } from "../../platform/sha256.ts";
import type { TransactionSettlement } from "../../topics/groups/commands.ts";
import type { Partition } from "../../topics/topics.ts";
import type { TopicClaim } from "../access/rules.ts";
import type { RequestContext } from "../context.ts";
import { TO_SETTLE } from "../groups.ts";
import { type RequestLimits, SETTLED_OFFSETS_MAX, UNCHANGED_KEYS_MAX } from "../limits.ts";
import { type AppendRequest, checkBatchSize, checkOnce, deletedByBatch } from "../log/append.ts";
import { auditDeletions } from "../log/deleted-keys.ts";
import type { PlacedRecord } from "../log/produced.ts";
import type { NodeSource } from "../node-source.ts";
import { type Operation, TO_LEADER, type TopicRequest } from "../operation.ts";
import { fieldError } from "../request-errors.ts";
import { ownDeliveryId, partitionOfDelivery } from "../work/delivery-ids.ts";
import { CommitPlan, type PlannedRequest } from "./commit-plan.ts";
import { expectationBytes, untilChecked } from "./expectations.ts";

/** `topic` and `topicId` select the coordinator: see {@link coordinatorOf}. */
export interface CommitRequest extends TopicRequest, PlannedRequest {
  /** In a retry, when the first attempt began, by this server's monotonic clock. */
  readonly firstAttemptMs: number | undefined;
  /** The records have not been validated yet. */
  readonly appends: readonly (TopicRequest &
    Pick<AppendRequest, "records" | "options" | "oversize">)[];
  readonly settlement: (TopicRequest & TransactionSettlement) | undefined;
}

interface CommittedRange {
  readonly topic: string;
  readonly partition?: number;
  readonly firstOffset: number;
  readonly lastOffset: number;
}

/** The topic of which a partition coordinates or delegates the transaction. Every attempt must find the same one. @throws FIELD_INVALID */
export function coordinatorOf({
  appends,
  conditions,
  expectations,
  settlement,
}: Omit<CommitRequest, "topic">): TopicRequest {
  // Routing would refuse the ID of a delivery from before the topic grew. `serve` checks it against the partition.
  if (settlement !== undefined) return { topic: settlement.topic, topicId: 0 };
  const first = appends[0] ?? conditions[0] ?? expectations?.[0];
  if (first !== undefined) return { topic: first.topic, topicId: first.topicId ?? 0 };
  throw fieldError(
    "appends",
    "a transaction needs an append, a condition, an expectation or a settlement",
  );
}

/** Undefined if an earlier attempt has committed the transaction. */
export type CommitResult =
  | { readonly ranges: readonly CommittedRange[]; readonly records: readonly PlacedRecord[] }
  | undefined;

/** Runs a native transaction. */
export const COMMIT: Operation<CommitRequest, CommitResult> = {
  ...TO_LEADER,
  followsGrowth: true,

  resourceOf({ appends, conditions, expectations = [], settlement }) {
    const claims: TopicClaim[] = [
      ...appends.map(
        (append): TopicClaim => ({
          topic: append.topic,
          action: "produce",
          deleted: deletedByBatch(append),
        }),
      ),
      ...[...conditions, ...expectations].map(
        ({ topic }) => ({ topic, action: "consume", orAction: "produce", isRead: true }) as const,
      ),
    ];
    if (settlement !== undefined)
      claims.push({ topic: settlement.topic, action: "consume", group: settlement.group });
    return { kind: "topics", claims };
  },

  partitionOf({ id, settlement }, topic) {
    if (settlement !== undefined) {
      const named = partitionOfDelivery(settlement.deliveries[0]?.deliveryId ?? 0);
      return named ?? TO_SETTLE.partitionOf?.(settlement, topic);
    }
    // The first partitions remain when a topic grows.
    return partitionOfId(id, (topic.generations?.[0] ?? topic).partitionCount);
  },

  async serve(node, request, context) {
    checkRecords(request, context.server.limits);
    checkConditions(request);
    checkExpectations(request);
    const refusal = context.retain(expectationBytes(node.view, request.expectations ?? []));
    if (refusal !== undefined) throw refusal;
    const plan = new CommitPlan(node.view, request, context.server.limits);
    const untilPlanned = <T>(attempt: () => Promise<T>) =>
      untilChecked(request, context, () => plan.acrossSplits(attempt, context));
    if (request.appends.length === 0 && request.settlement === undefined) {
      await untilPlanned(() => validateReads(plan, context));
      return { ranges: [], records: [] };
    }
    const { settlement } = request;
    const topic = homeOf(node, request.topic, (settlement ?? request).topicId);
    const transaction = {
      id: storedIdOf(request),
      firstAttemptMs: request.firstAttemptMs,
      writer: context.writer,
      settlement: settlement && checkSettlement(settlement, topic),
      refusesPartialDuplicates: request.refusesPartialDuplicates,
      plan: () => plan.parts(context),
    };
    const committing = untilPlanned(() =>
      node.view.transactions.commit(topic.info.id, transaction, context),
    );
    for (const append of request.appends) auditDeletions(append.topic, append, committing, context);
    const committed = await committing.catch((thrown) => Promise.reject(plan.renumbered(thrown)));
    if (committed === undefined) return undefined;
    const written = [...committed].filter(([, part]) => hasRecords(part));
    const ranges = written.map(([partitionId, { firstOffset, lastOffset }]) => {
      const topic = plan.nameOf(partitionId);
      return { topic, ...parsePartitionName(topic), firstOffset, lastOffset };
    });
    return { ranges, records: plan.recordsOf(committed) };
  },

  meterRequest({ appends }, meter) {
    for (const { records } of appends) meter.use("records", records.count);
  },
};

/** The partition that coordinates or delegates. A retry must reach it with an ID from before its topic grew. */
function homeOf(node: NodeSource, topic: string, topicId = 0): Partition {
  const whole = node.view.partitioned(topicOfName(topic));
  const isOfTopic =
    whole !== undefined && topicIdsOf(whole.id, whole.generations).includes(topicId);
  return node.topicOf({ topic, topicId: isOfTopic ? 0 : topicId });
}

/** A transaction that has only conditions needs no coordinator. It writes nothing, even if it fails. */
async function validateReads(plan: CommitPlan, caller: RequestContext): Promise<void> {
  try {
    await plan.parts(caller);
    await plan.validate();
  } catch (error) {
    throw error instanceof ProglogError ? withOutcome(error, "none") : error;
  }
}

/** The topics and the group are a part of the ID, so a caller cannot use up the IDs of transactions that it may not make. */
function storedIdOf({ appends, id, settlement }: CommitRequest): string {
  const topics = [...appends, ...(settlement ? [settlement] : [])].map(({ topic }) =>
    topicOfName(topic),
  );
  const hash = sha256(encodeText(JSON.stringify([id, topics, settlement?.group])));
  return Buffer.from(hash).toString("base64", 0, 15);
}

/** @throws as `checkAppend` */
function checkRecords({ appends }: CommitRequest, limits: RequestLimits): void {
  const size = { byteCount: 0, recordCount: 0 };
  for (const append of appends) {
    size.byteCount += checkOnce(append, limits);
    size.recordCount += append.records.count;
    checkBatchSize(size, limits);
  }
}

/** @throws FIELD_INVALID */
function checkConditions({ conditions }: CommitRequest): void {
  let count = 0;
  for (const [at, { keys, topicId }] of conditions.entries()) {
    count += keys.length;
    if (keys.length === 0) throw fieldError(`conditions[${at}].keys`, "a key is required");
    if (keys.some((key) => key.length === 0))
      throw fieldError(`conditions[${at}].keys`, "a key must not be empty");
    if (!topicId)
      throw fieldError(
        `conditions[${at}].topic_id`,
        "a value is required; pass the topic_id from the GetLatest response",
      );
  }
  if (count > UNCHANGED_KEYS_MAX)
    throw fieldError(
      "conditions",
      `expected at most ${UNCHANGED_KEYS_MAX} keys in total, got ${count}`,
    );
}

/** @throws FIELD_INVALID */
function checkExpectations({ expectations = [] }: CommitRequest): void {
  const empty = expectations.findIndex(({ keys }) => keys.length === 0);
  if (empty >= 0) throw fieldError(`expectations[${empty}].keys`, "a key is required");
}

/** Returns the settlement in the form that a partition stores. @throws FIELD_INVALID */
function checkSettlement(
  { deliveries, group }: TransactionSettlement,
  topic: Partition,
): TransactionSettlement {
  const field = "settlement.deliveries";
  if (deliveries.length === 0 || deliveries.some(({ offsets }) => offsets.length === 0))
    throw fieldError(field, "expected at least one delivery, and at least one offset in each");
  const count = deliveries.reduce(
    (sum, one) => sum + one.offsets.length + one.earlierOffsets.length,
    0,
  );
  if (count > SETTLED_OFFSETS_MAX)
    throw fieldError(
      field,
      `expected at most ${SETTLED_OFFSETS_MAX} offsets in total, got ${count}`,
    );
  if (
    new Set(
      deliveries.map(({ deliveryId }) => partitionOfDelivery(deliveryId) ?? topic.partition?.index),
    ).size > 1
  )
    throw fieldError(field, "a transaction can settle the deliveries of only one partition");
  const own = deliveries.map((one) => ({
    ...one,
    deliveryId: ownDeliveryId(one.deliveryId, topic),
  }));
  if (new Set(own.map(({ deliveryId }) => deliveryId)).size < own.length)
    throw fieldError(field, "a delivery_id occurs more than once");
  return { group, deliveries: own };
}

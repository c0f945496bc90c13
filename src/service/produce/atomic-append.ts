import { hasReason, ProglogError } from "../../base/errors.ts";
import { partitionName } from "../../base/partitions.ts";
import type { AppendRequest } from "../log/append.ts";
import { auditDeletions } from "../log/deleted-keys.ts";
import { acknowledgementOf, describedOf, type Produced } from "../log/produced.ts";
import { afterSomeParts } from "../log/sub-batch.ts";
import { CommitPlan } from "../transactions/commit-plan.ts";
import { untilChecked } from "../transactions/expectations.ts";
import type { WholeTopic } from "../whole-topic.ts";

/** Appends a checked batch whose records or expected keys may be in several partitions, in a transaction. */
export async function appendAtomically(
  { context, node, topic }: WholeTopic,
  request: AppendRequest,
): Promise<Produced> {
  const { view } = node;
  const { transactions } = view;
  const { expected: keys = [], options, records, sharedId } = request;
  const named = { topic: topic.name, topicId: topic.id };
  const planned = {
    id: "",
    // A repeated request must find its records without a key, also if all keys had one partition before the topic grew.
    appends: [{ ...named, options, records, sharedId, conditionKey: keys[0]?.key }],
    conditions: [],
    expectations: [{ ...named, keys, field: "expected_keys" }],
  };
  const plan = new CommitPlan(view, planned, context.server.limits);
  const commit = async () => {
    const parts = await plan.parts(context);
    const isRepeated = parts.every((part) => part.records.length === 0);
    return isRepeated ? new Map() : await transactions.commitOnce(parts, context.writer);
  };
  const committing = untilChecked({ ...planned, id: `${context.startMs}` }, context, () =>
    plan.acrossSplits(commit, context),
  );
  auditDeletions(topic.name, request, committing, context);
  const committed = await committing.catch((thrown: unknown) => {
    if (!hasReason(thrown, "TRANSACTIONS_DISABLED")) throw plan.renumbered(thrown);
    const why = "A batch with expected_keys needs one if it can involve several partitions";
    const { message, metadata, reason } = thrown;
    throw new ProglogError(reason, `${message}. ${why}`, { metadata });
  });
  const placed = committed === undefined ? [] : plan.recordsOf(committed);
  if (placed.length === 0) {
    throw new ProglogError(
      "TRANSACTION_PENDING",
      `Cannot report the offsets of a batch for topic "${topic.name}": it has been appended, but its commit was interrupted`,
      { metadata: { topic: topic.name, outcome: "unknown" } },
    );
  }
  const { offset, partition = 0 } = describedOf(placed);
  const partitionId = transactions.partitionIdOf(partitionName(topic.name, partition)) ?? 0;
  try {
    const described = await transactions.call(partitionId, "describeRecord", { offset });
    return acknowledgementOf(placed, described.appendTimeUs ?? 0, described.durability);
  } catch (thrown) {
    if (!(thrown instanceof ProglogError)) throw thrown;
    throw afterSomeParts(thrown, "The batch has been appended");
  }
}

import { mayDo, mayKnow, writerOf } from "../../access/caller.ts";
import { topicOfName } from "../../base/partitions.ts";
import { KIB } from "../../base/units.ts";
import {
  LISTED_PARTITIONS_AT_ONCE,
  type ListedTransaction,
} from "../../cluster/transactions/cluster-transactions.ts";
import { textOf } from "../../topics/transactions/table.ts";
import type { RequestAccess } from "../access/request-access.ts";
import { topicResource } from "../access/rules.ts";
import type { RequestContext } from "../context.ts";
import { toCount } from "../limits.ts";
import type { NodeSource } from "../node-source.ts";
import { ANYWHERE, operation, TO_CATALOGUE, TO_LEADER, type TopicRequest } from "../operation.ts";
import { SPANNED_PARTITION_BYTES } from "../service.ts";

export const LISTED_TRANSACTIONS = { fallback: 100, max: 500 };
const UNKNOWN_NAMED_MAX = 20;
/** The memory of a listed transaction with the longest texts, in all of its encodings. */
const LISTED_BYTES = 12 * KIB;

interface ListRequest {
  /** Absent selects all topics. */
  readonly topic?: string;
  /** 0 selects the default. */
  readonly transactionsMax: number;
}

export type ShownTransactions = Awaited<ReturnType<typeof list>>;

export const LIST_TRANSACTIONS = operation(
  { ...ANYWHERE, resourceOf: topicResource },
  (node, request: ListRequest & TopicRequest, context) => list(node, request, context),
);

export const LIST_CLUSTER_TRANSACTIONS = operation(ANYWHERE, list);

async function list(
  node: NodeSource,
  { topic, transactionsMax }: ListRequest,
  context: RequestContext,
) {
  await node.get(context);
  const { view } = node;
  const limit = toCount(transactionsMax, LISTED_TRANSACTIONS);
  const { partitionCount = 1 } = (topic === undefined ? view.kafka : view.partitioned(topic)) ?? {};
  const callBytes = Math.min(partitionCount, LISTED_PARTITIONS_AT_ONCE) * SPANNED_PARTITION_BYTES;
  await context.items.reserve(callBytes + limit * LISTED_BYTES);
  await context.items.takeTurn();
  context.checkResponseRoom();
  const { omittedCount, transactions, unknown } = await view.transactions.administration
    .list(topic, limit, context)
    .finally(context.items.release);
  return {
    transactions: transactions.map((one) => shownTo(context.access, one)),
    omittedCount,
    unknownCount: unknown.length,
    unknown: unknown.slice(0, UNKNOWN_NAMED_MAX),
  };
}

/** Leaves out the identities and topics that the caller may not know. */
function shownTo(access: RequestAccess, listed: ListedTransaction) {
  const { caller } = access;
  const { coordinator, key, owner, transactionalId, ...rest } = listed;
  const isNative = transactionalId === undefined;
  const showsCoordinator =
    isNative &&
    coordinator !== undefined &&
    (caller === undefined || mayKnow(caller, topicOfName(coordinator)));
  return {
    ...rest,
    transaction: textOf(key),
    isNative,
    ...(maySeeOwner(access, listed) && { owner, transactionalId }),
    ...(showsCoordinator && { coordinator }),
  };
}

function maySeeOwner(
  { caller, isAnonymous }: RequestAccess,
  { owner, topic }: ListedTransaction,
): boolean {
  if (isAnonymous) return false;
  if (caller === undefined || writerOf(caller) === owner) return true;
  const actions = ["manage", "monitor"] as const;
  return !caller.isEndUser && actions.some((action) => mayDo(caller, action, topicOfName(topic)));
}

export const ABORT_TRANSACTION = operation(
  TO_LEADER,
  ({ view }, { topic, transaction }: TopicRequest & { readonly transaction: string }, caller) =>
    view.transactions.administration.abort(topic, transaction, caller),
);

export const DELETE_TRANSACTIONAL_ID = operation(
  TO_CATALOGUE,
  ({ view }, { name }: { readonly name: string }, caller) =>
    view.transactions.administration.deleteId(name, caller),
);

export const DELETE_COORDINATOR = operation(TO_CATALOGUE, ({ view }, _request: object, caller) =>
  view.transactions.kafka.deleteLost(caller),
);

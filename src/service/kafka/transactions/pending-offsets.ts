import { hasReason, ProglogError } from "../../../base/errors.ts";
import { KafkaError } from "../../../base/kafka-errors.ts";
import type { OffsetChange } from "../../../cluster/kafka/committed-offsets.ts";
import type { Claim } from "../../../cluster/transactions/messages.ts";
import type { PartitionKey } from "../groups/assignors.ts";
import { fenced, invalid, unknownMember } from "../groups/errors.ts";
import { type GroupCall, groupOperation } from "../groups/group-operation.ts";
import { auditReset, type CommitRequest, checkedChanges, forValid } from "../groups/offsets.ts";
import { idOfPartition } from "../named-partitions.ts";
import { ownerOf } from "./id-access.ts";
import { checkProducer } from "./names.ts";

type StageRequest = CommitRequest & Omit<Claim, "owner">;

const REFUSALS = {
  fenced: ["FENCED", "this server is no longer the coordinator"],
  overtaken: ["TRANSACTION_PENDING", "a later deletion of offsets was applied first; try again"],
  full: ["GROUP_LIMIT", "the partition has no room for it; delete unused groups"],
} as const;

/**
 * Adds offsets to a transaction, and returns the error of each, or undefined. The next owner of a partition finds every
 * offset that was acknowledged, and waits for its outcome (KIP-447): its OffsetFetch waits for this operation.
 */
export const STAGE_OFFSETS = groupOperation((request: StageRequest, call) =>
  call.coordinator.keeper.track(request.group, stage(request, call)),
);

async function stage(request: StageRequest, call: GroupCall): Promise<unknown[]> {
  const { coordinator } = call;
  await coordinator.confirm();
  checkProducer(request.producer);
  // The member is checked and its offsets are stamped in one turn.
  const changes = checkedChanges(request, call, (keys) => checkMember(request, keys, call));
  const errors = await forValid(changes, (valid) => send(request, valid, call));
  // A new coordinator may have given the partitions to a member that has read their offsets before these arrived.
  await coordinator.confirm();
  return errors;
}

function checkMember(
  request: StageRequest,
  keys: PartitionKey[],
  { coordinator, requester }: GroupCall,
): void {
  const { generation, instanceId, memberId } = request;
  const group = coordinator.group(request.group);
  if (group === undefined) {
    if (generation >= 0) throw unknownMember();
    return;
  }
  const needGroup = () => requester.needGroup(group.topics());
  // Older producers name no member, and only their transactional ID fences them.
  if (generation < 0 && memberId === "" && instanceId === undefined && group.type !== "share") {
    needGroup();
    return;
  }
  // The producer may have other credentials than its consumer.
  const sender = {
    ...requester,
    needOwner: (owner: string) => owner === requester.owner || needGroup(),
  };
  try {
    if (group.type === "classic") group.checkTransactionalCommit(request, generation, sender);
    else group.checkCommit(request, generation, sender, keys);
  } catch (thrown) {
    // Most producers do not know the code of KIP-848, and would stop instead of aborting.
    const isStale = thrown instanceof KafkaError && thrown.code === "STALE_MEMBER_EPOCH";
    throw isStale ? fenced("ILLEGAL_GENERATION", thrown.message) : thrown;
  }
}

/** Of several changes of one partition, the last counts. */
function send(
  { generation, group, mode, producer }: StageRequest,
  changes: readonly OffsetChange[],
  call: GroupCall,
): Promise<unknown[]> {
  const { context, coordinator, view } = call;
  const stamp = coordinator.keeper.stampPending(group, changes);
  if (generation < 0) auditReset(group, changes, call);
  const claim = { producer, mode, owner: ownerOf(context) };
  const sendTo = async (partitionId: number, { committed, topic }: OffsetChange) => {
    if (committed === undefined)
      throw invalid(
        "The offset of a transaction must not be negative",
        "INVALID_COMMIT_OFFSET_SIZE",
      );
    const pending = { group, ...stamp, ...committed };
    const verdict = await view.transactions
      .call(partitionId, "stageOffset", { claim, pending })
      .catch((thrown: unknown) => {
        throw hasReason(thrown, "PARTITION_REQUIRED") ? mustRewind(topic) : thrown;
      });
    if (verdict === "done") return;
    const [reason, why] = REFUSALS[verdict];
    throw new ProglogError(reason, `Cannot commit the offset: ${why}`, { metadata: { topic } });
  };
  const byId = changes.map((change) => [idOfPartition(view, change), change] as const);
  const errors = new Map<number, Promise<unknown>>();
  for (const [id, change] of new Map(byId))
    errors.set(
      id,
      sendTo(id, change).catch((thrown: unknown) => thrown),
    );
  return Promise.all(byId.map(([id]) => errors.get(id)));
}

/** See `SplitTransactions.mustRewind`. After this code, clients abort the transaction and go back to the committed offsets. */
function mustRewind(topic: string): KafkaError {
  const message = `Cannot commit the offset: topic "${topic}" was split, and its new partitions deliver some of the records again; abort the transaction, and continue from the committed offsets`;
  return fenced("ILLEGAL_GENERATION", message);
}

import type { Abortable } from "../../base/abortable.ts";
import { hasReason } from "../../base/errors.ts";
import { topicOfName } from "../../base/partitions.ts";
import { cannotLookBack, refusalError, refuse } from "../../topics/definitions/errors.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { indexOfClaimed } from "../../topics/key-claims.ts";
import { hashesOf } from "../../topics/partition-handle.ts";
import type { UnchangedKeys } from "../../topics/records/appends.ts";
import { checkKeyBelongs } from "../../topics/records/partitioning.ts";
import type { Enlistment } from "../../topics/transactions/commands.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { TransactionPart } from "./cluster-transactions.ts";
import type { Claim, RequestOf, ResponseOf } from "./messages.ts";
import type { PartitionCalls } from "./partition-calls.ts";
import { propose } from "./propose.ts";
import { checkAllSplit, mayReadStaleReplica } from "./stale-replicas.ts";

/** Adds records and offsets to transactions, in the partitions that this server leads. */
export class Participant {
  readonly #node: LocalNode;
  readonly #calls: PartitionCalls;
  /** The requests to Kafka's coordinator, until the commands that waited for them first have been applied. */
  readonly #joining = new Map<string, Promise<Enlistment>>();

  constructor(node: LocalNode, calls: PartitionCalls) {
    this.#node = node;
    this.#calls = calls;
  }

  /**
   * Calls `append` with the open transaction of a Kafka producer, after asking the coordinator if the partition does not
   * know it yet (KIP-890). The calls of `append` for one producer keep their order.
   */
  enlist<T>(
    topic: LocalReplica,
    claim: Claim,
    append: (enlistment: Enlistment) => Promise<T>,
  ): Promise<T> {
    return this.#enlist(topic, claim, (enlistment) =>
      this.#node.stateMemory.transactions.admitBatch(topic, enlistment, append),
    );
  }

  async stageOffset(
    topic: LocalReplica,
    { claim, pending }: RequestOf<"stageOffset">,
    caller: Abortable,
  ): Promise<ResponseOf<"stageOffset">> {
    const { stateMemory } = this.#node;
    if (stateMemory.admitOffset(topic, pending.group, pending.metadata) !== undefined)
      return "full";
    const stage = async (enlistment: Enlistment) => {
      topic.handle.splitGate.check();
      if (mayReadStaleReplica(this.#node, topic, pending.group))
        await checkAllSplit(this.#node, topic);
      if (!stateMemory.transactions.admitOffset(topic, enlistment, pending))
        return { verdict: "full" } as const;
      return await propose(
        topic,
        { kind: "stage-offset", enlistment, pending },
        "kafka-offset",
        caller,
      );
    };
    return (await this.#enlist(topic, claim, stage, true)).verdict;
  }

  async append(
    topic: LocalReplica,
    {
      key,
      writer,
      conditions,
      records,
      options,
      partitionCount,
    }: RequestOf<"append"> & Pick<TransactionPart, "options" | "partitionCount">,
    caller: Abortable,
  ): Promise<ResponseOf<"appendReporting">> {
    // Each condition has its own offset. They are checked up to the end now, and from there on when the batch is applied.
    const since = await check(topic, conditions, caller);
    this.#node.stateMemory.transactions.admitNative(topic);
    const keys = conditions.flatMap((condition) => condition.keys);
    const unchanged = keys.length === 0 ? undefined : { since, keys };
    const batch = { records, options, unchanged, transaction: nativeEnlistment(key, writer) };
    const appended = await topic.handle.produce(batch, {
      caller,
      sender: { writer },
      partitionCount,
    });
    const { firstOffset, lastOffset, duplicates = [] } = appended;
    return { firstOffset, lastOffset, duplicates };
  }

  hold(topic: LocalReplica, { key, writer, settlement }: RequestOf<"hold">, caller: Abortable) {
    const command = {
      kind: "hold",
      enlistment: nativeEnlistment(key, writer),
      settlement,
    } as const;
    return topic.handle.groups.settleBy(settlement.group, () =>
      propose(topic, command, "done", caller),
    );
  }

  end(replica: LocalReplica, request: RequestOf<"end">, caller: Abortable) {
    const end = () => propose(replica, { kind: "end", ...request }, "done", caller);
    const { held } = replica.machine.state.staged.of(request.key) ?? {};
    return held === undefined ? end() : replica.handle.groups.settleBy(held.group, end);
  }

  async validate(
    replica: LocalReplica,
    { conditions }: RequestOf<"validate">,
    caller: Abortable,
  ): Promise<ResponseOf<"validate">> {
    replica.machine.cutHooks.isInput = true;
    await replica.handle.confirm({ caller });
    await check(replica, conditions, caller);
    return {};
  }

  async #enlist<T>(
    replica: LocalReplica,
    claim: Claim,
    use: (enlistment: Enlistment) => Promise<T>,
    isSource = false,
  ): Promise<T> {
    const { producerId, epoch } = claim.producer;
    const id = `${replica.entry.id} ${producerId} ${epoch} ${claim.owner}`;
    const shared = this.#joining.get(id);
    if (shared !== undefined) return await shared.then(use);
    const open = replica.machine.state.transactions.openOf(producerId);
    if (open?.producer?.epoch === epoch && open.owner === claim.owner)
      return await use({ key: open.key, opening: undefined });
    const joining = this.#join(replica, claim, isSource);
    this.#joining.set(id, joining);
    return await joining.then(use).finally(() => this.#joining.delete(id));
  }

  async #join(replica: LocalReplica, claim: Claim, isSource: boolean): Promise<Enlistment> {
    const { catalogue } = this.#node;
    const { owner, producer } = claim;
    if (catalogue.state.get(TRANSACTIONS_TOPIC_NAME) === undefined)
      await catalogue.replica.raft.readIndex();
    const coordinatorId = catalogue.state.get(TRANSACTIONS_TOPIC_NAME)?.id;
    const { id: partitionId, name } = replica.entry;
    if (coordinatorId === undefined)
      throw refusalError(refuse("TRANSACTION_NOT_FOUND", { transactionalId: producer.name }), name);
    const seenEndedCount = replica.machine.state.transactions.endedCount;
    const request = { claim, partitionId, topic: { topic: topicOfName(name), isSource } };
    const number = await this.#calls.call(coordinatorId, "join", request);
    return { key: { coordinatorId, number }, opening: { owner, producer, seenEndedCount } };
  }
}

function nativeEnlistment(key: Enlistment["key"], owner = ""): Enlistment {
  return { key, opening: { owner, producer: undefined, seenEndedCount: 0 } };
}

/**
 * Checks conditions against the applied records, which include those of open transactions.
 * @returns the offset up to which they hold
 * @throws KEY_CHANGED, CONDITION_EXPIRED, WRONG_PARTITION
 */
async function check(
  { entry, handle, machine }: LocalReplica,
  conditions: readonly UnchangedKeys[],
  caller: Abortable,
): Promise<number> {
  const { conflicts, state } = machine;
  const touched = { keys: conditions.flatMap(({ keys }) => keys), isPrefix: false };
  const passing = conditions.length === 0 ? undefined : handle.expiry.pass(touched, caller);
  if (passing !== undefined) await passing;
  const findUnknown = () => conditions.find(({ since }) => !conflicts.isKnown(since))?.since;
  for (let since = findUnknown(); since !== undefined; since = findUnknown()) {
    const expired = cannotLookBack(entry.name, since, state.nextOffset);
    if (machine.isFarBack(since)) throw expired;
    await conflicts.read(since).catch((error: unknown) => {
      throw hasReason(error, "STORE_CORRUPT") ? expired : error;
    });
  }
  // Otherwise a key may have moved to a child, whose later records this partition lacks.
  handle.splitGate.check();
  for (const condition of conditions) {
    for (const key of condition.keys) checkKeyBelongs(handle.partition, key);
    const keyNumber = indexOfClaimed(handle, condition.keys);
    const claim = { unchangedSince: condition.since, keyNumber, offset: state.nextOffset };
    const refusal =
      keyNumber < 0 ? state.conflict(hashesOf(condition), conflicts) : refuse("KEY_CHANGED", claim);
    if (refusal !== undefined) throw refusalError(refusal, entry.name);
  }
  return state.nextOffset;
}

import { quoted } from "../../access/caller.ts";
import type { Abortable } from "../../base/abortable.ts";
import { hasReason, ProglogError, withOutcome } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import type { CatalogueEntry } from "../../metadata/catalogue-topics.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";
import { TRANSACTIONS_TOPIC_NAME } from "../../topics/definitions/names.ts";
import { textOf } from "../../topics/transactions/table.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import {
  LISTED_PARTITIONS_AT_ONCE,
  type ListedTransaction,
  type TransactionAdministration,
  type TransactionList,
} from "./cluster-transactions.ts";
import { describeOldest, summarize } from "./descriptions.ts";
import type { RequestOf, ResponseOf, TransactionSummary } from "./messages.ts";
import { type PartitionCalls, RETRY_MS_MAX } from "./partition-calls.ts";

export class Administration implements TransactionAdministration {
  readonly #node: LocalNode;
  readonly #calls: PartitionCalls;

  constructor(node: LocalNode, calls: PartitionCalls) {
    this.#node = node;
    this.#calls = calls;
  }

  /** It counts first and then divides the limit among the partitions, so it never holds more than `limit` transactions. */
  async list(
    topic: string | undefined,
    limit: number,
    caller: Abortable,
  ): Promise<TransactionList> {
    const { catalogue, clock } = this.#node;
    const entries =
      topic === undefined ? catalogue.state.clientEntries() : await this.#entriesOf(topic, caller);
    const endMs = clock.monotonicMs() + RETRY_MS_MAX;
    const unknown: string[] = [];
    const ask = async ({ id, name }: CatalogueEntry, share: number) => {
      if (caller.reason !== undefined) throw caller.reason;
      return await this.#calls.call(id, "list", { limit: share }, endMs).catch((error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
        if (!catalogue.state.wasDeleted(id)) unknown.push(name);
        return undefined;
      });
    };

    const used: (TransactionSummary & { readonly entry: CatalogueEntry })[] = [];
    await forEachOf(entries, LISTED_PARTITIONS_AT_ONCE, async (entry) => {
      const { summary } = (await ask(entry, 0)) ?? {};
      if (summary !== undefined && summary.count > 0) used.push({ ...summary, entry });
    });
    used.sort((left, right) => right.oldestAgeMs - left.oldestAgeMs);

    const transactions: ListedTransaction[] = [];
    let omittedCount = used.splice(limit).reduce((sum, { count }) => sum + count, 0);
    let spareCount = limit - used.length;
    await forEachOf(used, LISTED_PARTITIONS_AT_ONCE, async ({ count, entry }) => {
      const extraCount = Math.min(count - 1, spareCount);
      spareCount -= extraCount;
      omittedCount += count - 1 - extraCount;
      for (const one of (await ask(entry, 1 + extraCount))?.oldest ?? []) {
        const coordinator = catalogue.state.byId(one.key.coordinatorId)?.name;
        transactions.push({ ...one, topic: entry.name, coordinator });
      }
    });
    transactions.sort((left, right) => right.ageMs - left.ageMs);
    return { transactions, omittedCount, unknown: unknown.sort() };
  }

  /** Serves the call `list`. A read index would wake every partition, so the leader only checks that a majority is up. */
  async describe(replica: LocalReplica, { limit }: RequestOf<"list">): Promise<ResponseOf<"list">> {
    const { clock, directory } = this.#node;
    const { voters } = replica.raft.conf;
    const nodeIds = voters.flatMap(
      (replicaId) => directory.nodeOf(replica.entry.id, replicaId) ?? [],
    );
    if (2 * nodeIds.filter((nodeId) => directory.isUp(nodeId) !== false).length <= voters.length)
      throw new ProglogError("NO_QUORUM", "A majority of its replicas is down");
    const nowUs = clock.wallUs();
    return { summary: summarize(replica, nowUs), oldest: describeOldest(replica, nowUs, limit) };
  }

  async abort(topic: string, transaction: string, caller: Abortable): Promise<void> {
    const { catalogue, logger, replicas } = this.#node;
    const { handle, machine } = replicas.find(topic);
    await handle.confirm({ caller });
    const refusal = (why: string) =>
      new ProglogError(
        "TRANSACTION_STATE_INVALID",
        `Cannot abort transaction ${transaction}: ${why}`,
      );
    const open = [...machine.state.transactions.open()].find(
      ({ key }) => textOf(key) === transaction,
    );
    if (open === undefined) throw refusal(`it is not open in topic "${topic}"`);
    const { key, owner, producer } = open;
    if (catalogue.state.wasDeleted(key.coordinatorId))
      throw refusal("its coordinator was deleted, so the server is about to abort it");
    if (producer === undefined)
      throw refusal(
        "it is a native transaction, which the server ends as soon as its coordinator has a leader",
      );
    await this.#calls
      .call(key.coordinatorId, "abort", { name: producer.name, number: key.number })
      .catch(markUnknown);
    logger.warn("Aborted a transaction on request", {
      topic,
      transaction,
      transactionalId: producer.name,
      owner,
    });
  }

  async deleteId(name: string, caller: Abortable): Promise<void> {
    const { replica, state } = this.#node.catalogue;
    await replica.raft.readIndex(caller);
    const entry = state.get(TRANSACTIONS_TOPIC_NAME);
    const missing = new ProglogError(
      "TRANSACTION_NOT_FOUND",
      `Cannot delete transactional ID ${quoted(name)}: it does not exist`,
      { metadata: { transactionalId: name } },
    );
    if (entry === undefined) throw missing;
    await this.#calls
      .call(entry.id, "deleteId", { name })
      .catch((error: unknown) =>
        markUnknown(hasReason(error, "TRANSACTION_NOT_FOUND") ? missing : error),
      );
  }

  async #entriesOf(name: string, caller: Abortable): Promise<readonly CatalogueEntry[]> {
    const { replica, state } = this.#node.catalogue;
    // Another server may just have created it.
    if (state.partitionsOf(name).length === 0) await replica.raft.readIndex(caller);
    const entries = state.partitionsOf(name);
    if (entries.length === 0) throw topicNotFound(name);
    return entries;
  }
}

function markUnknown(error: unknown): never {
  throw hasReason(error, "TRANSACTION_PENDING") ? withOutcome(error, "unknown") : error;
}

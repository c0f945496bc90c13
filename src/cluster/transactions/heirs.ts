/*
 * A coordinator knows only the parent of a split, although the children have inherited its open transactions (ADR 109). The parent
 * therefore passes an outcome on before it confirms it. The coordinator keeps its decision until then, so a child can ask it
 * about a transaction like any other participant, and a caller finds an acknowledged transaction in every child.
 */
import { ProglogError } from "../../base/errors.ts";
import { allPartitions, partitionName, topicOfName } from "../../base/partitions.ts";
import type { TransactionKey } from "../../topics/transactions/commands.ts";
import { textOf } from "../../topics/transactions/table.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { PartitionCalls } from "./partition-calls.ts";
import { propose } from "./propose.ts";

export class Heirs {
  readonly #node: LocalNode;
  readonly #calls: PartitionCalls;
  /** By the parent and the transaction. */
  readonly #attempts = new Map<string, Promise<void>>();

  constructor(node: LocalNode, calls: PartitionCalls) {
    this.#node = node;
    this.#calls = calls;
  }

  /**
   * Resolves when all children have the outcome that the parent has applied. It is undefined if they need none.
   * @throws TRANSACTION_PENDING if a child is unavailable. The sweeper continues then
   */
  passOn(parent: LocalReplica, key: TransactionKey): Promise<void> | undefined {
    const shared = parent.machine.state.splitTransactions.of(key);
    if (shared?.isCommitted === undefined) return undefined;
    const id = `${parent.entry.id} ${textOf(key)}`;
    const attempt =
      this.#attempts.get(id) ??
      this.#send(parent, { key, isCommitted: shared.isCommitted }, shared.countBefore).finally(() =>
        this.#attempts.delete(id),
      );
    this.#attempts.set(id, attempt);
    return attempt;
  }

  async #send(
    parent: LocalReplica,
    outcome: { readonly key: TransactionKey; readonly isCommitted: boolean },
    countBefore: number,
  ): Promise<void> {
    const childIds = this.#childIdsOf(parent, countBefore);
    await Promise.all(childIds.map((id) => this.#calls.call(id, "end", outcome)));
    propose(parent, { kind: "passed-on", key: outcome.key }, "done").catch(
      this.#node.errors.tolerate(parent.entry.id),
    );
  }

  #childIdsOf({ entry, machine }: LocalReplica, countBefore: number): number[] {
    const { lineage, settings } = machine.state;
    const { state } = this.#node.catalogue;
    const isChild = (one: number) => one >= countBefore && one % countBefore === lineage?.partition;
    return allPartitions(settings.partitions ?? 1)
      .filter(isChild)
      .map((child) => {
        const id = state.get(partitionName(topicOfName(entry.name), child))?.id;
        if (id !== undefined && !state.wasDeleted(entry.id)) return id;
        const metadata = { topic: entry.name, outcome: "unknown" };
        const message = "This server does not know the partitions that were split off it yet";
        throw new ProglogError("NOT_LEADER", message, { metadata });
      });
  }
}

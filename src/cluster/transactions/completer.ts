import { ProglogError } from "../../base/errors.ts";
import type { Decision } from "../../topics/transactions/decisions.ts";
import { textOf } from "../../topics/transactions/table.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { PartitionCalls } from "./partition-calls.ts";
import { propose } from "./propose.ts";

interface Completion {
  readonly coordinator: LocalReplica;
  readonly decision: Decision;
  /** The participants that are not known to have the decision. */
  readonly rest: Set<number>;
  attempt: Promise<void> | undefined;
}

/** Sends the decisions of coordinators to their participants, and lets the coordinators forget them afterwards. */
export class Completer {
  /** See `ClusterTransactions.counts`. */
  readonly counts = { committed: 0, aborted: 0 };
  readonly #node: LocalNode;
  readonly #calls: PartitionCalls;
  readonly #completions = new Map<string, Completion>();

  constructor(node: LocalNode, calls: PartitionCalls) {
    this.#node = node;
    this.#calls = calls;
  }

  /**
   * Resolves when all participants have applied the decision with this number; at once if the coordinator has none.
   * @throws TRANSACTION_PENDING if a participant is unavailable. The sweeper continues then
   */
  async complete(coordinator: LocalReplica, number: number): Promise<void> {
    const decision = coordinator.machine.state.decisions.pending.get(number);
    if (decision === undefined) return;
    const id = textOf({ coordinatorId: coordinator.entry.id, number });
    const rest = new Set(decision.partitionIds);
    const completion = this.#completions.get(id) ?? {
      coordinator,
      decision,
      rest,
      attempt: undefined,
    };
    if (!this.#completions.has(id))
      this.counts[decision.isCommitted ? "committed" : "aborted"] += 1;
    this.#completions.set(id, completion);
    await this.#attempt(completion);
  }

  /** Repeats the failed attempts. A decision is valid indefinitely, also if its coordinator has a new leader or was deleted. */
  retry(): void {
    for (const completion of this.#completions.values())
      this.#attempt(completion).catch(this.#node.errors.tolerate(completion.coordinator.entry.id));
  }

  #attempt(completion: Completion): Promise<void> {
    completion.attempt ??= this.#send(completion).finally(() => {
      completion.attempt = undefined;
    });
    return completion.attempt;
  }

  async #send({ coordinator, decision: { number, isCommitted }, rest }: Completion): Promise<void> {
    const key = { coordinatorId: coordinator.entry.id, number };
    let problem = "";
    const sendTo = async (partitionId: number) => {
      try {
        await this.#calls.call(partitionId, "end", { key, isCommitted });
      } catch (error) {
        // A bug in a participant on this server must not stop the coordinator.
        if (error instanceof ProglogError) problem = error.message;
        else if (this.#node.errors.reportBug(error, partitionId)) problem = "Internal error";
        else throw error;
        if (!this.#node.catalogue.state.wasDeleted(partitionId)) return;
      }
      rest.delete(partitionId);
    };
    await Promise.all(Array.from(rest, sendTo));
    if (rest.size > 0)
      throw new ProglogError("TRANSACTION_PENDING", problem, { metadata: { outcome: "unknown" } });
    // Nothing waits for it, because the producer's next command follows it in the log.
    void propose(coordinator, { kind: "complete", number }, "done")
      .catch(this.#node.errors.tolerate(coordinator.entry.id))
      .then(() => this.#completions.delete(textOf(key)));
  }
}

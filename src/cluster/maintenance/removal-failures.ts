import { hasReason } from "../../base/errors.ts";
import type { LocalNode } from "../local-node.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** The partitions whose records could not be removed or compressed. Each is reported once, and the next round tries again. */
export class RemovalFailures {
  readonly ids = new Set<number>();
  readonly #node: LocalNode;
  readonly #stopping: AbortSignal;

  constructor(node: LocalNode, stopping: AbortSignal) {
    this.#node = node;
    this.#stopping = stopping;
  }

  report({ entry }: LocalReplica, error: unknown, message = "Failed to compact a topic"): void {
    if (this.#node.errors.reportBug(error, entry.id)) return;
    // The next leader continues what this one has planned.
    const isExpected = hasReason(error, "DRAINING") || hasReason(error, "NOT_LEADER");
    if (this.#stopping.aborted || isExpected) return;
    const isNew = !this.ids.has(entry.id);
    this.ids.add(entry.id);
    if (isNew) this.#node.logger.warn(message, { topic: entry.name }, error);
  }
}

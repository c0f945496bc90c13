import type { LocalNode } from "../local-node.ts";

/** Proposes the entry `split` in each partition that this server leads, and whose state lacks a split of the catalogue. */
export class SplitProposer {
  readonly #node: LocalNode;
  readonly #proposing = new Set<number>();
  readonly #failed = new Set<number>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** The partition's leader or its entry in the catalogue has changed. Its requests wait, so this does not. */
  changed(partitionId: number): void {
    const gate = this.#node.replicas.get(partitionId)?.handle.splitGate;
    if (gate?.nextCount === undefined || this.#proposing.has(partitionId)) return;
    this.#proposing.add(partitionId);
    // The caller may be applying an entry.
    queueMicrotask(() => void this.#propose(partitionId));
  }

  retry(): void {
    const due = [...this.#failed];
    this.#failed.clear();
    for (const partitionId of due) this.changed(partitionId);
  }

  async #propose(partitionId: number): Promise<void> {
    const { changes, errors, replicas } = this.#node;
    try {
      for (;;) {
        const replica = replicas.get(partitionId);
        const count = replica?.handle.splitGate.nextCount;
        if (count === undefined || replica?.raft.isLeaderReady !== true) return;
        await replica.handle.split(count);
        changes.notify();
      }
    } catch (error) {
      errors.tolerate(partitionId)(error);
      this.#failed.add(partitionId);
    } finally {
      this.#proposing.delete(partitionId);
    }
  }
}

import { forEachOf } from "../../base/for-each.ts";
import { splitCountOf } from "../../topics/state/splits.ts";
import type { LocalNode } from "../local-node.ts";
import { splitStatusOf, splitWorkOf } from "./progress.ts";

const FINISHING_AT_ONCE = 16;

/** Proposes the first and the last entry of a split in each partition that this server leads. */
export class SplitProposer {
  readonly #node: LocalNode;
  readonly #proposing = new Set<number>();
  /** Partitions whose state may lack a split of the catalogue, or have an unfinished one. */
  readonly #due = new Set<number>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** The partition, or its entry in the catalogue, has changed. Requests wait for a split, so it is proposed at once. */
  changed(partitionId: number): void {
    const replica = this.#node.replicas.get(partitionId);
    if (replica === undefined) return;
    const isBehind = replica.handle.splitGate.nextCount !== undefined;
    if (isBehind || replica.machine.state.isSplitUnfinished) this.#due.add(partitionId);
    if (!isBehind || !replica.raft.isLeaderReady || this.#proposing.has(partitionId)) return;
    this.#proposing.add(partitionId);
    // The caller may be applying an entry.
    queueMicrotask(() => void this.#split(partitionId));
  }

  /** Repeats the proposals that have failed. */
  retry(): void {
    const due = [...this.#due];
    this.#due.clear();
    for (const partitionId of due) this.changed(partitionId);
  }

  /** Notes that splits have finished, so that a server which is down later does not make that unknown. */
  async finishAll(): Promise<void> {
    await forEachOf([...this.#due], FINISHING_AT_ONCE, (partitionId) =>
      this.#finish(partitionId).catch(this.#node.errors.tolerate(partitionId)),
    );
  }

  async #split(partitionId: number): Promise<void> {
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
    } finally {
      this.#proposing.delete(partitionId);
    }
  }

  async #finish(partitionId: number): Promise<void> {
    const replica = this.#node.replicas.get(partitionId);
    if (replica?.raft.isLeaderReady !== true) return;
    const { lineage, isRestoring } = replica.machine.state;
    if (isRestoring || !splitWorkOf(replica.machine).isDone) return;
    const status = await splitStatusOf(this.#node, replica);
    if (status?.replicas.length !== 0) return;
    await replica.raft.propose(
      { kind: "finish-split", count: splitCountOf(lineage) },
      { bytes: 0 },
    );
  }
}

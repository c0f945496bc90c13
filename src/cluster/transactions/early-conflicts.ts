import { refusalError } from "../../topics/definitions/errors.ts";
import { hashesOf } from "../../topics/partition-handle.ts";
import type { UnchangedKeys } from "../../topics/records/appends.ts";
import type { LocalNode } from "../local-node.ts";
import type { TransactionPart } from "./cluster-transactions.ts";

/**
 * Refuses a native transaction before it appends, if a replica on this server already shows a conflict. Otherwise it would
 * leave aborted records in its other partitions, which count as changes and make further transactions fail. This only
 * saves work: the participants still check every condition.
 */
export class EarlyConflicts {
  readonly #node: LocalNode;
  /** The appends in flight, by each key that they write under a condition. */
  readonly #writing = new Map<string, Promise<unknown>>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /**
   * Starts `append` for each part that has records.
   * @throws KEY_CHANGED before it has started any
   */
  async start<T>(
    parts: readonly TransactionPart[],
    append: (part: TransactionPart) => Promise<T>,
  ): Promise<Promise<T>[]> {
    // It waits only once, so that no queue forms in front of an unavailable partition.
    const rivals = parts
      .flatMap(({ partitionId, conditions }) => namesOf(partitionId, conditions))
      .flatMap((name) => this.#writing.get(name) ?? []);
    if (rivals.length > 0) await Promise.allSettled(rivals);
    for (const part of parts) this.#check(part);
    return parts
      .filter(({ records }) => records.length > 0)
      .map((part) => this.#track(part, append(part)));
  }

  #check({ partitionId, conditions }: TransactionPart): void {
    const replica = this.#node.replicas.get(partitionId);
    if (replica === undefined) return;
    const { conflicts, state } = replica.machine;
    for (const condition of conditions) {
      if (condition.since >= state.nextOffset || !conflicts.isKnown(condition.since)) continue;
      const refusal = state.conflict(hashesOf(condition), conflicts);
      if (refusal?.reason === "KEY_CHANGED") throw refusalError(refusal, replica.entry.name);
    }
  }

  #track<T>({ partitionId, conditions, readOnly }: TransactionPart, appending: Promise<T>) {
    const unwritten = new Set(namesOf(partitionId, readOnly));
    const names = namesOf(partitionId, conditions).filter((name) => !unwritten.has(name));
    for (const name of names) this.#writing.set(name, appending);
    const forget = () => {
      for (const name of names)
        if (this.#writing.get(name) === appending) this.#writing.delete(name);
    };
    appending.then(forget, forget);
    return appending;
  }
}

function namesOf(partitionId: number, conditions: readonly UnchangedKeys[]): string[] {
  return conditions.flatMap((one) => hashesOf(one).hashes.map((hash) => `${partitionId} ${hash}`));
}

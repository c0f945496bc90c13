import assert from "node:assert/strict";
import { spansOf } from "../../../src/base/bytes.ts";
import {
  decodeEntry,
  encodeEntry,
  type ProposedCommand,
} from "../../../src/topics/state/commands.ts";
import { PartitionState, UNKNOWN_KEYS } from "../../../src/topics/state/partition-state.ts";
import type { Enlistment, TransactionCommand } from "../../../src/topics/transactions/commands.ts";

/** Applies encoded commands to a topic's state. */
export class Machine {
  state = PartitionState.empty({});
  clockUs = 1;
  #index = 1;
  readonly #reloads: boolean;

  /** @param reloads the state is encoded and decoded after each command, as by a restart */
  constructor(reloads = true) {
    this.#reloads = reloads;
  }

  get idNames(): string[] {
    return Array.from(this.state.transactionalIds.all.values(), ({ name }) => name);
  }

  /** @returns the reason of a refusal, or "ok" */
  apply(proposed: ProposedCommand, term = 1): string {
    this.#index += 1;
    this.clockUs += 1;
    const [command = assert.fail()] = decodeEntry(encodeEntry([proposed], this.clockUs)).commands;
    const outcome = this.state.apply(command, this.#index, term, UNKNOWN_KEYS);
    if (this.#reloads) this.state = PartitionState.decode(this.state.encode());
    return outcome.kind === "refused" ? outcome.reason : "ok";
  }

  run(command: TransactionCommand, term = 1): string {
    return this.apply({ kind: "transaction", command }, term);
  }

  append(transaction: Enlistment | undefined): string {
    const conditions = {
      expectedNextOffset: undefined,
      producer: undefined,
      fencingToken: undefined,
    };
    return this.apply({
      kind: "append",
      ...conditions,
      transaction,
      records: spansOf([new Uint8Array()]),
    });
  }

  end(number: number, isCommitted: boolean): void {
    this.run({ kind: "end", key: enlistment(number).key, isCommitted });
  }
}

export function enlistment(number: number, seenEndedCount = 0, name = "app"): Enlistment {
  const producer = { name, producerId: number, epoch: 0 };
  return {
    key: { coordinatorId: 7, number },
    opening: { owner: "token:a", producer, seenEndedCount },
  };
}

/** The command that initializes a new ID. */
export function initOf(name: string, owner = "token:a", bytesMax = 2 ** 30) {
  const fixed = {
    scope: "",
    timeoutMs: 1_000,
    claimed: undefined,
    revision: 0,
    spareProducerId: 1,
  };
  return { kind: "init-producer", name, owner, bytesMax, ...fixed } as const;
}

export function commitOf(id: string, replacesOldestId = false) {
  const fixed = { number: 2 ** 52, term: 1, partitionIds: [], settlement: undefined };
  return { kind: "commit", id, replacesOldestId, ...fixed } as const;
}

import { encodeWith } from "../../base/codec.ts";
import { withTransactionsEnded } from "../../topics/backup/cut-state.ts";
import { withLayout } from "../../topics/records/partitioning.ts";
import type { TransactionKey } from "../../topics/transactions/commands.ts";
import { CUT_STATE, type CutState, NOTHING_OMITTED } from "../../topics/transactions/cut.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";

/** The state that a partition had when this object was created. It is copied before its first change. */
export class CutCapture {
  readonly #topic: LocalReplica;
  readonly #extent: Omit<CutState, "omitted" | "state">;
  readonly #hasOpen: boolean;
  readonly #onCopy: (addedBytes: number) => void;
  #copy: Uint8Array | undefined;
  #isResolved = false;

  constructor(
    replica: LocalReplica,
    moment: Pick<CutState, "timeUs" | "topicsMade">,
    onCopy: (addedBytes: number) => void,
  ) {
    const { cutHooks, state } = replica.machine;
    this.#topic = replica;
    this.#extent = { ...moment, startOffset: state.startOffset, nextOffset: state.nextOffset };
    this.#hasOpen = state.transactions.openCount > 0;
    this.#onCopy = onCopy;
    cutHooks.copiers.add(this.#copyState);
  }

  /** @returns an encoded `CutState` */
  resolve(isCommitted: (key: TransactionKey) => boolean): Uint8Array {
    const copy = this.#copy ?? this.#copyState();
    if (this.#isResolved) return copy;
    const ended = this.#hasOpen
      ? withTransactionsEnded(copy, isCommitted, this.#extent.timeUs)
      : { state: copy, omitted: NOTHING_OMITTED };
    this.#isResolved = true;
    return this.#keep(encodeWith(CUT_STATE, { ...this.#extent, ...ended }));
  }

  /** The object must not be used afterwards. */
  free(): void {
    this.#keep(undefined);
  }

  readonly #copyState = (): Uint8Array => {
    const { state } = this.#topic.machine;
    const settings = withLayout(state.settings, this.#topic.entry.generations);
    return this.#keep(state.encode(this.#hasOpen ? "replica" : "backup", settings));
  };

  #keep<T extends Uint8Array | undefined>(copy: T): T {
    const addedBytes = (copy?.length ?? 0) - (this.#copy?.length ?? 0);
    this.#topic.machine.cutHooks.copiers.delete(this.#copyState);
    this.#copy = copy;
    this.#onCopy(addedBytes);
    return copy;
  }
}

import type { CoreMessage } from "./core.ts";
import { appendAfter, messageIndex } from "./core-messages.ts";
import type { BudgetWaiter, PartitionFlow } from "./flow-control.ts";

/** An append message with entries, and how many bytes of payload belong to each of them. */
export interface Append {
  readonly message: CoreMessage;
  readonly sizes: readonly number[];
}

/**
 * The append messages to one replica, in the order of the log, each entry once. The core limits the number of
 * messages in flight, and does not know their payloads. This limits the bytes: messages beyond the window wait here,
 * as descriptors. So do those beyond the budget that all partitions share for the replica's node.
 */
export class AppendQueue {
  /** The replica that gets them. */
  readonly to: number;
  readonly #windowBytes: number;
  readonly #budget: PartitionFlow;
  readonly #onRoom: () => void;
  /** The request of the first message to the budget. */
  #claim: (BudgetWaiter & { isGranted: boolean }) | undefined;
  /** In flight: the index before the first entry of each message, and that of its last one. */
  #sent: { readonly before: number; readonly last: number; readonly bytes: number }[] = [];
  #sentBytes = 0;
  #unsent: Append[] = [];
  /** Index of the last entry that was added; undefined: the queue is empty, and takes any entry. */
  #last: number | undefined;
  /** The highest commit index that the messages here may not tell yet. */
  commit = 0;
  /** The replica was asked whether it has the entry with this index. */
  askedIndex: number | undefined;

  /** @param onRoom called when the budget has room for a message that had to wait */
  constructor(to: number, windowBytes: number, budget: PartitionFlow, onRoom: () => void) {
    this.#budget = budget;
    this.#onRoom = onRoom;
    this.to = to;
    this.#windowBytes = windowBytes;
  }

  /** The next message to be sent, also while it has to wait. */
  get first(): Append | undefined {
    return this.#unsent[0];
  }

  /**
   * True when so many bytes are in flight that the next message has to wait. A single one may be larger than the
   * window.
   */
  get isFull(): boolean {
    const { first } = this;
    if (first === undefined || this.#sentBytes === 0) return false;
    return this.#claim?.isGranted === false || this.#sentBytes + bytesOf(first) > this.#windowBytes;
  }

  /** Takes room for the first message. @returns that message, unless it has to wait */
  claimFirst(): Append | undefined {
    const { first } = this;
    if (first === undefined || this.isFull) return undefined;
    if (this.#claim === undefined) {
      const start = () => {
        claim.isGranted = true;
        queueMicrotask(this.#onRoom);
      };
      const claim = { bytes: bytesOf(first), isGranted: false, start };
      claim.isGranted = this.#budget.request(claim);
      this.#claim = claim;
    }
    return this.#claim.isGranted ? first : undefined;
  }

  /**
   * Adds the entries that are not here yet: the core repeats entries that it takes for lost, and entries after the
   * first part of a split message. Entries that do not follow those here replace them.
   *
   * @returns false when all of them are here, or in flight
   */
  add(append: Append): boolean {
    const before = messageIndex(append.message);
    const count = append.sizes.length;
    const end = this.#last ?? before;
    // The index before the first entry that is here.
    const start = this.#sent[0]?.before ?? (this.first && messageIndex(this.first.message)) ?? end;
    if (before > end || before < start) this.clear();
    const known = this.#last === undefined ? 0 : end - before;
    if (known >= count) return false;
    this.#last = before + count;
    const { message, sizes } = append;
    this.#unsent.push(
      known === 0 ? append : { message: appendAfter(message, known), sizes: sizes.slice(known) },
    );
    return true;
  }

  /** The message of {@link claimFirst} has left. */
  sent(): void {
    const append = this.#unsent.shift();
    if (append === undefined) return;
    const before = messageIndex(append.message);
    const bytes = bytesOf(append);
    this.#sent.push({ before, last: before + append.sizes.length, bytes });
    this.#sentBytes += bytes;
    this.#claim = undefined;
  }

  /**
   * The replica has all entries up to `index`.
   * @param isDecisive some of them were not committed yet
   */
  arrived(index: number, isDecisive: boolean): void {
    if (isDecisive) this.#budget.countDecisive();
    let count = 0;
    for (const { last, bytes } of this.#sent) {
      if (last > index) break;
      this.#sentBytes -= bytes;
      this.#budget.finish(bytes);
      count += 1;
    }
    if (count > 0) this.#sent.splice(0, count);
  }

  /** A message is lost, or none is wanted any more: the core starts again from the entry that it needs. */
  clear(): void {
    const claim = this.#claim;
    if (claim?.isGranted === false) this.#budget.withdraw(claim);
    this.#budget.leave(this.#budget.inFlightBytes);
    this.#claim = undefined;
    this.#sent = [];
    this.#sentBytes = 0;
    this.#unsent = [];
    this.#last = undefined;
    this.askedIndex = undefined;
  }
}

function bytesOf({ sizes }: Append): number {
  return sizes.reduce((sum, size) => sum + size, 0);
}

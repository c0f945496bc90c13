import { ProglogError } from "../../../base/errors.ts";
import type { ProducerEpoch } from "../../../topics/transactions/commands.ts";

export const REMEMBERED_PRODUCERS_MAX = 4_096;

/** A request of a producer to its coordinator. */
interface Use {
  readonly term: number;
  readonly owner: string;
  readonly producer: ProducerEpoch;
  readonly connection: number;
}

/** The connection must be closed. A client that still waits for the response then repeats its request on a new one. */
export class OutdatedConnection extends ProglogError {
  constructor() {
    super(
      "TRANSACTION_PENDING",
      "Cannot end the transaction on this connection: its producer may have used a newer one",
    );
  }
}

/**
 * In version 1 of the protocol, an EndTxn does not say which transaction it ends, so a delayed one could end the next
 * (KAFKA-17754). A client gives up a request by closing its connection. An EndTxn is therefore accepted only on the newest
 * connection that its producer has used.
 */
export class ConnectionOrder {
  /** The newest connection of each producer in this term, least recently used first. */
  readonly #newest = new Map<string, number>();
  /** Stands for the producers that were forgotten, or may have used another coordinator. */
  #floor = 0;
  /** Stands for the forgotten ones alone. A delayed request on an older connection must not make that the newest. */
  #evictedFloor = 0;
  #term = 0;
  #next = 0;

  /** Numbers a new connection. */
  open(): number {
    return this.#next++;
  }

  note(use: Use): void {
    this.#enter(use.term);
    const key = keyOf(use);
    const newest = Math.max(use.connection, this.#newest.get(key) ?? this.#evictedFloor);
    this.#newest.delete(key);
    this.#newest.set(key, newest);
    for (const [oldest, connection] of this.#newest) {
      if (this.#newest.size <= REMEMBERED_PRODUCERS_MAX) break;
      this.#floor = Math.max(this.#floor, connection);
      this.#evictedFloor = Math.max(this.#evictedFloor, connection);
      this.#newest.delete(oldest);
    }
  }

  /** @throws OutdatedConnection */
  admitEnd(use: Use): void {
    this.#enter(use.term);
    if (use.connection < (this.#newest.get(keyOf(use)) ?? this.#floor))
      throw new OutdatedConnection();
    this.note(use);
  }

  /** A term is noticed at its first request, so all connections that exist then count as older. */
  #enter(term: number): void {
    if (term === this.#term) return;
    this.#term = term;
    this.#floor = this.#next;
    this.#newest.clear();
  }
}

/** The owner is included so that no caller can outdate the connections of another. */
function keyOf({ owner, producer }: Use): string {
  return `${producer.producerId} ${producer.epoch} ${owner}`;
}

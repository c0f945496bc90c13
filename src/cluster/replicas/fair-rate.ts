import { KIB } from "../../base/units.ts";

/** A writer that owes less is always admitted. */
const DEBT_BYTES_MIN = 16 * KIB;

/**
 * Divides a rate among writers by max-min fairness. Admitted bytes become their writer's debt, and {@link repay} reduces
 * all debts by the same amount. A writer that needs less than an equal share builds up no debt, and so never waits.
 */
export class FairRate {
  readonly #debts = new Map<string, number>();
  readonly #sharesAhead: number;
  #debtBytesMax = DEBT_BYTES_MIN;

  /** @param sharesAhead the number of repayments that a writer may use in advance */
  constructor(sharesAhead: number) {
    this.#sharesAhead = sharesAhead;
  }

  /** Counts the bytes, unless the writer has to wait. */
  tryTake(writer: string, bytes: number): boolean {
    const debt = this.#debts.get(writer) ?? 0;
    if (debt >= this.#debtBytesMax) return false;
    this.#debts.set(writer, debt + bytes);
    return true;
  }

  /** Divides `bytes` among the writers. What one does not need goes to the others. */
  repay(bytes: number): void {
    const debts = [...this.#debts].sort(([, a], [, b]) => a - b);
    let leftBytes = bytes;
    let shareBytes = bytes;
    for (const [at, [writer, debt]] of debts.entries()) {
      shareBytes = leftBytes / (debts.length - at);
      leftBytes -= Math.min(debt, shareBytes);
      if (debt <= shareBytes) this.#debts.delete(writer);
      else this.#debts.set(writer, debt - shareBytes);
    }
    this.#debtBytesMax = Math.max(DEBT_BYTES_MIN, shareBytes * this.#sharesAhead);
  }

  clear(): void {
    this.#debts.clear();
  }
}

import type { ResponseBudget } from "./response-budget.ts";
import { ResponseShare } from "./response-budget.ts";

/**
 * What a subscription has read and its client has not. It counts among what the server holds for all streams, and is
 * bounded for each of them, so that a client which takes nothing leaves room for the others.
 */
export class NestedShare extends ResponseShare {
  /** The share of the memory for all streams. */
  readonly #whole: ResponseShare | undefined;

  /** @param ofStream what the subscriptions of one stream may hold */
  constructor(ofStream: ResponseBudget, whole: ResponseShare | undefined) {
    super(ofStream, () => {});
    this.#whole = whole;
  }

  override async take(bytes: number): Promise<void> {
    await super.take(bytes);
    await this.#whole?.take(bytes);
  }

  override tryTake(bytes: number): boolean {
    return super.tryTake(bytes) && this.#isHeld(this.#whole?.tryTake(bytes));
  }

  override tryHold(bytes: number, shared?: object): boolean {
    return super.tryHold(bytes, shared) && this.#isHeld(this.#whole?.tryHold(bytes, shared));
  }

  override hold(bytes: number): void {
    super.hold(bytes);
    this.#whole?.hold(bytes);
  }

  override wait(): void {
    this.#whole?.wait();
  }

  override giveBack(): void {
    super.giveBack();
    this.#whole?.giveBack();
  }

  override close(): void {
    super.close();
    this.#whole?.close();
  }

  /** @param isHeld of the memory for all; if it is not, what the stream has for it is given back */
  #isHeld(isHeld = true): boolean {
    if (!isHeld) super.giveBack();
    return isHeld;
  }
}

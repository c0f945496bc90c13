import { type ResponseBudget, ResponseShare } from "./response-budget.ts";

/** Counts in the budget of one caller first, so a caller whose client does not read waits there, and not among the others. */
export class LayeredShare extends ResponseShare {
  readonly #own: ResponseBudget;
  readonly #whole: ResponseShare;
  readonly #end: () => void;

  constructor(own: ResponseBudget, whole: ResponseShare, evict: () => void) {
    super(own, evict);
    this.#own = own;
    this.#whole = whole;
    this.#end = evict;
  }

  override get overdrawnBytesMax(): number | undefined {
    return super.overdrawnBytesMax ?? this.#whole.overdrawnBytesMax;
  }

  override get spareBytes(): number {
    return Math.min(super.spareBytes, this.#whole.spareBytes);
  }

  override another(): ResponseShare {
    return new LayeredShare(this.#own, this.#whole.another(), this.#end);
  }

  override async take(bytes: number): Promise<void> {
    await super.take(bytes);
    await this.#whole.take(bytes);
  }

  override tryTake(bytes: number): boolean {
    return super.tryTake(bytes) && this.#keepIf(this.#whole.tryTake(bytes));
  }

  override tryHold(bytes: number, shared?: object): boolean {
    return super.tryHold(bytes, shared) && this.#keepIf(this.#whole.tryHold(bytes, shared));
  }

  override hold(bytes: number): void {
    super.hold(bytes);
    this.#whole.hold(bytes);
  }

  override pend(bytes: number): void {
    super.pend(bytes);
    this.#whole.pend(bytes);
  }

  override wait(): void {
    super.wait();
    this.#whole.wait();
  }

  override giveBack(): void {
    super.giveBack();
    this.#whole.giveBack();
  }

  override close(): void {
    super.close();
    this.#whole.close();
  }

  #keepIf(isHeld: boolean): boolean {
    if (!isHeld) super.giveBack();
    return isHeld;
  }
}

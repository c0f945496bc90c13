import { assert, type ProglogError } from "../base/errors.ts";

/** An unexpected error, after which a replica cannot continue. */
interface Failure {
  readonly error: unknown;
}

/**
 * A replica only moves forward through these phases, and may skip any of them but the first.
 *
 *     recovering   its state may be older than what was acknowledged
 *     running
 *     failed       it has halted after an error that callers must not see, and waits for its owner to stop it
 *     stopped      it has halted, and callers get `reason`
 */
type Phase =
  | { readonly name: "recovering" | "running" }
  | { readonly name: "failed"; readonly hadRecovered: boolean; readonly failure: Failure }
  | {
      readonly name: "stopped";
      readonly hadRecovered: boolean;
      readonly failure: Failure | undefined;
      readonly reason: ProglogError;
    };

/** The phase of a replica, and the waits that end with it. */
export class Lifecycle {
  #phase: Phase = { name: "recovering" };
  /** The callbacks of {@link until}. */
  readonly #watchers: (() => void)[] = [];
  readonly #onHalted: () => void;

  /** @param onHalted called once, when the replica fails or is stopped */
  constructor(onHalted: () => void) {
    this.#onHalted = onHalted;
  }

  /** Stays false if the replica halts during its recovery. */
  get hasRecovered(): boolean {
    const phase = this.#phase;
    if (phase.name === "failed" || phase.name === "stopped") return phase.hadRecovered;
    return phase.name === "running";
  }

  /** Nothing is applied, journalled or sent any more. */
  get isHalted(): boolean {
    const { name } = this.#phase;
    return name === "failed" || name === "stopped";
  }

  /** The error that callers get; undefined until the replica is stopped. */
  get stopReason(): ProglogError | undefined {
    return this.#phase.name === "stopped" ? this.#phase.reason : undefined;
  }

  get #failure(): Failure | undefined {
    const phase = this.#phase;
    return phase.name === "failed" || phase.name === "stopped" ? phase.failure : undefined;
  }

  /** @throws the {@link stopReason} */
  checkNotStopped(): void {
    if (this.#phase.name === "stopped") throw this.#phase.reason;
  }

  /** @throws the first unexpected error */
  checkNotFailed(): void {
    const failure = this.#failure;
    if (failure !== undefined) throw failure.error;
  }

  recovered(): void {
    assert(!this.isHalted, "A replica that has halted would run again");
    this.#phase = { name: "running" };
  }

  /** Does nothing if the replica has halted already: later errors are consequences of the first. */
  fail(error: unknown): void {
    if (this.isHalted) return;
    this.#phase = { name: "failed", hadRecovered: this.hasRecovered, failure: { error } };
    this.#onHalted();
  }

  /** @param isFailure `reason` is an unexpected error, with which waits reject */
  stop(reason: ProglogError, isFailure: boolean): void {
    assert(this.#phase.name !== "stopped", "A replica would be stopped twice");
    const wasHalted = this.isHalted;
    const failure = this.#failure ?? (isFailure ? { error: reason } : undefined);
    this.#phase = { name: "stopped", hadRecovered: this.hasRecovered, failure, reason };
    if (!wasHalted) this.#onHalted();
  }

  /** Resolves when `condition()` is true, or when the replica is stopped. Rejects if it has failed. */
  async until(condition: () => boolean): Promise<void> {
    while (!this.isHalted && !condition()) {
      await new Promise<void>((resolve) => this.#watchers.push(resolve));
    }
    this.checkNotFailed();
  }

  /** Makes {@link until} check its conditions again. Call it after applying entries, and after every other change. */
  tellWatchers(): void {
    if (this.#watchers.length === 0) return;
    for (const tell of this.#watchers.splice(0)) tell();
  }
}

import type { Budget } from "../base/budget.ts";
import { withOutcome } from "../base/errors.ts";
import { awaitGrant } from "../service/admission/budget-wait.ts";
import { LARGE_MESSAGE_BYTES } from "../service/admission/intake.ts";
import { SMALL_HOLD_BYTES } from "../service/limits.ts";
import type { KafkaCall } from "./call.ts";

/** Growth is copied again on its way to the disk, so it may take only about an eighth of the budget. */
const WEIGHT = 1 / 6;

/** Counts the bytes by which a batch has grown through decompression and conversion in the budget for requests. */
export class BatchGrowth {
  readonly #call: KafkaCall;
  readonly #bytes: number;
  readonly #budget: Budget | undefined;
  readonly #owner: string;

  constructor(call: KafkaCall, bytes: number) {
    const { body } = call.budgets;
    this.#call = call;
    this.#bytes = bytes;
    this.#budget = body?.budget;
    // All batches that grow much share one account, as large requests share the intake. The others do not wait for them.
    this.#owner = bytes > LARGE_MESSAGE_BYTES ? "growth" : `growth of ${body?.owner}`;
  }

  /** @returns false if there is no room. Then nothing is counted */
  tryTake(): boolean {
    if (this.#bytes <= SMALL_HOLD_BYTES) this.#budget?.add(this.#owner, this.#bytes);
    else if (this.#budget?.tryTake(this.#owner, this.#bytes, WEIGHT) === false) return false;
    this.#call.heldBytes += this.#bytes;
    return true;
  }

  /** Waits for room after {@link tryTake} has failed. @throws the reason of the call, if it is aborted first */
  async take(): Promise<void> {
    const [call, budget, bytes] = [this.#call, this.#budget, this.#bytes];
    if (budget === undefined) return;
    const grant = () => {
      call.heldBytes += bytes;
    };
    const isGranted = await awaitGrant(call, budget, this.#owner, { bytes, weight: WEIGHT, grant });
    if (call.reason === undefined) return;
    if (isGranted) this.release();
    throw withOutcome(call.reason, "none");
  }

  readonly release = (): void => {
    this.#call.heldBytes -= this.#bytes;
    this.#budget?.release(this.#owner, this.#bytes);
  };
}

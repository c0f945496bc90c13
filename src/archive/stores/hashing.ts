import { createHash } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { MIB } from "../../base/units.ts";

/** SHA-256 takes about 2 ms for so many bytes on a processor without instructions for it. */
const STEP_BYTES = MIB / 2;

type StepListener = (bytes: Uint8Array) => void;

/**
 * SHA-256 that yields to the event loop before each step, unless all bytes fit into one. A server then continues to serve,
 * and a command sends its next request before it is busy.
 */
export class SteppedHash {
  readonly #hash = createHash("sha256");
  readonly #onStep: StepListener | undefined;
  /** The bytes of the next step. */
  #step: Uint8Array[] = [];
  #stepBytes = 0;
  #isLarge = false;

  /** @param onStep gets all bytes in order, for another checksum */
  constructor(onStep?: StepListener) {
    this.#onStep = onStep;
  }

  /** @param piece must not change before {@link digest} */
  async add(piece: Uint8Array): Promise<void> {
    for (let at = 0; at < piece.length; at += STEP_BYTES) {
      const bytes = piece.subarray(at, at + STEP_BYTES);
      if (this.#stepBytes + bytes.length > STEP_BYTES) {
        this.#isLarge = true;
        await setImmediate();
        this.#takeStep();
      }
      this.#step.push(bytes);
      this.#stepBytes += bytes.length;
    }
  }

  /** In hex. Call it once. */
  async digest(): Promise<string> {
    if (this.#isLarge) await setImmediate();
    this.#takeStep();
    return this.#hash.digest("hex");
  }

  #takeStep(): void {
    for (const bytes of this.#step) {
      this.#hash.update(bytes);
      this.#onStep?.(bytes);
    }
    [this.#step, this.#stepBytes] = [[], 0];
  }
}

/** See {@link SteppedHash}. */
export async function hashInSteps(
  pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  onStep?: StepListener,
): Promise<string> {
  const hash = new SteppedHash(onStep);
  for await (const piece of pieces) await hash.add(piece);
  return await hash.digest();
}

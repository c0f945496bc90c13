import { createHash } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { MIB } from "../base/units.ts";

/** SHA-256 takes about 2 ms for so many bytes on a processor without instructions for it. */
const STEP_BYTES = MIB / 2;

/**
 * SHA-256 in hex. It yields to the event loop between steps, so that a server continues to serve.
 * @param onStep gets all bytes in order, for another checksum
 */
export async function hashInSteps(
  pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  onStep: (bytes: Uint8Array) => void = () => {},
): Promise<string> {
  const hash = createHash("sha256");
  let bytesInTurn = 0;
  for await (const piece of pieces) {
    for (let at = 0; at < piece.length; at += STEP_BYTES) {
      const step = piece.subarray(at, at + STEP_BYTES);
      bytesInTurn += step.length;
      if (bytesInTurn > STEP_BYTES) {
        await setImmediate();
        bytesInTurn = step.length;
      }
      hash.update(step);
      onStep(step);
    }
  }
  return hash.digest("hex");
}

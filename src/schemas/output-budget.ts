import { KIB, MIB } from "../base/units.ts";

const CHARACTERS_MIN = 16 * KIB;
const CHARACTERS_PER_BYTE = 256;
const CHARACTERS_MAX = 64 * MIB;

/** The data may match its schema, but cannot be shown. */
export class UndecodableError extends Error {}

/** Limits the JSON of one payload, and so its time and memory. A schema can expand a few bytes without end. */
export class OutputBudget {
  #left: number;

  constructor(payloadBytes: number) {
    this.#left = Math.min(CHARACTERS_MIN + CHARACTERS_PER_BYTE * payloadBytes, CHARACTERS_MAX);
  }

  /** @throws {UndecodableError} */
  spend(characters: number): void {
    this.#left -= characters;
    if (this.#left < 0) throw new UndecodableError("the result would be too large");
  }
}

import { hashInSteps, SteppedHash } from "../stores/hashing.ts";
import { encodePart } from "./heads.ts";

/** Collects the blocks of a part. It hashes them as they come, while their source reads the next one. */
export class PartDraft {
  readonly blocks: Uint8Array[] = [];
  /** The size of the blocks. */
  bytes = 0;
  readonly #hash = new SteppedHash();
  #digest: Promise<string> | undefined;

  async add(block: Uint8Array): Promise<void> {
    // The first piece is the header of the part.
    const pieces = encodePart([block]).slice(this.blocks.length === 0 ? 0 : 1);
    this.blocks.push(block);
    this.bytes += block.length;
    for (const piece of pieces) await this.#hash.add(piece);
  }

  /** The hash of the part. No block may be added afterwards. */
  digest(): Promise<string> {
    this.#digest ??= this.blocks.length === 0 ? hashInSteps(encodePart([])) : this.#hash.digest();
    return this.#digest;
  }
}

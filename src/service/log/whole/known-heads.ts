import { KIB, MIB } from "../../../base/units.ts";
import type { NodeSource } from "../../node-source.ts";
import type { WholeTopic } from "../../whole-topic.ts";
import type { Selection } from "../selection.ts";

/** The next record of a partition, for a reader at some position. */
export interface Head {
  readonly timeUs: number;
  /** That of the partition when the record was read. */
  readonly highWatermark: number;
  readonly splitOffset: number;
}

/** A server forgets all heads when they take more memory than this. */
const BYTES_MAX = 4 * MIB;
const HEAD_BYTES = 160;
/** A selection has a key of up to 1,024 bytes. */
const SELECTION_BYTES = 3 * KIB;

interface Memory {
  readonly selections: Map<string, Map<string, Head>>;
  byteCount: number;
}

const memories = new WeakMap<NodeSource, Memory>();

/**
 * The append times of the records before which recent pages have stopped. Without them, each page would read a record of every
 * partition in order to find the earliest. They only save work: a record that replaces a removed one is never earlier in the
 * order of the read.
 */
export class KnownHeads {
  readonly #memory: Memory;
  readonly #selection: string;

  constructor({ node, topic }: WholeTopic, { isNewestFirst, isPrefix, key }: Selection) {
    this.#memory = memories.get(node) ?? { selections: new Map(), byteCount: 0 };
    memories.set(node, this.#memory);
    this.#selection = `${topic.id} ${isNewestFirst} ${isPrefix} ${String.fromCharCode(...key)}`;
  }

  get(partition: number, position: number): Head | undefined {
    return this.#memory.selections.get(this.#selection)?.get(`${partition} ${position}`);
  }

  set(partition: number, position: number, head: Head): void {
    const memory = this.#memory;
    if (memory.byteCount > BYTES_MAX) {
      memory.selections.clear();
      memory.byteCount = 0;
    }
    const known = memory.selections.get(this.#selection);
    const heads = known ?? new Map<string, Head>();
    const { size } = heads;
    memory.selections.set(this.#selection, heads.set(`${partition} ${position}`, head));
    memory.byteCount += (heads.size - size) * HEAD_BYTES + (known ? 0 : SELECTION_BYTES);
  }
}

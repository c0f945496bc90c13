import { STATE_PREFIX_BYTES } from "../records/stream-records.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { recordsOfPrefix } from "./key-format.ts";
import type { KeyIndex } from "./key-index.ts";

const STATES = recordsOfPrefix(STATE_PREFIX_BYTES);

/**
 * Finds the offset from which a topic has no states or closing marks of HTTP streams, for readers that do not look at each
 * record. `PartitionState.streamRecords` lacks those from before feature level 25, so the key index is asked too: every use of
 * a stream reads by key, and a closing mark precedes a state.
 */
export class StreamRecordsEnd {
  readonly #state: PartitionState;
  readonly #index: KeyIndex;
  /** The index has been searched below this offset. */
  #searchedEnd = 0;
  #foundEnd = 0;

  constructor(state: PartitionState, index: KeyIndex) {
    this.#state = state;
    this.#index = index;
  }

  /** While the index is incomplete, this is the end of the topic. @throws DRAINING */
  async find(): Promise<number> {
    const { nextOffset: before, startOffset, streamRecords } = this.#state;
    const from = Math.max(this.#searchedEnd, startOffset, streamRecords.end);
    if (this.#index.isWanted && from < before) {
      const query = { from, before, max: 1, newestFirst: true };
      const { indexing, offsets } = await this.#index.find(STATES, query);
      if (indexing !== undefined) return before;
      this.#foundEnd = Math.max(this.#foundEnd, (offsets[0] ?? -1) + 1);
      this.#searchedEnd = Math.max(this.#searchedEnd, before);
    }
    return Math.max(this.#foundEnd, streamRecords.end);
  }
}

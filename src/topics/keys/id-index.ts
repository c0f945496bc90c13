import { elementAt, hasReason } from "../../base/errors.ts";
import { KIB } from "../../base/units.ts";
import { KeyRange } from "../../storage/sorted-runs/run-format.ts";
import { NONE } from "../../storage/sorted-runs/selection.ts";
import { KEY_INDEX_OFF } from "../definitions/settings.ts";
import type { PartitionReader } from "../reading/reader.ts";
import { type BatchAnnotations, type FoundId, ID_HASH_BYTES } from "../records/annotations.ts";
import { NEVER } from "../records/deadlines.ts";
import { storedIdOf } from "../records/server-headers.ts";
import type { PartitionState } from "../state/partition-state.ts";
import type { AddRecord } from "./key-format.ts";
import { KeyIndex, type KeyIndexOptions } from "./key-index.ts";
import { ALWAYS_WAIT, type OffsetRange } from "./key-query.ts";
import type { IndexedState } from "./last-record.ts";

const READ_BYTES = 256 * KIB;

/** Shared by all calls, which are synchronous. */
const known = new Uint8Array(ID_HASH_BYTES);

/** Lists a record by the hash of its ID. The table has that of a new record, which saves computing it again. */
function idListerOf(state: PartitionState): AddRecord {
  return (buffer, bytes, start, end, offset) => {
    const hash = state.ids.copyHashAt(offset, known) ? known : storedIdOf(bytes, start, end);
    if (hash !== undefined) buffer.add(elementAt(hash, 0), hash, 1, hash.length, offset);
    return NEVER;
  };
}

/** The topic as its index of IDs sees it: it begins with the window, and is indexed only while its table fills or evicts. */
class IdWindow implements IndexedState {
  readonly settings = { keyIndex: KEY_INDEX_OFF };
  isReadByKey = false;
  readonly deletionsEnd = 0;
  readonly deadlines = undefined;
  readonly #state: PartitionState;

  constructor(state: PartitionState) {
    this.#state = state;
    this.follow();
  }

  /** The index is made ahead of the first eviction, so that no append waits for it. */
  follow(): void {
    const { count, size, evicted } = this.#state.ids;
    const isFilling = count >= (this.isReadByKey ? size / 4 : size / 2);
    this.isReadByKey = evicted !== undefined && (isFilling || evicted.endOffset > 0);
  }

  get startOffset(): number {
    return Math.max(this.#state.startOffset, this.#state.ids.evicted?.firstOffset ?? 0);
  }

  get nextOffset(): number {
    return this.#state.nextOffset;
  }

  get stableOffset(): number {
    return this.#state.stableOffset;
  }

  get gapEnd(): number {
    return this.#state.gapEnd;
  }

  get lineage(): PartitionState["lineage"] {
    return this.#state.lineage;
  }

  get transactions(): IndexedState["transactions"] {
    return this.#state.transactions;
  }
}

interface IdIndexOptions extends Pick<KeyIndexOptions, "files" | "log" | "clock" | "reader"> {
  readonly state: PartitionState;
}

/**
 * Finds the records whose IDs the table has evicted (ADR 54). It is a second {@link KeyIndex}, whose keys are the hashes of
 * the IDs. Every replica keeps its own, so a new leader has one.
 */
export class IdIndex {
  readonly index: KeyIndex;
  readonly #window: IdWindow;
  readonly #reader: PartitionReader;
  /** A search during which this rises may have used a file that lacks the repaired records. */
  #repairCount = 0;

  constructor(options: IdIndexOptions) {
    this.#window = new IdWindow(options.state);
    this.#reader = options.reader;
    this.index = new KeyIndex({
      ...options,
      state: this.#window,
      addRecord: idListerOf(options.state),
      hasErasedRecords: () => false,
    });
  }

  /** The index needs no earlier record. */
  get startOffset(): number {
    return this.#window.startOffset;
  }

  /** Must be called after every change of the state. */
  followState(): void {
    this.#window.follow();
    this.index.followState();
  }

  /**
   * The last committed record in the range for each of these IDs, if the log still has it. It waits for what is not indexed yet.
   * @param skipsCorrupt no other replica has the records, so the ID of a corrupt one is lost with it
   * @throws STORE_CORRUPT, DRAINING
   */
  async find(
    ids: BatchAnnotations["ids"],
    range: OffsetRange,
    skipsCorrupt: boolean,
  ): Promise<FoundId[]> {
    const keys = ids.map(({ hash }) => new KeyRange(hash));
    const offsets = await this.#findOffsets(keys, range, skipsCorrupt);
    const listed = offsets.filter((offset) => offset !== NONE);
    if (listed.length === 0) return [];
    const timesUs = await this.#appendTimesOf(listed, skipsCorrupt);
    return ids.flatMap(({ index }, at) => {
      const offset = elementAt(offsets, at);
      const timeUs = timesUs.get(offset);
      return timeUs === undefined ? [] : { index, offset, timeUs };
    });
  }

  async #findOffsets(keys: readonly KeyRange[], range: OffsetRange, skipsCorrupt: boolean) {
    const { index } = this;
    const findCorrupt = () => {
      if (skipsCorrupt) return undefined;
      const { startOffset, transactions } = this.#window;
      return index.unindexed.lastBetween(startOffset, range.before, transactions.aborted);
    };
    for (;;) {
      const corrupt = findCorrupt();
      if (corrupt !== undefined) {
        this.#repairCount += 1;
        await index.indexAgain(corrupt.from);
        continue;
      }
      const repairCount = this.#repairCount;
      const offsets = await index.findLast(keys, range, ALWAYS_WAIT);
      const isComplete = repairCount === this.#repairCount && findCorrupt() === undefined;
      if (isComplete && Array.isArray(offsets)) return offsets;
    }
  }

  /** By offset, for those of the records that are still there. */
  async #appendTimesOf(listed: readonly number[], skipsCorrupt: boolean) {
    const timesUs = new Map<number, number>();
    for (let rest = [...new Set(listed)].sort((one, other) => one - other); rest.length > 0;) {
      let doneCount = 1;
      try {
        const read = await this.#reader.readScattered(rest, { bytesMax: READ_BYTES });
        const { offsets, appendTimesUs, count } = read.run;
        for (let at = 0; at < count; at += 1)
          timesUs.set(elementAt(offsets, at), elementAt(appendTimesUs, at));
        ({ doneCount } = read);
      } catch (error) {
        const isGone = elementAt(rest, 0) < this.startOffset;
        if (!isGone && !(skipsCorrupt && hasReason(error, "STORE_CORRUPT"))) throw error;
      }
      rest = rest.slice(doneCount);
    }
    return timesUs;
  }
}

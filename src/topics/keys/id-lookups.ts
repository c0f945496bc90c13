import type { Abortable } from "../../base/abortable.ts";
import type { RecordSpans } from "../../base/bytes.ts";
import { withOutcome } from "../../base/errors.ts";
import { type HasLevel, LEVELS } from "../../base/features.ts";
import type {
  BatchAnnotations,
  DeletionLookup,
  FoundId,
  IdLookup,
} from "../records/annotations.ts";
import type { PartitionState } from "../state/partition-state.ts";
import { isEndedInState, lookUpDeletions, undecidedEndOf } from "./deletion-lookups.ts";
import type { IdIndex } from "./id-index.ts";
import type { Tombstones } from "./tombstones.ts";

/** So many batches of a partition search its index at the same time. */
const SEARCHES_MAX = 16;

type Ids = BatchAnnotations["ids"];

interface IdLookupsOptions {
  readonly replica: {
    readonly state: PartitionState;
    readonly idIndex: IdIndex | undefined;
    readonly tombstones: Tombstones;
  };
  readonly hasLevel: HasLevel;
  readonly raft: { readonly isLeaderReady: boolean; readonly isSole: boolean };
  /** See `IdLookup.tableSize`. */
  readonly tableSize: number;
}

interface Result {
  readonly lookup: IdLookup | undefined;
  readonly deletionLookup?: DeletionLookup;
  /** Why a look-up is incomplete or missing. */
  readonly failure?: unknown;
}

type Propose<T> = (result: Result) => Promise<T>;

interface Batch {
  readonly ids: Ids;
  readonly records: RecordSpans;
  readonly propose: Propose<void>;
  result?: Result;
}

/**
 * Looks up the IDs of a leader's batches before they are proposed, so that applying them waits for no disk. The batches of a
 * partition keep their order, including those without IDs.
 *
 *     waiting     until few enough IDs are ahead of the batch
 *     started     the table is consulted at once, and then the index for what the table lacks
 *     proposed    when all earlier batches are
 *     applied     the table has the IDs that were appended since the start
 *
 * The last step needs that none of those IDs is evicted meanwhile. The table never evicts its newest IDs, and no more than
 * those are ahead of a started batch. `PartitionState` refuses the batch if that has failed, as it can after a change of the leader.
 */
export class IdLookups {
  readonly #options: IdLookupsOptions;
  /** Oldest first. */
  readonly #waiting = new Set<Batch>();
  readonly #started = new Set<Batch>();
  /** The IDs of the batches that are started or proposed. */
  #pendingCount = 0;
  #searchCount = 0;

  constructor(options: IdLookupsOptions) {
    this.#options = options;
  }

  /** Whether a batch without IDs may be proposed at once. */
  get isIdle(): boolean {
    return this.#waiting.size + this.#started.size === 0;
  }

  /** Calls `propose` when it is the batch's turn. That is at once, unless the index must be searched. */
  inTurn<T>(
    { ids, records }: Pick<Batch, "ids" | "records">,
    caller: Abortable | undefined,
    propose: Propose<T>,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      let stopListening: (() => void) | undefined;
      const batch: Batch = {
        ids,
        records,
        propose: async (result) => {
          stopListening?.();
          try {
            resolve(await propose(result));
          } catch (error) {
            reject(error);
          }
        },
      };
      this.#waiting.add(batch);
      this.#advance();
      if (!this.#waiting.has(batch) && !this.#started.has(batch)) return;
      stopListening = caller?.whenAborted(() => {
        this.#waiting.delete(batch);
        if (this.#started.delete(batch)) this.#pendingCount -= ids.length;
        reject(caller.reason && withOutcome(caller.reason, "none"));
        this.#advance();
      });
    });
  }

  #advance(): void {
    const { replica, tableSize } = this.#options;
    for (const batch of this.#waiting) {
      const isCrowded =
        this.#searchCount === SEARCHES_MAX ||
        this.#pendingCount > replica.state.ids.keptCountFor(tableSize);
      if (isCrowded && batch.ids.length > 0) break;
      this.#waiting.delete(batch);
      this.#started.add(batch);
      this.#pendingCount += batch.ids.length;
      this.#start(batch);
    }
    for (const batch of this.#started) {
      if (batch.result === undefined) break;
      this.#started.delete(batch);
      void batch.propose(batch.result).then(() => {
        this.#pendingCount -= batch.ids.length;
        if (this.#waiting.size > 0) this.#advance();
      });
    }
  }

  #start(batch: Batch): void {
    if (batch.ids.length === 0) {
      batch.result = { lookup: undefined };
      return;
    }
    const { replica, raft, tableSize } = this.#options;
    const { state, idIndex } = replica;
    const { records } = batch;
    const undecidedEnd = this.#undecidedEnd;
    const found: FoundId[] = [];
    const missing = batch.ids.filter(({ index, hash }) => {
      const known = state.ids.find(hash);
      if (known === undefined) return true;
      const { offset, timeUs } = known;
      found.push({ index, offset, timeUs });
      // If the ID has ended, its next use may have been evicted before it.
      return offset < undecidedEnd || isEndedInState(state, records, { index, offset });
    });
    // The IDs of an open transaction enter the table at its commit.
    const endOffset = state.staged.hasAnyId(missing) ? state.stableOffset : state.nextOffset;
    const { firstOffset: from = 0, endOffset: before = 0 } = state.ids.evicted ?? {};
    const needsIndex = missing.length > 0 && before > 0;
    if (!needsIndex && !this.#needsTombstones(found)) {
      batch.result = { lookup: { tableSize, endOffset, found } };
      return;
    }
    // Such a batch is proposed too, because a producer's retry is recognized before it would be refused.
    const incomplete = { tableSize, endOffset: 0, found };
    if ((needsIndex && idIndex === undefined) || !raft.isLeaderReady) {
      batch.result = { lookup: incomplete };
      return;
    }
    const search = async (): Promise<Result> => {
      const evicted = needsIndex ? await idIndex?.find(missing, { from, before }, raft.isSole) : [];
      const lookup = { tableSize, endOffset, found: found.concat(evicted ?? []) };
      if (!this.#needsTombstones(lookup.found)) return { lookup };
      return { lookup, deletionLookup: await lookUpDeletions(replica, records, lookup.found) };
    };
    this.#searchCount += 1;
    void search()
      .catch((failure: unknown) => ({ lookup: incomplete, failure }))
      .then((result) => {
        batch.result = result;
        this.#searchCount -= 1;
        this.#advance();
      });
  }

  /** See `undecidedEndOf`. */
  get #undecidedEnd(): number {
    const { hasLevel, replica } = this.#options;
    return hasLevel(LEVELS.endedIds) ? undecidedEndOf(replica.state) : 0;
  }

  #needsTombstones(found: readonly FoundId[]): boolean {
    const end = found.length === 0 ? 0 : this.#undecidedEnd;
    return end > 0 && found.some(({ offset }) => offset < end);
  }
}

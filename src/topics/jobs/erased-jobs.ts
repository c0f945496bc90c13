import { ifSound } from "../../storage/errors.ts";
import { listDeadLetters } from "../groups/dead-letters/listing.ts";
import { awaitsRetry, DEAD_LETTER } from "../groups/open-record.ts";
import type { GroupState } from "../groups/state.ts";
import type { KeyErasure } from "../state/erasure-point.ts";
import type { SkippingGroups } from "./bulk-cancellation.ts";

/** The dead letters of one consumer group that a round reads. The other topics wait meanwhile. */
const LETTERS_MAX = 1_000;

/** How far the records of one consumer group have been checked for one erasure. */
interface Search {
  readonly point: KeyErasure;
  /** Open records that may be erased. One that is leased can still fail, so it stays until it is finished. */
  readonly open: Set<number>;
  /** The dead letters from this offset on are not checked yet. */
  lettersFrom: number;
}

/**
 * Cancels the dead letters and the retrying jobs that erasure has removed, on the leader. They would otherwise block
 * the tombstone and the later records of their keys. A consumer group drops other erased records when it would deliver them.
 */
export class ErasedJobs {
  readonly #groups: SkippingGroups;
  readonly #searches = new WeakMap<GroupState, Search>();

  constructor(groups: SkippingGroups) {
    this.#groups = groups;
  }

  /**
   * Continues the search in each consumer group.
   * @returns true if it has found nothing, and has reached the end of the erasure up to `point`
   * @throws as `GroupsHandle.skipDeadLetters`
   */
  async cancelSome(point: KeyErasure): Promise<boolean> {
    const { led } = this.#groups;
    const { keyErasure } = led.replica.state;
    if (keyErasure.endOffset === 0) return true;
    let isFinished = true;
    for (const { name, state } of [...led.table.all()]) {
      const search = this.#searchOf(state, keyErasure);
      const { recordsEnd } = search.point;
      const letters =
        search.lettersFrom < recordsEnd
          ? listDeadLetters(state, search.lettersFrom, LETTERS_MAX).map(({ offset }) => offset)
          : [];
      const erased = new Set<number>();
      for (const offset of [...letters, ...this.#takeFailed(search, state)]) {
        const isErased = offset < recordsEnd && (await this.#isGone(offset));
        if (isErased === undefined) return false;
        if (isErased) erased.add(offset);
        else search.open.delete(offset);
      }
      const offsets = [...erased].sort((left, right) => left - right);
      if (offsets.length > 0 && led.isCurrent(name, state))
        await this.#groups.skipDeadLetters(name, offsets, true);
      search.lettersFrom = (letters[LETTERS_MAX - 1] ?? recordsEnd) + 1;
      const isCovered =
        [point, keyErasure].includes(search.point) || search.point.endOffset > point.endOffset;
      isFinished &&= offsets.length === 0 && search.lettersFrom >= recordsEnd && isCovered;
    }
    return isFinished;
  }

  /** A search ends before the next one begins, so that frequent erasures cannot keep it from the last dead letters. */
  #searchOf(state: GroupState, point: KeyErasure): Search {
    const { recordsEnd } = point;
    let search = this.#searches.get(state);
    if (
      search === undefined ||
      (search.point !== point && search.lettersFrom >= search.point.recordsEnd)
    ) {
      const open = state
        .openRecords()
        .filter(({ offset, status }) => offset < recordsEnd && status !== DEAD_LETTER);
      search = {
        point,
        open: new Set(open.map(({ offset }) => offset)),
        lettersFrom: 0,
      };
      this.#searches.set(state, search);
    }
    return search;
  }

  /** Returns the open records that have failed, and forgets those that are finished. */
  #takeFailed({ open }: Search, state: GroupState): number[] {
    const failed: number[] = [];
    for (const offset of open) {
      const record = state.recordAt(offset);
      if (record === undefined) open.delete(offset);
      else if (record.status === DEAD_LETTER || awaitsRetry(record, this.#groups.led.nowMs))
        failed.push(offset);
      if (failed.length === LETTERS_MAX) break;
    }
    return failed;
  }

  /** A corrupt record is not gone. @returns undefined while the tombstones are being indexed */
  async #isGone(offset: number): Promise<boolean | undefined> {
    const limits = { recordsMax: 1, bytesMax: 1, endOffset: offset + 1, waiter: "none" } as const;
    const run = await ifSound(this.#groups.led.replica.uncommitted.readKept(offset, limits));
    if (run === undefined) return false;
    run.giveBack?.();
    return run.resumeOffset > offset ? run.count === 0 : undefined;
  }
}

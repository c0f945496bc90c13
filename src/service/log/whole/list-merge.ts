/*
 * One page of a list of several partitions. The page keeps only the first records that it has seen, and drops the others, so its
 * memory does not grow with the partitions. Each partition has a *mark*: the place in the list's order at which its unread records
 * begin. A partition must be read while its mark is inside the page.
 */

import { EMPTY_BYTES } from "../../../base/bytes.ts";
import { elementAt } from "../../../base/errors.ts";
import { firstNotBefore } from "../../../base/search.ts";
import type { RecordRun } from "../../../topics/records/reads.ts";
import { singleRun } from "../../../topics/records/runs.ts";
import { keyOfFirst, PAGE_BYTES_MAX } from "../key-page.ts";
import type { ListKeysResult } from "../list-keys.ts";
import { sortKeyOf } from "../ordered-page.ts";
import type { HeldRecord, HeldRecords } from "./held-records.ts";
import { isNewer } from "./latest.ts";

/** A place in the order of a list. */
export interface Mark {
  /** In the order of the keys. A partition has been read up to and including this key. */
  readonly key: Uint8Array;
  /** Newest first: no later record of the partition counts as newer than this, even if its leader's clock was set back. */
  readonly timeUs: number;
  readonly partition: number;
  /** Newest first: see `ListPosition`. */
  readonly before: number;
}

export interface ListSource {
  mark: Mark;
  isEnded: boolean;
}

interface Entry {
  readonly mark: Mark;
  readonly source: ListSource;
  readonly record: HeldRecord;
  /** Equal for the entries of one key. Undefined if a key cannot have several entries. */
  readonly name: string | undefined;
}

export interface MergeOptions {
  readonly isAscending: boolean;
  /** A key may have records in several partitions. */
  readonly mayRepeat: boolean;
  readonly keysMax: number;
}

const byKey = (one: Mark, other: Mark) => Buffer.compare(one.key, other.key);

/** Of equal times, the highest partition comes first. That is the reverse of the order of a forward read. */
const byTime = (one: Mark, other: Mark) =>
  other.timeUs - one.timeUs || other.partition - one.partition || other.before - one.before;

export class ListMerge {
  /** The first record that does not fit into the page. It only moves toward the start. */
  limit: Mark | undefined;
  readonly #compare: (one: Mark, other: Mark) => number;
  readonly #options: MergeOptions;
  readonly #held: HeldRecords;
  /** In order. */
  readonly #entries: Entry[] = [];
  /** The number of entries with each name. */
  readonly #names = new Map<string, number>();
  #byteLength = 0;

  constructor(options: MergeOptions, held: HeldRecords) {
    this.#options = options;
    this.#held = held;
    this.#compare = options.isAscending ? byKey : byTime;
  }

  get #keyCount(): number {
    return this.#names.size || this.#entries.length;
  }

  /** The number of entries up to a place. */
  rankOf(mark: Mark): number {
    const entries = this.#entries;
    const isPassed = (at: number) => this.#compare(elementAt(entries, at).mark, mark) <= 0;
    return firstNotBefore(0, entries.length, isPassed);
  }

  /** Whether the unread records of a partition may belong to the page. */
  needs({ mark, isEnded }: ListSource): boolean {
    if (isEnded || this.#isExcluded(mark)) return false;
    return this.#keyCount < this.#options.keysMax || this.rankOf(mark) < this.#entries.length;
  }

  /** The partitions that the page {@link needs}, the most promising first. */
  needed<Source extends ListSource>(sources: readonly Source[]): Source[] {
    const needed = sources.filter((source) => this.needs(source));
    return needed.sort((one, other) => this.#compare(one.mark, other.mark));
  }

  #isExcluded(mark: Mark): boolean {
    return this.limit !== undefined && this.#compare(mark, this.limit) >= 0;
  }

  /** Adds the page that begins at the mark of a partition, and moves the mark. @throws RATE_LIMITED */
  add(source: ListSource, { slice, before, after }: ListKeysResult): void {
    const { partition } = source.mark;
    const records = slice.runs.flatMap(({ run, measure }) =>
      Array.from({ length: measure.count }, (_, at) => singleRun(run, at)),
    );
    const fits = records.every((run, at) => {
      source.mark = {
        key: this.#options.isAscending ? new Uint8Array(sortKeyOf(run)) : EMPTY_BYTES,
        timeUs: Math.min(source.mark.timeUs, elementAt(run.appendTimesUs, 0)),
        partition,
        before: slice.befores[at] ?? 0,
      };
      if (this.#isExcluded(source.mark)) return false;
      this.#insert(source, run);
      return true;
    });
    if (fits) {
      source.mark = { ...source.mark, before, key: new Uint8Array(after ?? EMPTY_BYTES) };
      source.isEnded = before === 0;
    }
    const [entries, { keysMax }] = [this.#entries, this.#options];
    while (this.#keyCount > keysMax || (entries.length > 1 && this.#byteLength > PAGE_BYTES_MAX))
      this.#dropLast();
  }

  /** Adds the record at the mark of a partition. */
  #insert(source: ListSource, run: RecordRun): void {
    const [entries, { mark }, { isAscending, mayRepeat }] = [this.#entries, source, this.#options];
    let at = this.rankOf(mark);
    const previous = entries[at - 1];
    if (isAscending && previous !== undefined && byKey(previous.mark, mark) === 0) {
      if (!isNewer(run, mark.partition, previous.record)) return;
      at -= 1;
      this.#remove(at);
    }
    const record = this.#held.hold(run, 0, mark.partition);
    const name = mayRepeat && !isAscending ? nameOf(keyOfFirst(run).bytes) : undefined;
    if (name !== undefined) this.#names.set(name, (this.#names.get(name) ?? 0) + 1);
    entries.splice(at, 0, { mark, source, record, name });
    this.#byteLength += record.measure.byteLength;
  }

  #remove(at: number): Entry {
    const entry = elementAt(this.#entries.splice(at, 1), 0);
    const { name, record } = entry;
    this.#byteLength -= record.measure.byteLength;
    this.#held.drop(record);
    if (name === undefined) return entry;
    const count = (this.#names.get(name) ?? 0) - 1;
    if (count > 0) this.#names.set(name, count);
    else this.#names.delete(name);
    return entry;
  }

  /** The next page reads that record again. */
  #dropLast(): void {
    const { mark, source } = this.#remove(this.#entries.length - 1);
    source.mark = mark;
    source.isEnded = false;
    this.limit = mark;
  }

  /**
   * @param end the mark of the first partition that is still needed, if the time has run out
   * @returns the records, and the key after which the next page begins
   */
  finish(end: Mark | undefined): { records: HeldRecord[]; after: Uint8Array } {
    const entries = this.#entries;
    const count = end === undefined ? entries.length : this.rankOf(end);
    while (entries.length > count) this.#dropLast();
    // The first entry of a key is its newest.
    const firsts = entries.filter(({ name }) => name === undefined || this.#names.delete(name));
    const after = (end ?? entries.at(-1)?.mark)?.key ?? EMPTY_BYTES;
    return { records: firsts.map(({ record }) => record), after };
  }
}

function nameOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}

import { firstNotBefore } from "../../../../src/base/search.ts";

/** Records by their offsets. An array cannot do this job, because its indexes end below 2^32. */
export class Entries<T extends { readonly offset: number }> {
  readonly #sorted: T[];

  /** @param sorted by rising offsets */
  constructor(sorted: readonly T[] = []) {
    this.#sorted = [...sorted];
  }

  /** By rising offsets. */
  get all(): readonly T[] {
    return this.#sorted;
  }

  get(offset: number): T | undefined {
    const found = this.#sorted[this.#indexOf(offset)];
    return found?.offset === offset ? found : undefined;
  }

  set(entry: T): void {
    this.#sorted.splice(this.#indexOf(entry.offset), this.get(entry.offset) ? 1 : 0, entry);
  }

  between(firstOffset: number, endOffset: number): T[] {
    return this.#sorted.slice(this.#indexOf(firstOffset), this.#indexOf(endOffset));
  }

  /** The index of the first record at or after the offset. */
  #indexOf(offset: number): number {
    return firstNotBefore(0, this.#sorted.length, (at) => (this.#sorted[at] as T).offset < offset);
  }
}

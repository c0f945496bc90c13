import type { UnchangedKeys } from "../../../src/topics/records/appends.ts";

/**
 * What conditions over keys say of a topic, looked up in its whole history. How far they can look back never moves back:
 * it is the furthest that it has been.
 */
export class KeyTwin {
  /** By offset. */
  readonly keys: string[] = [];
  start = 0;
  #window = 32_768;
  #oldest = 0;

  get next(): number {
    return this.keys.length;
  }

  append(keys: readonly string[], unchanged: UnchangedKeys | undefined): string {
    if (unchanged !== undefined) {
      const { since } = unchanged;
      const names = unchanged.keys.map((key) => new TextDecoder().decode(key));
      if (since < this.#oldest || since > this.next) return "CONDITION_EXPIRED";
      if (this.keys.slice(since).some((key) => names.includes(key))) return "KEY_CHANGED";
    }
    this.keys.push(...keys);
    this.#moveOn();
    return "appended";
  }

  trim(before: number): void {
    this.start = Math.max(this.start, before);
    this.#moveOn();
  }

  setWindow(records: number): void {
    this.#window = records;
    this.#moveOn();
  }

  #moveOn(): void {
    this.#oldest = Math.max(this.#oldest, this.start, this.next - this.#window);
  }
}

import { setTimeout as pause } from "node:timers/promises";

/** One kind of client. A round that throws counts as a transient error, unless it throws {@link Unread}. */
export interface Workload {
  readonly intervalMs: number;
  /** @param name has not been used before */
  round(name: string): Promise<void>;
}

/** An acknowledged record was not read. */
export class Unread extends Error {}

/** Shorter than the retention of the topics. */
export const READ_MS_MAX = 150_000;

/** Checks that a reader gets what a writer has had acknowledged. */
export class Receipts {
  readonly #unread = new Set<string>();

  read(value: string): void {
    this.#unread.delete(value);
  }

  /** @throws {Unread} */
  async expect(values: readonly string[], write: () => Promise<unknown>): Promise<void> {
    for (const value of values) this.#unread.add(value);
    try {
      await write();
      const deadline = performance.now() + READ_MS_MAX;
      while (this.#unread.size > 0) {
        if (performance.now() > deadline) throw new Unread([...this.#unread][0]?.trim());
        await pause(50);
      }
    } finally {
      this.#unread.clear();
    }
  }
}

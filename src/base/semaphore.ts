/** Lends shares of a capacity in the order of the requests. */
export class Semaphore {
  #free: number;
  readonly #waiting = new Set<{ readonly share: number; admit(): void }>();

  constructor(capacity: number) {
    this.#free = capacity;
  }

  /** @returns the function that gives the share back */
  async take(share: number): Promise<() => void> {
    await new Promise<void>((admit) => {
      this.#waiting.add({ share, admit });
      this.#admit();
    });
    return () => {
      this.#free += share;
      this.#admit();
    };
  }

  #admit(): void {
    for (const next of this.#waiting) {
      if (next.share > this.#free) return;
      this.#waiting.delete(next);
      this.#free -= next.share;
      next.admit();
    }
  }
}

/** Lends shares of a capacity in the order of the requests. */
export class Semaphore {
  #free: number;
  readonly #waiting = new Set<{ readonly share: number; admit(): void }>();

  constructor(capacity: number) {
    this.#free = capacity;
  }

  get isExhausted(): boolean {
    return this.#free <= 0;
  }

  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** @returns the function that gives the share back @throws the reason of `signal` */
  async take(share: number, signal?: AbortSignal): Promise<() => void> {
    signal?.throwIfAborted();
    await new Promise<void>((resolve, reject) => {
      const leave = () => {
        this.#waiting.delete(request);
        this.#admit();
        reject(signal?.reason);
      };
      const admit = () => {
        signal?.removeEventListener("abort", leave);
        resolve();
      };
      const request = { share, admit };
      signal?.addEventListener("abort", leave, { once: true });
      this.#waiting.add(request);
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

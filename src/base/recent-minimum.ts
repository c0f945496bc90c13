/** The lowest of the last few samples. It falls at once, and rises only when all of them are higher. */
export class RecentMinimum {
  /** Undefined before the first sample. */
  value: number | undefined;
  readonly #samples: Float64Array;
  #next = 0;

  constructor(sampleCount: number) {
    this.#samples = new Float64Array(sampleCount).fill(Number.POSITIVE_INFINITY);
  }

  add(sample: number): void {
    const samples = this.#samples;
    samples[this.#next] = sample;
    this.#next = (this.#next + 1) % samples.length;
    let lowest = sample;
    for (const other of samples) lowest = Math.min(lowest, other);
    this.value = lowest;
  }
}

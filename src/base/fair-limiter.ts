import { assert } from "./errors.ts";

/** The part of a limit that one owner may use. The rest serves the others while all of its jobs are stuck. */
const OWNER_FRACTION = 3 / 4;

interface Owner {
  runningCount: number;
  /** Starts the jobs that wait, in the order of their arrival. */
  readonly waiting: Set<() => void>;
}

/** Limits the number of concurrent jobs. The owners of the jobs that wait take turns. */
export class FairLimiter {
  #limit: number;
  #runningCount = 0;
  /** The owners that have jobs. */
  readonly #owners = new Map<string, Owner>();
  /** The owners whose jobs wait, in the order of their turns. Invariant: none of them may start a job. */
  readonly #turns = new Set<Owner>();

  constructor(limit = Number.POSITIVE_INFINITY) {
    this.#limit = limit;
  }

  get runningCount(): number {
    return this.#runningCount;
  }

  setLimit(limit: number): void {
    this.#limit = limit;
    this.#admit();
  }

  /** Starts `job` synchronously if the limit allows it. The job must not wait for another job of this limiter. */
  async run<T>(ownerName: string, job: () => Promise<T>): Promise<T> {
    const owner = this.#owners.get(ownerName) ?? this.#addOwner(ownerName);
    if (this.#mayStart(owner)) this.#count(owner, 1);
    else await new Promise<void>((start) => this.#enqueue(owner, start));
    try {
      return await job();
    } finally {
      this.end(ownerName);
    }
  }

  /** As {@link run}, without promises. The job must not throw, and must call {@link end} once, in a later turn. */
  start(ownerName: string, job: () => void): void {
    const owner = this.#owners.get(ownerName) ?? this.#addOwner(ownerName);
    if (this.#mayStart(owner)) {
      this.#count(owner, 1);
      job();
    } else this.#enqueue(owner, job);
  }

  end(ownerName: string): void {
    const owner = this.#owners.get(ownerName);
    assert(owner !== undefined, "A job has ended that was not started");
    this.#count(owner, -1);
    if (owner.runningCount + owner.waiting.size === 0) this.#owners.delete(ownerName);
    if (this.#turns.size > 0) this.#admit();
  }

  /** As {@link run}, for a job that a library starts. @returns the function to call when the job has ended */
  take(ownerName: string): Promise<() => void> {
    return new Promise((started) => void this.run(ownerName, () => new Promise<void>(started)));
  }

  #enqueue(owner: Owner, start: () => void): void {
    this.#turns.add(owner);
    owner.waiting.add(start);
  }

  #addOwner(name: string): Owner {
    const owner: Owner = { runningCount: 0, waiting: new Set() };
    this.#owners.set(name, owner);
    return owner;
  }

  #mayStart({ runningCount }: Owner): boolean {
    if (this.#runningCount >= this.#limit) return false;
    return runningCount === 0 || runningCount + 1 <= OWNER_FRACTION * this.#limit;
  }

  #count(owner: Owner, change: number): void {
    owner.runningCount += change;
    this.#runningCount += change;
  }

  #admit(): void {
    for (const owner of this.#turns) {
      if (this.#runningCount >= this.#limit) return;
      const [start] = owner.waiting;
      if (start === undefined || !this.#mayStart(owner)) continue;
      owner.waiting.delete(start);
      this.#turns.delete(owner);
      if (owner.waiting.size > 0) this.#turns.add(owner);
      this.#count(owner, 1);
      start();
    }
  }
}

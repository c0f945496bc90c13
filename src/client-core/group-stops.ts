import type { CallFailure } from "./servers.ts";

/** The partitions in which a worker's group has stopped at its limit of dead letters. All its members share it. */
export class GroupStops {
  readonly #stopped = new Set<string>();
  readonly #onStopped: (name: string, failure: CallFailure) => void;

  /** @param onStopped is called once for each stop, with the name of the topic or partition */
  constructor(onStopped: (name: string, failure: CallFailure) => void) {
    this.#onStopped = onStopped;
  }

  begin(name: string, failure: CallFailure): void {
    if (!this.#stopped.has(name)) this.#onStopped(name, failure);
    this.#stopped.add(name);
  }

  end(name: string): void {
    this.#stopped.delete(name);
  }
}

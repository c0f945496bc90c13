import { type Abortable, onAbort } from "../base/abortable.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { isFatal, ProglogError } from "../base/errors.ts";
import { pause } from "../base/pause.ts";
import { waitFor } from "../base/wait.ts";

/** A caller that gives up when `signal` is aborted, since the node stops. */
export function callerOf(signal: AbortSignal): Abortable {
  const stopping = new ProglogError("DRAINING", "The server is stopping");
  return {
    get reason() {
      return signal.aborted ? stopping : undefined;
    },
    whenAborted: (listener) => onAbort(signal, listener),
  };
}

const LOOK_MS = 50;
const INSIST_MS = 1_000;

/**
 * Settles as `work` does, or resolves when `isDiskFull` becomes true. Then `work` goes on by itself, and the caller handles
 * its rejection.
 */
export async function orDiskFull(
  work: Promise<unknown>,
  isDiskFull: () => boolean,
  clock: Clock,
): Promise<void> {
  const settled = new AbortController();
  const end = () => settled.abort();
  work.then(end, end);
  do await waitFor(clock, LOOK_MS, settled.signal);
  while (!settled.signal.aborted && !isDiskFull());
  if (settled.signal.aborted) await work;
}

/**
 * Repeats `work`, without which a replica cannot continue, until the disk allows it or the replica is stopped. Rejects with
 * errors that do not go away.
 */
export async function insist(
  replica: { readonly isStopped: boolean },
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  work: () => Promise<void>,
): Promise<void> {
  for (let isFirst = true; !replica.isStopped; isFirst = false) {
    try {
      return await work();
    } catch (error) {
      if (isFatal(error)) throw error;
      if (isFirst) logger.warn("A snapshot is waiting for the disk", {}, error);
    }
    await pause(clock, INSIST_MS);
  }
}

/** Wakes all callers that wait for a change, once for all changes in a turn of the event loop. */
export class ChangeNotifier {
  readonly #waiters = new Set<() => void>();
  #isNotifying = false;

  /** Something has changed. Cheap: called often. */
  notify(): void {
    if (this.#isNotifying || this.#waiters.size === 0) return;
    this.#isNotifying = true;
    queueMicrotask(() => {
      this.#isNotifying = false;
      const waiters = [...this.#waiters];
      this.#waiters.clear();
      for (const wake of waiters) wake();
    });
  }

  /**
   * Calls `find` now and at each change, and resolves with its first result that is not undefined.
   * @throws the caller's reason when it gives up
   */
  async until<T>(find: () => T | undefined, caller: Abortable): Promise<T> {
    for (;;) {
      const found = find();
      if (found !== undefined) return found;
      await this.changed(caller);
    }
  }

  /** Resolves at the next change; rejects with the caller's reason when it gives up. */
  changed(caller?: Abortable): Promise<void> {
    return new Promise((resolve, reject) => {
      if (caller?.reason !== undefined) {
        reject(caller.reason);
        return;
      }
      let unwatch = () => {};
      const wake = () => {
        unwatch();
        resolve();
      };
      this.#waiters.add(wake);
      if (caller === undefined) return;
      unwatch = caller.whenAborted(() => {
        this.#waiters.delete(wake);
        reject(caller.reason);
      });
    });
  }
}

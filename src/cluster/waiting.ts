import { type Abortable, AbortSource, onAbort } from "../base/abortable.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { isFatal, ProglogError } from "../base/errors.ts";
import { pause } from "../base/pause.ts";

/** Settles as `work` does, or resolves after `durationMs`: then `work` goes on by itself. */
export async function atMost(
  clock: Clock,
  durationMs: number,
  work: Promise<unknown>,
): Promise<void> {
  let cancel = () => {};
  const late = new Promise<void>((resolve) => {
    cancel = clock.schedule(durationMs, resolve);
  });
  await Promise.race([work, late]).finally(() => cancel());
}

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
  work.catch(() => {});
  let cancel = () => {};
  const full = new Promise<void>((resolve) => {
    const look = () => {
      if (isDiskFull()) resolve();
      else cancel = clock.schedule(LOOK_MS, look);
    };
    cancel = clock.schedule(LOOK_MS, look);
  });
  try {
    await Promise.race([work, full]);
  } finally {
    cancel();
  }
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
   * Resolves with what `find` gives, which is asked now and at each change, unless that is undefined.
   * @throws `late` after `durationMs`, or the caller's reason when it gives up
   */
  async until<T>(
    find: () => T | undefined,
    clock: Clock,
    durationMs: number,
    late: ProglogError,
    caller?: Abortable,
  ): Promise<T> {
    const waiting = new AbortSource();
    const cancel = clock.schedule(durationMs, () => waiting.abort(late));
    const unwatch = caller?.whenAborted(() => waiting.abort(caller.reason ?? late));
    try {
      for (;;) {
        const found = find();
        if (found !== undefined) return found;
        await this.changed(waiting);
      }
    } finally {
      cancel();
      unwatch?.();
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

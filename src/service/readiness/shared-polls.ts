import { type Abortable, AbortSource } from "../../base/abortable.ts";
import type { Clock } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { ReadinessReport } from "./local-partitions.ts";

/** A poll without callers continues for this long, because a worker calls again soon. */
const LINGER_MS = 1_000;

/** The time that one worker has to take the records before the next one is told. */
const STAGGER_MS = 5;

/** Gets the poll's report. It must not throw. */
type Listener = (report: ReadinessReport) => void;

interface SharedPoll {
  /** In order of arrival. */
  readonly listeners: Set<Listener>;
  readonly caller: AbortSource;
  cancelLinger: () => void;
}

/**
 * Lets all callers that wait for the same partitions of the same server share one long poll. A call that ends because
 * another server has answered therefore cancels nothing: HTTP/2 servers close a connection that resets too many streams.
 *
 * Only the caller that has waited longest learns of ready partitions. The others are told a moment later to ask again,
 * so that one record does not wake every idle worker.
 */
export class SharedPolls {
  readonly #polls = new Map<string, SharedPoll>();

  has(key: string): boolean {
    return this.#polls.has(key);
  }

  /**
   * @param start begins the poll if there is none. It must not reject
   * @returns a function with which the caller leaves
   */
  join(
    key: string,
    clock: Clock,
    start: (caller: Abortable) => Promise<ReadinessReport>,
    listener: Listener,
  ): () => void {
    const poll = this.#polls.get(key) ?? this.#start(key, clock, start);
    poll.cancelLinger();
    poll.listeners.add(listener);
    return () => {
      poll.listeners.delete(listener);
      if (poll.listeners.size > 0 || this.#polls.get(key) !== poll) return;
      poll.cancelLinger = clock.schedule(LINGER_MS, () => {
        this.#polls.delete(key);
        poll.caller.abort(new ProglogError("CANCELED", "No caller waits for the partitions"));
      });
    };
  }

  #start(
    key: string,
    clock: Clock,
    start: (caller: Abortable) => Promise<ReadinessReport>,
  ): SharedPoll {
    const poll: SharedPoll = { listeners: new Set(), caller: new AbortSource(), cancelLinger() {} };
    this.#polls.set(key, poll);
    void start(poll.caller).then((report) => {
      if (this.#polls.get(key) !== poll) return;
      this.#polls.delete(key);
      poll.cancelLinger();
      const [first] = poll.listeners;
      if (first === undefined) return;
      poll.listeners.delete(first);
      first(report);
      if (poll.listeners.size === 0) return;
      clock.schedule(STAGGER_MS, () => {
        for (const listener of poll.listeners) listener({ ...report, ready: [] });
      });
    });
    return poll;
  }
}

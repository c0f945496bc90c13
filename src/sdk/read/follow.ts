import { onAbort } from "../../base/abortable.ts";
import type { ReadCalls } from "../../client-core/reader.ts";
import { isStale } from "../../client-core/servers.ts";
import { splitFields } from "../../client-core/wire.ts";
import { canceled, type LogError } from "../log-error.ts";
import { report } from "../logging.ts";
import type { Session } from "../session.ts";
import type { Subscriber } from "../shared-worker/shared-stream.ts";
import { SharedStream } from "../shared-worker/shared-stream.ts";
import type { Worker } from "../shared-worker/worker-link.ts";
import { linkTo } from "../shared-worker/worker-link.ts";
import { warnOfLimit } from "../transport/retry.ts";
import { Backlog } from "./backlog.ts";

/** A subscription without records says once a minute that it is there. */
const SILENCE_MS = 150_000;

/** A read warns after so many failures in a row, which one failover does not cause. A client warns once a minute. */
const STALE_FAILURES = 3;
const WARNING_MS = 60_000;

export interface FollowCalls extends ReadCalls {
  /** The messages of a subscription, without the pages before it. It ends when the reader has to catch up. */
  subscribe(request: Uint8Array, signal: AbortSignal): AsyncIterable<Uint8Array>;
}

/**
 * Reads that follow topics, on one stream together. Each reads its {@link Backlog} with calls of its own, so one that
 * has much to read, or is slow, does not delay the others.
 *
 * @param worker has the stream for all tabs; undefined: it is here
 */
export function followCalls(log: Session, worker: Worker | undefined): FollowCalls {
  const { calls } = log;
  let warnedMs = Number.NEGATIVE_INFINITY;
  /** The stream of this tab, or program. */
  const own = new SharedStream(calls);
  const link = worker && linkTo(worker, calls.clock);

  async function* follow(request: Uint8Array, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const queue = new Queue();
    const subscription = link?.isUsable
      ? link.subscribe(calls, request, queue)
      : own.subscribe(request, queue);
    const stop = onAbort(signal, () => queue.end(canceled(signal, false)));
    const onSilence = () => {
      link?.fail(); // the worker has died
      queue.end();
    };
    let cancel = () => {};
    try {
      for (;;) {
        cancel = calls.clock.schedule(SILENCE_MS, onSilence);
        const message = await queue.next();
        cancel();
        signal.throwIfAborted();
        if (message === undefined) return;
        yield message;
        subscription.take(message.length);
      }
    } finally {
      cancel();
      stop();
      subscription.leave();
    }
  }
  return {
    watchesSilence: true,
    subscribe: follow,
    onRetry(error, count, topic) {
      warnOfLimit(error);
      const nowMs = calls.clock.monotonicMs();
      if (!isStale(error) || count < STALE_FAILURES || nowMs - warnedMs < WARNING_MS) return;
      warnedMs = nowMs;
      const text = `a read of topic "${topic}" finds no server that is up to date (${error.reason}), and keeps retrying`;
      report(log, "warn", text, { topic, error });
    },
    failureOf: calls.failureOf,
    timeoutError: calls.timeoutError,
    async *consumeStream(request, signal) {
      const backlog = new Backlog(calls, request, signal);
      for (;;) {
        yield* backlog.catchUp();
        for await (const message of follow(backlog.request().finish(), signal))
          yield backlog.pass(splitFields(message));
      }
    },
  };
}

class Queue implements Subscriber {
  readonly #messages: Uint8Array[] = [];
  #isOver = false;
  #error: LogError | undefined;
  #wake = () => {};

  message(bytes: Uint8Array): void {
    this.#messages.push(bytes);
    this.#wake();
  }

  end(error?: LogError): void {
    this.#error ??= error;
    this.#isOver = true;
    this.#wake();
  }

  /** Undefined at the end. @throws {LogError} */
  async next(): Promise<Uint8Array | undefined> {
    while (this.#messages.length === 0 && !this.#isOver) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    const message = this.#messages.shift();
    if (message === undefined && this.#error !== undefined) throw this.#error;
    return message;
  }
}

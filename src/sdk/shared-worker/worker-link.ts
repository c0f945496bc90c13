import type { Clock } from "../../base/environment.ts";
import { LogError } from "../log-error.ts";
import type { FetchCalls } from "../transport/fetch-calls.ts";
import type { ConnectOptions } from "../types.ts";
import type { Subscriber, Subscription } from "./shared-stream.ts";

export type Worker = NonNullable<ConnectOptions["worker"]>;

/** What a tab sends its worker: a subscription, that it took bytes, that it leaves one, or all. */
export type ToWorker =
  | readonly [id: number, request: Uint8Array, urls: readonly string[], token: string | undefined]
  | readonly [id: number, byteCount: number]
  | readonly [id: number]
  | readonly [];

/** No subscription has this id. The worker sends it in response to each subscription, to show that it runs. */
export const ACKNOWLEDGEMENT = 0;

/** And what it gets: a message, or the end, with the text and properties of the error. */
export type FromWorker =
  | readonly [id: number, message: Uint8Array]
  | readonly [id: number, undefined, text: string, error: LogError]
  | readonly [id: number];

/** A port as browsers have it. */
export interface Port<Sent, Received> {
  postMessage(message: Sent, transfer?: readonly unknown[]): void;
  onmessage: ((event: { readonly data: Received }) => void) | null;
}

/**
 * A worker that does not acknowledge a subscription in this time counts as failed. Its `error` event does not suffice: that
 * may fire before anybody listens, and never fires for a script that throws or does not call `serveTabs`.
 */
const ACKNOWLEDGEMENT_MS = 3_000;

/** A port has one listener, so all clients that use a worker share the link to it. */
const links = new WeakMap<Worker["port"], WorkerLink>();

export function linkTo(worker: Worker, clock: Clock): WorkerLink {
  const link = links.get(worker.port) ?? new WorkerLink(worker, clock);
  links.set(worker.port, link);
  return link;
}

/** A tab's subscriptions to the stream that a SharedWorker has for all tabs. */
class WorkerLink {
  /** False from a failure of the worker until its next message. */
  isUsable = true;
  readonly #port: Port<ToWorker, FromWorker>;
  readonly #clock: Clock;
  readonly #subscribers = new Map<number, Subscriber>();
  #lastId = ACKNOWLEDGEMENT;
  /** Defined while an acknowledgement is due. */
  #cancelTimer: (() => void) | undefined;

  constructor(worker: Worker, clock: Clock) {
    this.#port = worker.port as Port<ToWorker, FromWorker>;
    this.#clock = clock;
    this.#port.onmessage = ({ data: [id, message, text, error] }) => {
      this.#setUsable(true);
      const subscriber = this.#subscribers.get(id);
      if (message !== undefined) subscriber?.message(message);
      else subscriber?.end(error && new LogError(text ?? "", error));
    };
    worker.addEventListener("error", () => this.fail());
    const page = globalThis as { addEventListener?(type: string, listener: () => void): void };
    page.addEventListener?.("pagehide", () => this.#port.postMessage([]));
  }

  /** @param request a ConsumeStreamRequest */
  subscribe(calls: FetchCalls, request: Uint8Array, subscriber: Subscriber): Subscription {
    this.#lastId += 1;
    const id = this.#lastId;
    this.#subscribers.set(id, subscriber);
    calls.readToken().then(
      (token) => {
        if (!this.#subscribers.has(id)) return;
        this.#cancelTimer ??= this.#clock.schedule(ACKNOWLEDGEMENT_MS, () => this.fail());
        this.#port.postMessage([id, request, calls.urls, token]);
      },
      (error: LogError) => subscriber.end(error),
    );
    return {
      take: (byteCount) => this.#port.postMessage([id, byteCount]),
      leave: () => {
        this.#subscribers.delete(id);
        this.#port.postMessage([id]);
      },
    };
  }

  /** The worker does not run: its subscribers continue without it. */
  fail(): void {
    this.#setUsable(false);
    for (const subscriber of this.#subscribers.values()) subscriber.end();
  }

  #setUsable(isUsable: boolean): void {
    this.isUsable = isUsable;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }
}

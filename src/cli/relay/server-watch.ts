import { Code, ConnectError } from "@connectrpc/connect";
import { messageOf } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import { failureOf } from "../client/failure.ts";
import { type RelayOptions, WAIT_MS_MAX } from "./active-relay.ts";

export interface ServerFault {
  readonly message: string;
  /** When the first of the checks began that have all failed in this way. */
  readonly sinceMs: number;
  /** The credentials were refused. */
  readonly isRefusal: boolean;
}

/** Checks regularly that a server accepts the relay's requests, which an idle relay or a standby would not notice otherwise. */
export class ServerWatch {
  readonly #options: RelayOptions;
  /** Undefined before the first check has ended, and after one that succeeded. */
  fault: ServerFault | undefined;
  /** When the last check succeeded. */
  reachedMs: number | undefined;
  readonly firstCheck: Promise<void>;

  constructor(options: RelayOptions, intervalMs: number, ended: AbortSignal) {
    this.#options = options;
    this.firstCheck = this.#check(ended);
    void this.firstCheck.then(async () => {
      while (!ended.aborted) {
        await waitFor(options.clock, this.isServing ? intervalMs : WAIT_MS_MAX, ended);
        await this.#check(ended);
      }
    });
  }

  get isServing(): boolean {
    return this.reachedMs !== undefined && this.fault === undefined;
  }

  async #check(signal: AbortSignal): Promise<void> {
    const { server, clock, timeoutMs } = this.#options;
    const startMs = clock.monotonicMs();
    try {
      if (signal.aborted) return;
      await server.access.whoAmI({}, { timeoutMs, signal });
    } catch (thrown) {
      const { code, reason } = failureOf(thrown);
      // A relay that has used up its rate limit is appending.
      if (reason !== "RATE_LIMITED") {
        const isRefusal = code === Code.Unauthenticated || code === Code.PermissionDenied;
        const named = thrown instanceof ConnectError ? server.naming(thrown) : thrown;
        const message = named instanceof ConnectError ? named.rawMessage : messageOf(named);
        const sinceMs = this.fault?.isRefusal === isRefusal ? this.fault.sinceMs : startMs;
        this.fault = { message, sinceMs, isRefusal };
        return;
      }
    }
    this.fault = undefined;
    this.reachedMs = clock.monotonicMs();
  }
}

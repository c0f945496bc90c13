import { Code, ConnectError } from "@connectrpc/connect";
import { messageOf } from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";
import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import { type RelayOptions, WAIT_MS_MAX } from "./active-relay.ts";

const APPENDING: readonly Action[] = [Action.APPEND, Action.PRODUCE, Action.ADMIN];
const REFUSALS: readonly Code[] = [Code.Unauthenticated, Code.PermissionDenied];

export interface ServerFault {
  readonly message: string;
  /** When the first of the checks began that have all failed in this way. */
  readonly sinceMs: number;
  /** The credentials were refused. */
  readonly isRefusal: boolean;
}

/** Checks regularly that a server lets the relay append, which an idle relay or a standby would not notice otherwise. */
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
      const { name, grants, unguarded } = await server.access.whoAmI({}, { timeoutMs, signal });
      const isGranted = grants.some(({ actions }) =>
        actions.some((one) => APPENDING.includes(one)),
      );
      if (!unguarded && !isGranted && (await this.#refusesAppends(signal))) {
        const advice = 'Set PROGLOG_TOKEN to a token with the "append" permission';
        return this.#fail(`"${name}" may not append to any topic. ${advice}`, true, startMs);
      }
    } catch (thrown) {
      const { code, reason } = server.failureOf(thrown);
      // A relay that has used up its rate limit is appending.
      if (reason !== "RATE_LIMITED") {
        const named = thrown instanceof ConnectError ? server.naming(thrown) : thrown;
        const message = named instanceof ConnectError ? named.rawMessage : messageOf(named);
        return this.#fail(message, REFUSALS.includes(code), startMs);
      }
    }
    this.fault = undefined;
    this.reachedMs = clock.monotonicMs();
  }

  /**
   * A policy can allow more than the grants, so only the server can tell. It refuses a caller that may append nowhere before
   * it reads the request. Any other caller is told that this request, which has neither a topic nor records, is invalid.
   */
  async #refusesAppends(signal: AbortSignal): Promise<boolean> {
    const { server, timeoutMs } = this.#options;
    try {
      await server.log.produce({}, { timeoutMs, signal });
    } catch (thrown) {
      const { code } = server.failureOf(thrown);
      if (REFUSALS.includes(code)) return true;
      if (code !== Code.InvalidArgument) throw thrown;
    }
    return false;
  }

  #fail(message: string, isRefusal: boolean, startMs: number): void {
    const sinceMs = this.fault?.isRefusal === isRefusal ? this.fault.sinceMs : startMs;
    this.fault = { message, sinceMs, isRefusal };
  }
}

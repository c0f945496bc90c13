import type { AccessControl } from "../../access/access-control.ts";
import type { Clock } from "../../base/environment.ts";
import { type Indexed, IndexedSet } from "../../base/indexed-set.ts";
import type { RequestContext } from "../context.ts";

/** Interval between two scans. A call that has lost its access ends within two intervals. */
const SCAN_MS = 250;

interface OpenRequest extends Indexed {
  readonly context: RequestContext;
  /** The state of access control when the call was last authorized. */
  stamp: number;
}

/** Finds the open calls whose authorization must be repeated, because access has changed or a credential has expired. */
export class OpenRequests {
  readonly #control: AccessControl;
  readonly #clock: Clock;
  readonly #check: (context: RequestContext) => void;
  readonly #requests = new IndexedSet<OpenRequest>();
  #isScanDue = false;

  /** @param check authorizes a call again, and ends it if that fails */
  constructor(control: AccessControl, clock: Clock, check: (context: RequestContext) => void) {
    this.#control = control;
    this.#clock = clock;
    this.#check = check;
  }

  /** Watches a call that has just been authorized, until it is over. */
  add(context: RequestContext): void {
    const request = { context, stamp: this.stamp, index: -1 };
    const stop = () => this.#requests.delete(request);
    this.#requests.add(request);
    context.stopRechecks = stop;
    context.whenOver(stop);
    if (!this.#isScanDue) this.#scanLater();
  }

  *contexts(): Iterable<RequestContext> {
    for (const { context } of this.#requests) yield context;
  }

  /** Changes whenever the result of an authorization may change, except by expiry. */
  get stamp(): number {
    const { isCurrent, version } = this.#control;
    return 2 * version + Number(isCurrent);
  }

  #scanLater(): void {
    this.#isScanDue = true;
    this.#clock.schedule(SCAN_MS, () => {
      this.#isScanDue = false;
      this.#scan();
      if (this.#requests.size > 0 && !this.#isScanDue) this.#scanLater();
    });
  }

  #scan(): void {
    const stamp = this.stamp;
    const nowUs = this.#clock.wallUs();
    // A short write finishes instead: ending it would only make its outcome unknown.
    const recentMs = this.#clock.monotonicMs() - SCAN_MS;
    for (const request of this.#requests) {
      const { context } = request;
      if (context.startMs > recentMs) continue;
      const expireTimeUs = context.access.caller?.expireTimeUs ?? 0;
      if (request.stamp === stamp && (expireTimeUs === 0 || expireTimeUs > nowUs)) continue;
      request.stamp = stamp;
      this.#check(context);
    }
  }
}

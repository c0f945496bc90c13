import type { ClusterAccess } from "../access/access-control.ts";
import type { AccessState } from "../access/access-state.ts";
import type { Clock } from "../base/environment.ts";
import { waitFor } from "../base/wait.ts";
import type { CatalogueState } from "../metadata/catalogue-state.ts";

/** How long after its start a confirmation is valid. Open calls end within 0.5 s more, so a revocation takes under 10 s. */
const LEASE_MS = 9_000;
const RENEWAL_MS = 1_000;
/** The longest time that a call waits for one confirmation. */
const WAIT_MS_MAX = 2_000;

/** The catalogue's replica on this node. */
export interface ConfirmedCatalogue {
  readonly state: Pick<CatalogueState, "access" | "featureLevel">;
  /** True if no change can be committed without this node. */
  readonly isOnlyVoter: boolean;
  readonly isStale: boolean;
  /** Resolves when everything that was committed before the call is applied here. */
  confirm(): Promise<void>;
}

/**
 * The tokens and grants as this node knows them, and a lease on using them.
 *
 * The lease is renewed by linearizable reads of the catalogue, and counts from the start of each read on the monotonic
 * clock. So its bound holds whatever has delayed this node: its disk, the network, or a pause of the process. A node that
 * has just started has no lease.
 */
export class KnownAccess implements ClusterAccess {
  readonly #catalogue: ConfirmedCatalogue;
  readonly #clock: Clock;
  /** The start of the latest read that has succeeded. */
  #confirmedMs: number | undefined;
  #running: Promise<boolean> | undefined;
  #queued: Promise<boolean> | undefined;
  #arrival: Promise<void> | undefined;
  #hasArrived = false;

  constructor(catalogue: ConfirmedCatalogue, clock: Clock) {
    this.#catalogue = catalogue;
    this.#clock = clock;
  }

  get state(): AccessState {
    return this.#catalogue.state.access;
  }

  get featureLevel(): number {
    return this.#catalogue.state.featureLevel;
  }

  get isCurrent(): boolean {
    return this.#confirmedMs !== undefined && !this.hasExpired;
  }

  /** True if this node had a lease and could not renew it. */
  get hasExpired(): boolean {
    if (this.#confirmedMs === undefined || this.#catalogue.isOnlyVoter) return false;
    return this.#clock.monotonicMs() - this.#confirmedMs >= LEASE_MS;
  }

  awaitFirstLease(): Promise<void> | undefined {
    if (this.#hasArrived) return undefined;
    this.#arrival ??= this.#confirm().then(() => {
      this.#hasArrived = true;
    });
    return this.#arrival;
  }

  /** Renews the lease if that is due. Call it several times a second. */
  renew(): void {
    const nowMs = this.#clock.monotonicMs();
    // Without tokens and grants nothing can be revoked, and the reads would keep an idle catalogue from quiescing.
    if (this.#confirmedMs !== undefined && !this.state.isGuarded) {
      if (!this.#catalogue.isStale) this.#confirmedMs = nowMs;
      return;
    }
    const isDue = this.#confirmedMs === undefined || nowMs - this.#confirmedMs >= RENEWAL_MS;
    if (isDue && this.#running === undefined) void this.#confirmShared();
  }

  catchUp(): Promise<boolean> | undefined {
    return this.#catalogue.isOnlyVoter ? undefined : this.#confirmShared();
  }

  /**
   * Callers without valid credentials can cause reads, so only one runs at a time. A read that is already running may
   * miss a change that the caller has seen, so such callers share the next one.
   */
  #confirmShared(): Promise<boolean> {
    if (this.#running === undefined) {
      this.#running = this.#confirm().finally(() => {
        this.#running = undefined;
      });
      return this.#running;
    }
    this.#queued ??= this.#running.then(() => {
      this.#queued = undefined;
      return this.#confirmShared();
    });
    return this.#queued;
  }

  /** @returns false if the read has failed or is late. A late one still renews the lease. */
  async #confirm(): Promise<boolean> {
    const startMs = this.#clock.monotonicMs();
    const confirmed = () => {
      this.#confirmedMs = Math.max(this.#confirmedMs ?? startMs, startMs);
      this.#hasArrived = true;
      return true;
    };
    const read = this.#catalogue.confirm().then(confirmed, () => false);
    return (await waitFor(this.#clock, WAIT_MS_MAX, read)) ?? false;
  }
}

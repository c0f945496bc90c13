import type { AccessControl, Credentials } from "../../access/access-control.ts";
import { isPast } from "../../access/access-state.ts";
import type { Caller } from "../../access/caller.ts";
import type { Clock } from "../../base/environment.ts";
import { hasReason } from "../../base/errors.ts";
import type { Connection, Origin } from "../origin.ts";
import type { OpenRequests } from "./open-requests.ts";

/** A connection stops counting as authenticated within this time after its credentials have ended. */
const CONNECTION_SCAN_MS = 1_000;

/** The latest valid credentials on a connection. */
interface Proof {
  readonly credentials: Credentials;
  /** They were presented once for the whole connection, which is of no use without them. */
  readonly isOfConnection: boolean;
  caller: Caller;
  /** The state of access control when they were last checked; undefined if they are to be checked at the next scan. */
  stamp: number | undefined;
}

/**
 * The connections whose latest credentials are still valid. Only these keep their places when the port is full. When the
 * credentials expire or are revoked, a Kafka connection is closed, and an HTTP connection counts as anonymous again.
 */
export class AuthenticatedConnections {
  readonly #control: AccessControl;
  readonly #clock: Clock;
  readonly #open: OpenRequests;
  readonly #proofs = new Map<Connection, Proof>();
  #isScanDue = false;

  constructor(control: AccessControl, clock: Clock, open: OpenRequests) {
    this.#control = control;
    this.#clock = clock;
    this.#open = open;
  }

  has(connection: Connection): boolean {
    return this.#proofs.has(connection);
  }

  /** Notes that the credentials of a request are those of `caller`. */
  add({ connection, credentials, system }: Origin, caller: Caller): void {
    if (this.#proofs.get(connection)?.caller === caller) return;
    // The other headers of the request are not kept.
    const { authorization } = credentials.headers;
    const headers = authorization === undefined ? {} : { authorization };
    this.#proofs.set(connection, {
      credentials: { headers, connection: credentials.connection, ticket: credentials.ticket },
      isOfConnection: system === "kafka",
      caller,
      stamp: undefined,
    });
    this.#scanLater();
  }

  #scanLater(): void {
    if (this.#isScanDue || this.#proofs.size === 0) return;
    this.#isScanDue = true;
    this.#clock.schedule(CONNECTION_SCAN_MS, () => {
      this.#isScanDue = false;
      this.#scan();
      this.#scanLater();
    });
  }

  #scan(): void {
    const { stamp } = this.#open;
    const nowUs = this.#clock.wallUs();
    const checks: Promise<boolean>[] = [];
    for (const [connection, proof] of this.#proofs) {
      const hasExpired = isPast(proof.caller.expireTimeUs, nowUs);
      if (connection.destroyed) this.#proofs.delete(connection);
      else if (proof.stamp !== stamp || hasExpired)
        checks.push(this.#check(connection, proof, stamp));
    }
    void Promise.all(checks).then((ended) => ended.includes(true) && this.#addOpenRequests());
  }

  /** Credentials that cannot be checked now keep their connection until the next scan. @returns whether they have ended */
  async #check(connection: Connection, proof: Proof, stamp: number): Promise<boolean> {
    proof.stamp = stamp;
    try {
      proof.caller = await this.#control.identifyLocally(proof.credentials);
      return false;
    } catch (thrown) {
      proof.stamp = undefined;
      const hasEnded =
        hasReason(thrown, "CREDENTIALS_INVALID") || hasReason(thrown, "CREDENTIALS_EXPIRED");
      if (!hasEnded || this.#proofs.get(connection) !== proof) return false;
      this.#proofs.delete(connection);
      if (proof.isOfConnection) connection.destroy();
      return true;
    }
  }

  /** A proxy's connection carries the calls of many callers, and stays authenticated while one of them has a call open. */
  #addOpenRequests(): void {
    for (const {
      access: { caller },
      origin,
    } of this.#open.contexts()) {
      if (caller !== undefined && caller.kind !== "anonymous" && !this.has(origin.connection))
        this.add(origin, caller);
    }
  }
}

import { type Abortable, AbortSource } from "../../base/abortable.ts";
import type { Clock, Logger } from "../../base/environment.ts";
import { messageOf, ProglogError } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type { ClientTls } from "../../http/client.ts";
import type { PeerLink } from "./raft-stream.ts";

/** The pause between two attempts to reach a peer with the new certificate. */
const RETRY_MS = 1_000;

interface RenewalOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the current certificate of this server; undefined without TLS. */
  readonly certificate: () => ClientTls["cert"];
  /** By node ID. */
  readonly links: ReadonlyMap<string, Pick<PeerLink, "address" | "isUp">>;
  /** Calls a peer on a new connection. @throws why that has failed */
  readonly probe: (nodeId: string) => Promise<void>;
}

/** A peer that has not accepted the current certificate yet. */
interface Wait {
  /** Why the last attempt failed. Absent before that, and if the peer was down anyway. */
  problem?: string | undefined;
}

/**
 * Finds out which peers accept this server's certificate after it was replaced. Until a peer does, the connections with
 * the previous certificate may be the only ones that work, so they stay in use.
 *
 * A completed handshake proves too little: with TLS 1.3, a peer refuses a client certificate afterwards, and it checks
 * the issuer and the name only when it is called. The probe is therefore a whole call.
 */
export class CertificateRenewal {
  readonly #options: RenewalOptions;
  /** The certificate to which the waits refer. */
  #certificate: ClientTls["cert"];
  readonly #waits = new Map<string, Wait>();
  #probing = new AbortSource();

  constructor(options: RenewalOptions) {
    this.#options = options;
  }

  /** Starts to probe all peers if the certificate has changed since the last call. */
  update(): void {
    const certificate = this.#options.certificate();
    if (certificate === this.#certificate) return;
    this.#certificate = certificate;
    this.stop();
    this.#probing = new AbortSource();
    for (const nodeId of this.#options.links.keys()) void this.#waitFor(nodeId, this.#probing);
  }

  stop(): void {
    this.#probing.abort(new ProglogError("CANCELED", "The probes of a certificate were canceled"));
    this.#waits.clear();
  }

  /** Whether the server at `address` has yet to accept the current certificate. */
  isPending(address: string): boolean {
    const { certificate, links } = this.#options;
    if (certificate() !== this.#certificate) return true;
    return [...this.#waits.keys()].some((nodeId) => links.get(nodeId)?.address === address);
  }

  /** Why new connections fail, for each peer that is reached only on earlier ones. */
  problems(): string[] {
    return [...this.#waits].flatMap(([nodeId, { problem }]) => {
      const link = this.#options.links.get(nodeId);
      return problem !== undefined && link?.isUp === true ? `${link.address}: ${problem}` : [];
    });
  }

  /** Probes a peer until it accepts the certificate or is no longer a member. Never rejects. */
  async #waitFor(nodeId: string, probing: Abortable): Promise<void> {
    const { clock, links, logger, probe } = this.#options;
    const wait: Wait = {};
    this.#waits.set(nodeId, wait);
    while (links.get(nodeId)?.address !== undefined) {
      const failure = await probe(nodeId).then(() => undefined, messageOf);
      if (probing.reason !== undefined) return;
      if (failure === undefined) {
        if (wait.problem !== undefined)
          logger.info("A peer has accepted the new certificate", { peer: nodeId });
        break;
      }
      const problem = links.get(nodeId)?.isUp === true ? failure : undefined;
      if (problem !== undefined && wait.problem === undefined) {
        logger.warn(
          "Cannot connect to a peer with the new certificate: the open connections stay in use, but cannot be replaced",
          { peer: nodeId, problem },
        );
      }
      wait.problem = problem;
      await waitFor(clock, RETRY_MS, probing);
      if (probing.reason !== undefined) return;
    }
    this.#waits.delete(nodeId);
  }
}

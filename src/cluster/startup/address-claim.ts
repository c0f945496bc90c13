import type { Clock, Logger } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { FileSystem } from "../../platform/file-system.ts";
import { writeJson } from "../../storage/atomic-file.ts";
import type { LocalServer } from "../local-server.ts";

export const RUNBOOK = "docs/operations/dead-server.md#a-server-has-created-a-second-cluster";

/** A server whose data directory has this file refuses requests. Only the operator removes it. */
const MARK_FILE_NAME = "second-cluster.json";

/** Servers dial a lost peer several times within this time. */
const CLAIM_MS = 30_000;

/** A cluster is new for so long after its first server has created its data directory. */
export const NEW_CLUSTER_MS = 600_000;

const FIX = `If this server has lost its data, stop it, move its data directory aside, and start it with --join. If it is meant to be a new cluster, remove its address from the other cluster, delete "${MARK_FILE_NAME}" from its data directory, and restart it. See ${RUNBOOK}`;

interface AddressClaimOptions {
  readonly fs: FileSystem;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly server: Pick<LocalServer, "identity" | "bootstrapsAlone">;
  readonly memberCount: () => number;
  /** Called once, when the server must refuse all requests of clients with this error. */
  readonly onRefusal: (error: ProglogError) => void;
}

/**
 * Handles the calls of another cluster that expects one of its members at this server's address.
 *
 * The only server of a new cluster has probably lost that member's data, so it refuses requests. It continues to do so
 * when the calls end, which may be a network failure. Any other server only warns, because the claim cannot be verified.
 */
export class AddressClaim {
  readonly #options: AddressClaimOptions;
  #claim: { readonly clusterId: string; readonly endMs: number } | undefined;
  #isStarted = false;
  #isRefusing = false;
  #marked: Promise<void> | undefined;

  constructor(options: AddressClaimOptions) {
    this.#options = options;
  }

  get isActive(): boolean {
    return this.#claim !== undefined && this.#options.clock.monotonicMs() < this.#claim.endMs;
  }

  get isRefusing(): boolean {
    return this.#isRefusing;
  }

  /** Call it after recovery, because until then the catalogue may list only the first of several members. */
  async start(): Promise<void> {
    if (await this.#options.fs.exists(MARK_FILE_NAME)) this.#refuse(undefined);
    this.#isStarted = true;
    if (this.#claim !== undefined) this.#judge(this.#claim.clusterId);
  }

  async close(): Promise<void> {
    this.#isStarted = false;
    await this.#marked;
  }

  /** A server of that cluster has passed the authentication of peers, and has called this one as a member. */
  renew(clusterId: string): void {
    const { clock, logger } = this.#options;
    if (this.#isStarted) this.#judge(clusterId);
    if (!this.isActive && !this.#isRefusing) {
      logger.warn("Another cluster expects one of its servers at this address", {
        fix: `If this server has lost its data and was started without --join, stop it. See ${RUNBOOK}`,
      });
    }
    this.#claim = { clusterId, endMs: clock.monotonicMs() + CLAIM_MS };
  }

  #judge(otherClusterId: string): void {
    const { fs, clock, logger, server, memberCount } = this.#options;
    // A clock that was set far back must not make an old cluster new.
    const isNew = Math.abs(clock.wallUs() - server.identity.createTimeUs) < NEW_CLUSTER_MS * 1_000;
    if (this.#isRefusing || !isNew || !server.bootstrapsAlone || memberCount() > 1) return;
    this.#refuse(otherClusterId);
    this.#marked = writeJson(fs, MARK_FILE_NAME, { otherClusterId }).catch((error) => {
      logger.error("Cannot record the refusal of requests, so a restart may end it", {}, error);
    });
  }

  #refuse(otherClusterId: string | undefined): void {
    const { logger, onRefusal } = this.#options;
    this.#isRefusing = true;
    logger.error("This server refuses requests, because another cluster expects a member here", {
      otherClusterId,
      fix: FIX,
    });
    const message = `This server refuses requests: it has created a new cluster, but another cluster expects a member at its address. ${FIX}`;
    onRefusal(new ProglogError("DRAINING", message));
  }
}

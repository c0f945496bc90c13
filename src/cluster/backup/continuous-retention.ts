import type { ArchiveStore } from "../../archive/stores/store.ts";
import { type ArchiveRetention, establishRetention } from "../../archive/writing/retention.ts";
import { HOUR_MS, printDuration } from "../../base/units.ts";
import type { LocalNode } from "../local-node.ts";

/** Another server or `proglog backup` may change the retention. Expiry runs at the same interval. */
const REFRESH_MS = HOUR_MS;

/** The retention that this server applies: its setting, or else the one that the archive remembers. */
export class ContinuousRetention {
  readonly #node: LocalNode;
  readonly #requestedMs: number | undefined;
  #last: ArchiveRetention | undefined;
  #current: { readonly sinceMs: number; readonly ms: Promise<number> } | undefined;

  constructor(node: LocalNode, requestedMs: number | undefined) {
    this.#node = node;
    this.#requestedMs = requestedMs;
  }

  /** True if nothing expires, because no retention is set or remembered. Undefined until the archive has been read. */
  get isMissing(): boolean | undefined {
    return this.#last && this.#last.archiveMs === undefined;
  }

  /** Saves the retention in the archive if that lacks it. @throws what the store throws */
  establish(store: ArchiveStore): Promise<number> {
    const sinceMs = this.#node.clock.monotonicMs();
    if (this.#current === undefined || sinceMs - this.#current.sinceMs >= REFRESH_MS) {
      const ms = this.#establish(store).catch((error: unknown) => {
        this.distrust();
        throw error;
      });
      this.#current = { sinceMs, ms };
    }
    return this.#current.ms;
  }

  /** The archive may lack the retention, or have another one. */
  distrust(): void {
    this.#current = undefined;
  }

  async #establish(store: ArchiveStore): Promise<number> {
    const { catalogue, logger } = this.#node;
    const request = { requestedMs: this.#requestedMs, knownMs: this.#last?.archiveMs };
    const retention = await establishRetention(store, catalogue.state.clusterId, request);
    const { archiveMs, formerMs, failure } = retention;
    const fields = { archive: store.name };
    if (archiveMs === undefined)
      logger.warn("Nothing expires in the archive until --archive-retention is set", fields);
    else if (formerMs !== undefined) {
      const change = { from: printDuration(formerMs), to: printDuration(archiveMs) };
      logger.info("Changed the retention of the archive", { ...fields, ...change });
    }
    if (failure !== undefined) {
      if (this.#last?.failure === undefined)
        logger.warn("Failed to save the retention in the archive; retrying", fields, failure);
      this.distrust();
    }
    this.#last = retention;
    return retention.ms;
  }
}

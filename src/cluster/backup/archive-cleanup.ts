import { tidyCuts } from "../../archive/cuts/cut-cleanup.ts";
import type { Renewal } from "../../archive/upload.ts";
import { awaitsExpiry, needsRenewal } from "../../archive/writing/expiry.ts";
import { purgeDeletedTopics } from "../../archive/writing/purge.ts";
import { hasReason } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { Serial } from "../../base/serial.ts";
import { HOUR_MS } from "../../base/units.ts";
import type { ArchiveSession } from "./archive-session.ts";
import type { LedArchive } from "./led-archive.ts";

const TIDY_MS = HOUR_MS;
const TIDY_RETRY_MS = 60_000;
const TIDIED_SIDE_BY_SIDE = 8;

/**
 * Deletes what has expired in the archive, once an hour (ADR 65). It runs beside the uploads, which never wait for it, and
 * leaves every head of a topic to the next upload. Each step begins with a read index, so a server that is cut off from
 * its cluster deletes nothing.
 */
export class ArchiveCleanup {
  readonly #session: ArchiveSession;
  readonly #renewals = new Serial();
  #isTidying = false;
  #isPurging = false;
  #purgedMs = Number.NEGATIVE_INFINITY;

  constructor(session: ArchiveSession) {
    this.#session = session;
  }

  /** Starts the clean-up of those topics for which it is due. */
  tidy(topics: readonly LedArchive[]): void {
    if (this.#isTidying) return;
    this.#isTidying = true;
    void forEachOf(topics, TIDIED_SIDE_BY_SIDE, (led) => this.#tidy(led)).finally(() => {
      this.#isTidying = false;
    });
  }

  /** Starts removing the archives of deleted topics and old cuts, if that is due. */
  purge(): void {
    if (this.#isPurging || !this.#isDue(undefined, this.#purgedMs)) return;
    this.#isPurging = true;
    this.#purgedMs = this.#session.node.clock.monotonicMs();
    const purging = this.#session.attempt("tidy", undefined, () => this.#purge());
    void purging.finally(() => {
      this.#isPurging = false;
    });
  }

  #isDue(topicId: number | undefined, lastMs: number): boolean {
    const { failures, node } = this.#session;
    const pauseMs = failures.hasFailed("tidy", topicId) ? TIDY_RETRY_MS : TIDY_MS;
    return node.clock.monotonicMs() - lastMs >= pauseMs;
  }

  async #tidy(led: LedArchive): Promise<void> {
    const session = this.#session;
    const { clock } = session.node;
    const { open } = led;
    // No head lists the parts of a renewal yet, and one of them may have the name of an expired part.
    if (led.renewal !== undefined || !led.isLed) return;
    if (led.isTidy || !this.#isDue(open.entry.id, led.tidiedMs)) return;
    led.tidiedMs = clock.monotonicMs();
    await session.attempt("tidy", open, async () => {
      const { savedMs } = led;
      const retentionMs = await session.establishRetention();
      await open.raft.readIndex(session.caller);
      const archive = await session.openArchive(open.entry.id);
      const hasUnlisted = await archive.tidy(clock.wallUs() / 1_000, retentionMs);
      const isWaiting = hasUnlisted || (archive.head !== undefined && awaitsExpiry(archive.head));
      led.reopen();
      // Only a new head expires records and advances the store's clock, so a quiet topic needs one too.
      led.isDue ||= isWaiting;
      led.isTidy = !isWaiting && led.savedMs === savedMs;
      if (!needsRenewal(archive, retentionMs, "continuous"))
        return session.failures.remove("renew", open.entry.id);
      led.renewal = "reading";
      void this.#renewals.run(() => session.attempt("renew", open, () => this.#renew(led)));
    });
  }

  /** Reads all records of a topic again, so that those which it has compacted or erased can expire. */
  async #renew(led: LedArchive): Promise<void> {
    let records: Renewal | undefined;
    try {
      records = await led.readAll();
      led.isDue = true;
    } catch (error) {
      // The topic was trimmed meanwhile: the next clean-up begins again.
      if (!hasReason(error, "OFFSET_OUT_OF_RANGE")) throw error;
    } finally {
      led.renewal = records;
    }
  }

  async #purge(): Promise<void> {
    const { node, caller } = this.#session;
    const retentionMs = await this.#session.establishRetention();
    const { state, replica } = node.catalogue;
    const findDeleted = async (ids: readonly number[]) => {
      await replica.raft.readIndex(caller);
      return ids.filter((id) => state.wasDeleted(id));
    };
    const expired = await purgeDeletedTopics(
      await this.#session.store(),
      state.clusterId,
      findDeleted,
      node.clock.wallUs() / 1_000,
      retentionMs,
    );
    for (const topicId of expired)
      node.logger.info("Removed an expired deleted topic from the archive", { topicId });
    await tidyCuts(
      await this.#session.store(),
      state.clusterId,
      node.clock.wallUs() / 1_000,
      retentionMs,
    );
  }
}

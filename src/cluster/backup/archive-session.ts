import { PartitionArchive } from "../../archive/format/partition-archive.ts";
import type { ArchiveStore } from "../../archive/stores/store.ts";
import type { Abortable } from "../../base/abortable.ts";
import { waitFor } from "../../base/wait.ts";
import type { LocalNode } from "../local-node.ts";
import type { ArchiveOptions } from "../node-options.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { callerOf } from "../waiting.ts";
import { ArchiveFailures, type ArchiveTask } from "./archive-failures.ts";
import { ContinuousRetention } from "./continuous-retention.ts";

/** What the parts of the archiver share: the store, the work in progress, and the record of failures. */
export class ArchiveSession {
  uploadedBytes = 0;
  failureCount = 0;
  /** Since when nothing could be saved; undefined: the last attempt has worked. */
  failingMs: number | undefined;
  readonly node: LocalNode;
  readonly failures = new ArchiveFailures();
  readonly retention: ContinuousRetention;
  /** Gives up when the session is closed. */
  readonly caller: Abortable;
  readonly #options: ArchiveOptions | undefined;
  readonly #abort = new AbortController();
  readonly #running = new Set<Promise<unknown>>();
  #store: Promise<ArchiveStore> | undefined;

  /** @param options undefined: this server has no archive */
  constructor(node: LocalNode, options: ArchiveOptions | undefined) {
    this.node = node;
    this.#options = options;
    this.retention = new ContinuousRetention(node, options?.retentionMs);
    this.caller = callerOf(this.#abort.signal);
  }

  get isConfigured(): boolean {
    return this.#options !== undefined;
  }

  /** Only for a server that has an archive. */
  get options(): ArchiveOptions {
    if (this.#options === undefined) throw new Error("No archive is configured");
    return this.#options;
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  store(): Promise<ArchiveStore> {
    this.#store ??= this.options.open(this.signal).catch((error: unknown) => {
      this.#store = undefined;
      throw error;
    });
    return this.#store;
  }

  /** See {@link ContinuousRetention.establish}. */
  async establishRetention(): Promise<number> {
    return await this.retention.establish(await this.store());
  }

  async openArchive(topicId: number): Promise<PartitionArchive> {
    const { catalogue } = this.node;
    const { clusterId } = catalogue.state;
    const store = await this.store();
    return await PartitionArchive.openToWrite(store, clusterId, topicId);
  }

  /**
   * Runs `work`, and records its failure, after which a later round repeats it.
   * @param topic undefined: the work is for the whole cluster
   * @returns false if it has failed
   */
  attempt(
    task: ArchiveTask,
    topic: LocalReplica | undefined,
    work: () => Promise<unknown>,
  ): Promise<boolean> {
    const attempt = this.#attempt(task, topic, work).finally(() => this.#running.delete(attempt));
    this.#running.add(attempt);
    return attempt;
  }

  async #attempt(
    task: ArchiveTask,
    replica: LocalReplica | undefined,
    work: () => Promise<unknown>,
  ): Promise<boolean> {
    if (this.signal.aborted) return false;
    try {
      await work();
    } catch (error) {
      this.node.errors.reportBug(error, "attempt");
      // The topic was deleted meanwhile, or another server leads it and continues.
      const isGone = replica?.checkpointer.isStopped || replica?.raft.isLeaderReady === false;
      if (!this.signal.aborted && !isGone) this.#failed(task, replica, error);
      return false;
    }
    this.failures.remove(task, replica?.entry.id);
    if (!this.failures.isUploadFailing) this.failingMs = undefined;
    return true;
  }

  #failed(task: ArchiveTask, topic: LocalReplica | undefined, error: unknown): void {
    const { logger, clock } = this.node;
    this.failureCount += 1;
    const fields = { archive: this.#options?.name, ...(topic && { topic: topic.entry.name }) };
    const isFirst = !this.failures.has(task);
    this.failures.add(task, topic?.entry.id, error, clock.monotonicMs());
    if (task === "tidy" || task === "renew") {
      if (isFirst) logger.warn("Failed to remove expired data from the archive", fields, error);
    } else if (task === "visit") {
      if (isFirst)
        logger.warn(
          "Failed to check that all servers use the same copy of the archive; retrying",
          fields,
          error,
        );
    } else if (task === "cut") {
      if (isFirst)
        logger.warn("Failed to save a consistent cut in the archive; retrying", fields, error);
    } else if (task === "verify" || task === "find-cut") {
      if (isFirst) logger.warn("Failed to verify the archive; retrying", fields, error);
    } else if (this.failingMs === undefined) {
      logger.warn("Failed to upload to the archive; retrying", fields, error);
      this.failingMs = clock.monotonicMs();
    }
  }

  /** Cancels the work in progress, and waits up to `waitMs` for it: nothing ends a request to a silent file server. */
  async close(waitMs: number): Promise<void> {
    this.#abort.abort();
    await waitFor(this.node.clock, waitMs, Promise.all(this.#running));
    await (await this.#store?.catch(() => undefined))?.close();
  }
}

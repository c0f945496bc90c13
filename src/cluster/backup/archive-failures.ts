import { messageOf, shortened } from "../../base/errors.ts";

/** What the archiver does: identify the archive, compare visits, save new data or a cut, delete expired objects, find the latest cut, read a compacted topic again, or verify. */
export type ArchiveTask =
  "identify" | "visit" | "upload" | "cut" | "find-cut" | "tidy" | "renew" | "verify";

interface Failure {
  readonly task: ArchiveTask;
  /** Undefined: the task is for the whole cluster. */
  readonly topicId: number | undefined;
  readonly sinceMs: number;
  readonly message: string;
}

const MESSAGE_LENGTH_MAX = 500;

/** The tasks of the archiver whose last attempt has failed. The success of one topic does not hide the failure of another. */
export class ArchiveFailures {
  /** The oldest one first. */
  readonly #failures = new Map<string, Failure>();

  add(task: ArchiveTask, topicId: number | undefined, error: unknown, nowMs: number): void {
    const key = `${task} ${topicId}`;
    const sinceMs = this.#failures.get(key)?.sinceMs ?? nowMs;
    const message = shortened(messageOf(error), MESSAGE_LENGTH_MAX);
    this.#failures.set(key, { task, topicId, sinceMs, message });
  }

  remove(task: ArchiveTask, topicId: number | undefined): void {
    this.#failures.delete(`${task} ${topicId}`);
  }

  /** Forgets the failures of tasks that another server has taken over. */
  retain(isDoneHere: (task: ArchiveTask, topicId: number | undefined) => boolean): void {
    for (const [key, { task, topicId }] of this.#failures) {
      if (!isDoneHere(task, topicId)) this.#failures.delete(key);
    }
  }

  hasFailed(task: ArchiveTask, topicId: number | undefined): boolean {
    return this.#failures.has(`${task} ${topicId}`);
  }

  /** True when the task fails for any topic. */
  has(task: ArchiveTask): boolean {
    return this.#oldest(task) !== undefined;
  }

  get isUploadFailing(): boolean {
    return this.has("identify") || this.has("upload");
  }

  /**
   * The most serious failure, as the end of a sentence about the server; undefined: there is none.
   * @param stalledMs since when an upload has made no progress, if one has stalled
   */
  describe(nowMs: number, stalledMs: number | undefined): string | undefined {
    const lasting = (sinceMs: number) => `${Math.round((nowMs - sinceMs) / 1_000)} s`;
    const upload = this.#oldest("identify") ?? this.#oldest("upload");
    if (upload !== undefined) {
      return `has been failing to upload to the archive for ${lasting(upload.sinceMs)}, so new records are not backed up: ${upload.message}`;
    }
    if (stalledMs !== undefined) {
      return `has been waiting ${lasting(stalledMs)} for an upload to the archive, so new records are not backed up`;
    }
    const cut = this.#oldest("cut");
    if (cut) return `cannot save a consistent cut in the archive: ${cut.message}`;
    const cleanUp = this.#oldest("tidy") ?? this.#oldest("renew");
    if (cleanUp) return `cannot remove expired data from the archive: ${cleanUp.message}`;
    const visit = this.#oldest("visit");
    if (visit)
      return `cannot check that all servers use the same copy of the archive: ${visit.message}`;
    const verification = this.#oldest("verify") ?? this.#oldest("find-cut");
    return verification && `cannot verify the archive: ${verification.message}`;
  }

  #oldest(task: ArchiveTask): Failure | undefined {
    for (const failure of this.#failures.values()) if (failure.task === task) return failure;
    return undefined;
  }
}

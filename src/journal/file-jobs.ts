import { Backoff, NO_JITTER } from "../base/backoff.ts";
import { isFatal, isNoSpace, platformCode } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import type { JournalSettings } from "./types.ts";

/** The writer, which the files serve. */
export interface FilesOwner {
  /** There is room again. */
  onRoom(): void;
  /** Something in the background failed for another reason than lack of space. */
  fail(cause: unknown): void;
}

const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 1000;

export type FileJob = () => Promise<void>;

/** ENOENT says that the directory was deleted, and with it what was acknowledged: the open files have no names any more. */
function endsJournal(error: unknown): boolean {
  return isFatal(error) || platformCode(error) === "ENOENT";
}

/** Whether only one file may be at fault. On Windows, a file cannot be renamed or deleted while a backup or a scanner has it open. */
export function isHeldFile(error: unknown): boolean {
  return !endsJournal(error) && !isNoSpace(error);
}

/**
 * Work on the journal's files, one job at a time, in order. A job that finds no room, or a file that cannot be used now, is
 * tried again after a while. After a failed write or sync no job runs any more: it could make the damage worse.
 */
export class FileJobs {
  readonly #options: Pick<JournalSettings, "clock" | "logger">;
  readonly #owner: FilesOwner;
  readonly #turns = new Serial();
  /** What found no room last; undefined while there is room. */
  #outOfSpace: FileJob | undefined;
  #cancelRetry = () => {};
  readonly #backoff = new Backoff(NO_JITTER, RETRY_MS_MIN, RETRY_MS_MAX);
  #isWarned = false;
  /** No job will run any more. */
  isStopped = false;

  constructor(options: Pick<JournalSettings, "clock" | "logger">, owner: FilesOwner) {
    this.#options = options;
    this.#owner = owner;
  }

  /** True while something found no room and waits to be tried again. */
  get isOutOfSpace(): boolean {
    return this.#outOfSpace !== undefined;
  }

  /**
   * Runs `job` when those before it are done. Rejects with what it rejects with.
   * @returns false when it found no room, or was not run at all
   */
  run(job: FileJob): Promise<boolean> {
    return this.#turns.run(() => this.#runOnce(job));
  }

  /** As {@link run}, for what needs room: false at once while something else waits for it. */
  attempt(job: FileJob): Promise<boolean> {
    return this.#turns.run(async () => !this.isOutOfSpace && (await this.#runOnce(job)));
  }

  /** As {@link run}, in the background. */
  start(job: FileJob): void {
    this.run(job).catch((error) => this.#owner.fail(error));
  }

  /** Runs `look`, which changes nothing, when the jobs before it are done. @returns undefined when no job will run any more */
  between<T>(look: () => Promise<T>): Promise<T | undefined> {
    return this.#turns.run(async () => (this.isStopped ? undefined : await look()));
  }

  /** Tries again now what found no room, because there may be some. */
  retry(): void {
    const job = this.#outOfSpace;
    if (job === undefined || this.isStopped) return;
    this.#cancelRetry();
    this.#outOfSpace = undefined;
    this.attempt(job).then(
      (hasRoom) => {
        if (hasRoom) this.#owner.onRoom();
      },
      (error) => this.#owner.fail(error),
    );
  }

  /** Resolves when no job runs or waits for its turn. */
  settled(): Promise<void> {
    return this.#turns.idle();
  }

  /** Lets no other job begin, and resolves when the one in progress has ended. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.#cancelRetry();
    await this.settled();
  }

  async #runOnce(job: FileJob): Promise<boolean> {
    if (this.isStopped) return false;
    try {
      await job();
      this.#backoff.reset();
      this.#isWarned = false;
      return true;
    } catch (error) {
      if (endsJournal(error)) {
        this.isStopped = true;
        throw error;
      }
      const { clock, logger } = this.#options;
      if (!this.#isWarned && !isNoSpace(error)) {
        this.#isWarned = true;
        const message =
          "Cannot access a journal file; the journal accepts writes only while it has space left";
        logger.warn(message, {}, error);
      }
      this.#outOfSpace = job;
      this.#cancelRetry();
      this.#cancelRetry = clock.schedule(this.#backoff.nextDelayMs(), () => this.retry());
      return false;
    }
  }
}

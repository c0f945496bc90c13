import type { NodeContext } from "./context.ts";
import type { BugScope } from "./error-policy.ts";

/** The time from a change to the tasks that react to it, because other changes may follow at once. */
export const SOON_MS = 10;
/** A task that is still running when it is due is postponed by at most this time. */
const POSTPONE_MS_MAX = 1_000;
/** Elections and restarts of peers cause shorter failures. */
const WARN_AFTER_MS = 60_000;

/** Periodic work. It must be cheap when there is nothing to do, and safe to repeat after a failure at any point. */
export interface Task {
  /** For the log. */
  readonly name: string;
  /** The time between the starts of two runs. Runs of one task never overlap. */
  readonly everyMs: number;
  /** The time until the first run. The default is `everyMs`. */
  readonly firstMs?: number;
  /** Whether {@link TaskRunner.changed} makes it due. */
  readonly followsChanges?: boolean;
  /** Whether {@link TaskRunner.keysErased} does. */
  readonly followsErasures?: boolean;
  /** Whether {@link TaskRunner.hurry} runs it. */
  readonly canHurry?: boolean;
  /** The default is `"server"`, so a task must isolate the work that it does for one partition. */
  readonly bugScope?: BugScope;
  /** Whether a stop continues without waiting for it. */
  readonly isDetached?: boolean;
  run(): void | Promise<void>;
}

interface Scheduled {
  readonly task: Task;
  dueMs: number;
  running?: Promise<void> | undefined;
  failing?: { readonly sinceMs: number; isLogged: boolean } | undefined;
}

type Context = Pick<NodeContext, "clock" | "logger" | "errors">;

/** Runs the tasks of `tasks.ts` with one timer. They run concurrently, so one that waits does not delay the others. */
export class TaskRunner {
  readonly #context: Context;
  readonly #scheduled: Scheduled[] = [];
  readonly #stopping = new AbortController();
  #timer: { readonly dueMs: number; readonly cancel: () => void } | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Aborted by {@link stop}. Tasks must then end soon. */
  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  start(tasks: readonly Task[]): void {
    const nowMs = this.#context.clock.monotonicMs();
    for (const task of tasks)
      this.#scheduled.push({ task, dueMs: nowMs + (task.firstMs ?? task.everyMs) });
    this.#setTimer();
  }

  /** The catalogue, or the leader or members of a partition, have changed. */
  changed(): void {
    this.#makeDue((task) => task.followsChanges);
  }

  /** An entry has begun an erasure of keys, or the removal of foreign records. */
  keysErased(delayMs?: number): void {
    this.#makeDue((task) => task.followsErasures, delayMs);
  }

  #makeDue(isAffected: (task: Task) => boolean | undefined, delayMs = SOON_MS): void {
    const soonMs = this.#context.clock.monotonicMs() + delayMs;
    for (const one of this.#scheduled)
      if (isAffected(one.task)) one.dueMs = Math.min(one.dueMs, soonMs);
    this.#setTimer();
  }

  /** A caller waits for an erasure. The tasks for that run once more now, and keep their schedule. */
  hurry(): void {
    if (this.signal.aborted) return;
    for (const one of this.#scheduled) if (one.task.canHurry) this.#begin(one);
  }

  /** Starts no more runs, and aborts those in progress. */
  stop(): void {
    this.#stopping.abort();
    this.#timer?.cancel();
  }

  /** Stops, and waits for the runs in progress. */
  async close(): Promise<void> {
    this.stop();
    for (const { task, running } of this.#scheduled) if (!task.isDetached) await running;
  }

  #setTimer(): void {
    if (this.signal.aborted || this.#scheduled.length === 0) return;
    const { clock } = this.#context;
    const dueMs = Math.min(...this.#scheduled.map((one) => one.dueMs));
    if (dueMs === this.#timer?.dueMs) return;
    this.#timer?.cancel();
    const cancel = clock.schedule(Math.max(0, dueMs - clock.monotonicMs()), () => {
      this.#timer = undefined;
      // A timer may fire slightly early.
      this.#runDue(Math.max(dueMs, clock.monotonicMs()));
      this.#setTimer();
    });
    this.#timer = { dueMs, cancel };
  }

  #runDue(nowMs: number): void {
    for (const one of this.#scheduled) {
      if (one.dueMs > nowMs || this.signal.aborted) continue;
      const { everyMs } = one.task;
      one.dueMs = nowMs + (one.running ? Math.min(everyMs, POSTPONE_MS_MAX) : everyMs);
      this.#begin(one);
    }
  }

  #begin(one: Scheduled): void {
    one.running ??= this.#run(one).then(() => {
      one.running = undefined;
    });
  }

  async #run(one: Scheduled): Promise<void> {
    const { errors, logger } = this.#context;
    const { task } = one;
    try {
      await task.run();
      if (one.failing?.isLogged) logger.info("A background task works again", { task: task.name });
      one.failing = undefined;
    } catch (error) {
      if (!errors.reportBug(error, task.bugScope ?? "server") && !this.signal.aborted)
        this.#logFailure(one, error);
    }
  }

  #logFailure(one: Scheduled, error: unknown): void {
    const { clock, logger } = this.#context;
    const task = one.task.name;
    one.failing ??= { sinceMs: clock.monotonicMs(), isLogged: false };
    if (one.failing.isLogged || clock.monotonicMs() - one.failing.sinceMs < WARN_AFTER_MS) {
      logger.debug("A background task failed; retrying", { task, why: `${error}` });
      return;
    }
    one.failing.isLogged = true;
    logger.warn("A background task keeps failing; retrying", { task }, error);
  }
}

/** What can start in a queue, and what its status must therefore say. It shares no code with the server. */

export interface ModelJob {
  /** The offset that the append returned, and the one of the last delivery. */
  readonly id: number;
  offset?: number;
  /** It is empty if the job is not ordered. */
  key: string;
  state: "delayed" | "waiting" | "running" | "dead";
  attempts: number;
  /** When the job was appended or released. */
  sinceMs: number;
  /** The job is due at a time in this range, because a failover loses some time. */
  due: { minMs: number; maxMs: number };
  lease?: { readonly worker: string; readonly deliveryId: number };
}

const LIVE_MS = 10_000;

export class QueueModel {
  /** The unfinished jobs, in the order of their delivery. */
  jobs: ModelJob[] = [];
  isPaused = false;
  /** Since the last failover. */
  outcomes = { done: 0, failed: 0, postponed: 0, deadLettered: 0 };
  readonly calledMs = new Map<string, number>();
  failedOverMs = Number.NEGATIVE_INFINITY;

  remove(job: ModelJob): void {
    this.jobs = this.jobs.filter((one) => one !== job);
  }

  /** Moves the delayed jobs that are due to the end. */
  release(nowMs: number): void {
    const due = this.jobs.filter(({ state, due }) => state === "delayed" && due.minMs <= nowMs);
    for (const job of due.sort((left, right) => left.due.minMs - right.due.minMs)) {
      this.remove(job);
      this.jobs.push(Object.assign(job, { state: "waiting", sinceMs: job.due.minMs }));
    }
  }

  /** The times at which a figure changes by itself. */
  turningPoints(): { minMs: number; maxMs: number }[] {
    const endsMs = [...this.calledMs.values(), this.failedOverMs].map((ms) => ms + LIVE_MS);
    const timed = this.jobs.filter(({ due, sinceMs }) => due.minMs !== sinceMs);
    return [...timed.map(({ due }) => due), ...endsMs.map((ms) => ({ minMs: ms, maxMs: ms }))];
  }

  #firstOf(job: ModelJob): ModelJob {
    if (job.key === "") return job;
    return this.jobs.find(({ key, state }) => key === job.key && state !== "delayed") ?? job;
  }

  #isRetrying({ state, attempts, due }: ModelJob, nowMs: number): boolean {
    return state === "waiting" && (attempts > 0 || due.minMs > nowMs);
  }

  startable(nowMs: number): ModelJob[] {
    if (this.isPaused) return [];
    return this.jobs.filter(
      (job) => job.state === "waiting" && job.due.maxMs <= nowMs && this.#firstOf(job) === job,
    );
  }

  count(state: ModelJob["state"]): number {
    return this.jobs.filter((job) => job.state === state).length;
  }

  /** The unfinished jobs that are due, by what they wait for. */
  counts(nowMs: number) {
    const counts = { queued: 0, retrying: 0, blockedByDeadLetter: 0, blockedByRetry: 0 };
    const blockers = new Set<ModelJob>();
    for (const job of this.jobs.filter(({ state }) => state === "waiting")) {
      const first = this.#firstOf(job);
      const hasFailed = first.state === "dead" || this.#isRetrying(first, nowMs);
      if (!hasFailed) counts.queued += 1;
      else if (first === job) counts.retrying += 1;
      else counts[first.state === "dead" ? "blockedByDeadLetter" : "blockedByRetry"] += 1;
      if (hasFailed && first !== job) blockers.add(first);
    }
    return { ...counts, running: this.count("running"), blockers: [...blockers] };
  }

  workers(nowMs: number): number | undefined {
    const live = new Set(this.jobs.flatMap(({ lease }) => lease?.worker ?? []));
    for (const [worker, calledMs] of this.calledMs)
      if (nowMs < calledMs + LIVE_MS) live.add(worker);
    return live.size === 0 && nowMs < this.failedOverMs + LIVE_MS ? undefined : live.size;
  }
}

/* The line on the terminal that shows how far a backup or a restore is with one topic. */

import type { ProgressListener, RestoreStep } from "../../archive/restoring/progress.ts";
import type { CommandContext } from "../context.ts";
import { type Progress, printSizeRoughly, progressOf } from "../results.ts";

/** The steps that each partition takes, in order, with what they count. */
type Steps<Step extends string> = Readonly<Record<Step, StepFormat>>;

interface StepFormat {
  readonly what: string;
  readonly print?: (count: number) => string;
  /** It is shown while any partition is in it, so that the line does not alternate. */
  readonly isMain?: true;
}

export const BACKUP_STEPS = {
  verified: { what: "verified", print: printSizeRoughly },
  copied: { what: "records copied", isMain: true },
} as const satisfies Steps<string>;

export type BackupProgress = TopicProgress<keyof typeof BACKUP_STEPS>;

export const RESTORE_STEPS: Steps<RestoreStep> = {
  resumed: { what: "records of an earlier run verified" },
  restored: { what: "records restored", isMain: true },
  verified: { what: "records verified" },
  compared: { what: "records verified" },
};

interface PartitionProgress<Step> {
  step: Step;
  share: number;
  readonly counts: Map<Step, number>;
}

/** Adds up the partitions of a topic. Each step has its own percentage and time, because their rates differ. */
export class TopicProgress<Step extends string> implements ProgressListener<Step> {
  readonly #steps: Steps<Step>;
  readonly #order: readonly Step[];
  readonly #nowMs: () => number;
  readonly #partitions = new Map<string, PartitionProgress<Step>>();
  readonly #meters = new Map<Step, Progress>();
  #sizes: ReadonlyMap<string, number>;
  #lastStep: Step | undefined;

  /** @param topic its reports need no sizes, unlike those of partitions */
  constructor(topic: string, steps: Steps<Step>, nowMs = () => performance.now()) {
    this.#sizes = new Map([[topic, 1]]);
    this.#steps = steps;
    this.#order = Object.keys(steps) as Step[];
    this.#nowMs = nowMs;
  }

  expect(sizes: ReadonlyMap<string, number>): void {
    this.#sizes = sizes;
  }

  report(name: string, step: Step, share: number, count?: number): void {
    const counts = this.#partitions.get(name)?.counts ?? new Map<Step, number>();
    this.#partitions.set(name, { step, share, counts });
    // The step has begun again.
    if (count !== undefined && count < (counts.get(step) ?? 0)) this.#meters.delete(step);
    if (count !== undefined) counts.set(step, count);
    this.#lastStep = step;
    if (this.#meters.has(step)) return;
    const { what, print } = this.#steps[step];
    const start = { count: this.#countOf(step), share: this.#shareOf(step), print };
    this.#meters.set(step, progressOf(what, this.#nowMs(), start));
  }

  /** Such as `120000 records copied, 40000/s, 25%, 9s left`. */
  line(): string {
    const running = new Set<Step>();
    for (const { step, share } of this.#partitions.values()) if (share < 1) running.add(step);
    const steps = this.#order.filter((step) => running.has(step));
    const step = steps.find((one) => this.#steps[one].isMain) ?? steps[0] ?? this.#lastStep;
    const meter = step && this.#meters.get(step);
    if (step === undefined || meter === undefined) return "preparing";
    return meter(this.#countOf(step), this.#shareOf(step), this.#nowMs());
  }

  #countOf(step: Step): number {
    let count = 0;
    for (const { counts } of this.#partitions.values()) count += counts.get(step) ?? 0;
    return count;
  }

  /** Undefined unless the sizes of all partitions are known. */
  #shareOf(step: Step): number | undefined {
    let [done, total] = [0, 0];
    for (const size of this.#sizes.values()) total += size;
    for (const [name, partition] of this.#partitions) {
      const size = this.#sizes.get(name);
      if (size === undefined) return undefined;
      const ahead = this.#order.indexOf(partition.step) - this.#order.indexOf(step);
      if (ahead >= 0) done += size * (ahead > 0 ? 1 : partition.share);
    }
    return total > 0 ? done / total : undefined;
  }
}

/** A topic, and its place among those of the command. */
export interface TopicTurn {
  readonly topic: string;
  /** From 1. */
  readonly number: number;
  readonly count: number;
}

/** @param work gets no listener unless standard error is a terminal, so that it need not find the sizes */
export async function withProgress<Step extends string, T>(
  { topic, number, count }: TopicTurn,
  steps: Steps<Step>,
  context: CommandContext,
  work: (progress: TopicProgress<Step> | undefined) => Promise<T>,
): Promise<T> {
  if (!context.isStderrTerminal) return await work(undefined);
  const progress = new TopicProgress(topic, steps);
  const title = count > 1 ? `${topic} (topic ${number} of ${count})` : topic;
  const endProgress = context.showProgress("none", () => `${title}: ${progress.line()}`);
  try {
    return await work(progress);
  } finally {
    endProgress();
  }
}

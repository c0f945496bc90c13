/** Measures the CPU time of test files. Elapsed time does not show their cost, because steps share the cores. */
import { readFileSync } from "node:fs";

/** Linux reports times in hundredths of a second on all architectures. */
const TICKS_PER_SECOND = 100;

/** The runners print this line before they start a file. */
export const FILE_HEADING = /^(?:::group::)?(\S+\.test\.ts):$/gm;

/** Undefined if the process has ended, or if the system is not Linux. */
function readCpuSeconds(pid: number | "self") {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    // The name of the program is in parentheses, and may contain spaces.
    const ticks = stat.slice(stat.lastIndexOf(")")).split(" ").slice(12, 16).map(Number);
    const sum = (from: number) => ticks.slice(from).reduce((a, b) => a + b) / TICKS_PER_SECOND;
    return { withChildren: sum(0), ofChildren: sum(2) };
  } catch {
    return undefined;
  }
}

export interface Cost {
  readonly step: string;
  /** Undefined: a step without files, or the start of its runner. */
  readonly file: string | undefined;
  readonly seconds: number;
}

/** The CPU time of each file, including that of the programs that it has started and waited for. */
export class CpuLedger {
  readonly costs: Cost[] = [];
  #childSeconds = readCpuSeconds("self")?.ofChildren ?? 0;

  /** Begins to measure a child of this process. */
  follow(step: string, pid: number) {
    let file: string | undefined;
    let chargedSeconds = 0;
    const charge = (totalSeconds: number) => {
      const seconds = Math.max(0, totalSeconds - chargedSeconds);
      this.costs.push({ step, file, seconds });
      chargedSeconds += seconds;
    };
    return {
      beginFile(path: string): void {
        const seconds = readCpuSeconds(pid)?.withChildren;
        if (seconds !== undefined) charge(seconds);
        file = path;
      },
      /** Call it when the child exits: the system has just added its time to that of this process's children. */
      end: (): number | undefined => {
        const seconds = readCpuSeconds("self")?.ofChildren;
        if (seconds === undefined) return undefined;
        charge(seconds - this.#childSeconds);
        this.#childSeconds = seconds;
        return chargedSeconds;
      },
    };
  }

  get totalSeconds(): number {
    return this.costs.reduce((sum, { seconds }) => sum + seconds, 0);
  }

  /** One line for each file, the most expensive first. */
  lines(): string[] {
    return this.costs
      .toSorted((left, right) => right.seconds - left.seconds)
      .map(({ step, file, seconds }) => {
        return `${seconds.toFixed(1).padStart(7)} s  ${file === undefined ? step : `${file} (${step})`}`;
      });
  }
}

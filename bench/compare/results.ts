/**
 * The raw results of a comparison. A file has one line of JSON that describes the run, followed by one line for each
 * workload and system.
 */

/** The figures of one turn, by name. */
export type Sample = Readonly<Record<string, number>>;

export interface Run {
  /** In the form YYYY-MM-DD. */
  readonly date: string;
  readonly machine: string;
  readonly rounds: number;
  /** The time of a turn, or 0 if a turn does a fixed amount of work. */
  readonly seconds: number;
  /** Absent if only time limits the warm-up. */
  readonly warmUpCalls?: number;
  /** In Markdown: further settings of the run. */
  readonly notes?: readonly string[];
  readonly systems: readonly SystemInfo[];
}

export interface SystemInfo {
  readonly name: string;
  readonly title: string;
  /** Absent if the system could not be installed. */
  readonly version?: string;
  readonly configuration: string;
}

export interface Measurement {
  readonly workload: string;
  readonly system: string;
  /** For each figure, its value in each round. */
  readonly figures: Readonly<Record<string, readonly number[]>>;
}

export interface Results {
  readonly run: Run;
  readonly measurements: readonly Measurement[];
}

/** The name of the second proglog executable, and the start of those of its variants. They are never published. */
export const BASELINE = "baseline";

export function measurementOf(
  workload: string,
  system: string,
  samples: readonly Sample[],
): Measurement {
  const figures: Record<string, number[]> = {};
  for (const [name, value] of samples.flatMap((sample) => Object.entries(sample))) {
    figures[name] = [...(figures[name] ?? []), Number(value.toPrecision(4))];
  }
  return { workload, system, figures };
}

/** @returns the figure of each round, or nothing if it was not measured */
export function roundsOf(
  { measurements }: Results,
  workload: string,
  system: string,
  figure: string,
): readonly number[] {
  const found = measurements.find((one) => one.workload === workload && one.system === system);
  return found?.figures[figure] ?? [];
}

export function withoutBaseline({ run, measurements }: Results): Results {
  return {
    run: { ...run, systems: run.systems.filter(({ name }) => !name.startsWith(BASELINE)) },
    measurements: measurements.filter(({ system }) => !system.startsWith(BASELINE)),
  };
}

export function encodeResults({ run, measurements }: Results): string {
  return [run, ...measurements].map((line) => `${JSON.stringify(line)}\n`).join("");
}

export function decodeResults(text: string): Results {
  const [run, ...measurements] = text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  if (!Array.isArray(run?.systems)) throw new Error("The first line does not describe a run");
  return { run, measurements };
}

/** Rounds to three significant digits, which is more than the measurements can resolve. */
export function formatNumber(value: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}

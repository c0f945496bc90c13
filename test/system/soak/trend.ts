import type { Figures } from "./samples.ts";

export interface Sample {
  readonly minute: number;
  readonly source: string;
  readonly figures: Figures;
}

const WINDOWS = 8;

/** Returns a table with the median of each figure in each window. A window without samples shows a dash. */
export function trendOf(samples: readonly Sample[], minutes: number): string {
  const ends = Array.from({ length: WINDOWS }, (_, at) => ((at + 1) * minutes) / WINDOWS);
  const rows = new Map<string, number[][]>();
  for (const { minute, source, figures } of samples) {
    for (const [figure, value] of Object.entries(figures)) {
      const windows = rows.get(`${figure}, ${source}`) ?? ends.map((): number[] => []);
      windows[ends.findIndex((end) => minute <= end)]?.push(value);
      rows.set(`${figure}, ${source}`, windows);
    }
  }
  const median = (values: number[]) => values.sort((a, b) => a - b)[values.length >> 1];
  const line = (name: string, cells: readonly (number | undefined)[]) =>
    name.padEnd(24) + cells.map((cell) => (cell?.toFixed(1) ?? "-").padStart(9)).join("");
  const lines = [...rows].map(([name, windows]) => line(name, windows.map(median)));
  return [line("Median until minute", ends), ...lines.sort()].join("\n");
}

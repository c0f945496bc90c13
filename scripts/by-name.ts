/** The npm scripts `suite`, `bench` and `generate` each run one program of a table, or list the table. */
import { runInPlace } from "./launcher.js";

/** By name: the runtime, the script and its first arguments, separated by spaces, and what the program does. */
export type Programs = Readonly<
  Record<string, readonly [command: string, summary: string, ...unknown[]]>
>;

/** Runs the program that the first argument names, with the other arguments. */
export function runByName(script: string, programs: Programs): void {
  const [name, ...args] = process.argv.slice(2);
  const found = Object.entries(programs).find(([known]) => known === name)?.[1];
  if (found !== undefined) {
    const [runtime = "", ...first] = found[0].split(" ");
    runInPlace(runtime, [...first, ...args]);
    return;
  }
  const width = Math.max(...Object.keys(programs).map(({ length }) => length));
  const rows = Object.entries(programs).map(
    ([known, [, summary]]) => `  ${known.padEnd(width)}  ${summary}\n`,
  );
  const usage = `Usage: npm run ${script} -- NAME [ARGUMENTS]\n\n${rows.join("")}`;
  if (name === undefined || name === "--help") process.stdout.write(usage);
  else {
    process.stderr.write(`Unknown name "${name}".\n${usage}`);
    process.exitCode = 2;
  }
}

import type { Count } from "./counts.ts";
import type { Schedule } from "./files.ts";
import type { ProgramName } from "./programs.ts";

/** One command of a tier. */
export interface Step {
  /** Words that are joined by colons. The command line selects steps by these words. */
  readonly name: string;
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Reads the numbers of tests from the output. A step without it counts as one test, and its exit code decides. */
  readonly count?: (output: string) => Count | undefined;
  readonly needs: readonly ProgramName[];
  /** A `build` step runs before all others, which use its output. */
  readonly schedule: Schedule | "build";
}

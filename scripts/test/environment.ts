/** The environment variables of the steps. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import type { Tier } from "../../test/support/tier.ts";
import { commandsOf, PROGRAM_NAMES, type ProgramName, TEST_PATH } from "./programs.ts";

/**
 * Most processes of the tests exit before compiled code has repaid its compilation. With these thresholds, which are 10 to
 * 20 times the defaults, Bun and the executable use about 15% less CPU time. Hot code still reaches every compiler.
 */
export const LATE_COMPILATION = {
  BUN_JSC_thresholdForJITAfterWarmUp: "5000",
  BUN_JSC_thresholdForJITSoon: "1000",
  BUN_JSC_thresholdForOptimizeAfterWarmUp: "10000",
  BUN_JSC_thresholdForOptimizeAfterLongWarmUp: "10000",
  BUN_JSC_thresholdForOptimizeSoon: "10000",
  BUN_JSC_thresholdForFTLOptimizeAfterWarmUp: "1000000",
  BUN_JSC_thresholdForFTLOptimizeSoon: "20000",
  BUN_JSC_thresholdForBBQOptimizeAfterWarmUp: "3000",
  BUN_JSC_thresholdForBBQOptimizeSoon: "1000",
  BUN_JSC_thresholdForOMGOptimizeAfterWarmUp: "1000000",
  BUN_JSC_thresholdForOMGOptimizeSoon: "10000",
};

/** These variables make tests run other cases, check less, or use another executable. */
const OVERRIDES = [
  ...["ARCHIVE", "ONLY", "LANGUAGES", "SCENARIOS", "SEED", "SEEDS"],
  ...["FUZZ_RUNS", "KILLS", "MINUTES", "RECORDS", "ROUNDTRIP_BYTES", "TRANSFERS"],
  ...["UNCAPPED", "UPDATE_GOLDEN", "PROGLOG_BIN", "PROGLOG_LEAN_PATH", "PROGLOG_TEST_FAST_PATH"],
];

/** Returns the names of the variables that are set, and that change what a passing step proves. */
export function findOverrides(): string[] {
  return OVERRIDES.filter((name) => process.env[name] !== undefined);
}

export function environmentOf(tier: Tier): NodeJS.ProcessEnv {
  return {
    ...(tier !== "release" && LATE_COMPILATION),
    ...process.env,
    TEST_TIER: tier,
    PATH: TEST_PATH,
    // The tests start Node.js thousands of times, and the cache saves compiling the sources each time.
    NODE_COMPILE_CACHE: resolve("dist/node-compile-cache"),
    DENO_NO_UPDATE_CHECK: "1",
    // Go compiles its standard library only once if all programs are built with the same settings.
    CGO_ENABLED: "0",
    // Otherwise each build of a Go program would need git.
    GOFLAGS: `${process.env["GOFLAGS"] ?? ""} -buildvcs=false`,
    // Go programs such as the Go compiler, tsc and buf run only for seconds, so they can trade memory for CPU time.
    GOGC: "400",
  };
}

/**
 * Fills `directory` with failing stand-ins for the programs that are not in `needs`. A test that uses an undeclared
 * program then fails on every machine, and not only on those that lack it.
 * @returns a PATH that begins with the directory
 */
export function hideOtherPrograms(needs: readonly ProgramName[], directory: string): string {
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  for (const name of PROGRAM_NAMES.filter((one) => !needs.includes(one))) {
    const script = `#!/bin/sh\necho 'A test used ${name} without declaring it in "// @needs".' >&2\nexit 127\n`;
    for (const command of commandsOf(name)) {
      writeFileSync(join(directory, command), script, { mode: 0o755 });
    }
  }
  return [resolve(directory), TEST_PATH].join(delimiter);
}

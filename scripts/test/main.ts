/**
 * Runs the checks of the project (`steps.ts`), and ends with "N passed, N failed".
 *
 *   node scripts/test/main.ts                      runs all steps but the slow ones that a release needs
 *   node scripts/test/main.ts --release            runs all steps and all seeds, with the default settings of Bun's compilers
 *   node scripts/test/main.ts lint bun e2e:rest    runs the steps that have one of these words in their name
 */
import { spawn } from "node:child_process";
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join, resolve } from "node:path";
import { CpuLedger, FILE_HEADING } from "./cpu-time.ts";
import { failuresOf } from "./failures.ts";
import {
  ALL_STEPS,
  BUILD,
  BUILT_STEPS,
  CLUSTER_STEPS,
  type Count,
  LAST_STEP,
  SOURCE_STEPS,
  type Step,
} from "./steps.ts";

/** The number of concurrent steps. It exceeds the number of cores, because some steps mostly wait for servers and timers. */
const PARALLEL = Math.min(availableParallelism() + 2, 6);

const OUTPUT_DIR = "dist/test-output";

const COSTS_PRINTED = 20;

const isRelease = process.argv.includes("--release");
const wanted = process.argv.slice(2).filter((word) => word !== "--release");

/**
 * Most processes of the tests exit before compiled code has repaid its compilation. With these thresholds, which are 10 to
 * 20 times the defaults, Bun and the executable use about 15% less CPU time. Hot code still reaches every compiler.
 */
const LATE_COMPILATION = {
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

const ENVIRONMENT = {
  ...(!isRelease && { ...LATE_COMPILATION, TEST_SCOPE: "short" }),
  ...process.env,
  // The tests start Node.js thousands of times, and the cache saves compiling the sources each time.
  NODE_COMPILE_CACHE: resolve("dist/node-compile-cache"),
  // Go compiles its standard library only once if all programs are built with the same settings.
  CGO_ENABLED: "0",
  // Go programs such as the Go compiler, tsc and buf run only for seconds, so they can trade memory for CPU time.
  GOGC: "400",
};

const cpu = new CpuLedger();

/** The process groups of the running steps. */
const groups = new Set<number>();
for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.once(signal, () => {
    for (const group of groups) process.kill(-group, "SIGKILL");
    process.exit(1);
  });
}

/** Runs a step, writes its output to a file, and adds its failed tests to `failures`. */
function run(step: Step): Promise<Count & { readonly cpuSeconds: number | undefined }> {
  const file = join(OUTPUT_DIR, `${step.name.replaceAll(":", "-")}.txt`);
  writeFileSync(file, "");
  const [command = "", ...args] = step.command;
  return new Promise((resolve) => {
    let output = "";
    const child = spawn(command, args, {
      stdio: ["ignore", "pipe", "pipe"],
      detached: true,
      env: { ...ENVIRONMENT, ...step.env },
    });
    if (child.pid !== undefined) groups.add(child.pid);
    const meter = child.pid === undefined ? undefined : cpu.follow(step.name, child.pid);
    let running = step.name;
    let cpuSeconds: number | undefined;
    const timer = setTimeout(() => {
      take(Buffer.from(`\n(stopped) ${running} after ${step.minutesMax} minutes\n`));
      if (child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
    }, step.minutesMax * 60_000);
    const take = (chunk: Buffer): void => {
      output += chunk.toString();
      appendFileSync(file, chunk);
      for (const [, path = ""] of chunk.toString().matchAll(FILE_HEADING)) {
        running = path;
        meter?.beginFile(path);
      }
    };
    child.stdout.on("data", take);
    child.stderr.on("data", take);
    child.on("error", (error) => {
      output += `\n${error.message}\n`;
    });
    child.on("exit", () => {
      cpuSeconds = meter?.end();
    });
    child.on("close", (code) => {
      clearTimeout(timer);
      if (child.pid !== undefined) groups.delete(child.pid);
      const plain = output.replaceAll(new RegExp(`${String.fromCharCode(27)}\\[[0-9;]*m`, "g"), "");
      const count = step.count?.(plain) ?? { passed: code === 0 ? 1 : 0, failed: 0, skipped: 0 };
      // A step fails if its runner exits with an error, even if no test failed.
      if (code !== 0 && count.failed === 0) count.failed = 1;
      // It also fails if it ran no tests.
      if (count.passed + count.failed + count.skipped === 0) count.failed = 1;
      if (count.failed > 0) failures.push(...failuresOf(step.name, plain));
      resolve({ ...count, cpuSeconds });
    });
  });
}

mkdirSync(OUTPUT_DIR, { recursive: true });
const isNamed = (step: Step, by: string) => `:${step.name}:`.includes(`:${by}:`);
const unknown = wanted.filter((by) => !ALL_STEPS.some((step) => isNamed(step, by)));
if (unknown.length > 0) {
  process.stderr.write(
    `No step is named ${unknown.join(", ")}. The steps are ${ALL_STEPS.map((s) => s.name).join(", ")}.\n`,
  );
  process.exit(2);
}
/** The name and message of each failed test. They are printed at the end of the run. */
const failures: string[] = [];
const total: Count = { passed: 0, failed: 0, skipped: 0 };
await reportAll();
reportCosts();
for (const failure of failures) process.stdout.write(`\n${failure}\n`);
process.stdout.write(`${total.passed} passed, ${total.failed} failed\n`);
process.exitCode = total.failed === 0 ? 0 : 1;

/** Runs the selected steps, `PARALLEL` at a time. One worker begins with the steps of real clusters. */
async function reportAll(): Promise<void> {
  const isWanted = (step: Step) =>
    wanted.length === 0
      ? isRelease || step.isReleaseOnly !== true
      : wanted.some((by) => isNamed(step, by));
  const clusters = CLUSTER_STEPS.filter(isWanted);
  const early = SOURCE_STEPS.filter(isWanted);
  const late = BUILT_STEPS.filter(isWanted);
  const built = isWanted(BUILD) ? report(BUILD) : undefined;
  const work = async (...queues: Step[][]) => {
    for (const queue of queues) {
      for (let step = queue.shift(); step !== undefined; step = queue.shift()) {
        if (queue !== early) await built;
        await report(step);
      }
    }
  };
  await Promise.all([
    built,
    work(clusters, late),
    ...Array.from({ length: PARALLEL - 1 }, () => work(early, late)),
  ]);
  if (isWanted(LAST_STEP)) await report(LAST_STEP);
}

function reportCosts(): void {
  const lines = cpu.lines();
  if (lines.length === 0) return;
  const file = join(OUTPUT_DIR, "cpu-time.txt");
  writeFileSync(file, `${lines.join("\n")}\n`);
  const heading = `The steps used ${cpu.totalSeconds.toFixed(0)} s of CPU time. The most expensive files (${file} has all):`;
  process.stdout.write(`\n${heading}\n${lines.slice(0, COSTS_PRINTED).join("\n")}\n\n`);
}

async function report(step: Step): Promise<void> {
  const began = performance.now();
  const count = await run(step);
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  const cost =
    count.cpuSeconds === undefined ? "" : `, ${count.cpuSeconds.toFixed(1)} s of CPU time`;
  process.stdout.write(
    `${step.name}: ${count.passed} passed, ${count.failed} failed, ${count.skipped} skipped (${seconds} s${cost})\n`,
  );
  total.passed += count.passed;
  total.failed += count.failed;
  total.skipped += count.skipped;
}

/** Runs steps as child processes, and judges each one by its exit code and its output. */
import { spawn } from "node:child_process";
import { appendFileSync, mkdirSync, writeFileSync } from "node:fs";
import { constants, setPriority } from "node:os";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import type { Count } from "./counts.ts";
import { CpuLedger, FILE_HEADING } from "./cpu-time.ts";
import { hideOtherPrograms } from "./environment.ts";
import { failuresOf, knownFailuresOf } from "./failures.ts";
import type { Step } from "./step.ts";

export interface StepResult extends Count {
  readonly seconds: number;
  readonly cpuSeconds: number | undefined;
  /** The name and message of each failed test. */
  readonly failures: readonly string[];
  readonly knownFailures: readonly string[];
}

export interface RunnerOptions {
  /** Receives a file with the output of each step. */
  readonly outputDir: string;
  readonly env: NodeJS.ProcessEnv;
  /** A step that takes longer is killed, and fails. */
  readonly minutesMax: number;
}

export class StepRunner {
  readonly cpu = new CpuLedger();
  readonly #options: RunnerOptions;
  /** The process groups of the running steps. */
  readonly #groups = new Set<number>();

  constructor(options: RunnerOptions) {
    this.#options = options;
    mkdirSync(options.outputDir, { recursive: true });
  }

  /** @param yields the step gets only the CPU time that others leave, and may therefore take twice as long */
  async run(step: Step, yields = false): Promise<StepResult> {
    const beganMs = performance.now();
    const { code, output, cpuSeconds } = await this.#execute(step, yields);
    const count = judge(step, code, output);
    const failures = count.failed > 0 ? failuresOf(step.name, output) : [];
    const seconds = (performance.now() - beganMs) / 1000;
    return { ...count, failures, knownFailures: knownFailuresOf(output), cpuSeconds, seconds };
  }

  killAll(): void {
    for (const group of this.#groups) killGroup(group);
  }

  async #execute(step: Step, yields: boolean) {
    const { outputDir } = this.#options;
    const minutesMax = this.#options.minutesMax * (yields ? 2 : 1);
    const fileName = step.name.replaceAll(":", "-");
    const file = join(outputDir, `${fileName}.txt`);
    writeFileSync(file, "");
    const env = { ...this.#options.env, ...step.env };
    // A build uses git and pip if the machine has them.
    if (step.schedule !== "build") {
      env["PATH"] = hideOtherPrograms(step.needs, join(outputDir, ".hidden", fileName));
    }
    const [command = "", ...args] = step.command;
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"], detached: true, env });
    const { pid } = child;
    if (pid === undefined) {
      const error = await new Promise<Error>((resolve) => child.once("error", resolve));
      return { code: null, output: error.message, cpuSeconds: undefined };
    }
    this.#groups.add(pid);
    if (yields) lowerPriority(pid);
    const meter = this.cpu.follow(step.name, pid);
    let output = "";
    let running = step.name;
    let cpuSeconds: number | undefined;
    const take = (text: string): void => {
      output += text;
      appendFileSync(file, text);
      for (const [, path = ""] of text.matchAll(FILE_HEADING)) {
        running = path;
        meter.beginFile(path);
      }
    };
    const timer = setTimeout(() => {
      take(`\n(stopped) ${running} after ${minutesMax} minutes\n`);
      killGroup(pid);
    }, minutesMax * 60_000);
    child.stdout.setEncoding("utf8").on("data", take);
    child.stderr.setEncoding("utf8").on("data", take);
    child.on("exit", () => {
      cpuSeconds = meter.end();
      // Servers that a failed test has left behind must not slow down the later steps.
      killGroup(pid);
    });
    const code = await new Promise<number | null>((resolve) => child.once("close", resolve));
    clearTimeout(timer);
    this.#groups.delete(pid);
    return { code, output: stripVTControlCharacters(output), cpuSeconds };
  }
}

/** A step also fails if it exits with an error, ends without its summary, or passes no test. */
function judge(step: Step, code: number | null, output: string): Count {
  const none = { passed: 0, failed: 0, skipped: 0 };
  const count =
    step.count === undefined
      ? { ...none, passed: code === 0 ? 1 : 0 }
      : (step.count(output) ?? none);
  return code === 0 && count.passed > 0 ? count : { ...count, failed: Math.max(1, count.failed) };
}

function lowerPriority(pid: number): void {
  const { PRIORITY_LOW } = constants.priority;
  try {
    setPriority(pid, PRIORITY_LOW);
    // Linux can divide the time between sessions first, and each step has its own.
    writeFileSync(`/proc/${pid}/autogroup`, `${PRIORITY_LOW}`);
  } catch {
    // The process has exited, or the system has no such groups.
  }
}

function killGroup(group: number): void {
  try {
    process.kill(-group, "SIGKILL");
  } catch {
    // All of its processes have exited.
  }
}

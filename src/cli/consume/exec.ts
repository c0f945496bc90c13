import { isUtf8 } from "node:buffer";
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync } from "node:fs";
import { onAbort } from "../../base/abortable.ts";
import { UsageError } from "../../base/command-errors.ts";
import { requirePermission } from "../../platform/permissions.ts";
import { Pipe } from "../../platform/pipe.ts";
import { HAS_PROCESS_GROUPS, killTree, stopTree } from "../../platform/process-tree.ts";
import { CAN_SEND_SIGNALS } from "../../platform/signals.ts";
import {
  findPosixVariable,
  findUnsafeVariable,
  IS_SHELL_CMD,
  lacksProgram,
} from "../../platform/windows-shell.ts";
import type { StandardStreams } from "../context.ts";
import { printTime } from "../time.ts";
import { copyErrorOutput } from "./error-output.ts";
import type { Handler, Job, JobFailure } from "./handler.ts";

/** Systems limit the size of the environment, so longer keys are omitted. */
export const VARIABLE_KEY_BYTES_MAX = 32_768;

/** A command that ignores SIGTERM is killed after this time. */
export const KILL_MS = 5_000;

/** The exit codes of a shell that cannot find or execute a command. */
const NOT_RUNNABLE = [126, 127];

/** A second signal ends this process at once, and these commands must not continue without a lease. */
const running = new Set<ChildProcess>();

function killRunning(): void {
  killTree(...running);
}

/** Runs a shell command for each record, with the value as its standard input. @throws {UsageError} */
export function commandHandler(command: string, streams: StandardStreams): Handler {
  const literal = IS_SHELL_CMD ? findPosixVariable(command, "PROGLOG_") : undefined;
  if (literal !== undefined) {
    throw new UsageError(
      `Cannot use $${literal} in --exec: on Windows the command runs in cmd.exe, so write %${literal}%`,
    );
  }
  // Otherwise each record would use up its attempts.
  if (!IS_SHELL_CMD) requirePermission("run", "/bin/sh");
  /** Once the command has run, a program that is missing later is the record's fault. */
  let hasRun = false;
  return {
    noun: "command",
    async handle(job, signal) {
      const variables = variablesOf(job);
      const unsafe = IS_SHELL_CMD ? findUnsafeVariable(command, variables) : undefined;
      if (unsafe !== undefined) {
        return {
          reason: `not run, because cmd.exe would interpret characters in %${unsafe}%. Read the variable in your program instead`,
        };
      }
      const failure = await withErrorOutput(streams[2], (stderr) =>
        runCommand(command, job.record.value, variables, [streams[1], stderr], signal),
      );
      const isCodeOfShell = NOT_RUNNABLE.includes(failure?.code ?? 0);
      hasRun ||=
        !isCodeOfShell && !(IS_SHELL_CMD && failure?.code !== undefined && lacksProgram(command));
      if (hasRun || failure === undefined) return failure;
      const { reason } = failure;
      const why = isCodeOfShell
        ? `${reason}, which means that it was not found or is not executable`
        : "cmd.exe cannot find its program";
      const fatal = `Cannot run the --exec command: ${why}. The record was released for redelivery`;
      return { reason, isUncounted: true, fatal };
    },
  };
}

/** Adds the end of a command's standard error to its failure. `run` must start the command before it returns its promise. */
async function withErrorOutput(
  stderr: number,
  run: (stderr: number) => Promise<JobFailure | undefined>,
): Promise<JobFailure | undefined> {
  const pipe = await Pipe.open();
  if (pipe === undefined) return await run(stderr);
  const ended = run(pipe.writer);
  closeSync(pipe.writer);
  const errorOutput = await copyErrorOutput(pipe, stderr, Promise.allSettled([ended]));
  const failure = await ended;
  return failure && errorOutput.length > 0 ? { ...failure, errorOutput } : failure;
}

async function runCommand(
  command: string,
  input: Uint8Array,
  variables: Readonly<Record<string, string>>,
  [stdout, stderr]: readonly [number, number],
  signal: AbortSignal,
): Promise<JobFailure | undefined> {
  // This process may be the command of another member: the variables of that record must not be passed on.
  const { PROGLOG_KEY, PROGLOG_KEY_BASE64, PROGLOG_DELETION, ...inherited } = process.env;
  const env = { ...inherited, ...variables };
  const stdio = ["pipe" as const, stdout, stderr];
  const child = spawn(command, { shell: true, detached: HAS_PROCESS_GROUPS, env, stdio });
  if (running.size === 0) process.on("exit", killRunning);
  running.add(child);
  let stopped: Promise<void> | undefined;
  const stopListening = onAbort(signal, () => {
    // A process that outlived the shell would run beside the next attempt.
    stopped = stopTree(child, KILL_MS);
  });
  // The command may end without reading its input.
  child.stdin?.on("error", () => {});
  child.stdin?.end(input);
  const failure = await new Promise<JobFailure | undefined>((resolve) => {
    child.once("error", (error) => resolve({ reason: `cannot be run: ${error.message}` }));
    child.once("exit", (code, ended) => {
      if (code === null) resolve({ reason: `terminated by ${ended}` });
      else resolve(code === 0 ? undefined : { reason: `exit code ${code}`, code });
    });
  });
  stopListening();
  await stopped;
  running.delete(child);
  if (running.size === 0) process.off("exit", killRunning);
  // Windows gives a process that is terminated the exit code 1, which the command did not choose.
  if (stopped !== undefined && !CAN_SEND_SIGNALS) return { reason: "terminated" };
  // A program may exit with 0 on SIGTERM without having done its work.
  return failure ?? (stopped && { reason: "terminated by SIGTERM" });
}

/** The record's content reaches a command only as data, never as part of its text. */
function variablesOf(job: Job): Record<string, string> {
  const { record } = job;
  return {
    PROGLOG_TOPIC: job.topic,
    PROGLOG_JOB: job.id,
    PROGLOG_PARTITION: String(job.partition),
    PROGLOG_OFFSET: String(record.offset),
    PROGLOG_TIME: printTime(record.appendTimeUs),
    PROGLOG_ATTEMPT: String(job.attempt),
    PROGLOG_LAST_ATTEMPT: String(job.isLastAttempt),
    PROGLOG_IDEMPOTENCY_KEY: job.idempotencyKey,
    ...keyVariable(job),
    ...(record.isDeletion() && { PROGLOG_DELETION: "1" }),
  };
}

/** Environment variables are texts without zero bytes. */
function keyVariable(job: Job): Record<string, string> {
  const key = Buffer.from(job.record.key);
  if (key.length === 0) return {};
  if (key.length > VARIABLE_KEY_BYTES_MAX) {
    job.say(
      `running the command without the key, because it is ${key.length} bytes and the limit is ${VARIABLE_KEY_BYTES_MAX}`,
    );
    return {};
  }
  if (isUtf8(key) && !key.includes(0)) return { PROGLOG_KEY: key.toString() };
  return { PROGLOG_KEY_BASE64: key.toString("base64") };
}

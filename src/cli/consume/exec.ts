import { isUtf8 } from "node:buffer";
import { type ChildProcess, spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { onAbort } from "../../base/abortable.ts";
import { printJobId } from "../../base/job-identity.ts";
import type { StandardStreams } from "../context.ts";
import { printTime } from "../time.ts";
import type { Handler, Job, JobFailure } from "./handler.ts";

/** Systems limit the size of the environment, so longer keys are omitted. */
export const VARIABLE_KEY_BYTES_MAX = 32_768;

/** A command that ignores SIGTERM is killed after this time. */
export const KILL_MS = 5_000;
const POLL_MS = 50;

/** The exit codes of a shell that cannot find or execute a command. */
const NOT_RUNNABLE = [126, 127];

/** A command gets a process group, so that the processes that it starts are stopped with it. */
const IS_GROUPED = process.platform !== "win32";

/** A second signal ends this process at once, and these commands must not continue without a lease. */
const running = new Set<ChildProcess>();

function killRunning(): void {
  for (const child of running) send(child, "SIGKILL");
}

/** Runs a shell command for each record, with the value as its standard input. */
export function commandHandler(command: string, streams: StandardStreams): Handler {
  /** Once the command has run, a program that is missing later is the record's fault. */
  let hasRun = false;
  return {
    noun: "command",
    async handle(job, signal) {
      const failure = await runCommand(command, job, streams, signal);
      hasRun ||= !NOT_RUNNABLE.includes(failure?.code ?? 0);
      if (hasRun || failure === undefined) return failure;
      const { reason } = failure;
      const fatal = `Cannot run the --exec command: ${reason}, which means that it was not found or is not executable. The record was released for redelivery`;
      return { reason, isUncounted: true, fatal };
    },
  };
}

async function runCommand(
  command: string,
  job: Job,
  [, stdout, stderr]: StandardStreams,
  signal: AbortSignal,
): Promise<JobFailure | undefined> {
  const stdio = ["pipe" as const, stdout, stderr];
  const child = spawn(command, { shell: true, detached: IS_GROUPED, env: variablesOf(job), stdio });
  if (running.size === 0) process.on("exit", killRunning);
  running.add(child);
  let stopped: Promise<void> | undefined;
  const stopListening = onAbort(signal, () => {
    stopped = stop(child);
  });
  // The command may end without reading its input.
  child.stdin?.on("error", () => {});
  child.stdin?.end(job.record.value);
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
  // A program may exit with 0 on SIGTERM without having done its work.
  return failure ?? (stopped && { reason: "terminated by SIGTERM" });
}

/** Waits for the whole process group, because a process that outlives the shell would run beside the next attempt. */
async function stop(child: ChildProcess): Promise<void> {
  send(child, "SIGTERM");
  for (let waitedMs = 0; waitedMs < KILL_MS; waitedMs += POLL_MS) {
    await sleep(POLL_MS);
    if (!send(child, 0)) return;
  }
  send(child, "SIGKILL");
}

/** @returns false if no process is left */
function send(child: ChildProcess, signal: NodeJS.Signals | 0): boolean {
  try {
    if (IS_GROUPED && child.pid !== undefined) return process.kill(-child.pid, signal);
    return child.kill(signal);
  } catch {
    return false;
  }
}

/** The record's content reaches a command only as data, never as part of its text. */
function variablesOf(job: Job): NodeJS.ProcessEnv {
  const { record } = job;
  // This process may be the command of another member: the variables of that record must not be passed on.
  const { PROGLOG_KEY, PROGLOG_KEY_BASE64, PROGLOG_DELETION, ...inherited } = process.env;
  return {
    ...inherited,
    PROGLOG_TOPIC: job.topic,
    PROGLOG_JOB: printJobId(job.partition, record.offset, record.headers()),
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

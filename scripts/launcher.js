// @ts-check
// Runs a program in place of this process. The program is a child process, because Windows has no execve. It shares
// the standard streams, receives the signals, and determines the exit status.
import { spawn, spawnSync } from "node:child_process";
import { constants, devNull } from "node:os";

/** @type {readonly NodeJS.Signals[]} */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"];

/**
 * Runs a script that calls `main` of `src/cli/run.ts`. Like the executable, it ignores `.env` and `bunfig.toml` in
 * the working directory.
 *
 * @param {string} bun
 * @param {string} script
 * @param {readonly string[]} args
 */
export function runOnBun(bun, script, args) {
  const flags = ["--no-env-file", `--config=${devNull}`, "--no-install"];
  // Read by src/cli/launched.ts.
  const env = { ...process.env, PROGLOG_LAUNCHER_PID: String(process.pid) };
  // Bun removes the first "--", which must not be the caller's.
  runInPlace(bun, [...flags, script, "--", ...args], env);
}

/**
 * @param {string} program
 * @param {readonly string[]} args
 * @param {NodeJS.ProcessEnv} [env]
 */
export function runInPlace(program, args, env = process.env) {
  const child = spawn(program, args, { stdio: "inherit", env });
  // On Windows the console sends Ctrl-C to the child, and `kill` would terminate it.
  const forward = (/** @type {NodeJS.Signals} */ signal) => {
    if (process.platform !== "win32") child.kill(signal);
  };
  waitFor(child, forward).then(exitAs, (error) => {
    process.stderr.write(`proglog: Cannot run ${program}: ${error.message}\n`);
    process.exitCode = 1;
  });
}

/** @typedef {{ code: number | null, signal: NodeJS.Signals | null }} ExitStatus */

/**
 * Waits until a child process exits, and handles signals meanwhile. Rejects if it could not be started.
 *
 * @param {import("node:child_process").ChildProcess} child
 * @param {(signal: NodeJS.Signals) => void} onSignal
 * @returns {Promise<ExitStatus>}
 */
export async function waitFor(child, onSignal) {
  for (const signal of SIGNALS) process.on(signal, onSignal);
  try {
    return await new Promise((resolve, reject) => {
      child.on("error", reject);
      child.on("exit", (code, signal) => resolve({ code, signal }));
    });
  } finally {
    for (const signal of SIGNALS) process.off(signal, onSignal);
  }
}

/**
 * Exits with the code of a child process, or by the signal that terminated it.
 *
 * @param {ExitStatus} status
 * @returns {never}
 */
export function exitAs({ code, signal }) {
  if (signal === null) process.exit(code);
  process.kill(process.pid, signal);
  // Node.js ignores some signals, such as SIGPIPE.
  process.exit(128 + constants.signals[signal]);
}

/**
 * @param {string} program
 * @returns {string | undefined} the output of `--version`; undefined if the program does not run on this machine
 */
export function versionOf(program) {
  const { status, stdout } = spawnSync(program, ["--version"], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "ignore"],
  });
  return status === 0 ? stdout.trim() : undefined;
}

/**
 * A command line for a POSIX shell. On Windows it is for PowerShell and cmd.exe, and its first word must need no quotes.
 *
 * @param {readonly string[]} words
 */
export function shellCommand(words) {
  if (process.platform === "win32") {
    return words
      .map((word) => (/^[\w+=:./\\-]+$/.test(word) ? word : `"${word.replace(/"/g, '""')}"`))
      .join(" ");
  }
  return words
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replace(/'/g, "'\\''")}'`))
    .join(" ");
}

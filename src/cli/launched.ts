/*
 * On an old Node.js, and under `npm start`, proglog is the child of a launcher (npm/launcher.js) that forwards signals.
 * Callers treat the launcher as proglog, so two differences are hidden here.
 */

const LAUNCHER_VARIABLE = "PROGLOG_LAUNCHER_PID";
const POLL_MS = 50;

/**
 * A signal for the process group, such as Ctrl-C, arrives once directly and once from each launcher. Repetitions
 * within this time count as one signal.
 */
const DUPLICATE_SIGNAL_MS = 500;

/**
 * If a launcher started this process, kills the process when the launcher is gone: SIGKILL cannot be forwarded.
 * Removes the launcher's variable from the environment, so that child processes do not inherit it.
 *
 * @returns for how many milliseconds after a signal another one is a duplicate
 */
export function followLauncher(): number {
  const launcherPid = Number(process.env[LAUNCHER_VARIABLE]);
  delete process.env[LAUNCHER_VARIABLE];
  if (!(launcherPid > 0)) return 0;
  setInterval(() => {
    if (process.ppid !== launcherPid) process.kill(process.pid, "SIGKILL");
  }, POLL_MS).unref();
  return DUPLICATE_SIGNAL_MS;
}

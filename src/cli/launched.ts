/*
 * Under `npm start`, and as the first command in a checkout, proglog is the child of a launcher (scripts/launcher.js) that
 * forwards signals. Callers treat the launcher as proglog, so two differences are hidden here.
 */

const LAUNCHER_VARIABLE = "PROGLOG_LAUNCHER_PID";
/** Without an underscore after PROGLOG, older versions do not take it for a misspelled setting. */
const OWNER_VARIABLE = "PROGLOGTEST_OWNER_PID";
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

/** If a library's test helper started this process, stops it when the test is gone. A killed test cannot do that itself. */
export function followTest(): void {
  const ownerPid = Number(process.env[OWNER_VARIABLE]);
  delete process.env[OWNER_VARIABLE];
  // The test may not be the parent, and is not visible from a container.
  if (!(ownerPid > 0 && exists(ownerPid))) return;
  const timer = setInterval(() => {
    if (exists(ownerPid)) return;
    clearInterval(timer);
    process.kill(process.pid, "SIGTERM");
  }, POLL_MS).unref();
}

function exists(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

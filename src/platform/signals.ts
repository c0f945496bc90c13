const IS_WINDOWS = process.platform === "win32";

/** The signals that ask a command to finish. On Windows, SIGBREAK is Ctrl-Break, and SIGHUP means that the window closes. */
export const STOP_SIGNALS: readonly NodeJS.Signals[] = IS_WINDOWS
  ? ["SIGINT", "SIGTERM", "SIGBREAK", "SIGHUP"]
  : ["SIGINT", "SIGTERM"];

/** False on Windows, where `process.kill` either terminates a process or fails. */
export const CAN_SEND_SIGNALS = !IS_WINDOWS;

// @ts-check
// `npm start`. package.json runs it with `exec`, because a shell in between would not forward npm's signals.
import { join } from "node:path";
import { runOnBun } from "./launcher.js";
import { BUN, ROOT } from "./packages.js";
import { isRunning, setUp } from "./setup.js";

const PARENT_POLL_MS = 100;

// npm cannot forward SIGKILL, and does not forward SIGHUP. Without this the server would outlive it and keep the port.
if (process.env["npm_lifecycle_event"] === "start") {
  const npmPid = process.ppid;
  const timer = setInterval(() => {
    // On Windows, a process keeps the ID of a parent that has ended.
    if (process.platform === "win32" ? isRunning(npmPid) : process.ppid === npmPid) return;
    clearInterval(timer);
    process.kill(process.pid, "SIGTERM");
  }, PARENT_POLL_MS).unref();
}

await setUp("server");
runOnBun(BUN, join(ROOT, "scripts/serve.ts"), process.argv.slice(2));

// Generated from src/platform/process-tree.ts by "npm run generate". Do not edit.
/** Stops a child process together with the processes that it has started. */
import { execFile, spawnSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
const POLL_MS = 50;
/**
 * Pass this as the option `detached` of `spawn`, so that the child leads a process group. Windows has no such groups, and a
 * detached command would open a window there.
 */
export const HAS_PROCESS_GROUPS = process.platform !== "win32";
/** Sends SIGTERM, and SIGKILL to the processes that remain after `graceMs`. Windows terminates them at once. */
export async function stopTree(child, graceMs) {
    if (!HAS_PROCESS_GROUPS) {
        if (isRunning(child))
            await new Promise((done) => execFile(...taskkillOf(child), done));
        child.kill();
        return;
    }
    signalGroup(child, "SIGTERM");
    for (let waitedMs = 0; waitedMs < graceMs; waitedMs += POLL_MS) {
        await sleep(POLL_MS);
        if (!signalGroup(child, 0))
            return;
    }
    signalGroup(child, "SIGKILL");
}
/** It is synchronous, so it also works while this process exits. */
export function killTree(child) {
    if (HAS_PROCESS_GROUPS)
        signalGroup(child, "SIGKILL");
    else if (isRunning(child))
        spawnSync(...taskkillOf(child), { stdio: "ignore" });
}
/** @returns false if no process is left */
function signalGroup({ pid }, signal) {
    try {
        return pid !== undefined && process.kill(-pid, signal);
    }
    catch {
        return false;
    }
}
/** Windows soon gives the ID of a process that has ended to another one. */
function isRunning({ pid, exitCode, signalCode }) {
    return pid !== undefined && exitCode === null && signalCode === null;
}
/** The path is absolute, because Windows would look in the working directory first. */
function taskkillOf({ pid }) {
    const program = join(process.env["SystemRoot"] ?? "C:\\Windows", "System32", "taskkill.exe");
    return [program, ["/pid", `${pid}`, "/t", "/f"]];
}

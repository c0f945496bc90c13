// Generated from src/platform/process-list.ts by "npm run generate -- code". Do not edit.
/** Lists the processes of a POSIX system. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
/** It is synchronous, so it also works while this process exits. The list is empty if the system provides none. */
export function listProcesses() {
    return process.platform === "linux" ? listFromProc() : listFromPs();
}
/** Many containers have no `ps`. */
function listFromProc() {
    // The numbers of another PID namespace would name the wrong processes.
    if (orNothing(() => readlinkSync("/proc/self")) !== `${process.pid}`)
        return [];
    const names = orNothing(() => readdirSync("/proc")) ?? [];
    return names.flatMap((name) => {
        const stat = /^\d+$/.test(name) && orNothing(() => readFileSync(`/proc/${name}/stat`, "latin1"));
        // The program's name precedes these fields, and may contain anything.
        const fields = stat && /^\) \S (\d+) (\d+) (\d+) /.exec(stat.slice(stat.lastIndexOf(")")));
        if (!fields)
            return [];
        const [, parent = 0, group = 0, session = 0] = fields.map(Number);
        return { pid: Number(name), parent, group, session };
    });
}
export function listFromPs() {
    const args = ["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid="];
    const text = orNothing(() => spawnSync("/bin/ps", args, { encoding: "latin1" }).stdout) ?? "";
    return Array.from(text.matchAll(/^ *(\d+) +(\d+) +(\d+) *$/gm), (fields) => {
        const [, pid = 0, parent = 0, group = 0] = fields.map(Number);
        return { pid, parent, group };
    });
}
/** A process may end at any time, and the system may hide it. */
function orNothing(read) {
    try {
        return read();
    }
    catch {
        return undefined;
    }
}

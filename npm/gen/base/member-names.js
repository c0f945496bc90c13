// Generated from src/base/member-names.ts by "npm run generate -- code". Do not edit.
/*
 * The client libraries and the CLI name the members of a consumer group `HOST.PID.RANDOM`, optionally followed by `-N`, so
 * that operators can tell which process holds or has failed a record. The server uses this only to count workers, to
 * isolate the suspects of a crash, and to tell a worker of a cancellation.
 */
/** The end of a long host name is kept, because that is where the names of containers differ. */
const HOST_LENGTH_MAX = 32;
const MEMBER_NAME = /^([\w-]{1,32})\.(\d{1,10})\.[0-9a-f]{16}(?:-\d+)*$/;
/** @param random 16 hexadecimal digits */
export function memberName({ host, pid }, random) {
    const label = (host.split(".")[0] || "unknown").replace(/[^\w-]/g, "-");
    return `${label.slice(-HOST_LENGTH_MAX)}.${pid}.${random}`;
}
/** Returns the process that a member's name identifies, or undefined if the name has another form. */
export function processOfMember(name) {
    const [, host, pid] = MEMBER_NAME.exec(name) ?? [];
    return host === undefined ? undefined : { host, pid: Number(pid) };
}
/** Returns what the names of one worker's members have in common. A process may run several workers. */
export function stemOfMember(name) {
    return name.replace(/([0-9a-f]{16})(?:-\d+)+$/, "$1");
}
/** Names the worker to which a member belongs: `HOST[PID]` if that is known. */
export function workerOfMember(name) {
    const found = processOfMember(name);
    return found ? `${found.host}[${found.pid}]` : stemOfMember(name);
}
export function countWorkers(members) {
    return new Set(members.map(({ name }) => workerOfMember(name))).size;
}

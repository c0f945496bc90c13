// Generated from src/sdk/transport/node-process.ts by "npm run generate -- code". Do not edit.
import { hostname } from "node:os";
import process from "node:process";
/** The host and the ID of this process. Deno would ask its user for the host's name, unless that is permitted already. */
export function thisProcess() {
    const permissions = Reflect.get(globalThis, "Deno")?.permissions;
    const isPermitted = !permissions || permissions.querySync?.({ name: "sys", kind: "hostname" }).state === "granted";
    return { host: isPermitted ? hostname() : "", pid: process.pid };
}

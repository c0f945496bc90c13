import { hostname } from "node:os";
import process from "node:process";
import type { MemberProcess } from "../../base/member-names.ts";

/** The host and the ID of this process. Deno would ask its user for the host's name, unless that is permitted already. */
export function thisProcess(): MemberProcess {
  const permissions = Reflect.get(globalThis, "Deno")?.permissions;
  const isPermitted =
    !permissions || permissions.querySync?.({ name: "sys", kind: "hostname" }).state === "granted";
  return { host: isPermitted ? hostname() : "", pid: process.pid };
}

import type { Client } from "../support/shared-server.ts";
import { type Check, subjectOf } from "./check.ts";
import { READ_CHECKS } from "./read-checks.ts";
import { RECONNECT_CHECKS } from "./reconnect-check.ts";
import { WAYS } from "./transports.ts";
import { STREAM_CHECKS, WRITE_CHECKS } from "./write-checks.ts";

/** @param name of a way of `transports.ts`, to call the server at `host:port` */
export function typeScriptClient(name: string, address: string): Client {
  const way = WAYS[name];
  if (way === undefined) throw new Error(`No way "${name}"; there are ${Object.keys(WAYS)}`);
  const checks: Readonly<Record<string, Check>> = {
    ...WRITE_CHECKS,
    ...READ_CHECKS,
    ...(way.canStreamBothWays ? STREAM_CHECKS : {}),
    ...RECONNECT_CHECKS,
  };
  const clients = subjectOf(way.open(`http://${address}`), `ts-${name}`);
  return {
    name,
    checks: Object.keys(checks),
    run: async (check, restart) => {
      const run = checks[check];
      if (run === undefined) throw new Error(`No check "${check}"`);
      await run({ ...clients, restart });
    },
  };
}

import assert from "node:assert/strict";
import { join } from "node:path";
import { CLIENTS_DIR } from "./applications.ts";
import type { Testbed } from "./testbed.ts";

export interface Load {
  /** @returns the records so far. @throws if a call has failed */
  count(): number;
}

/** Starts `clients/load.ts`, and waits until it has moved a record. */
export async function startLoad(
  testbed: Testbed,
  token: string,
  args: readonly string[],
): Promise<Load> {
  let count = 0;
  const command = [process.execPath, join(CLIENTS_DIR, "load.ts"), ...args];
  const child = testbed.startClient("load", { command, env: { BENCH_TOKEN: token } }, (line) => {
    count = Number(line);
  });
  const isRunning = () => child.exitCode === null && child.signalCode === null;
  await testbed.retry(() => assert(count > 0 || !isRunning(), "The load did not start"));
  return {
    count() {
      assert(isRunning(), "A call of the load failed");
      return count;
    },
  };
}

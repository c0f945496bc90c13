import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

interface BunGlobal {
  readonly Bun?: { gc(isSynchronous: boolean): void };
}

/** The bytes of live objects and buffers in this process. A test that uses it needs `own-process`. */
export async function retainedBytes(): Promise<number> {
  const { Bun: bun } = globalThis as BunGlobal;
  if (bun === undefined) setFlagsFromString("--expose-gc");
  // Buffers are released in a later turn than their objects.
  for (let round = 0; round < 2; round += 1) {
    await new Promise((resolve) => setImmediate(resolve));
    if (bun === undefined) runInNewContext("gc()");
    else bun.gc(true);
  }
  const { external, heapUsed } = process.memoryUsage();
  // Bun's heap includes its buffers.
  return bun === undefined ? heapUsed + external : heapUsed;
}

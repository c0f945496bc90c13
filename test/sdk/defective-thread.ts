import { existsSync } from "node:fs";
import { join } from "node:path";
import { workerData } from "node:worker_threads";
import type { ThreadData } from "../../src/server/server-thread.ts";

// A server's thread with a defect: it throws when its directory has a file of that name.

const { dataDir } = workerData as ThreadData;
setInterval(() => {
  if (existsSync(join(dataDir, "defect"))) throw new Error("a defect");
}, 20);
await import("../../src/server/server-thread.ts");

// @ts-check
// What `bin/proglog` does in a checkout without packages.
import { join } from "node:path";
import { runOnBun } from "./launcher.js";
import { BUN, ROOT } from "./packages.js";
import { setUp } from "./setup.js";

await setUp("server");
// The command runs in a new process, because this one may have cached the absence of node_modules.
runOnBun(BUN, join(ROOT, "npm/proglog.js"), process.argv.slice(2));

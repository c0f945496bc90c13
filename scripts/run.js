// @ts-check
// Installs all packages if necessary, and runs a TypeScript script on the Node.js among them:
// `node scripts/run.js scripts/test/main.ts lint`.
import { delimiter, join } from "node:path";
import { runInPlace } from "./launcher.js";
import { NODE, ROOT } from "./packages.js";
import { setUp } from "./setup.js";

await setUp("all");
const PATH = [join(ROOT, "node_modules/.bin"), process.env["PATH"]].join(delimiter);
runInPlace(NODE, process.argv.slice(2), { ...process.env, PATH });

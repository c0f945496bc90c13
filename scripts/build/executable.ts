/** Makes `dist/proglog` for this machine, and checks that it runs and knows its version. */
import { mkdirSync, rmSync } from "node:fs";
import { compile, versionOf } from "./compile.ts";

const outfile = process.platform === "win32" ? "dist/proglog.exe" : "dist/proglog";
mkdirSync("dist", { recursive: true });
rmSync(outfile, { force: true });
compile({ outfile });
process.stdout.write(versionOf(outfile));

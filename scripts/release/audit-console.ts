/** Runs `npm audit` on a project that has only the console's packages, in their locked versions. */
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { IN_CONSOLE } from "./console-packages.ts";

const DIR = "dist/audit/console";

const lock = JSON.parse(readFileSync("package-lock.json", "utf8")) as {
  readonly packages: Readonly<Record<string, { readonly version: string }>>;
};
const dependencies: Record<string, string> = {};
const packages: Record<string, object> = { "": { dependencies } };
for (const name of IN_CONSOLE) {
  const version = lock.packages[`node_modules/${name}`]?.version;
  if (version === undefined) throw new Error(`package-lock.json has no package ${name}`);
  dependencies[name] = version;
  packages[`node_modules/${name}`] = { version };
}
mkdirSync(DIR, { recursive: true });
writeFileSync(`${DIR}/package.json`, JSON.stringify({ dependencies }));
writeFileSync(`${DIR}/package-lock.json`, JSON.stringify({ lockfileVersion: 3, packages }));
process.exitCode = spawnSync("npm", ["audit"], { cwd: DIR, stdio: "inherit" }).status ?? 1;

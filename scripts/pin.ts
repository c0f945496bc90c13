/**
 * Runs an npm command without the pins of the server's indirect dependencies, and then pins the versions that it chose.
 * A dependency that `src/` does not import is removed, unless the command names it.
 *
 *   npm run pin -- install pino@10.5.0    adds or upgrades a dependency
 *   npm run pin -- update                 upgrades the indirect dependencies
 */
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { directOf, pinsBeside, type Versions } from "./build/pins.ts";

type Manifest = Readonly<Record<"dependencies" | "optionalDependencies", Versions>>;

function changeDependencies(change: (manifest: Manifest) => Versions): void {
  const manifest = JSON.parse(readFileSync("package.json", "utf8")) as Manifest;
  const sorted = Object.entries(change(manifest)).sort(([a], [b]) => a.localeCompare(b, "en"));
  const changed = { ...manifest, dependencies: Object.fromEntries(sorted) };
  writeFileSync("package.json", `${JSON.stringify(changed, undefined, 2)}\n`);
}

function npm(...args: string[]): void {
  execFileSync("npm", args, { stdio: "inherit" });
}

const args = process.argv.slice(2);
changeDependencies(({ dependencies }) => directOf(dependencies));
try {
  npm(...(args.length > 0 ? args : ["install"]));
} finally {
  changeDependencies(({ dependencies, optionalDependencies }) => ({
    ...dependencies,
    ...pinsBeside({ ...dependencies, ...optionalDependencies }),
  }));
}
npm("install");

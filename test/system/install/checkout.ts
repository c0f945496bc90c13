import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import type { TestContext } from "node:test";
import { create } from "tar";
import { shellCommand } from "../../../npm/launcher.js";
import { outside } from "./first-record.ts";
import { Job, oldNodeDirectory } from "./job.ts";

export const skip = process.platform === "win32" && "the tests use a POSIX shell";
export const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as {
  scripts: Record<string, string>;
};
export const INSTALLING = /Running "npm ci"/;

/** The packages, with the paths of their programs. The command looks for the last one. */
const PACKAGES = { bun: "bin/bun.exe", node: "bin/node", "@bufbuild/protobuf": undefined };

/** Creates a checkout whose packages are tiny local tarballs. Their runtimes call those of this checkout. */
export function createCheckout(t: TestContext) {
  const dir = join(realpathSync(outside(t)), "a checkout");
  for (const path of ["npm", "bin", "scripts", ".npmrc"]) {
    cpSync(path, join(dir, path), { recursive: true, verbatimSymlinks: true });
  }
  symlinkSync(resolve("src"), join(dir, "src"));
  for (const [script, path] of Object.entries({ all: "test/main", build: "build/executable" })) {
    const report = `console.log("${script}", process.version, ...process.argv.slice(2));`;
    const exit = 'process.exitCode = process.argv.includes("fail") ? 7 : 0;';
    writeFileSync(join(dir, `scripts/${path}.ts`), `${report}\n${exit}\n`);
  }
  const inherited = Object.entries(process.env).filter(([name]) => !/^(npm_|PROGLOG_)/.test(name));
  const env = {
    ...Object.fromEntries(inherited),
    PATH: [oldNodeDirectory(), process.env["PATH"]].join(delimiter),
    npm_config_cache: join(dir, "../cache"),
    npm_config_offline: "true",
    npm_config_update_notifier: "false",
  };
  /** Writes package.json and the lock file for this version of all packages. */
  const lockVersion = (version: string) => {
    const devDependencies = Object.fromEntries(
      Object.entries(PACKAGES).map(([name, program]) => [name, pack(dir, name, version, program)]),
    );
    const manifest = { name: "checkout", type: "module", scripts, devDependencies };
    writeFileSync(join(dir, "package.json"), JSON.stringify(manifest));
    // In another directory, because npm would update its list of the installed packages, too.
    const other = join(dir, "../lock");
    cpSync(join(dir, "package.json"), join(other, "package.json"));
    execFileSync("npm", ["install", "--package-lock-only", "--silent"], { cwd: other, env });
    cpSync(join(other, "package-lock.json"), join(dir, "package-lock.json"));
  };
  lockVersion("1.0.0");
  return { dir, lockVersion, run: (command: string) => new Job(t, command, { cwd: dir, env }) };
}

/** @returns the dependency on the new tarball */
function pack(checkout: string, name: string, version: string, program?: string): string {
  const file = `../${name.replace("/", "-")}-${version}.tgz`;
  const cwd = join(checkout, `${file}.d`);
  mkdirSync(join(cwd, "package/bin"), { recursive: true });
  const manifest = {
    name,
    version,
    engines: { node: ">=22" },
    bin: program && { [name]: program },
  };
  writeFileSync(join(cwd, "package/package.json"), JSON.stringify(manifest));
  if (program !== undefined) {
    const real = shellCommand([resolve("node_modules", name, program)]);
    writeFileSync(join(cwd, "package", program), `#!/bin/sh\nexec ${real} "$@"\n`, { mode: 0o755 });
  }
  create({ file: join(checkout, file), cwd, gzip: true, sync: true }, ["package"]);
  return `file:${file}`;
}

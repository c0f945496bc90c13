import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import type { TestContext } from "node:test";
import { createSync } from "tar";
import { shellCommand } from "../../../scripts/launcher.js";
import { outside } from "./first-record.ts";
import { Job } from "./job.ts";

export const skip = process.platform === "win32" && "the tests use a POSIX shell";
export const { scripts } = JSON.parse(readFileSync("package.json", "utf8")) as {
  scripts: Record<string, string>;
};
export const INSTALLING = /Running "npm ci"/;
export const SERVER_PACKAGES = ["@bufbuild/protobuf", "bun"];
export const ALL_PACKAGES = [...SERVER_PACKAGES, "@bufbuild/buf", "node"];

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
    npm_config_cache: join(dir, "../cache"),
    npm_config_offline: "true",
    npm_config_update_notifier: "false",
  };
  /** Writes package.json and the lock file for this version of all packages. */
  const lockVersion = (version: string) => {
    // The command looks for this package.
    const dependencies = pack(dir, "@bufbuild/protobuf", version);
    const devDependencies = {
      ...pack(dir, "@bufbuild/buf", version),
      ...pack(dir, "bun", version, "bin/bun.exe"),
      ...pack(dir, "node", version, "bin/node"),
    };
    const manifest = { name: "checkout", type: "module", scripts, dependencies, devDependencies };
    writeFileSync(join(dir, "package.json"), JSON.stringify(manifest));
    // In another directory, because npm would update its list of the installed packages, too.
    const other = join(dir, "../lock");
    cpSync(join(dir, "package.json"), join(other, "package.json"));
    execFileSync("npm", ["install", "--package-lock-only", "--silent"], { cwd: other, env });
    // Like a package in a registry, a tarball must be found from any directory.
    const lock = readFileSync(join(other, "package-lock.json"), "utf8");
    writeFileSync(
      join(dir, "package-lock.json"),
      lock.replaceAll("file:..", `file:${dirname(dir)}`),
    );
  };
  lockVersion("1.0.0");
  /** The names of the packages in node_modules. */
  const installed = () =>
    ALL_PACKAGES.filter((name) => existsSync(join(dir, "node_modules", name)));
  return {
    dir,
    lockVersion,
    installed,
    run: (command: string) => new Job(t, command, { cwd: dir, env }),
  };
}

/** @returns the dependency on the new tarball */
function pack(checkout: string, name: string, version: string, program?: string) {
  const file = `../${name.replace("/", "-")}-${version}.tgz`;
  const cwd = join(checkout, `${file}.d`);
  mkdirSync(join(cwd, "package/bin"), { recursive: true });
  const manifest = {
    name,
    version,
    bin: program && { [name]: program },
  };
  writeFileSync(join(cwd, "package/package.json"), JSON.stringify(manifest));
  if (program !== undefined) {
    const real = shellCommand([resolve("node_modules", name, program)]);
    writeFileSync(join(cwd, "package", program), `#!/bin/sh\nexec ${real} "$@"\n`, { mode: 0o755 });
  }
  createSync({ file: join(checkout, file), cwd, gzip: true }, ["package"]);
  return { [name]: `file:${join(checkout, file)}` };
}

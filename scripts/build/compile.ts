import { execFileSync } from "node:child_process";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { withoutSignature } from "./mach-o.ts";

export interface Target {
  /** Name in the archive's file name: the triple that rustc and LLVM use. */
  readonly triple: string;
  /** `--target` of `bun build --compile`. */
  readonly bunTarget: string;
  /** npm package that carries the runtime for it. */
  readonly runtimePackage: string;
  readonly archive: "tar.gz" | "zip";
}

/** Every platform we publish for. Keep the table in docs/internals/releasing.md in sync. */
export const TARGETS: readonly Target[] = [
  ["x86_64-unknown-linux-gnu", "linux-x64"],
  ["aarch64-unknown-linux-gnu", "linux-arm64"],
  ["x86_64-unknown-linux-musl", "linux-x64-musl"],
  ["aarch64-unknown-linux-musl", "linux-arm64-musl"],
  ["x86_64-apple-darwin", "darwin-x64"],
  ["aarch64-apple-darwin", "darwin-arm64"],
  ["x86_64-pc-windows-msvc", "windows-x64"],
  ["aarch64-pc-windows-msvc", "windows-arm64"],
].map(([triple = "", platform = ""]) => ({
  triple,
  bunTarget: `bun-${platform}`,
  runtimePackage: `@oven/bun-${platform.replace("arm64", "aarch64")}`,
  archive: platform.startsWith("windows") ? "zip" : "tar.gz",
}));

interface PackageJson {
  readonly version: string;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly devDependencies: Readonly<Record<string, string>>;
}

const PACKAGE = JSON.parse(readFileSync("package.json", "utf8")) as PackageJson;

export const VERSION = PACKAGE.version;

/** The runtimes that go into executables are of the version that the tests ran on. */
export const BUN_VERSION = PACKAGE.devDependencies["bun"] ?? "";

/**
 * Installs a package that carries a runtime or an addon, for whatever platform, once.
 * @param program its path in the package
 * @returns the path of the program
 */
export function fetchRuntime(name: string, version: string, program: string): string {
  const dir = resolve("dist/runtimes", `${name.replace("/", "-")}-${version}`);
  const path = join(dir, "node_modules", name, program);
  if (existsSync(path)) return path;
  // Several steps of the tests may ask for the same package at the same time.
  const draft = `${dir}.${process.pid}`;
  mkdirSync(draft, { recursive: true });
  try {
    writeFileSync(join(draft, "package.json"), "{}\n");
    const add = ["add", "--silent", "--os=*", "--cpu=*", `${name}@${version}`];
    execFileSync("bun", add, { cwd: draft, stdio: ["ignore", "ignore", "inherit"] });
    renameSync(draft, dir);
  } catch (error) {
    rmSync(draft, { recursive: true, force: true });
    if (!existsSync(path)) throw error;
  }
  return path;
}

/** Short commit id, with "-dirty" when the tree differs from it; "unknown" outside a checkout. */
export function revision(): string {
  try {
    const git = (...args: string[]): string =>
      execFileSync("git", args, { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] }).trim();
    const dirty = git("status", "--porcelain", "--untracked-files=no") === "" ? "" : "-dirty";
    return `${git("rev-parse", "--short=12", "HEAD")}${dirty}`;
  } catch {
    return "unknown";
  }
}

/**
 * How an executable is built.
 *
 * The working directory of a server is not ours: without the two
 * `--no-compile-autoload` flags a `.env` or `bunfig.toml` lying there would
 * change what the program does. `--bytecode` halves the start-up time. With `--splitting`, modules that are
 * imported on demand are not read until then, which saves about 5 MB of resident memory.
 */
export const BUILD_FLAGS: readonly string[] = [
  "--minify",
  "--keep-names",
  "--sourcemap",
  "--bytecode",
  "--format=esm",
  "--splitting",
  "--no-compile-autoload-dotenv",
  "--no-compile-autoload-bunfig",
];

/** The `--target` of this machine. */
function hostTarget(): string {
  const isMusl =
    process.platform === "linux" && readFileSync("/proc/self/maps", "utf8").includes("/ld-musl-");
  return `bun-${process.platform.replace("win32", "windows")}-${process.arch}${isMusl ? "-musl" : ""}`;
}

/** Returns the file of `@node-rs/crc32` for a target. It is downloaded unless npm has installed it. */
export function crcAddonFor(bunTarget: string): string {
  const platform = bunTarget
    .replace("bun-", "")
    .replace(/^linux-\w+$/, "$&-gnu")
    .replace(/^windows-(\w+)$/, "win32-$1-msvc");
  const [name, file] = [`@node-rs/crc32-${platform}`, `crc32.${platform}.node`];
  const installed = resolve("node_modules", name, file);
  if (existsSync(installed)) return installed;
  return fetchRuntime(name, PACKAGE.optionalDependencies["@node-rs/crc32"] ?? "", file);
}

/** Compiles the executable. */
export function compile(options: {
  readonly outfile: string;
  readonly target?: { readonly bunTarget: string; readonly runtime: string };
}): void {
  const cross =
    options.target === undefined
      ? []
      : [
          `--target=${options.target.bunTarget}`,
          `--compile-executable-path=${options.target.runtime}`,
        ];
  const bunTarget = options.target?.bunTarget ?? hostTarget();
  const addon = crcAddonFor(bunTarget);
  // Bun writes source maps beside the executable. They are inside it too, where stack traces find them.
  mkdirSync(dirname(options.outfile), { recursive: true });
  const scratch = mkdtempSync(`${options.outfile}.build-`);
  const built = join(scratch, basename(options.outfile));
  try {
    execFileSync(
      "bun",
      [
        ...["build", "--compile", ...cross, ...BUILD_FLAGS],
        ...["--define", `PROGLOG_VERSION=${JSON.stringify(VERSION)}`],
        ...["--define", `PROGLOG_REVISION=${JSON.stringify(revision())}`],
        ...["--define", `PROGLOG_CRC_ADDON=${JSON.stringify(addon)}`],
        ...["--loader=.node:file", "src/main.ts", `--outfile=${built}`],
      ],
      { stdio: ["ignore", "ignore", "inherit"] },
    );
    // Bun signs the executable for Apple silicon again. That for Intel keeps the signature of Bun's runtime, which no longer fits.
    if (bunTarget === "bun-darwin-x64") writeFileSync(built, withoutSignature(readFileSync(built)));
    renameSync(built, options.outfile);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Compiles the executable of a release into a directory. @returns its path */
export function compileFor(target: Target, dir: string): string {
  const ending = target.archive === "zip" ? ".exe" : "";
  const runtime = fetchRuntime(target.runtimePackage, BUN_VERSION, `bin/bun${ending}`);
  const outfile = join(dir, `proglog${ending}`);
  compile({ outfile, target: { bunTarget: target.bunTarget, runtime } });
  chmodSync(outfile, 0o755);
  return outfile;
}

/**
 * Runs an executable for this machine.
 * @returns what it says of itself
 * @throws when that is another version
 */
export function versionOf(executable: string): string {
  const said = execFileSync(resolve(executable), ["version"], { encoding: "utf8" });
  if (said.includes(VERSION)) return said;
  throw new Error(`${executable} does not say that it is version ${VERSION}:\n${said}`);
}

/** Writes JavaScript with all that it needs: a file for each entry, named like it, and what that loads later. */
export function bundle(entries: readonly string[], outdir: string): void {
  execFileSync(
    "bun",
    [
      ...["build", ...entries, `--outdir=${outdir}`, "--entry-naming=[name].[ext]"],
      ...["--target=node", "--format=esm", "--splitting", "--keep-names", "--external=*.wasm"],
      // Simulations use the client that their program imports.
      "--external=proglog",
    ],
    { stdio: ["ignore", "ignore", "inherit"] },
  );
}

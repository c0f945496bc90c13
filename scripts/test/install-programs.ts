/**
 * Installs the missing programs that the tests need, and fails if a required one is still missing. Debian's packages are
 * installed on the machine, with sudo unless the user is root. All other programs go into dist/tools.
 *
 *   npm run test:setup               the programs of `npm run suite -- ci`
 *   npm run test:setup -- release    those of `npm run suite -- release`
 *   npm run test:setup -- garage go  only these programs
 */
import { spawnSync } from "node:child_process";
import { globSync, mkdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { TIERS } from "../../test/support/tier.ts";
import {
  commandsOf,
  findMissing,
  isOptional,
  PROGRAM_NAMES,
  PROGRAMS,
  type ProgramName,
  type Source,
  TEST_PATH,
  TOOLS_BIN,
  TOOLS_DIR,
} from "./programs.ts";
import { stepsOf } from "./steps.ts";

const COMMAND_MS_MAX = 15 * 60_000;

function programsNamedBy(word: string): ProgramName[] {
  const tier = TIERS.find((name) => name === word);
  if (tier !== undefined) return stepsOf(tier).flatMap(({ needs }) => needs);
  const program = PROGRAM_NAMES.find((name) => name === word);
  if (program !== undefined) return [program];
  const valid = [...TIERS, ...PROGRAM_NAMES].join(", ");
  process.stderr.write(`"${word}" is neither a tier nor a program. Use ${valid}.\n`);
  process.exit(2);
}

/** Runs a command, and shows its output only if it fails. The final check reports what that leaves missing. */
function run(...words: string[]): void {
  process.stdout.write(`${words.join(" ")}\n`);
  const [command = "", ...args] = words;
  const { status, error, stdout, stderr } = spawnSync(command, args, {
    cwd: TOOLS_DIR,
    encoding: "utf8",
    timeout: COMMAND_MS_MAX,
    env: { ...process.env, PATH: TEST_PATH, GOBIN: TOOLS_BIN, CGO_ENABLED: "0" },
  });
  if (status !== 0) process.stderr.write(`${error?.message ?? stdout + stderr}\n`);
}

function runApt(...args: string[]): void {
  const sudo = process.getuid?.() === 0 ? [] : ["sudo"];
  run(...sudo, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", ...args);
}

function unpackFromDebian(name: ProgramName, packageName: string): void {
  run("apt-get", "download", packageName);
  for (const file of globSync(join(TOOLS_DIR, `${packageName}_*.deb`))) {
    run("dpkg-deb", "--extract", file, name);
    rmSync(file);
  }
  linkCommands(name, "usr/bin");
}

function installFromCondaForge(name: ProgramName, specification: string): void {
  const prefix = join(TOOLS_DIR, name);
  rmSync(prefix, { recursive: true, force: true });
  const flags = ["--yes", "--quiet", "--prefix", prefix, "--channel", "conda-forge"];
  run("micromamba", "create", ...flags, specification);
  linkCommands(name, "bin");
}

/** Puts the commands of a program on the PATH of the tests, without those of its dependencies. */
function linkCommands(name: ProgramName, directory: string): void {
  for (const command of commandsOf(name)) {
    rmSync(join(TOOLS_BIN, command), { force: true });
    symlinkSync(join("..", name, directory, command), join(TOOLS_BIN, command));
  }
}

function adviceFor(source: Source): string {
  if ("debian" in source) return `Install the equivalent of Debian's ${source.debian.join(", ")}.`;
  if ("unpack" in source) return `It is a part of ${source.unpack}.`;
  if ("condaForge" in source) return "Install it, or install micromamba and try again.";
  if ("goPackage" in source) return "Install it, or install Go and try again.";
  return "manual" in source ? source.manual : source.instruction;
}

const words = process.argv.length > 2 ? process.argv.slice(2) : ["ci"];
const missing = findMissing(words.flatMap(programsNamedBy));
const wanted = missing.map((name) => ({ name, ...PROGRAMS[name].source }));
mkdirSync(TOOLS_BIN, { recursive: true });

const packages = wanted.flatMap((one) => ("debian" in one ? one.debian : []));
if (wanted.some((one) => "debian" in one || "unpack" in one)) runApt("update");
if (packages.length > 0) runApt("install", "--yes", "--no-install-recommends", ...packages);
for (const one of wanted) if ("unpack" in one) unpackFromDebian(one.name, one.unpack);
for (const one of wanted) if ("condaForge" in one) installFromCondaForge(one.name, one.condaForge);
for (const one of wanted) if ("goPackage" in one) run("go", "install", one.goPackage);

const remaining = findMissing(missing);
const isRequired = (name: ProgramName) => !isOptional(name) || words.includes(name);
for (const name of remaining) {
  const state = isRequired(name) ? "is still missing" : "is optional, and not installed";
  process.stderr.write(`${name} ${state}. ${adviceFor(PROGRAMS[name].source)}\n`);
}
if (remaining.some(isRequired)) process.exitCode = 1;
else process.stdout.write("All required programs are installed.\n");

// @ts-check
// Runs the command on Bun when Node.js is too old for it. Without Bun it prints a command that works.
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { homedir } from "node:os";
import { delimiter, isAbsolute, join } from "node:path";
import { fileURLToPath } from "node:url";
import { runOnBun, shellCommand, versionOf } from "./launcher.js";

const ROOT = fileURLToPath(new URL("..", import.meta.url));
const COMMAND = join(ROOT, "npm", "proglog.js");
const EXECUTABLE = process.platform === "win32" ? "bun.exe" : "bun";
const BUN_MIN = { major: 1, minor: 4 };

const args = process.argv.slice(2);
const bun = bunPaths().find(isUsableBun);
if (bun === undefined) {
  process.stderr.write(
    `proglog: Cannot run on Node.js ${process.versions.node}: it requires Node.js 22.18 or later, ` +
      `or Bun ${BUN_MIN.major}.${BUN_MIN.minor} or later, and neither was found.\n` +
      "Bun is installed with proglog unless optional dependencies are omitted.\n" +
      `This command downloads a newer Node.js and runs proglog on it:\n\n  ${workingCommand()}\n`,
  );
  process.exitCode = 1;
} else {
  runOnBun(bun, COMMAND, args);
}

/** In order of preference: the package's own, the checkout's, that of the project that installed proglog, PATH, Bun's installer. */
function bunPaths() {
  const { PATH = "", BUN_INSTALL = "" } = process.env;
  const inPackages = [join(ROOT, "node_modules"), join(ROOT, "..")]
    .filter((directory) => directory.endsWith("node_modules"))
    .map((directory) => join(directory, "bun", "bin", "bun.exe"));
  const installed = [...PATH.split(delimiter), BUN_INSTALL && join(BUN_INSTALL, "bin")]
    .concat(join(homedir(), ".bun", "bin"))
    // A relative entry would run a program from the working directory.
    .filter((directory) => isAbsolute(directory))
    .map((directory) => join(directory, EXECUTABLE));
  return [...optionalBunPaths(), ...inPackages, ...installed];
}

/** Bun's executables are optional dependencies. Unlike the package `bun`, they need no install script, which npm may block. */
function optionalBunPaths() {
  const require = createRequire(import.meta.url);
  const { optionalDependencies = {} } = require(join(ROOT, "package.json"));
  return Object.keys(optionalDependencies)
    .filter((name) => name.startsWith("@oven/bun-"))
    .flatMap((name) => {
      try {
        return [require.resolve(`${name}/bin/${EXECUTABLE}`)];
      } catch {
        return []; // It is for another platform, or was omitted.
      }
    });
}

/** @param {string} path */
function isUsableBun(path) {
  const version = existsSync(path) ? versionOf(path) : undefined;
  if (version === undefined) return false;
  const [major = 0, minor = 0] = version.split(".").map(Number);
  return major > BUN_MIN.major || (major === BUN_MIN.major && minor >= BUN_MIN.minor);
}

function workingCommand() {
  return shellCommand(["npx", "--yes", "--package=node@24", "--", "node", COMMAND, ...args]);
}

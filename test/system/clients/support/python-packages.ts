// A generator uses this file, so it must not import the test harness, which needs the built executable.
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { promisify } from "node:util";
import { installOnce } from "./install-once.ts";

/**
 * Installs packages for PYTHONPATH into `dir`, unless those are there: a virtual environment takes more time than they.
 * @param requirements a file that names them with all that they need
 */
export async function installPython(dir: string, requirements: string): Promise<void> {
  const flags = ["--quiet", "--disable-pip-version-check", "--no-deps", "--no-compile"];
  const install = ["-m", "pip", "install", ...flags, "--target", dir];
  await installOnce(dir, readFileSync(requirements, "utf8"), async () => {
    await promisify(execFile)("python3", [...install, "-r", requirements]);
  });
}

/** Installs what the Python library needs. @returns the environment in which Python finds that, and `dirs` */
export async function libraryEnvironment(...dirs: string[]): Promise<Record<string, string>> {
  const packages = resolve("dist/clients/python-packages");
  await installPython(packages, "clients/python/tests/requirements.txt");
  // Each of the many short programs would otherwise compile grpcio again.
  return {
    PYTHONPATH: [...dirs.map((dir) => resolve(dir)), packages].join(delimiter),
    PYTHONDONTWRITEBYTECODE: "",
  };
}

/** Installs the library's checkers and optional packages. @returns their directory */
export async function installCheckers(): Promise<string> {
  const dir = resolve("dist/clients/python-checkers");
  await installPython(dir, "clients/python/tests/requirements-checks.txt");
  return dir;
}

/**
 * Builds the programs that are compared. The programs on the libraries are the release's drivers of the scenarios, which
 * ../../clients/scenarios/README.md describes. They are combined with its libraries, and after the upgrade steps with the
 * current ones.
 */
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { DriverProcess } from "../../clients/scenarios/driver-process.ts";
import type { Language } from "../../clients/scenarios/scenario.ts";
import { libraryEnvironment } from "../../clients/support/python-packages.ts";
import { runBuildStep } from "../../clients/support/test-client.ts";
import { extractRevision } from "../../released/extract.ts";
import type { Release } from "../../released/releases.ts";
import { releasedExecutable } from "../released-executable.ts";
import { applyUpgradeSteps } from "../released-tests/upgrade-steps.ts";

/** Go finds the results of an earlier build only if the directory is the same. */
const DIRECTORY = resolve("dist/released/programs");
const LIBRARIES = ["package.json", "npm/gen", "clients/go", "clients/python/src"];
const DRIVERS = {
  typescript: "test/system/clients/scenarios/typescript-driver.ts",
  python: "clients/python/tests/driver.py",
  go: "clients/go/internal/driver",
};

/** Have what the drivers import beside the libraries. */
const DRIVER_DIRECTORIES = [
  "test/system/clients/scenarios",
  "test/support",
  "src",
  "clients/python/tests",
];

export interface Programs {
  readonly executable: string;
  /** They serve all runs, and the caller must kill them. */
  readonly drivers: Readonly<Record<Language, DriverProcess>>;
}

export async function previousPrograms({ revision }: Release): Promise<Programs> {
  const dir = emptyDirectory("previous");
  extractRevision(revision, dir, LIBRARIES);
  extractDrivers(revision, dir);
  return { executable: releasedExecutable(revision), drivers: await startDrivers(dir) };
}

export async function currentPrograms({ revision }: Release): Promise<Programs> {
  const dir = emptyDirectory("current");
  for (const path of LIBRARIES) cpSync(path, join(dir, path), { recursive: true });
  extractDrivers(revision, dir);
  applyUpgradeSteps(dir);
  return { executable: EXECUTABLE, drivers: await startDrivers(dir) };
}

/** @param dir has the libraries */
function extractDrivers(revision: string, dir: string): void {
  rmSync(join(dir, DRIVERS.go), { recursive: true });
  extractRevision(revision, dir, [DRIVERS.go, ...DRIVER_DIRECTORIES]);
}

async function startDrivers(dir: string): Promise<Programs["drivers"]> {
  const [typescript, python] = [join(dir, DRIVERS.typescript), join(dir, DRIVERS.python)];
  // Users have the compiled library, not its source.
  for (const file of globSync(join(dirname(typescript), "typescript-*.ts"))) {
    const source = readFileSync(file, "utf8");
    writeFileSync(file, source.replaceAll(/\/src\/(sdk\/.*)\.ts"/g, '/npm/gen/$1.js"'));
  }
  const go = join(dir, "go-driver");
  const build = ["go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", go];
  await runBuildStep(build, { cwd: join(dir, DRIVERS.go) });
  const env = await libraryEnvironment(join(dir, "clients/python/src"));
  return {
    typescript: new DriverProcess("typescript", ["node", typescript]),
    python: new DriverProcess("python", ["python3", python, "sync"], env),
    asyncio: new DriverProcess("asyncio", ["python3", python, "asyncio"], env),
    go: new DriverProcess("go", [go]),
  };
}

function emptyDirectory(name: string): string {
  const dir = join(DIRECTORY, name);
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  return dir;
}

// @runtimes node

/** The Python library as a package: its checks, its installation and its guide. The scenarios test its behaviour. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { VERSION } from "../../scripts/lib-build.ts";
import { makeFolder, removeFolder, runCommand, ServerProcess } from "../e2e/server-process.ts";
import { checksums, RELEASE } from "../install/release-folder.ts";
import { installPython } from "./support/python-packages.ts";
import { runBuildStep, skipWithout } from "./support/test-client.ts";

const SOURCE = resolve("clients/python");
const BUILT = resolve("dist/clients/python-package");
const [PACKAGES, CHECKERS] = [join(BUILT, "packages"), join(BUILT, "checkers")];
const WHEEL = `proglog-${VERSION}-py3-none-any.whl`;
const GUIDE = readFileSync("docs/guides/python.md", "utf8");
const skip = skipWithout(["python3", "git"]);

let installed: Promise<unknown> | undefined;

/** Installs the dependencies once. @returns the environment in which Python finds them, and `dir` */
async function environment(dir: string): Promise<Record<string, string>> {
  installed ??= Promise.all([
    installPython(PACKAGES, join(SOURCE, "tests/requirements.txt")),
    installPython(CHECKERS, join(SOURCE, "tests/requirements-checks.txt")),
  ]);
  await installed;
  return { PYTHONPATH: [dir, PACKAGES].join(delimiter) };
}

async function startServer(t: TestContext): Promise<ServerProcess> {
  const dir = makeFolder("python");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeFolder(dir);
  });
  return server;
}

/** Installs the library outside the checkout. @param find returns pip's argument, and may put files into `dir` */
async function install(t: TestContext, find: (dir: string) => Promise<string>) {
  const cwd = mkdtempSync(join(tmpdir(), "proglog-python-"));
  t.after(() => rmSync(cwd, { recursive: true, force: true }));
  const site = join(cwd, "site");
  const env = await environment(site);
  const pip = ["python3", "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"];
  await runBuildStep([...pip, "--target", site, await find(cwd)], { cwd });
  for (const file of ["proglog/py.typed", `proglog-${VERSION}.dist-info/licenses/LICENSE`]) {
    assert.ok(existsSync(join(site, file)), `${file} is not installed`);
  }
  return { cwd, env };
}

function blocksOf(language: string): string[] {
  const block = new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, "gms");
  return [...GUIDE.matchAll(block)].map(([, body = ""]) => body);
}

/** Runs the examples of the guide, and compares what they print with what it shows. */
async function checkGuide(t: TestContext, place: Awaited<ReturnType<typeof install>>) {
  const { address } = await startServer(t);
  const programs = blocksOf("python").map((body) => body.replaceAll("127.0.0.1:8400", address));
  const [setUp = "", first = "", ...rest] = programs;
  const [firstOutput, ...outputs] = blocksOf("text");
  await runBuildStep(["python3", "-c", setUp], place);

  const options = { ...place, env: { ...process.env, ...place.env }, timeout: 60_000 };
  const worker = spawn("python3", ["-c", first], options);
  const closed = once(worker, "close");
  let [output, errors] = ["", ""];
  worker.stderr.on("data", (chunk) => {
    errors += chunk;
  });
  worker.stdout.on("data", (chunk) => {
    output += chunk;
    if (output === firstOutput) worker.kill("SIGINT");
  });
  await closed;
  assert.equal(output, firstOutput, errors);
  assert.match(errors, /\nKeyboardInterrupt\n$/);

  const ran = await runCommand(["-c", rest.join("\n")], { command: "python3", ...place });
  assert.deepEqual([`${ran.stderr}`, `${ran.stdout}`], ["", outputs.join("")]);
}

test("the library has the version and the license of the project", () => {
  const manifest = readFileSync(join(SOURCE, "pyproject.toml"), "utf8");
  assert.equal(/^version = "(.*)"$/m.exec(manifest)?.[1], VERSION);
  assert.ok(GUIDE.includes(WHEEL));
  assert.equal(readFileSync(join(SOURCE, "LICENSE"), "utf8"), readFileSync("LICENSE", "utf8"));
});

test("the generated code is current", { skip }, async () => {
  await runBuildStep(["node", "scripts/generate-python.ts", "--check"]);
});

test("ruff, mypy and pytest pass", { skip }, async (t) => {
  const { address } = await startServer(t);
  const env = { ...(await environment(CHECKERS)), PROGLOG_URL: `http://${address}` };
  for (const command of [
    [join(CHECKERS, "bin/ruff"), "check", "--no-cache"],
    [join(CHECKERS, "bin/ruff"), "format", "--check", "--no-cache"],
    ["python3", "-m", "mypy", "--cache-dir", "/dev/null"],
    ["python3", "-m", "pytest", "--quiet", "-p", "no:cacheprovider"],
  ]) {
    await runBuildStep(command, { cwd: SOURCE, env });
  }
});

test("the wheel of the release runs the guide", { skip }, async (t) => {
  assert.ok(checksums().has(WHEEL));
  await checkGuide(t, await install(t, async () => join(RELEASE, WHEEL)));
});

test("an installation from a git URL runs the guide", { skip }, async (t) => {
  const place = await install(t, async (dir) => {
    // A repository of its own has the uncommitted changes too, and is quick to clone.
    const cwd = join(dir, "repository");
    mkdirSync(cwd);
    cpSync(SOURCE, join(cwd, "clients/python"), { recursive: true });
    const git = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com"];
    await runBuildStep([...git, "init", "--quiet"], { cwd });
    await runBuildStep([...git, "add", "."], { cwd });
    await runBuildStep([...git, "commit", "--quiet", "--no-gpg-sign", "-m", "Test"], { cwd });
    return `git+${pathToFileURL(cwd)}#subdirectory=clients/python`;
  });
  await checkGuide(t, place);
});

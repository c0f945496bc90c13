// @tiers ci
// @runtimes node
// @needs python
// @schedule real-timers

/** The Python library as a package: its checks, its wheel and its guide. The scenarios test its behaviour. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { VERSION } from "../../../scripts/build/compile.ts";
import { EXECUTABLE } from "../../support/child-process/server.ts";
import { checksums, RELEASE } from "../install/release-directory.ts";
import { checkGuide, GUIDE, install, startServer } from "./support/python-guide.ts";
import { installCheckers, libraryEnvironment } from "./support/python-packages.ts";
import { runBuildStep } from "./support/test-client.ts";

const SOURCE = resolve("clients/python");
const WHEEL = `proglog_client-${VERSION}-py3-none-any.whl`;

test("the library has the version and the license of the project", () => {
  const manifest = readFileSync(join(SOURCE, "pyproject.toml"), "utf8");
  assert.equal(/^version = "(.*)"$/m.exec(manifest)?.[1], VERSION);
  assert.ok(GUIDE.includes(WHEEL));
  assert.equal(readFileSync(join(SOURCE, "LICENSE"), "utf8"), readFileSync("LICENSE", "utf8"));
});

test("the generated code is current", async () => {
  await runBuildStep(["node", "scripts/generate/python.ts", "--check"]);
});

test("ruff, mypy and pytest pass", async (t) => {
  const { address } = await startServer(t);
  const checkers = await installCheckers();
  const env = {
    ...(await libraryEnvironment(checkers)),
    PROGLOG_URL: `http://${address}`,
    PROGLOG_BIN: EXECUTABLE,
  };
  for (const command of [
    [join(checkers, "bin/ruff"), "check", "--no-cache"],
    [join(checkers, "bin/ruff"), "format", "--check", "--no-cache"],
    ["python3", "-m", "mypy", "--cache-dir", join(checkers, "mypy-cache")],
    ["python3", "-m", "pytest", "--quiet", "-p", "no:cacheprovider"],
  ]) {
    await runBuildStep(command, { cwd: SOURCE, env });
  }
});

test("the wheel of the release runs the guide", async (t) => {
  assert.ok(checksums().has(WHEEL));
  await checkGuide(t, await install(t, async () => join(RELEASE, WHEEL)));
});

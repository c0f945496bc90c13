// @tiers ci
// @runtimes node
// @needs chromium curl go python
// @schedule own-process

import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";
import { eventually, succeeds } from "../../support/eventually.ts";
import { withChromium } from "./browser/chromium.ts";
import { GuideUser } from "./support/connect-guide.ts";
import { MODULE_DIR } from "./support/go-module.ts";
import { libraryEnvironment } from "./support/python-packages.ts";

// Goal: a user with only the executable and buf succeeds with the commands and programs of docs/guides/connect.md.
// The guide pins the direct dependencies. Lock files of this repository pin the indirect ones.
const user = await GuideUser.create();
after(() => user.close());

let curlOutput = "";
before(async () => {
  const [serve = "", calls = ""] = user.scripts("Call the API with curl");
  const server = await user.serve(serve);
  curlOutput = await user.run(calls);
  await server.stop();
  await user.setUp();
});

test("curl appends and reads, and needs the token once there is one", async () => {
  const record = /"records":\[\{.*"value":"aGVsbG8="/;
  assert.match(curlOutput, record);
  assert.match(curlOutput, /"keyCount":"1"/);
  const call = user.scripts("Set up").at(-1) ?? "";
  assert.match(await user.run(call), /"atEnd":true/);
  assert.match(await user.run(call.replace(/-H "Authorization.*?"/, "")), /"unauthenticated"/);
});

test("the Go program works, also if it links the Go library", async () => {
  const { dir, install, program } = user.project("Go", "go");
  // With the checksums at hand, Go need not reach the checksum database.
  const sums = [MODULE_DIR, join(import.meta.dirname, "go")].map((module) =>
    readFileSync(join(module, "go.sum"), "utf8"),
  );
  writeFileSync(join(dir, "go.sum"), sums.join(""));
  await user.run(install, dir);
  await user.checkProgram(program, dir);

  // A second copy of a proto file or of a message would panic before main runs.
  const imports = '_ "example.com/proglog"; _ "example.com/app/gen/log/v1"';
  writeFileSync(join(dir, "library.go"), `package main\nimport (${imports})\n`);
  await user.run(`go work init . "${MODULE_DIR}"`, dir);
  await user.checkProgram(program, dir);
});

test("the Python program works, also if it imports the Python library", async () => {
  const { dir, install, program } = user.project("Python", "python");
  const constraints = join(import.meta.dirname, "support/connect-constraints.txt");
  await user.run(install, dir, { PIP_CONSTRAINT: constraints });
  await user.checkProgram(program, dir);

  const imports = "import proglog._gen.log_service_pb2, proglog._gen.error_details_pb2, main";
  const env = await libraryEnvironment("clients/python/src");
  await user.checkProgram(`.venv/bin/python -B -c "${imports}"`, dir, env);
});

test("the page works in Chromium", async () => {
  const { dir, install, program } = user.project("Browsers", "typescript");
  // npm takes the versions of the packages that it needs from this file, and drops the others.
  cpSync(resolve("package-lock.json"), join(dir, "package-lock.json"));
  const env = { npm_config_prefer_offline: "true", npm_config_audit: "false" };
  await user.run(install, dir, env);
  const bundler = user.start(program, dir, env);
  await eventually(
    "the page",
    async () => bundler.output() && (await succeeds(() => fetch(user.pageUrl))()),
  );
  await withChromium(async (browser) => {
    const page = await browser.newPage();
    const errors: Error[] = [];
    page.on("pageerror", (error) => errors.push(error));
    page.on("dialog", (dialog) => dialog.accept(readFileSync(join(dir, "token"), "utf8").trim()));
    await page.goto(user.pageUrl, { waitUntil: "commit" });
    await user.checkOutput(async () => {
      assert.deepEqual(errors, []);
      return (await page.textContent("pre")) ?? "";
    });
  });
});

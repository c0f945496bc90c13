// @tiers release
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { ALL_PACKAGES, createCheckout, INSTALLING, SERVER_PACKAGES, skip } from "./checkout.ts";

// Goal: the npm scripts install the packages of a checkout when necessary. Method: the real npm and the real scripts.

/** Installs like `npm start`, but exits instead of serving. */
const START = "npm start -- --help";

describe("a fresh checkout", { skip, timeout: 600_000 }, () => {
  test("npm test installs the packages when they are missing, outdated or incomplete", async (t) => {
    const { dir, run, lockVersion } = createCheckout(t);
    const installs = async () => {
      const job = run("npm test --silent -- lint");
      assert.equal(await job.output(), `all ${process.version} lint\n`);
      assert.match(job.stderr, /^(proglog: .*\n)?$/);
      return INSTALLING.test(job.stderr);
    };
    // Two terminals: one installs, and the other waits for it.
    assert.deepEqual((await Promise.all([installs(), installs()])).toSorted(), [false, true]);
    assert.equal(await installs(), false);

    lockVersion("2.0.0");
    assert.equal(await installs(), true);
    assert.match(readFileSync(join(dir, "node_modules/bun/package.json"), "utf8"), /2\.0\.0/);

    // What a killed installation leaves: no list of the packages, and the lock of a process that has exited.
    rmSync(join(dir, "node_modules/.package-lock.json"));
    writeFileSync(join(dir, "dist/setup.lock"), await run("echo $$").output());
    assert.equal(await installs(), true);
    rmSync(join(dir, "node_modules/@bufbuild"), { recursive: true });
    assert.equal(await installs(), true);
    rmSync(join(dir, "node_modules/bun/bin/bun.exe"));
    assert.equal(await installs(), true);

    assert.equal(await run("npm test -- fail").status, 7);
    assert.equal(await run("npm run build --silent").output(), `build ${process.version}\n`);
  });

  test("a failed installation is reported with npm's error, and runs nothing", async (t) => {
    const { dir, run } = createCheckout(t);
    for (const path of ["bun-1.0.0.tgz", "cache"])
      rmSync(join(dir, "..", path), { recursive: true });
    const job = run("npm test --silent");
    assert.equal(await job.status, 1);
    assert.match(job.stderr, /Cannot install the packages: "npm ci" exited.*bun-1\.0\.0\.tgz/s);
    assert.equal(job.stdout, "");
    assert.equal(existsSync(join(dir, "dist/setup.lock")), false);
  });

  test("Ctrl-C stops an installation, although npm defers the signal", async (t) => {
    const { dir, run } = createCheckout(t);
    const npm = `#!/bin/sh\ntrap '' INT\necho ready >"${dir}/ready"\nexec sleep 3600\n`;
    writeFileSync(join(dir, "bin/npm"), npm, { mode: 0o755 });
    const job = run('PATH="$PWD/bin:$PATH" exec node scripts/start.js');
    await run("until test -s ready; do sleep 0.1; done").output();
    job.signalGroup("SIGINT");
    assert.equal(await job.status, "SIGINT");
    assert.doesNotMatch(job.stderr, /Cannot install/);
    assert.equal(existsSync(join(dir, "dist/setup.lock")), false);
  });

  test("the command installs only the server's packages, and then runs", async (t) => {
    const { run, installed } = createCheckout(t);
    assert.match(await run("bin/proglog version").output(), /^runtime +Bun/m);
    assert.deepEqual(installed(), SERVER_PACKAGES);
  });

  test("npm start updates the packages that are installed, and adds or removes none", async (t) => {
    const { dir, run, installed, lockVersion } = createCheckout(t);
    for (const [command, version, packages] of [
      [START, "2.0.0", SERVER_PACKAGES],
      ["npm ci", "3.0.0", ALL_PACKAGES],
    ] as const) {
      await run(command).output();
      lockVersion(version);
      await run(START).output();
      assert.deepEqual(installed(), packages);
      for (const name of packages) {
        const manifest = readFileSync(join(dir, "node_modules", name, "package.json"), "utf8");
        assert.equal(JSON.parse(manifest).version, version);
      }
    }
  });

  test("a failed installation of the other packages leaves the server's intact", async (t) => {
    const { dir, run } = createCheckout(t);
    for (const path of ["node-1.0.0.tgz", "cache"])
      rmSync(join(dir, "..", path), { recursive: true });
    await run(START).output();
    assert.equal(await run("npm test").status, 1);
    const again = run(START);
    await again.output();
    assert.doesNotMatch(again.stderr, INSTALLING);
  });

  test("npm start refuses a Bun package that differs from its hash in the lock file", async (t) => {
    const { dir, run, installed } = createCheckout(t);
    rmSync(join(dir, "../cache"), { recursive: true });
    cpSync(join(dir, "../node-1.0.0.tgz"), join(dir, "../bun-1.0.0.tgz"));
    const job = run(START);
    assert.equal(await job.status, 1);
    assert.match(job.stderr, /EINTEGRITY/);
    assert.deepEqual(installed(), []);
  });
});

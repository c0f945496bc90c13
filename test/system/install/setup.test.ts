// @tiers release
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { createCheckout, INSTALLING, skip } from "./checkout.ts";

// Goal: the npm scripts install the packages of a checkout when necessary. Method: the real npm and the real scripts.

describe("a fresh checkout on Node.js 20", { skip, timeout: 600_000 }, () => {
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
    const npm = "#!/bin/sh\ntrap '' INT\necho ready >ready\nexec sleep 3600\n";
    writeFileSync(join(dir, "bin/npm"), npm, { mode: 0o755 });
    const job = run('PATH="$PWD/bin:$PATH" exec node scripts/start.js');
    await run("until test -s ready; do sleep 0.1; done").output();
    job.signalGroup("SIGINT");
    assert.equal(await job.status, "SIGINT");
    assert.doesNotMatch(job.stderr, /Cannot install/);
    assert.equal(existsSync(join(dir, "dist/setup.lock")), false);
  });

  test("the command prints how to install the packages and run it", async (t) => {
    const { run } = createCheckout(t);
    const refused = run("bin/proglog version");
    assert.equal(await refused.status, 1);
    const suggested = run(await refused.printed(/^ {2}(node .*)$/m));
    assert.match(await suggested.output(), /^runtime +Node.js 24/m);
  });
});

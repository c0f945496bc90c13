// @runtimes node

import assert from "node:assert/strict";
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { ENTRIES_MAX, withCache } from "../../npm/source-cache.js";

// Goal: the cache never returns a wrong result, and never trusts another user. Method: count the calls of the function
// that it wraps, in a real directory. `test/system/install/start-up.test.ts` tests the command.

const OTHER_USER = 12_345;

function createHome(t: TestContext) {
  const home = mkdtempSync(join(tmpdir(), "proglog-home-"));
  t.after(() => rmSync(home, { recursive: true }));
  const directory = join(home, ".cache/proglog");
  return {
    home,
    directory,
    entries: () => readdirSync(directory).map((name) => join(directory, name)),
    /** Opens the cache as a new process would, and checks the result. */
    run(source: string, env: NodeJS.ProcessEnv = { HOME: home }) {
      let outcome = "hit";
      const strip = withCache((text) => {
        outcome = "miss";
        return text.toUpperCase();
      }, env);
      if (strip === undefined) return "no cache";
      assert.equal(strip(source), source.toUpperCase());
      return outcome;
    },
  };
}

describe("the cache of sources", { skip: process.platform === "win32" }, () => {
  test("has an entry for each source and version of Node.js", (t) => {
    const { run } = createHome(t);
    assert.deepEqual([run("é1"), run("é1"), run("é2")], ["miss", "hit", "miss"]);
    const { version } = process;
    Object.defineProperty(process, "version", { value: "v99.0.0" });
    try {
      assert.equal(run("é1"), "miss");
    } finally {
      Object.defineProperty(process, "version", { value: version });
    }
  });

  test("replaces an entry that is truncated, damaged or that of another source", (t) => {
    const { run, entries } = createHome(t);
    run("abc");
    const [path = ""] = entries();
    const entry = readFileSync(path, "utf8");
    run("other");
    const other = readFileSync(entries().find((one) => one !== path) ?? "", "utf8");
    const truncated = [...entry].map((_, length) => entry.slice(0, length));
    for (const damaged of [...truncated, entry.replace("ABC", "ABD"), `${entry}\0`, other]) {
      writeFileSync(path, damaged);
      assert.deepEqual([run("abc"), run("abc")], ["miss", "hit"]);
    }
  });

  test("works when an entry can be neither read nor written", (t) => {
    const { run, entries } = createHome(t);
    run("a");
    const [path = ""] = entries();
    rmSync(path);
    mkdirSync(path);
    assert.deepEqual([run("a"), run("a")], ["miss", "miss"]);
  });

  test("is emptied when it is full, except for other files", (t) => {
    const { run, entries, directory } = createHome(t);
    run("a");
    writeFileSync(join(directory, "notes"), "");
    for (let count = 1; count < ENTRIES_MAX; count++) {
      writeFileSync(join(directory, String(count).padStart(64, "0")), "");
    }
    assert.deepEqual([run("a"), run("b"), run("b")], ["hit", "miss", "hit"]);
    assert.equal(entries().length, 2);
  });

  test("follows the environment, and creates no home directory", (t) => {
    const { run, home } = createHome(t);
    const disabled = { HOME: home, NODE_DISABLE_COMPILE_CACHE: "1" };
    for (const env of [{}, { HOME: "." }, { HOME: join(home, "missing") }, disabled]) {
      assert.equal(run("a", env), "no cache");
    }
    run("a", { HOME: home, XDG_CACHE_HOME: join(home, "xdg") });
    assert.deepEqual(readdirSync(home), ["xdg"]);
  });

  for (const path of [".", ".cache", ".cache/proglog"]) {
    test(`is not used if others can write to ~/${path}`, (t) => {
      const { run, home } = createHome(t);
      run("a");
      for (const mode of [0o770, 0o707]) {
        chmodSync(join(home, path), mode);
        assert.equal(run("a"), "no cache");
      }
    });

    test(`is not used if another user owns ~/${path}`, { skip: process.geteuid?.() !== 0 }, (t) => {
      const { run, home } = createHome(t);
      run("a");
      chownSync(join(home, path), OTHER_USER, OTHER_USER);
      assert.equal(run("a"), "no cache");
    });
  }

  test("is not used behind a link into a shared directory", (t) => {
    const { run, home, directory } = createHome(t);
    const target = join(home, "shared/private");
    mkdirSync(target, { recursive: true, mode: 0o700 });
    chmodSync(join(home, "shared"), 0o777);
    symlinkSync(target, join(home, ".cache"));
    assert.equal(run("a"), "no cache");
    rmSync(join(home, ".cache"));
    mkdirSync(join(home, ".cache"), 0o700);
    symlinkSync(target, directory);
    assert.equal(run("a"), "no cache");
  });
});

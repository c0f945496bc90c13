// @tiers ci
// @runtimes node
// @needs git

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { findRevision, History } from "../../../scripts/test/history.ts";

/** Returns a repository with one commit, which ignores its directory `dist`. */
function makeRepository(t: TestContext): string {
  const cwd = mkdtempSync(join(tmpdir(), "proglog-history-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, "dist"));
  writeFileSync(join(cwd, ".gitignore"), "dist\n");
  writeFileSync(join(cwd, "tracked"), "committed");
  const settings = ["user.name=Test", "user.email=test@example.com", "maintenance.auto=false"];
  const flags = settings.flatMap((setting) => ["-c", setting]);
  const env = { PATH: process.env["PATH"] };
  for (const args of [["init"], ["add", "."], ["commit", "--message=First"]]) {
    execFileSync("git", [...flags, ...args], { cwd, env, stdio: "pipe" });
  }
  return cwd;
}

test("each change of a tracked or an untracked file makes a new revision", (t) => {
  const dir = makeRepository(t);
  const revisions = new Set([findRevision(dir)]);
  for (const name of ["tracked", "untracked"]) {
    for (const text of ["first", "second"]) {
      writeFileSync(join(dir, name), text);
      revisions.add(findRevision(dir));
    }
  }
  assert.equal(revisions.size, 5);
});

test("sources inside another repository have no revision", (t) => {
  assert.equal(findRevision(join(makeRepository(t), "dist")), undefined);
});

test("a step that passes after an edit does not count for the revision at which the run began", (t) => {
  const dir = makeRepository(t);
  const find = () => findRevision(dir);
  const history = new History(join(dir, "dist/history.json"), find(), find);
  history.record("before", true);
  writeFileSync(join(dir, "tracked"), "edited");
  history.record("after", true);
  assert.deepEqual([history.hasPassed("before"), history.hasPassed("after")], [true, false]);
});

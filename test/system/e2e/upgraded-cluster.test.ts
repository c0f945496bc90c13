// @tiers ci
// @runtimes node
// @schedule real-timers

// Goal: an upgrade itself removes no record and changes no job. Method: the stored cluster of 0.22.0 runs in this process, where
// every background task is due each second. What it returns is compared with what that release returned.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { extract } from "tar";
import { FEATURE_LEVEL } from "../../../src/base/features.ts";
import { type Task, TaskRunner } from "../../../src/cluster/task-runner.ts";
import { eventually, succeeds } from "../../support/eventually.ts";
import { freePort } from "../../support/free-port.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { MOVING_CHECKS, READING_CHECKS, WRITING_CHECKS } from "../released/7864cfcf/checks.ts";
import { readExpected, runChecks, Session } from "../released/session.ts";

const FIXTURES = join(import.meta.dirname, "../released/7864cfcf");
const DATA_DIRS = ["data-n1", "data-n2", "data-n3"];
const PERIOD_MS = 1_000;

/** Makes all tasks frequent. @returns a function that waits until each has begun and completed a run on every server */
function watchTasks(t: TestContext): () => Promise<unknown> {
  const all = new Set<Task>();
  let missing = new Set<Task>();
  const { start } = TaskRunner.prototype;
  t.mock.method(TaskRunner.prototype, "start", function (this: TaskRunner, tasks: readonly Task[]) {
    const watched = tasks.map((task) => {
      all.add(task);
      const run = async () => {
        const round = missing;
        await task.run();
        round.delete(task);
      };
      const everyMs = Math.min(task.everyMs, PERIOD_MS);
      return { ...task, everyMs, firstMs: Math.min(task.firstMs ?? everyMs, everyMs), run };
    });
    start.call(this, watched);
  });
  return () => {
    assert.ok(all.size > 0);
    missing = new Set(all);
    return eventually("a round of all tasks", () => `${[...missing].map(({ name }) => name)}`, {
      is: "",
    });
  };
}

test("the cluster of 0.22.0 has the same records and jobs after its upgrade and all background tasks", async (t) => {
  const round = watchTasks(t);
  const dir = makeDirectory();
  const servers: LocalServer[] = [];
  t.after(async () => {
    await Promise.all(servers.map((server) => server.stop()));
    removeDirectory(dir);
  });
  await extract({ file: join(FIXTURES, "cluster.tar.gz"), cwd: dir });
  const secret = join(dir, "cluster.secret");
  writeFileSync(secret, "s".repeat(43), { mode: 0o600 });
  const addresses = await Promise.all(DATA_DIRS.map(async () => `127.0.0.1:${await freePort()}`));
  const flags = {
    join: addresses.join(),
    "cluster-secret-file": secret,
    archive: join(dir, "archive"),
  };
  const sessions = await Promise.all(
    DATA_DIRS.map(async (name, at) => {
      const server = await LocalServer.start(join(dir, name), {
        ...flags,
        listen: `${addresses[at]}`,
      });
      servers.push(server);
      return new Session(dir, server.address, name);
    }),
  );
  const session = sessions[0] ?? assert.fail();
  const retried = (...words: string[]) =>
    eventually(
      words.join(" "),
      succeeds(() => session.cli(...words)),
    );
  const rowsOf = async (...words: string[]) =>
    (await session.cli(...words, "-o", "json")).map((line) => JSON.parse(line));
  const expected = readExpected(FIXTURES);
  const compare = (when: string) =>
    t.test(when, (t) => runChecks(t, session, { ...READING_CHECKS, ...MOVING_CHECKS }, expected));

  await retried("cluster", "status", "--check");
  await round();
  await compare("before the upgrade is finalized");

  await retried("cluster", "upgrade", "--yes");
  assert.equal((await rowsOf("cluster", "status"))[0].featureLevel, FEATURE_LEVEL);
  // Some tasks act only at a leader, and each replica removes its own records.
  const topics = await rowsOf("topic", "list");
  for (const [at, { id }] of (await rowsOf("cluster", "servers")).entries()) {
    for (const { name } of topics) await retried("cluster", "transfer", name, id);
    // The first round plans a compaction or an erasure, and the second one performs it.
    await round();
    await round();
    await compare(`after it is finalized, with leader ${at + 1}`);
  }
  await runChecks(t, session, WRITING_CHECKS, expected);
});

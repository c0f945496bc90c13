// @tiers ci
// @runtimes node
// @needs go
// @schedule real-timers

import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, readFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { commandsOf, READERS_PATH, runInShell, startInShell } from "./support/example-readme.ts";
import { beginSplit, whenSplit } from "./support/splits.ts";

/** After these lines, the program waits for an expiry: first with a live list, and then for a lock. */
const SPLITS = [
  { after: "After truck-3 has reported", total: 2, killed: "growing" },
  { after: "Ben gets the lock", total: 8, killed: "growing~1" },
];

test("the fleet example prints what its README shows, on eight partitions, and while one splits under kill -9", async (t) => {
  const { serve, writeProtos, generate, createTopic, run } = commandsOf("fleet");
  assert.equal(serve, "proglog serve");
  const dir = makeDirectory("fleet");
  const cluster = await ClusterProcesses.start({ dir });
  const [server = assert.fail()] = cluster.nodes;
  const log = connect(cluster.nodes.map(({ url }) => url));
  t.after(async () => {
    await log.close();
    await cluster.close();
    removeDirectory(dir);
  });
  const cwd = join(dir, "fleet");
  for (const name of ["go.mod", "go.sum", "main.go"])
    cpSync(join("examples/fleet", name), join(cwd, name));
  const PATH = [READERS_PATH, resolve("node_modules/.bin")].join(delimiter);
  const terminal = { cwd, env: { PATH, PROGLOG_SERVER: server.address } };
  await runInShell([writeProtos, generate, createTopic].join("\n"), terminal);
  const shown = /```text\n(.*?)```/s.exec(readFileSync("examples/fleet/README.md", "utf8"))?.[1];
  assert.equal(await runInShell(`${run} ${server.url}`, terminal), shown);

  await runInShell(`go build\n${createTopic.replace(/fleet .*/, "growing")}`, terminal);
  await cluster.whenSettled();
  const admin = createAdmin(log);
  for (const { after, total, killed } of SPLITS) {
    const victim = await cluster.leaderOf(killed);
    // The program knows only one server.
    const { url } = cluster.nodes.find((node) => node !== victim) ?? assert.fail();
    const isDue = Promise.withResolvers<void>();
    let isSplit = false;
    const split = async () => {
      await isDue.promise;
      await beginSplit(admin, "growing", total);
      await victim.kill();
      await cluster.restart(victim);
      await cluster.whenSettled();
      await whenSplit(admin, "growing", total);
      isSplit = true;
    };
    // A run deletes its tenant at the end, so the next one prints the same.
    const runUntilSplit = async () => {
      while (!isSplit && !t.signal.aborted) {
        const program = startInShell(`./fleet growing ${url} 2>&1`, terminal);
        t.after(() => program.kill("SIGKILL"));
        const ended = once(program, "close");
        let printed = "";
        for await (const line of createInterface(program.stdout)) {
          printed += `${line}\n`;
          if (line.startsWith(after)) isDue.resolve();
        }
        assert.deepEqual([printed, (await ended)[0]], [shown, 0]);
      }
    };
    await Promise.all([split(), runUntilSplit()]);
  }
});

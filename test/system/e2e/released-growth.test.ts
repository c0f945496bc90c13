// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { releasedExecutable } from "./released-executable.ts";

// Goal: a version that knows nothing of growth never takes the old partitions for the whole topic. Method: its commands
// run beside today's while a topic grows, and are started again afterwards.

/** The last release in which topics cannot grow, 0.9.0. */
const RELEASE = "4b74c3e2";

for (const count of [1, 2]) {
  test(`the command line of ${RELEASE} works or fails when a topic grows from ${count}`, {
    timeout: 600_000,
  }, async (t) => {
    const released = releasedExecutable(RELEASE);
    const cwd = makeDirectory("released-growth");
    t.after(() => removeDirectory(cwd));
    const server = await ServerProcess.start(join(cwd, "data"));
    t.after(() => server.kill());
    const env = { PROGLOG_SERVER: server.address };
    const run = async (command: string, line: string, input = "") => {
      const { code, stdout, stderr } = await runCommand(line.split(" "), {
        command,
        cwd,
        env,
        input,
      });
      assert.equal(code, 0, `${line}: ${stderr}`);
      return `${stdout}`;
    };
    const start = (command: string, line: string) => {
      const child = spawn(command, line.split(" "), { cwd, env });
      t.after(() => child.kill("SIGKILL"));
      const running = { text: "", stdin: child.stdin, ended: once(child, "close") };
      for (const stream of [child.stdout, child.stderr]) {
        stream.on("data", (data) => {
          running.text += data;
        });
      }
      return running;
    };
    const checkFails = async (running: ReturnType<typeof start>, message: RegExp) => {
      assert.notEqual((await running.ended)[0], 0, running.text);
      assert.match(running.text, message);
    };

    await run(EXECUTABLE, `topic create events --partitions=${count} --partitioning=client`);
    await run(EXECUTABLE, "group create events workers");
    const producer = start(released, "produce events");
    const oldTail = start(released, "consume events --follow");
    const continuing = [
      start(released, "consume events --follow --group workers"),
      start(EXECUTABLE, "consume events --follow"),
    ];
    producer.stdin.write("old\n");
    await eventually("all have read", () =>
      [oldTail, ...continuing].every(({ text }) => text.includes("old\n")),
    );
    await run(released, "consume events --cursor-file cursor");
    await run(released, "backup archive");

    await run(EXECUTABLE, "topic add-partitions events --total=3 --partitioning=client");
    await run(released, "produce events --partition=2", "new\n");
    producer.stdin.end("refused\n");
    for (const running of [oldTail, producer]) await checkFails(running, /has grown from \d to 3/);
    await eventually("the others continue", () =>
      continuing.every(({ text }) => text.includes("new\n")),
    );
    assert.equal(await run(released, "consume events"), "old\nnew\n");
    await checkFails(start(released, "consume events --cursor-file cursor"), /Cannot resume/);
    assert.equal(await run(EXECUTABLE, "consume events --cursor-file cursor"), "new\n");

    for (const line of ["backup archive events", "backup archive"])
      await checkFails(start(released, line), /version 0\.10\.0 or later/);
    // The list of topics has the new ID now, and the archive has only the old partitions.
    await checkFails(start(EXECUTABLE, "restore archive events --as=part"), /no backup of it/);
    await run(EXECUTABLE, "restore archive events --as=part --inexact");
    assert.equal(await run(EXECUTABLE, "consume part"), "old\n");
    await run(EXECUTABLE, "backup archive");
    await checkFails(start(released, "restore archive events --as=copy"), /newer version/);
    await run(EXECUTABLE, "restore archive events --as=copy");
    assert.equal(await run(released, "consume copy"), "old\nnew\n");
  });
}

test(`a topic of ${RELEASE} grows once the feature level is raised`, {
  timeout: 600_000,
}, async (t) => {
  const executable = releasedExecutable(RELEASE);
  const dir = makeDirectory("released-growth");
  t.after(() => removeDirectory(dir));
  const cluster = await ClusterProcesses.start({ dir, size: 1, executable, hasPings: false });
  t.after(() => cluster.close());
  const [node = assert.fail()] = cluster.nodes;
  await cluster.command("topic", "create", "events");
  await node.stop();
  node.executable = EXECUTABLE;
  await cluster.restart(node);
  const grow = () =>
    cluster.command("topic", "add-partitions", "events", "--total=2", "--partitioning=client");
  assert.match((await grow()).text, /requires feature level 14/);
  await cluster.command("cluster", "upgrade", "--yes");
  assert.match((await grow()).text, /Added 1 partition/);
});

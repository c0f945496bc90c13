// @tiers ci
// @runtimes bun
// @schedule real-timers

// Goal: `produce` with one address continues when a leadership moves, and appends each record once and in order.
// Method: three servers in this process. The command calls the first, which stays up.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("produce with one address follows the leader", async (t) => {
  const dir = makeDirectory();
  const common = { "cluster-secret-file": join(dir, "secret"), sync: "none" };
  await writeFile(common["cluster-secret-file"], "0123456789abcdef".repeat(4), { mode: 0o600 });
  const first = await LocalServer.start(join(dir, "0"), common);
  const start = (at: number, listen: string) =>
    LocalServer.start(join(dir, `${at}`), { ...common, join: first.address, listen });
  const servers = [first];
  for (const at of [1, 2]) servers.push(await start(at, `127.0.0.1:${await freePort()}`));
  t.after(async () => {
    killLeftovers();
    await Promise.all(servers.map((server) => server.stop()));
    removeDirectory(dir);
  });
  const run = (args: string) =>
    eventually(args, async () => {
      const { code, stdout } = await first.run(args.split(" "));
      return code === 0 ? `${stdout}` : undefined;
    });
  const move = (partition: string, at: number) =>
    run(`cluster transfer ${partition} ${servers[at]?.address}`);
  const linesOf = async (topic: string) => (await run(`consume ${topic}`)).match(/.+/g) ?? [];
  const untilCount = (topic: string, count: number) =>
    eventually(`${count} records`, async () => (await linesOf(topic)).length >= count || undefined);
  const command = (args: string) =>
    new CliProcess(args.split(" "), { PROGLOG_SERVER: first.address });

  await t.test("an idle pipe", async () => {
    await run("topic create idle --replication-factor 3");
    await move("idle", 0);
    const producer = command("produce idle");
    for (const [line, leader] of [1, 2, 0].entries()) {
      producer.write(`${line}\n`);
      await untilCount("idle", line + 1);
      await move("idle", leader);
    }
    const { code, stderr } = await producer.end("3\n");
    assert.equal(code, 0, stderr);
    assert.deepEqual(await linesOf("idle"), ["0", "1", "2", "3"]);
    assert.match(stderr, /Cannot append to topic "idle": this replica is not the leader; retrying/);
  });

  for (const [topic, partition, flags] of [
    ["busy", "busy", ""],
    ["wide", "wide~1", " --partitions 2"],
  ] as const) {
    await t.test(`a busy pipe to ${partition} during a rolling restart`, async (t) => {
      await run(`topic create ${topic} --replication-factor 3${flags}`);
      const producer = command(`produce ${topic} --batch-records 2${flags && " --partition 1"}`);
      const lines: string[] = [];
      const feeding = setInterval(() => {
        const more = Array.from({ length: 6 }, (_, at) => `${lines.length + at}`);
        lines.push(...more);
        producer.write(`${more.join("\n")}\n`);
      }, 20);
      t.after(() => clearInterval(feeding));
      for (const at of [1, 2]) {
        await move(partition, at);
        await untilCount(topic, lines.length + 1);
        const { address } = servers[at] ?? assert.fail();
        await servers[at]?.stop();
        servers[at] = await start(at, address);
      }
      clearInterval(feeding);
      const { code, stderr } = await producer.end();
      assert.equal(code, 0, stderr);
      assert.deepEqual(await linesOf(topic), lines);
    });
  }
});

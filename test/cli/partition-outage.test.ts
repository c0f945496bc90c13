// @tiers ci
// @runtimes bun
// @schedule real-timers

// Goal: when one partition has no leader, the others keep working, and every command names it.
// Method: two servers, each with the only replica of one partition. The second is stopped, and started again.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { ignoreStalls } from "../support/stalls.ts";

test("commands name a partition without a leader, and doctor finds the changes that it has missed", async (t) => {
  const dir = makeDirectory();
  const common = { "cluster-secret-file": join(dir, "secret"), sync: "none" };
  await writeFile(common["cluster-secret-file"], "0123456789abcdef".repeat(4), { mode: 0o600 });
  const first = await LocalServer.start(join(dir, "1"), common);
  let second = await LocalServer.start(join(dir, "2"), {
    ...common,
    join: first.address,
    listen: `127.0.0.1:${await freePort()}`,
  });
  t.after(async () => {
    await Promise.all([first.stop(), second.stop()]);
    removeDirectory(dir);
  });
  const run = async (args: string, input = "") => {
    const { code, stdout, stderr } = await first.run(args.split(" "), input);
    return { code, text: `${stdout}${stderr}` };
  };
  const untilSaid = (args: string, pattern: RegExp) =>
    eventually(`${pattern}`, async () => pattern.exec((await run(args)).text) ?? undefined);
  await untilSaid("cluster status", /active.* up .*\n.*active.* up /);
  await run("topic create events --partitions 2 --replication-factor 1");
  await run("produce events --batch-records 1", "a\nb\n");
  await run("group create events g");
  await run("topic create wide --partitions 40 --replication-factor 1");

  await second.stop();
  const [, lost] = await untilSaid("cluster status", /events~(\d).* no leader/);
  ignoreStalls(t);
  const quickly = "--timeout 1s";
  const [shown, group, read, appended, trimmed] = await Promise.all([
    run(`topic get events ${quickly}`),
    run(`group get events g ${quickly}`),
    run(`consume events ${quickly}`),
    run(`produce events --key-separator : --retry-for 0 ${quickly}`, "a:1\nd:2\n"),
    run(`topic trim events --before end --yes ${quickly}`),
    run(`topic update events --retention-age 1d --yes ${quickly}`),
    fetch(`http://${first.address}/proglog.v1.GroupService/CreateGroup`, {
      method: "POST",
      headers: { "content-type": "application/json", "connect-timeout-ms": "1000" },
      body: JSON.stringify({ topic: "events", group: "late" }),
    }),
  ]);
  assert.match(shown.text, new RegExp(`^records +unknown$.*status of partition ${lost} `, "ms"));
  assert.match(group.text, /^in flight .* of at least 0 members$.*^held up by +unknown$/ms);
  assert.deepEqual([read.code, appended.code, trimmed.code], [5, 5, 5]);
  assert.match(read.text, new RegExp(`Cannot read partition ${lost} of events`));
  assert.match(
    appended.text,
    new RegExp(`In partition ${lost}, line \\d was not.*Produced 1 `, "s"),
  );
  assert.match(trimmed.text, /Nothing was removed/);

  // Each attempt at a partition without a leader takes the whole timeout, so a backup must not try them all.
  const saved = await run(`backup ${join(dir, "archive")} wide ${quickly}`);
  assert.match(saved.text, /^wide +\d+ of 40 partitions.*Cannot back up partitions /s);
  const metrics = await (await fetch(`http://${first.address}/metrics`)).text();
  const attempts = /_count{.*CaptureTopic".*"UNAVAILABLE".*} (\d+)/.exec(metrics)?.[1];
  assert.ok(Number(attempts) < 20, `${attempts} attempts`);

  second = await LocalServer.start(join(dir, "2"), { ...common, listen: second.address });
  const [report] = await untilSaid(`doctor ${first.address}`, /^.*group late is missing in .*$/s);
  assert.match(report, new RegExp(`missing in partition ${lost} of topic events`));
  assert.match(report, /the settings of partition 1 of topic events differ/);
});

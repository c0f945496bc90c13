// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("archive verify reports damaged objects and missing topics, and a backup repairs them", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "data"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const archive = join(dir, "archive");
  const verify = async (...args: string[]) => {
    const { code, stdout, stderr } = await server.run([
      "archive",
      "verify",
      archive,
      "-ojson",
      ...args,
    ]);
    const lines = stdout
      .toString()
      .split("\n")
      .filter(Boolean)
      .map((line) => JSON.parse(line));
    const statuses = lines.map(
      ({ topic = "lists", partition = "", status }) => `${topic}${partition} ${status}`,
    );
    return { code, stderr, lines, statuses: statuses.sort() };
  };
  assert.equal((await verify()).code, 3);
  await server.run(["topic", "create", "events", "--partitions", "2"]);
  await server.run(["topic", "create", "orders"]);
  await server.run(["produce", "orders"], "a\nb\n");
  await server.run(["backup", archive]);
  const healthy = await verify();
  const allOk = ["default ok", "events0 ok", "events1 ok", "lists ok", "orders ok"];
  assert.deepEqual([healthy.code, healthy.statuses], [0, allOk]);
  const orders = healthy.lines.find(({ topic }) => topic === "orders");
  assert.deepEqual([orders.verifiedTimeUs, orders.restorable.length], [undefined, 1]);

  const directoryOf = ({ clusterId, topicId }: typeof orders) =>
    join(archive, clusterId, "topics", topicId);
  const [name = ""] = readdirSync(join(directoryOf(orders), "parts"));
  const part = join(directoryOf(orders), "parts", name);
  writeFileSync(part, readFileSync(part).reverse());
  for (const line of healthy.lines) {
    if (line.partition === 1 || line.topic === "default")
      rmSync(directoryOf(line), { recursive: true });
  }
  const lists = join(archive, orders.clusterId, "cluster", "heads");
  writeFileSync(join(lists, readdirSync(lists)[0] ?? ""), "");
  const damaged = await verify();
  assert.deepEqual(
    [damaged.code, damaged.statuses],
    [1, ["events0 ok", "events1 missing", "lists damaged", "orders damaged"]],
  );
  assert.match(damaged.stderr, /Topic orders: the part .* offsets 0 to 1 is damaged: checksum/);
  const absent = await verify("orders", "events~0", "nothing", "--quick");
  assert.deepEqual([absent.code, absent.statuses], [3, ["events0 ok", "orders ok"]]);
  assert.deepEqual((await verify("orders", "--full")).statuses, ["orders damaged"]);
  assert.equal((await verify("--quick", "--full")).code, 2);

  assert.equal((await server.run(["backup", archive, "--verify"])).code, 0);
  const { code, stdout } = await server.run(["archive", "verify", archive, "orders", "events"]);
  assert.equal(code, 0);
  assert.match(stdout.toString(), /^orders +\d+ +ok +\d+B +\d{4}-.* to .*\(2\)$/m);
  rmSync(directoryOf(orders), { recursive: true });
  assert.deepEqual((await verify("orders")).statuses, ["orders missing"]);
});

test("the status commands show when a continuous archive was verified, and its lasting damage", async (t) => {
  const dir = makeDirectory();
  const archive = join(dir, "archive");
  const flags = { archive, "archive-interval": "1s", "archive-verify-interval": "1s" };
  const server = await LocalServer.start(join(dir, "data"), flags);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const output = async (...args: string[]) => (await server.run(args)).stdout.toString();
  const shows = (text: RegExp, ...args: string[]) =>
    eventually("the expected output", async () => text.test(await output(...args)));
  await server.run(["produce", "default"], "a\nb\n");
  await shows(/^default +0 +2 /m, "restore", archive, "--list");
  await server.run(["topic", "trim", "default", "--before", "2", "--yes"]);
  await shows(/^default +2 +2 /m, "restore", archive, "--list");
  const files = readdirSync(archive, { recursive: true, encoding: "utf8" });
  rmSync(join(archive, files.find((file) => file.includes("/parts/")) ?? assert.fail()));
  const described = /archive verified +\d{4}-.*\narchive damage +1 object \(offsets 0 to 1\)/;
  await shows(described, "topic", "describe", "default");
  await shows(/archive verified +\d{4}-.*could not repair .* "default"/s, "cluster", "status");
  const { code, stdout } = await server.run(["doctor", server.address]);
  assert.equal(code, 1);
  assert.match(stdout.toString(), /archive +.*could not repair/);
  const metrics = await (await fetch(`http://${server.address}/metrics`)).text();
  assert.match(metrics, /^proglog_topic_archive_damaged_objects\{topic="default"\} 1$/m);
  assert.match(metrics, /^proglog_topic_archive_verification_age_seconds\{topic="default"\}/m);
});

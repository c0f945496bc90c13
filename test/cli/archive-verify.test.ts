// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { LocalServer, makeFolder, removeFolder } from "./support/real-server.ts";

test("archive verify reports damaged objects and missing topics, and a backup repairs them", async (t) => {
  const dir = makeFolder();
  const server = await LocalServer.start(join(dir, "data"));
  t.after(async () => {
    await server.stop();
    removeFolder(dir);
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

  const folderOf = ({ clusterId, topicId }: typeof orders) =>
    join(archive, clusterId, "topics", topicId);
  const [name = ""] = readdirSync(join(folderOf(orders), "parts"));
  const part = join(folderOf(orders), "parts", name);
  writeFileSync(part, readFileSync(part).reverse());
  for (const line of healthy.lines) {
    if (line.partition === 1 || line.topic === "default")
      rmSync(folderOf(line), { recursive: true });
  }
  const lists = join(archive, orders.clusterId, "cluster", "heads");
  writeFileSync(join(lists, readdirSync(lists)[0] ?? ""), "");
  const damaged = await verify("--full");
  assert.deepEqual(
    [damaged.code, damaged.statuses],
    [1, ["events0 ok", "events1 missing", "lists damaged", "orders damaged"]],
  );
  assert.match(damaged.stderr, /Topic orders: the part .* offsets 0 to 1 is damaged: checksum/);
  const absent = await verify("orders", "events~0", "nothing");
  assert.deepEqual([absent.code, absent.statuses], [3, ["events0 ok", "orders ok"]]);

  assert.equal((await server.run(["backup", archive, "--verify"])).code, 0);
  const { code, stdout } = await server.run([
    "archive",
    "verify",
    archive,
    "orders",
    "events",
    "--full",
  ]);
  assert.equal(code, 0);
  assert.match(stdout.toString(), /^orders +\d+ +ok +\d+B +\d{4}-.* to .*\(2\)$/m);
  rmSync(folderOf(orders), { recursive: true });
  assert.deepEqual((await verify("orders")).statuses, ["orders missing"]);
});

// @tiers ci
// @runtimes node
// @needs root mkfs

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { ConnectError } from "@connectrpc/connect";
import { DISK_KINDS, type DiskKind, SmallDisk } from "../../support/child-process/cluster-disk.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually, succeeds } from "../../support/eventually.ts";

const FLAGS = ["--journal-file-bytes", "4MiB", "--checkpoint-bytes", "4MiB"];
const TOPIC = { maxSegmentBytes: 1_048_576 };

type Clients = Pick<ReturnType<ServerProcess["clients"]>, "log" | "topics">;

/** Appends until the disk is full. @returns how many records were acknowledged */
async function fill({ log }: Clients, topic: string): Promise<number> {
  const records = Array.from({ length: 64 }, (_, at) => ({ value: Buffer.alloc(8_000, `${at} `) }));
  for (let acknowledged = 0, refusals = 0; ;) {
    try {
      await log.produce({ topic, records }, { timeoutMs: 20_000 });
      acknowledged += records.length;
      refusals = 0;
    } catch (error) {
      assert.match(ConnectError.from(error).message, /no disk space|no room|disk is full/);
      // The first refusals may rest on an estimate, which the next measurement corrects.
      refusals += 1;
      if (refusals === 4) return acknowledged;
      await setTimeout(100);
    }
  }
}

for (const kind of Object.keys(DISK_KINDS) as DiskKind[]) {
  const dir = makeDirectory(`full-${kind}`);
  test(`a full ${kind} loses nothing, starts again, and has room after a trim or a deletion`, async () => {
    const disk = SmallDisk.make(join(dir, "disk"), Math.max(160, DISK_KINDS[kind]), kind);
    let server = await ServerProcess.start(join(disk.dir, "data"), { flags: FLAGS });
    try {
      const first = server.clients();
      await first.topics.createTopic({ topic: "large", settings: TOPIC });
      await first.topics.createTopic({ topic: "other", settings: TOPIC });
      disk.fill(32);
      const acknowledged = await fill(first, "large");
      assert.ok(acknowledged > 0);
      // Another program takes the space that the server has left.
      disk.fill();
      await server.kill();
      server = await ServerProcess.start(join(disk.dir, "data"), { flags: FLAGS });
      const { log, topics } = server.clients();
      const status = async () => (await topics.getTopic({ topic: "large" })).status;
      assert.ok(Number((await status())?.nextOffset) >= acknowledged);
      const beforeOffset = BigInt(acknowledged - 100);
      await eventually(
        "a trim",
        succeeds(() => topics.trimTopic({ topic: "large", beforeOffset }, { timeoutMs: 10_000 })),
      );
      const produce = () => log.produce({ topic: "other", records: [{ value: Buffer.from("x") }] });
      await eventually("an append", succeeds(produce));
      await eventually(
        "room for more records",
        succeeds(async () => assert.ok((await fill({ log, topics }, "large")) > 0)),
      );
      await eventually(
        "the deletion",
        succeeds(() => topics.deleteTopic({ topic: "large" }, { timeoutMs: 10_000 })),
      );
      await eventually("an append", succeeds(produce));
      assert.equal(await server.stop(), 0);
    } catch (error) {
      throw new Error(`The server said:\n${server.errors.slice(-4_000)}`, { cause: error });
    } finally {
      await server.kill();
      disk.close();
    }
  });
  test.after(() => removeDirectory(dir));
}

const largeDir = makeDirectory("full-after-large-append");
test("a server starts on a btrfs without a free block, although its last append was large", async () => {
  const disk = SmallDisk.make(join(largeDir, "disk"), 160, "btrfs");
  let server = await ServerProcess.start(join(disk.dir, "data"));
  try {
    const topic = "default";
    const records = Array.from({ length: 400 }, () => ({ value: Buffer.alloc(8_000, "x") }));
    await server.clients().log.produce({ topic, records });
    await server.kill();
    disk.fillEveryBlock();
    server = await ServerProcess.start(join(disk.dir, "data"));
    disk.empty();
    const { log, topics } = server.clients();
    const produce = () => log.produce({ topic, records: [{ value: Buffer.from("x") }] });
    await eventually("an append", succeeds(produce));
    const { status } = await topics.getTopic({ topic });
    assert.equal(status?.nextOffset, 401n);
  } finally {
    await server.kill();
    disk.close();
  }
});
test.after(() => removeDirectory(largeDir));

const xfsDir = makeDirectory("full-without-sync");
test("a server starts on an xfs without a free block, says that it is full, and has room after a trim", async () => {
  const disk = SmallDisk.make(join(xfsDir, "disk"), DISK_KINDS.xfs, "xfs");
  // With this setting, a start has to create a file.
  const options = { flags: [...FLAGS, "--sync", "none"] };
  let server = await ServerProcess.start(join(disk.dir, "data"), options);
  try {
    const topic = "default";
    const records = Array.from({ length: 400 }, () => ({ value: Buffer.alloc(8_000, "x") }));
    for (let left = 20; left > 0; left -= 1) await server.clients().log.produce({ topic, records });
    assert.equal(await server.stop(), 0);
    disk.fillEveryBlock();
    server = await ServerProcess.start(join(disk.dir, "data"), options);
    // The start has deleted the journal's spare files.
    disk.fillEveryBlock();
    const args = ["cluster", "servers", "--server", server.address];
    await eventually("the full disk to be listed", () =>
      execFileSync(EXECUTABLE, args, { encoding: "utf8" }).includes("up, disk full"),
    );
    const { log, topics } = server.clients();
    await eventually(
      "a trim",
      succeeds(() => topics.trimTopic({ topic, beforeOffset: 8_000n }, { timeoutMs: 10_000 })),
    );
    await eventually(
      "an append",
      succeeds(() => log.produce({ topic, records })),
    );
  } finally {
    await server.kill();
    disk.close();
  }
});
test.after(() => removeDirectory(xfsDir));

const dir = makeDirectory("full-defaults");
test("with the default settings a trim to the end makes room, and a deletion gives all of it back", async () => {
  const disk = SmallDisk.make(join(dir, "disk"), 150);
  const server = await ServerProcess.start(join(disk.dir, "data"));
  try {
    const { log, topics } = server.clients();
    await topics.createTopic({ topic: "big" });
    const acknowledged = await fill({ log, topics }, "big");
    const usedMib = disk.usedMib;
    const { status } = await topics.getTopic({ topic: "big" });
    const beforeOffset = status?.nextOffset ?? 0n;
    assert.ok(Number(beforeOffset) >= acknowledged);
    await eventually(
      "a trim",
      succeeds(() => topics.trimTopic({ topic: "big", beforeOffset }, { timeoutMs: 10_000 })),
    );
    await eventually(
      "space to be freed",
      succeeds(async () => assert.ok(disk.usedMib < usedMib - 40, `${disk.usedMib} MiB`)),
    );
    const produce = () => log.produce({ topic: "big", records: [{ value: Buffer.from("x") }] });
    await eventually("an append", succeeds(produce));
    await eventually(
      "room for more records",
      succeeds(async () => assert.ok((await fill({ log, topics }, "big")) > 0)),
    );
    const { status: last } = await topics.getTopic({ topic: "big" });
    const end = last?.nextOffset ?? 0n;
    await eventually(
      "a trim",
      succeeds(() => topics.trimTopic({ topic: "big", beforeOffset: end })),
    );
    await eventually(
      "the deletion",
      succeeds(() => topics.deleteTopic({ topic: "big" }, { timeoutMs: 10_000 })),
    );
    const open = readdirSync(`/proc/${server.pid}/fd`).map((fd) => {
      const link = `/proc/${server.pid}/fd/${fd}`;
      return existsSync(link) ? "" : readlinkSync(link);
    });
    assert.deepEqual(
      open.filter((path) => path.endsWith("(deleted)")),
      [],
    );
    assert.equal(await server.stop(), 0);
  } catch (error) {
    throw new Error(`The server said:\n${server.errors.slice(-4_000)}`, { cause: error });
  } finally {
    await server.kill();
    disk.close();
  }
});
test.after(() => removeDirectory(dir));

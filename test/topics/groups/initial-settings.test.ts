// @runtimes bun

// Goal: a new consumer group holds retention and retries for a day, and a group of an earlier release stays as it is.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { GroupsHandle } from "../../../src/topics/groups-handle.ts";
import { eventually } from "../../support/eventually.ts";
import { startServer } from "../../support/in-process/start-server.ts";

const DEFAULTS = {
  maxAttempts: 154,
  maxOpenRecords: 10_000,
  holdsRetention: true,
  decodeGrace: "900s",
};

async function start(t: TestContext) {
  const site = await startServer(t, () => ({ sync: "none", "retention-interval": "1s" }));
  const run = async (line: string, stdin?: string) => {
    const { code, stdout, stderr } = await site.server.run(line.split(" "), stdin);
    assert.equal(code, 0, `${line}: ${stderr}`);
    return `${stdout}`;
  };
  return {
    ...site,
    run,
    async settingsOf(names: string) {
      const { order: _, ...stored } = JSON.parse(await run(`group get ${names} -o json`)).settings;
      return stored;
    },
    /** Creates a group without stored settings, as earlier releases did. */
    async createOld(names: string) {
      const { create } = GroupsHandle.prototype;
      const old = t.mock.method(
        GroupsHandle.prototype,
        "create",
        function (this: GroupsHandle, group: string, offset: number) {
          return create.call(this, group, offset, {});
        },
      );
      await run(`group create ${names}`);
      old.mock.restore();
    },
  };
}

test("retention waits for the unfinished and delayed jobs of a new group, and for no other", async (t) => {
  const { run, createOld } = await start(t);
  const hasAll = async (topic: string) =>
    JSON.parse(await run(`topic get ${topic} -o json`)).status.firstOffset === "0";
  for (const topic of ["new", "off", "old"]) await run(`topic create ${topic} --retention-age 1s`);
  await run("topic create delayed --retention-bytes 2KiB --max-segment-bytes 1KiB");
  await run("queue create new g");
  await run("queue create delayed g");
  await run("group create off g --holds-retention off");
  await createOld("old g");

  await run("job add delayed first --delay 1h");
  for (let count = 0; count < 8; count += 1) await run("produce delayed", "x".repeat(900));
  await run("consume delayed --group g");
  for (const topic of ["new", "off", "old"]) await run(`produce ${topic} -m first`);
  for (const topic of ["off", "old"])
    await eventually(`${topic} is trimmed`, async () => !(await hasAll(topic)));
  assert.match(await run("queue delayed delayed"), /first/);
  assert.equal(await run("consume new --group g"), "first\n");
  await eventually("the finished job is removed", async () => !(await hasAll("new")));
});

test("a caller that may only consume gets the defaults, also in partitions that are added later", async (t) => {
  const { call, token, run, settingsOf } = await start(t);
  await run("topic create t --partitions 2 --partitioning client");
  const consumer = await token("worker", { grants: [{ actions: ["ACTION_CONSUME"], topic: "t" }] });
  const outcomeOf = async (method: string, group: string, settings = {}) => {
    const request = { topic: "t", group, settings };
    return (await call(`GroupService/${method}`, request, consumer)).outcome;
  };
  assert.equal(await outcomeOf("CreateGroup", "g"), "ok");
  assert.equal(await outcomeOf("CreateGroup", "explicit", { holdsRetention: true }), "ok");
  assert.equal(await outcomeOf("UpdateGroup", "g", { holdsRetention: false }), "ACCESS_DENIED");
  await run("topic add-partitions t --total 3");
  for (const partition of [0, 1, 2])
    assert.deepEqual(await settingsOf(`t g --partition ${partition}`), DEFAULTS);
});

test("a caller that may only manage a topic can create the group of a queue with retention", async (t) => {
  const { call, token, run } = await start(t);
  await run("topic create t");
  const manager = await token("setup", { grants: [{ actions: ["ACTION_MANAGE"], topic: "t" }] });
  const outcomeOf = async (topic: string) => {
    const request = { topic, group: "g", settings: { holdsRetention: true } };
    return (await call("GroupService/CreateGroup", request, manager)).outcome;
  };
  assert.deepEqual([await outcomeOf("t"), await outcomeOf("default")], ["ok", "ACCESS_DENIED"]);
});

test("the default attempts last a day with the group's own delay", async (t) => {
  const { run, settingsOf } = await start(t);
  await run("group create default slow --retry-delay 10m");
  await run("group create default immediate --retry-delay 0");
  assert.equal((await settingsOf("default slow")).maxAttempts, 145);
  assert.equal((await settingsOf("default immediate")).maxAttempts, 5);
  await run("group update default immediate --retry-delay 10m --reset max-attempts");
  assert.equal((await settingsOf("default immediate")).maxAttempts, 145);
});

test("an old group keeps its settings until they are reset, and doctor reports it meanwhile", async (t) => {
  const { call, run, server, settingsOf, createOld } = await start(t);
  const isReported = async () =>
    /retention also removes unfinished jobs of consumer group g/.test(
      `${(await server.run(["doctor", server.address])).stdout}`,
    );
  await run("topic create t --retention-age 1d --partitions 2");
  await createOld("t g");
  await run("queue create t g");
  const request = { topic: "t", group: "g" };
  assert.equal((await call("GroupService/CreateGroup", request)).outcome, "GROUP_EXISTS");
  await run("queue update t g --lease 1m");
  assert.deepEqual(await settingsOf("t g"), { lease: "60s" });
  assert.equal(await isReported(), true);

  await run("queue update t g --holds-retention off");
  assert.equal(await isReported(), false);
  const names = ["lease", "holds-retention", "max-attempts", "max-open-records", "decode-grace"];
  await run(`queue update t g ${names.map((name) => `--reset ${name}`).join(" ")}`);
  assert.deepEqual(await settingsOf("t g"), DEFAULTS);
});

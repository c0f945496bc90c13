// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { eventually } from "../support/eventually.ts";
import { ArchivedServer } from "./support/archived-server.ts";

for (const partitions of [1, 3])
  test(`a restored queue has no job of a user who was deleted later (${partitions} partitions)`, async (t) => {
    const site = await ArchivedServer.start(t);
    const backup = join(site.dir, "backup");
    await site.run(`topic create mail --partitions ${partitions}`);
    await site.run("queue create mail mailer");
    await site.run("queue update mail mailer --max-attempts 1");
    await site.run("job add mail private-failed --key ann/1");
    await site.run("consume mail --group mailer --exec false", 1);
    await site.run("job add mail private-delayed --key ann/2 --delay 1h");
    await site.run("job add mail private-waiting --key ann/3");
    await site.run("job add mail kept --key bob");
    await site.run(`backup ${backup}`);
    const until = new Date(Date.now() + 1).toISOString();
    await eventually("the time has passed", () => new Date().toISOString() > until);
    await site.run("delete-keys mail --key-prefix ann/ --yes");
    await site.run(`backup ${backup}`);
    const restore = `restore ${backup} mail --until ${until} --as`;

    assert.match(
      await site.run(`${restore} copy`),
      /lacks 3 records of 3 keys .* --undo-deletions/,
    );
    await site.run("job add copy again --key ann/1");
    let ran = "";
    await eventually("the dead letter no longer blocks its key", async () => {
      ran += await site.run("consume copy --group mailer");
      return ran.includes("again");
    });
    assert.match(ran, /kept/);
    assert.doesNotMatch(ran + (await site.run("consume copy")), /private/);
    assert.doesNotMatch(await site.run(`${restore} all --undo-deletions`), /lacks/);
    assert.equal((await site.run("consume all")).match(/private/g)?.length, 3);
  });

test("a second restore leaves out the keys that were deleted after the first", async (t) => {
  const site = await ArchivedServer.start(t);
  const backup = join(site.dir, "backup");
  await site.run("topic create chats");
  await site.run("produce chats --key ann -m private");
  await site.run("produce chats --key bob -m kept");
  await site.run(`backup ${backup}`);
  const until = new Date(Date.now() + 1).toISOString();
  await eventually("the time has passed", () => new Date().toISOString() > until);
  await site.run(`backup ${backup}`);
  await site.run("topic delete chats --yes");
  await site.run(`restore ${backup} chats --yes`);
  await site.run("delete-keys chats --key ann --yes");
  await site.run(`backup ${backup}`);
  await site.run(`restore ${backup} chats --until ${until} --as copy`);
  assert.equal((await site.run("consume copy")).match(/private|kept/g)?.join(), "kept");
});

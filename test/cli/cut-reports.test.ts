// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { startProducer } from "../kafka/support/transactions.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("the commands report the consistent cuts of a Kafka transaction", async (t) => {
  const dir = makeDirectory();
  let server = await LocalServer.start(`${dir}/data`, {
    archive: `${dir}/archive`,
    "archive-interval": "1s",
  });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const run = async (line: string, exitCode = 0) => {
    const { code, stdout, stderr } = await server.run(line.split(" "));
    assert.equal(code, exitCode, stderr);
    return stdout + stderr;
  };
  const shows = (text: RegExp) =>
    eventually(`${text}`, async () => text.test(await run("cluster status")));
  const backup = `${dir}/backup`;

  await t.test("the status names the partition that an open transaction delays", async () => {
    await run("topic create orders");
    await shows(/consistent cut +not needed/);
    const client = await WireClient.connect(server.address);
    assert.equal(await (await startProducer(client, "p")).produce("orders", ["open"]), "NONE");
    client.close();
    await shows(/consistent cut +\d+ \(\d{4}-.*\), \d+s behind\n/);
    await server.run(["produce", "orders"], "held\n");
    await shows(/behind; waiting for orders\n/);
    assert.match(
      await run("cluster status -o json"),
      /"CUT_STATE_BEHIND".*"age".*"delayingPartitions":\["orders"\]/,
    );
    assert.match(await run(`archive verify ${dir}/archive`), /A later cut waits for: orders/);
  });

  await t.test(
    "a backup of the stopped server aborts it, and saves the records behind it",
    async () => {
      await server.stop();
      server = await LocalServer.start(`${dir}/other`);
      assert.match(
        await run(`backup ${backup} --from-dir ${dir}/data`),
        /Saved the consistent cut 1 /,
      );
      assert.doesNotMatch(await run(`restore ${backup} orders`), /in part|lacks|newer/);
      assert.equal(await run("consume orders"), "held\n");
    },
  );

  await t.test("archive verify finds the damage of a cut", async () => {
    const verify = `archive verify ${backup}`;
    assert.match(
      await run(verify),
      /orders .*with --ignore-cuts.*\nLatest consistent cut: 1 .* old; .*no later transaction\nUsable cuts: \d/,
    );
    const files = readdirSync(backup, { recursive: true, encoding: "utf8" });
    const find = (pattern: RegExp) =>
      join(backup, files.find((file) => pattern.test(file)) ?? assert.fail());
    const [state, head] = [find(/cuts\/states\/\d+\/\w/), find(/cuts\/heads\/\d/)];
    writeFileSync(state, readFileSync(state).reverse());
    assert.match(
      await run(`${verify}`, 1),
      /Usable cuts: none\nDamaged cuts: 1\n.*checksum mismatch/s,
    );
    rmSync(state);
    assert.match(
      await run(`${verify} orders -o json`, 1),
      /"latestRestorable":false.*\n{"kind":"cuts".*"damaged".*"it is missing","affectsLatest":true/,
    );
    assert.doesNotMatch(await run(`${verify} default`), /consistent cut/);
    writeFileSync(head, "x");
    assert.match(await run(verify, 1), /cut: none.*Consistent cuts: the head/s);
    rmSync(head);
    assert.match(await run(verify), /cut: none, so a restore may split/);
  });
});

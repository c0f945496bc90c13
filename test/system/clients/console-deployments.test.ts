// @tiers ci
// @runtimes node
// @needs chromium
// @schedule real-timers

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { Page } from "playwright-core";
import { Partitioning } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { Provider, writeIssuers } from "../../access/issuers.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { withChromium } from "./browser/chromium.ts";
import { examine } from "./browser/examine.ts";

// Goal: the console tells the truth when servers fail, and works behind a proxy and with every kind of credentials.
// Method: each test has its own servers, which it kills.

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });

async function serve(t: TestContext, flagsIn: (dir: string) => readonly string[] = () => []) {
  const dir = makeDirectory("console");
  const server = await ServerProcess.start(join(dir, "data"), { flags: flagsIn(dir) });
  t.after(() => server.kill().then(() => removeDirectory(dir)));
  const run = async (...args: string[]) => {
    const env = { PROGLOG_DATA_DIR: join(dir, "data") };
    const { code, stderr } = await runCommand(args, { env });
    assert.equal(code, 0, stderr);
  };
  return { dir, server, run };
}

test("a cluster that loses its servers is shown as incomplete, and then as old", async (t) => {
  const dir = makeDirectory("console-cluster");
  const cluster = await ClusterProcesses.start({ dir });
  t.after(() => cluster.close().then(() => removeDirectory(dir)));
  const { log, topics } = (await cluster.leaderOf()).calls;
  const partitioning = Partitioning.CLIENT;
  await topics.createTopic({
    topic: "single",
    settings: { partitions: 3, partitioning, replicationFactor: 1 },
  });
  await topics.createTopic({ topic: "people" });
  await cluster.whenSettled();
  for (const partition of [0, 1, 2]) {
    const records = [{ key: Buffer.from(`key-${partition}`), value: Buffer.from("kept") }];
    await log.produce({ topic: `single~${partition}`, records });
  }
  await log.produce({ topic: "people", records: [{ key: Buffer.from("ann") }] });
  const [server, lost] = [await cluster.leaderOf("single~0"), await cluster.leaderOf("single~1")];
  assert.notEqual(server, lost);

  await withChromium(async (browser) => {
    const open = async (place: string) => {
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await page.goto(`${server.url}/#/${place}`);
      return page;
    };
    await t.test(
      "a partition that is down is named, fails the lists and an export, and leaves the others readable",
      async () => {
        await lost.kill();
        const [records, keys] = [await open("topics/single"), await open("topics/single/keys")];
        await records.getByText(/single~1.*To read one partition/).waitFor();
        await records.getByText("The records could not be read.").waitFor();
        await button(records, "Export…").click();
        await button(records, "Export").click();
        await keys.getByRole("alert").getByText("single~1").waitFor();
        await records.getByText("Nothing was saved.").waitFor();
        await keys.goto(`${server.url}/#/topics/single/records?partition=2`);
        await keys.getByRole("option").filter({ hasText: "key-2" }).waitFor();
        await Promise.all([records.close(), keys.close()]);
      },
    );

    await t.test(
      "a change of settings that misses a partition is not reported as saved",
      async () => {
        const page = await open("topics/single/settings");
        await page.getByLabel("max-record-bytes").fill("2MiB");
        await button(page, "Save changes").click();
        const form = page.getByRole("region", { name: "Settings" });
        await form
          .getByRole("alert")
          .getByText(/partition|single~1/)
          .waitFor();
        assert.equal(await page.getByText("The settings were saved.").count(), 0);
        await page.close();
      },
    );

    await t.test("an erasure is unfinished while a replica is stopped", async () => {
      const { calls } = await cluster.leaderOf("people");
      const records = [{ key: Buffer.from("ann"), deletion: true }];
      await eventually("a tombstone", () => calls.log.produce({ topic: "people", records }));
      const page = await open("topics/people");
      await page.getByText(/Erasure of deleted keys: 1 tombstone waits/).waitFor();
      // It cannot complete, but makes the erasure due.
      const erasing = calls.topics.eraseDeletedKeys({ topic: "people" }).catch(() => {});
      await page.getByText(/erased records may remain in the files of server/).waitFor();
      await page.close();
      await cluster.restart(lost);
      await erasing;
    });

    await t.test("a restart is not called safe while a topic has a single replica", async () => {
      const page = await open("cluster");
      const warning = page.getByText("A restart interrupts the topics that need that server");
      await warning.waitFor();
      await page.getByText(`${lost.address} is needed by single~1`).waitFor();
      assert.equal(await page.getByText("It is safe").count(), 0);
      await examine(page, "cluster-single-replica");
      await (await cluster.leaderOf()).calls.topics.deleteTopic({ topic: "single" });
      await warning.waitFor({ state: "detached" });
      await page.close();
    });

    await t.test("the page of a dead server marks its values, and gives no advice", async () => {
      const page = await open("cluster");
      const advice = page.getByText("It is safe to restart one server.");
      await advice.waitFor();
      await server.kill();
      await page.getByRole("alert").getByText("These values are old").waitFor();
      assert.equal(await advice.isVisible(), false);
      await examine(page, "cluster-old");
      await cluster.restart(server);
      await advice.waitFor();
    });
  });
});

test("a JWT signs in behind a proxy's path prefix", async (t) => {
  const provider = new Provider("login");
  const { server, run } = await serve(t, (dir) => [
    "--jwt-issuers",
    writeIssuers(dir, provider.table(provider.writeKeys(dir)))["jwt-issuers"],
  ]);
  const grant = ["access", "grant", "--server", server.address, "--topic", "default", "--may"];
  await run(...grant, "consume,produce", "jwt@login:*");
  await run(...grant, "consume", "anonymous");
  const outside: string[] = [];
  const proxy = createServer((incoming, response) => {
    const { url = "", method, headers } = incoming;
    if (!url.startsWith("/tools/log/")) {
      outside.push(url);
      response.writeHead(404).end();
      return;
    }
    const target = `http://${server.address}${url.slice("/tools/log".length)}`;
    const outgoing = request(target, { method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(outgoing.on("error", () => response.destroy()));
  }).listen(0, "127.0.0.1");
  t.after(() => proxy.close().closeAllConnections());
  await once(proxy, "listening");

  await withChromium(async (browser) => {
    const page = await browser.newPage();
    const base = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/tools/log`;
    await page.goto(`${base}/`);
    await page.getByLabel("Filter by name").fill("def");
    await page.waitForURL(`${base}/#/?search=def`);
    await button(page, "Sign in").click();
    await examine(page, "login-optional");
    await button(page, "Continue without a token").click();
    await page.getByRole("link", { name: "default", exact: true }).click();
    await page.getByText(`${base}/streams/default/greeting`).waitFor();
    await button(page, "Sign in").click();
    const { authorization } = await provider.user("ann");
    await page.getByLabel("Access token").fill(authorization.replace("Bearer ", ""));
    await button(page, "Sign in").click();
    await page.getByRole("banner").getByText("ann").waitFor();
    await button(page, "Append…").click();
    await button(page, "Append").click();
    await page.getByText("Appended at offset 0.").waitFor();
  });
  assert.deepEqual(outside, []);
});

test("a client certificate signs in without a token", async (t) => {
  const { ca, client, server: own } = makeCertificates();
  const files = { "tls-cert": own.cert, "tls-key": own.key, "tls-client-ca": ca };
  const { dir, server, run } = await serve(t, (dir) => [
    "--tls-client-auth",
    "request",
    ...Object.entries(files).flatMap(([name, pem]) => {
      writeFileSync(join(dir, name), pem);
      return [`--${name}`, join(dir, name)];
    }),
  ]);
  const origin = `https://${server.address}`;
  const connection = ["--server", origin, "--tls-ca", join(dir, "tls-client-ca")];
  await run("access", "grant", "client", "--may", "consume", "--topic", "default", ...connection);
  await withChromium(async (browser) => {
    const context = await (browser.browser() ?? assert.fail("no browser")).newContext({
      ignoreHTTPSErrors: true,
      clientCertificates: [
        { origin, cert: Buffer.from(client.cert), key: Buffer.from(client.key) },
      ],
    });
    const page = await context.newPage();
    await page.goto(`${origin}/#/topics/default`);
    await page.getByText("No records to show.").waitFor();
    await page.getByRole("banner").getByText("client").waitFor();
    assert.equal(await button(page, "Sign out").count(), 0);
  });
});

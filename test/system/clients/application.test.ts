// @tiers ci
// @runtimes node
// @needs chromium
// @schedule real-timers

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import type { BrowserContext } from "playwright-core";
import { connect } from "proglog";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { lastingAddress } from "../../support/free-port.ts";
import { activeCalls, bundleApplication } from "./browser/application-page.ts";
import { withChromium } from "./browser/chromium.ts";
import { servePages } from "./browser/page-server.ts";

// Goal: applications get each record once, whatever happens to servers. Method: the package's own client, in a page on
// plain HTTP, and against a cluster whose leader is killed.

const CALLS_MS_MAX = 30_000;

const dir = makeDirectory("application");
after(() => removeDirectory(dir));

test("on plain HTTP a page appends, follows and works, also after the server was killed, and eight tabs follow at once", async (t) => {
  const outdir = resolve("dist/clients/browser");
  mkdirSync(outdir, { recursive: true });
  const page = "test/system/clients/browser/application.html";
  const pages = await servePages({
    "/": page,
    "/application.js": join(outdir, "application.js"),
    "/log-worker.js": join(outdir, "log-worker.js"),
  });
  t.after(() => pages.close());
  // 127.0.0.1 and localhost are the only origins that are secure without TLS.
  const origin = pages.loopback.replace("127.0.0.1", "proglog.test");
  const flags = ["--cors-origins", origin, ...(await lastingAddress())];
  let server = await ServerProcess.start(join(dir, "page"), { flags });
  t.after(() => server.kill());
  const url = `http://${server.address}`;
  bundleApplication(url, dir, outdir);
  await withChromium(
    async (browser) => {
      const tab = await browser.newPage();
      await tab.goto(origin);
      assert.equal(await tab.evaluate("isSecureContext"), false);
      assert.equal(await tab.evaluate(`begin("${url}")`), "OFFSET_MISMATCH");
      await tab.waitForFunction("seen.length === 2");
      await server.kill();
      server = await ServerProcess.start(join(dir, "page"), { flags });
      assert.equal(await tab.evaluate(`append("${url}", "c")`), 2);
      await tab.waitForFunction("seen.length >= 3");
      assert.deepEqual(await tab.evaluate("seen"), ["a", "b", "c"]);
      await runCommand(["group", "create", "default", "pages", "--offset=end", `--server=${url}`]);
      await tab.evaluate(`work("${url}")`);
      await haveCalls(url, "GroupService/Receive", 1);
      assert.equal(await tab.evaluate(`append("${url}", "d")`), 3);
      await tab.waitForFunction("seen.length >= 5");
      assert.deepEqual(await tab.evaluate("seen.slice(3).sort()"), ["d", "d is done"]);
      await tab.close();
      await checkEightTabs(browser, origin, url);
    },
    ["--host-resolver-rules=MAP proglog.test 127.0.0.1"],
  );
});

/** A browser has six connections to the server. */
async function checkEightTabs(browser: BrowserContext, origin: string, url: string): Promise<void> {
  const tabs = await Promise.all(Array.from({ length: 8 }, () => browser.newPage()));
  await Promise.all(tabs.map((tab) => tab.goto(origin)));
  await Promise.all(tabs.map((tab, at) => tab.evaluate(`follow(log, "tab-${at}")`)));
  const log = connect(url);
  const topic = log.topic("default");
  await Promise.all(tabs.map((_, at) => topic.append({ key: `tab-${at}`, value: `${at}` })));
  await Promise.all(tabs.map((tab) => tab.waitForFunction("seen.length === 1")));
  const seen = await Promise.all(tabs.map((tab) => tab.evaluate("seen.join()")));
  assert.deepEqual(seen, ["0", "1", "2", "3", "4", "5", "6", "7"]);
  await haveCalls(url, "FollowService/Follow", 1);
  await haveCalls(url, "LogService/ConsumeStream", 8);
  await tabs[0]?.close();
  await haveCalls(url, "LogService/ConsumeStream", 7);
  await log.close();
}

/** The server sees a little later that a call has begun or that a tab has gone. */
async function haveCalls(url: string, method: string, count: number): Promise<void> {
  await eventually(
    `${count} calls of ${method}`,
    async () => ((await activeCalls(url, method)) === count ? true : undefined),
    { deadlineMs: CALLS_MS_MAX },
  );
}

test("when a cluster's leader is killed, each record is appended once and read once", {
  timeout: 180_000,
}, async () => {
  const cluster = await ClusterProcesses.start({ dir: join(dir, "cluster") });
  const urls = cluster.nodes.map(({ address }) => `http://${address}`);
  const log = connect(urls, { timeoutMs: 60_000 });
  try {
    const topic = log.topic("default");
    const count = 400;
    const seen: string[] = [];
    const following = (async () => {
      for await (const record of topic.read({ follow: true })) {
        seen.push(record.text());
        if (seen.length === count) return;
      }
    })();
    const appending: Promise<{ offset: number }>[] = [];
    for (let at = 0; at < count; at += 1) {
      appending.push(topic.append(`${at}`));
      if (at === count / 4) await (await cluster.leaderOf()).kill();
      await new Promise((done) => setTimeout(done, 5));
    }
    const offsets = (await Promise.all(appending)).map(({ offset }) => offset);
    await following;
    const expected = Array.from({ length: count }, (_, at) => at);
    assert.deepEqual(offsets, expected);
    assert.deepEqual(seen, expected.map(String));
  } finally {
    await log.close();
    await cluster.close();
  }
});

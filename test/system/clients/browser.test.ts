// @tiers ci
// @runtimes node
// @needs chromium
// @schedule own-process

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { after, type TestContext, test } from "node:test";
import type { BrowserContext } from "playwright-core";
import { makeCertificates } from "../../support/certificates.ts";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { lastingAddress } from "../../support/free-port.ts";
import { withChromium } from "./browser/chromium.ts";
import { checkOrigins, openClients } from "./browser/client.ts";
import { bundleReadme, generateExampleClient, serveExample } from "./browser/example.ts";
import { servePages } from "./browser/page-server.ts";
import { WAYS } from "./browser/ways.ts";
import { SharedServer } from "./support/shared-server.ts";
import { runBuildStep } from "./support/test-client.ts";

// Goal: a page calls a server of another origin, without a proxy, from a real
// browser: connect-web, and the official client of gRPC-Web, in Chromium against the
// executable.

const DIR = "dist/clients/browser";
const EXAMPLE_DIR = `${DIR}/example`;
const PAGE = "test/system/clients/browser/page";

const pages = await servePages({
  "/": `${PAGE}.html`,
  "/page.js": `${DIR}/page.js`,
  "/index.html": "examples/browser/index.html",
  "/bundle.js": `${EXAMPLE_DIR}/bundle.js`,
});
after(() => pages.close());

mkdirSync(DIR, { recursive: true });
const { server } = makeCertificates();
writeFileSync(`${DIR}/server.crt`, server.cert);
writeFileSync(`${DIR}/server.key`, server.key);
const tlsFlags = ["--tls-cert", `${DIR}/server.crt`, "--tls-key", `${DIR}/server.key`];

async function checkWays(t: TestContext, browser: BrowserContext, isHttp2: boolean): Promise<void> {
  const flags = ["--cors-origins", pages.localhost, ...(isHttp2 ? tlsFlags : [])];
  const server = await SharedServer.start(t, flags);
  const baseUrl = `${isHttp2 ? "https" : "http"}://${server.address}`;
  await checkOrigins(t, browser, baseUrl, { allowed: pages.localhost, other: pages.loopback });
  const ways = Object.keys(WAYS).filter((name) => WAYS[name]?.isHttp2 === isHttp2);
  const target = { url: pages.localhost, baseUrl };
  const { clients, network } = await openClients(browser, ways, target);
  await server.check(t, clients);
  await t.test("http-version", () => {
    assert.deepEqual([...network.protocols], [isHttp2 ? "h2" : "http/1.1"]);
  });
  await t.test("preflight", () => {
    assert.deepEqual([...new Set(network.preflights)], [204], "the answers to preflights");
  });
}

test("Chromium", async (t) => {
  const bundle = ["build", "--target=browser", `--outfile=${DIR}/page.js`, `${PAGE}.ts`];
  await runBuildStep(["node_modules/.bin/bun", ...bundle]);
  await withChromium(async (browser) => {
    await t.test("HTTP/1.1", (t) => checkWays(t, browser, false));
    await t.test("HTTP/2", (t) => checkWays(t, browser, true));
    await generateExampleClient(EXAMPLE_DIR);
    const example = await serveExample(t, EXAMPLE_DIR);
    for (const file of ["index.html", "fetch.html"]) {
      await t.test(
        `the example ${file} produces, tails a partitioned topic, and continues when the server was silent and killed`,
        (t) => tryExample(t, browser, `${example.origin}/${file}`, example.flags),
      );
    }
    await t.test("the README's example tails a topic", (t) => tryReadme(t, browser));
  });
});

async function tryReadme(t: TestContext, browser: BrowserContext): Promise<void> {
  const dir = makeDirectory("browser-readme");
  const server = await ServerProcess.start(dir, { flags: ["--cors-origins", pages.localhost] });
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  await bundleReadme(EXAMPLE_DIR, server.address);
  const page = await browser.newPage();
  const printed = page.waitForEvent("console", (message) => message.type() === "log");
  await page.goto(`${pages.localhost}/index.html`);
  await fetch(`http://${server.address}/streams/default`, { method: "POST", body: "zürich" });
  assert.equal((await printed).text(), "zürich");
}

async function tryExample(
  t: TestContext,
  browser: BrowserContext,
  url: string,
  readmeFlags: readonly string[],
): Promise<void> {
  const dir = makeDirectory("browser-example");
  const flags = [...readmeFlags, ...(await lastingAddress())];
  let running = await ServerProcess.start(dir, { flags });
  t.after(async () => {
    await running.kill();
    removeDirectory(dir);
  });
  // A clock belongs to a whole context, so this page gets its own.
  const page = (await browser.browser()?.newPage()) ?? assert.fail("The browser has closed");
  t.after(() => page.close());
  await page.clock.install();
  await page.goto(url);
  await running.clients().topics.createTopic({ topic: "wide", settings: { partitions: 8 } });
  await page.getByLabel("Server").fill(`http://${running.address}`);
  await page.getByLabel("Topic").fill("wide");
  await page.getByRole("button", { name: "Tail" }).click();
  const produce = async (value: string): Promise<void> => {
    await page.getByLabel("Record").fill(value);
    await page.getByRole("button", { name: "Produce" }).click();
    await page.getByRole("listitem").filter({ hasText: value }).waitFor();
  };
  await produce("zürich 一");
  await produce("<b>text, not HTML</b>");
  running.signal("SIGSTOP");
  await page.clock.fastForward("00:08");
  await page.getByRole("status").filter({ hasText: "no heartbeats. Trying again" }).waitFor();
  running.signal("SIGCONT");
  await page.getByRole("status").filter({ hasText: "Tailing wide" }).waitFor();
  await running.kill();
  await page.getByRole("status").filter({ hasText: "Trying again" }).waitFor();
  running = await ServerProcess.start(dir, { flags });
  await page.getByRole("status").filter({ hasText: "Tailing wide" }).waitFor();
  await produce("after the restart");
  const seen = await page.getByRole("listitem").allTextContents();
  assert.deepEqual(seen, ["after the restart", "<b>text, not HTML</b>", "zürich 一"]);
  await page.getByLabel("Key").fill("ann/1");
  await produce("of a key");
  for (const key of ["ann/1", "ann/"]) {
    await page.getByLabel("Key").fill(key);
    await page.getByLabel("prefix").setChecked(key === "ann/");
    await page.getByRole("button", { name: "Tail" }).click();
    await page.getByRole("listitem").waitFor();
    assert.deepEqual(await page.getByRole("listitem").allTextContents(), ["of a key"]);
  }
  await page.getByLabel("Topic").fill("not a name");
  await page.getByRole("button", { name: "Tail" }).click();
  await page.getByRole("status").filter({ hasText: "The tail has stopped" }).waitFor();
  await page.getByLabel("Topic").fill("not-there");
  await page.getByRole("button", { name: "Produce" }).click();
  await page
    .getByRole("status")
    .filter({ hasText: 'Cannot use topic "not-there"', hasNotText: "stopped" })
    .waitFor();
}

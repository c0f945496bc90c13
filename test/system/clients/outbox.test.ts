// @tiers ci
// @runtimes node
// @needs chromium
// @schedule real-timers

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import type { Page } from "playwright-core";
import { connect } from "proglog";
import { examplesOf } from "../../sdk/examples.ts";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { lastingAddress } from "../../support/free-port.ts";
import { withChromium } from "./browser/chromium.ts";
import { servePages } from "./browser/page-server.ts";

// Goal: what a page appends is in the log once and in order, whatever happens to the network, the page and the server.
// Method: two tabs with one outbox in Chromium, on plain HTTP, where a page has fewer functions of the browser.

const outdir = resolve("dist/clients/browser");

/** @returns the script for browsers */
function build(entry: string, name: string): string {
  const outfile = join(outdir, name);
  const flags = ["--target=browser", "--minify", `--outfile=${outfile}`];
  execFileSync("node_modules/.bin/bun", ["build", entry, ...flags], { stdio: "pipe" });
  return outfile;
}

test("an outbox appends once and in order, and says in words what it cannot do", async (t) => {
  const dir = makeDirectory("outbox");
  t.after(() => removeDirectory(dir));
  const page = "test/system/clients/browser/application.html";
  mkdirSync(outdir, { recursive: true });
  const script = build("test/system/clients/browser/outbox.ts", "outbox.js");
  const pages = await servePages({ "/": page, "/application.js": script });
  t.after(() => pages.close());
  const origin = pages.loopback.replace("127.0.0.1", "proglog.test");
  const flags = ["--cors-origins", origin, ...(await lastingAddress())];
  let server = await ServerProcess.start(join(dir, "data"), { flags });
  t.after(() => server.kill());
  const url = `http://${server.address}`;
  const restart = async () => {
    server = await ServerProcess.start(join(dir, "data"), { flags });
  };
  const append = (tab: Page, ...values: string[]) =>
    tab.evaluate(`append(${JSON.stringify(values)})`);
  const whenSent = (tab: Page) => tab.evaluate("whenSent()");

  await withChromium(
    async (browser) => {
      const [one, two] = [await browser.newPage(), await browser.newPage()];
      // A target with a query is no path of the page's server.
      await browser.route(`${origin}/?*`, (route) => route.continue({ url: `${origin}/` }));
      for (const tab of [one, two]) await tab.goto(`${origin}/?log=${encodeURIComponent(url)}`);
      assert.equal(await one.evaluate("isSecureContext"), false);

      await browser.setOffline(true);
      await append(one, "a", "b");
      await append(two, "c");
      assert.equal(await one.evaluate("count()"), 3);
      await browser.setOffline(false);
      await whenSent(one);

      // The server has appended, and nobody is told.
      const killed = Promise.withResolvers<void>();
      await browser.route(
        /LogService\/Produce$/,
        async (route) => {
          await route.fetch();
          await server.kill();
          await route.abort();
          killed.resolve();
        },
        { times: 1 },
      );
      await append(one, "d", "e");
      await killed.promise;
      await append(two, "f");
      await Promise.all([one.reload(), two.reload()]);
      await append(two, "g");
      await restart();
      await whenSent(two);
      const texts: string[] = [];
      for await (const record of connect(url).topic("default").read()) texts.push(record.text());
      assert.deepEqual(texts, ["a", "b", "c", "d", "e", "f", "g"]);

      assert.deepEqual(await one.evaluate("readOn(3)"), ["a", "b", "c"]);
      await one.reload();
      assert.deepEqual(await one.evaluate("readOn(9)"), ["d", "e", "f", "g"]);

      // IDs and delays are kept with their records.
      const jobs = await connect(url).createTopic("jobs");
      await jobs.append({ key: "page", value: "first" }, { id: "a" });
      await browser.setOffline(true);
      await one.evaluate('append(["plain"], "jobs")');
      await one.evaluate('append(["again"], "jobs", { id: "a" })');
      await one.evaluate('append(["later"], "jobs", { id: "b", delay: "1h" })');
      await browser.setOffline(false);
      await whenSent(one);
      const stored: unknown[] = [];
      for await (const job of jobs.read()) stored.push([job.text(), job.id, "notBefore" in job]);
      assert.deepEqual(stored, [
        ["first", "a", false],
        ["plain", undefined, false],
        ["later", "b", true],
      ]);

      // What docs/guides/browsers.md shows.
      await connect(url).createTopic("orders");
      const example = examplesOf("docs/guides/browsers.md").replace("http://127.0.0.1:8400", url);
      writeFileSync(join(outdir, "offline.ts"), example);
      const printed = two.waitForEvent("console", (message) => message.type() === "log");
      const path = build(join(outdir, "offline.ts"), "offline.js");
      await two.addScriptTag({ path, type: "module" });
      assert.equal((await printed).text(), '{"total":3}');

      await one.evaluate('append(["x", "y"], "nothing")');
      await whenSent(one);
      const refused = [await one.evaluate("refused"), await two.evaluate("refused")].flat();
      assert.deepEqual(refused, ["TOPIC_NOT_FOUND x", "TOPIC_NOT_FOUND y"]);

      await two.close();
      // Chromium takes half a minute to notice a lower quota.
      await one.evaluate(`{
        const { add } = IDBObjectStore.prototype;
        IDBObjectStore.prototype.add = () => {
          IDBObjectStore.prototype.add = add;
          throw new DOMException("", "QuotaExceededError");
        };
      }`);
      assert.match(`${await one.evaluate("tellAppend()")}`, /the browser's storage is full/);
      await one.evaluate(
        'new Promise((done) => { indexedDB.open("proglog-outbox-default", 2).onsuccess = done })',
      );
      assert.match(`${await one.evaluate("tellAppend()")}`, /newer version .* reload the page/);
      assert.match(`${await one.evaluate("tellOpen()")}`, /newer version .* reload the page/);
      await one.evaluate('Object.defineProperty(globalThis, "indexedDB", { value: undefined })');
      assert.match(`${await one.evaluate("tellOpen()")}`, /does not let this page store data/);
    },
    ["--host-resolver-rules=MAP proglog.test 127.0.0.1"],
  );
});

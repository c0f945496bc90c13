// @tiers release
// @runtimes node
// @needs chromium

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { renameSync, rmSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { serve } from "@hono/node-server";
import { serveStatic } from "@hono/node-server/serve-static";
import { Hono } from "hono";
import type { Page } from "playwright-core";
import { withChromium } from "../system/clients/browser/chromium.ts";

// Goal: a reader finds pages by navigation and by search, on a desktop and a phone, with only a static file server.
// Method: the site is built for a path, as on GitHub Pages, which also checks its links. Requests for anything else are blocked.

const BASE = "/site-test/";

const heading = (page: Page, name: string) => page.getByRole("heading", { name, exact: true });
const link = (page: Page, name: string) => page.getByRole("link", { name, exact: true }).first();

const CHECKS: Record<string, (page: Page, url: string) => Promise<void>> = {
  async "the navigation leads to a service, and a field to its type"(page, url) {
    await page.goto(url);
    for (const name of ["Reference", "API"]) {
      await page.locator("summary").getByText(name, { exact: true }).click();
    }
    await link(page, "LogService").click();
    await page
      .getByRole("main")
      .getByRole("link", { name: "ProduceRequest", exact: true })
      .first()
      .click();
    await page.waitForURL(`${url}reference/api/log/#producerequest`);
  },

  async "the search finds a concept, a flag and an error reason"(page, url) {
    for (const [query, path] of [
      ["dead letter", "concepts/consumer-groups/"],
      ["--kafka-auto-create-partitions", "guides/kafka/"],
      ["CONDITION_EXPIRED", "reference/errors/"],
    ] as const) {
      await page.goto(url);
      await page.getByRole("button", { name: "Search" }).click();
      await page.getByRole("dialog").locator("input").fill(query);
      await page.getByRole("dialog").locator(`a[href="${BASE}${path}"]`).first().click();
      await page.waitForURL(url + path);
    }
  },

  async "tabs remember the language, and a link opens its tab"(page, url) {
    await page.goto(`${url}guides/transactions/`);
    await page.getByRole("tab", { name: "Python" }).click();
    await page.getByRole("tabpanel").getByText("import threading").waitFor();
    await page.goto(`${url}guides/kafka/`);
    await heading(page, "Python").waitFor();
    await page.goto(`${url}guides/transactions/#go`);
    await heading(page, "Go").waitFor();
    await page.goto(`${url}guides/python-jobs/`);
    await page.getByRole("navigation", { name: "Language" }).getByText("Go").click();
    await page.waitForURL(`${url}guides/go-jobs/`);
  },

  async "diagrams are drawn"(page, url) {
    await page.goto(`${url}concepts/consumer-groups/`);
    await page.locator(".mermaid svg").getByText("Waiting for redelivery").waitFor();
    await page.goto(`${url}architecture/`);
    await page.locator(".mermaid svg").getByText("Other nodes").waitFor();
  },

  async "on a phone, pages fit the width and the menu works"(page, url) {
    await page.setViewportSize({ width: 375, height: 700 });
    for (const path of ["", "architecture/", "reference/settings/", "reference/api/log/"]) {
      await page.goto(url + path);
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 375, path);
    }
    const cell = await page.getByText("Name of the topic to append to.").first().boundingBox();
    assert.ok(cell !== null && cell.x + cell.width <= 375, "A description is out of view");
    await page.getByRole("button", { name: "Menu" }).click();
    await link(page, "Installation").click();
    await heading(page, "Install proglog").waitFor();
  },
};

// The build alone can exceed the time limit of a unit test.
test("the site", { timeout: 900_000 }, async (t) => {
  execFileSync("node", ["scripts/site/main.ts", "--base", BASE]);
  // A build for this path must not be mistaken for the result of `npm run site`.
  rmSync(`dist${BASE}`, { recursive: true, force: true });
  renameSync("dist/site", `dist${BASE}`);
  const { fetch } = new Hono().use(`${BASE}*`, serveStatic({ root: "dist" }));
  const server = serve({ fetch, hostname: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`;

  await withChromium(async (browser) => {
    const problems: string[] = [];
    browser.setDefaultTimeout(120_000);
    browser.on("weberror", (error) => problems.push(error.error().message));
    browser.on("response", (response) => response.status() >= 400 && problems.push(response.url()));
    await browser.route(
      ({ href }) => !href.startsWith(url),
      (route) => {
        problems.push(route.request().url());
        return route.abort();
      },
    );
    for (const [name, check] of Object.entries(CHECKS)) {
      const page = await browser.newPage();
      await t.test(name, () => check(page, url));
      await page.close();
    }
    assert.deepEqual(problems, []);
  });
});

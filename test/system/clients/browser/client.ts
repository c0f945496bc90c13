import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import type { BrowserContext, Page } from "playwright-core";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import type { Client } from "../support/shared-server.ts";
import { type NetworkWatch, watchNetwork } from "./network-watch.ts";
import type { PageGlobal, Target } from "./page-api.ts";
import { pageChecks } from "./page-checks.ts";
import { TRANSPORTS, WAYS } from "./ways.ts";

async function openPage(browser: BrowserContext, url: string): Promise<Page> {
  const page = await browser.newPage();
  page.on("pageerror", (error) => process.stderr.write(`${error.stack}\n`));
  await page.goto(url);
  return page;
}

/**
 * Opens the page at `url` in a window that shares no connections or caches with others.
 * @returns clients in it that call the server at `baseUrl` in ways of `ways.ts`, and what their requests were answered
 */
export async function openClients(
  browser: BrowserContext,
  ways: readonly string[],
  { url, baseUrl }: { readonly url: string; readonly baseUrl: string },
): Promise<{ readonly clients: readonly Client[]; readonly network: NetworkWatch }> {
  const own = (await browser.browser()?.newContext()) ?? assert.fail("no browser");
  const page = await openPage(own, url);
  const restarts = new Map<string, () => Promise<void>>();
  await page.exposeFunction("restart", (name: string) => restarts.get(name)?.());
  const network = await watchNetwork(own, page, baseUrl);
  const clients: Client[] = [];
  for (const name of ways) {
    const { transport, isHttp2, without = [] } = WAYS[name] ?? assert.fail(`no way ${name}`);
    const target: Target = { name, baseUrl, transport, isHttp2 };
    await page.evaluate((given) => (globalThis as unknown as PageGlobal).open(given), target);
    clients.push({
      name,
      checks: Object.keys(pageChecks(isHttp2)).filter((check) => !without.includes(check)),
      run: async (check, restart) => {
        restarts.set(name, restart);
        await page.evaluate(
          ([client, given]) => (globalThis as unknown as PageGlobal).check(client, given),
          [name, check] as const,
        );
      },
    });
  }
  return { clients, network };
}

/** Checks that a page of one origin can call the server at `baseUrl`, and that one of another origin cannot. */
export async function checkOrigins(
  t: TestContext,
  browser: BrowserContext,
  baseUrl: string,
  { allowed, other }: { readonly allowed: string; readonly other: string },
): Promise<void> {
  const intrude = async (page: string) => {
    const before = await countRecords(baseUrl);
    const gotThrough = await (await openPage(browser, page)).evaluate(
      (url) => (globalThis as unknown as PageGlobal).intrude(url),
      baseUrl,
    );
    return { gotThrough, written: (await countRecords(baseUrl)) - before };
  };
  const transports = Object.keys(TRANSPORTS).length;
  // Shows that the next check would see a page that gets through.
  await t.test("allowed-origin", async () => {
    const { gotThrough, written } = await intrude(allowed);
    assert.equal(gotThrough.length, 2 * transports);
    assert.equal(written, transports);
  });
  await t.test("other-origin", async () => {
    assert.deepEqual(await intrude(other), { gotThrough: [], written: 0 });
  });
}

/** The number of records of the topic `default`, asked outside of the browser. */
async function countRecords(baseUrl: string): Promise<number> {
  const nodeOptions = { rejectUnauthorized: false };
  const transport = createConnectTransport({ baseUrl, httpVersion: "1.1", nodeOptions });
  const answer = await createClient(LogService, transport).consume({ topic: "default" });
  return Number(answer.highWatermark);
}

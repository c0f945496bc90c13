// @tiers release
// @runtimes node
// @needs chromium
// @schedule own-process

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, type TestContext, test } from "node:test";
import type { Page } from "playwright-core";
import { connect } from "proglog";
import { runUntilPrinted } from "../../sdk/examples.ts";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { lastingAddress } from "../../support/free-port.ts";
import { withChromium } from "../clients/browser/chromium.ts";
import { generateExampleClient } from "../clients/browser/example.ts";
import { servePages } from "../clients/browser/page-server.ts";
import { ClientProject } from "./client-project.ts";

// Goal: the client works with Vite and Next.js, and a generated one with React.
// Method: put it into the project in bundlers/ as an installation from git does, build that, and run what was built.

const VITE = "node_modules/vite/bin/vite.js";
const NEXT = "node_modules/next/dist/bin/next";

const project = new ClientProject("bundlers");
const dir = makeDirectory("bundlers");
let server: ServerProcess;
let url: string;
before(async () => {
  await project.install({ withBundlers: true });
  server = await ServerProcess.start(dir, { flags: ["--cors-origins", "*"] });
  url = `http://${server.address}`;
});
after(async () => {
  await server?.kill();
  removeDirectory(dir);
});

/** Runs a web server of the project until the test ends. @returns the origin that it prints */
async function startWebServer(
  t: TestContext,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<string> {
  const child = spawn(process.execPath, args, {
    cwd: project.dir,
    env: { ...env, NO_COLOR: "1" },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = once(child, "exit");
  t.after(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  for await (const line of createInterface(child.stdout)) {
    const origin = /http:\/\/127\.0\.0\.1:\d+/.exec(line)?.[0];
    if (origin !== undefined) return origin;
  }
  return assert.fail(`${args[0]} printed no address`);
}

test("the documented React page survives failures behind Vite's proxy, and hidden tabs leave their connections", async (t) => {
  const data = makeDirectory("react");
  const flags = await lastingAddress();
  let running = await ServerProcess.start(data, { flags });
  t.after(async () => {
    await running.kill();
    removeDirectory(data);
  });
  for (const name of ["orders", "payments"])
    await running.clients().topics.createTopic({ topic: name });

  const root = join(project.dir, "react");
  await generateExampleClient(root);
  const document = readFileSync("examples/browser/README.md", "utf8");
  for (const [, name = "", text = ""] of document.matchAll(/^```jsx? file=(\S+)\n(.*?)^```$/gms))
    writeFileSync(join(root, name), text.replace("127.0.0.1:8400", running.address));
  const html = '<div id="root"></div><script type="module" src="./main.jsx"></script>';
  writeFileSync(join(root, "index.html"), html);
  const origin = await startWebServer(t, [VITE, root, "--host=127.0.0.1", "--port=0"], project.env);

  const sent: string[] = [];
  const send = async (tab: Page, text: string) => {
    await tab.getByLabel("orders").fill(text);
    await tab.getByLabel("orders").press("Enter");
    await tab.getByText(text).waitFor();
    sent.push(text);
    assert.deepEqual(await tab.locator("p").allTextContents(), sent);
  };
  // A headless browser treats every tab as visible.
  const setHidden = (tab: Page, isHidden: boolean) =>
    tab.evaluate(`Object.defineProperty(document, "hidden", { value: ${isHidden}, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));`);
  await withChromium(async (browser) => {
    const first = await browser.newPage();
    await first.goto(origin);
    await send(first, "before the restart");
    await running.kill();
    await first.getByLabel("orders").fill("after the restart");
    await first.getByLabel("orders").press("Enter");
    await first.getByRole("alert").filter({ hasText: "Sending failed" }).waitFor();
    assert.equal(await first.getByLabel("orders").inputValue(), "after the restart");
    running = await ServerProcess.start(data, { flags });
    await send(first, "after the restart");
    await first.getByRole("alert").waitFor({ state: "detached" });
    assert.equal(await first.getByLabel("orders").inputValue(), "");

    // Three tabs with two tails each would occupy all six connections.
    let visible = first;
    for (const number of [2, 3, 4]) {
      await setHidden(visible, true);
      visible = await browser.newPage();
      await visible.goto(origin);
      await send(visible, `from tab ${number}`);
    }
    await setHidden(first, false);
    await send(first, "back in the first tab");

    const log = connect(`http://${running.address}`);
    t.after(() => log.close());
    const values = Array.from({ length: 120 }, (_, index) => `payment ${index}`);
    const payments = log.topic("payments");
    await payments.appendAll(values.map((value, index) => ({ key: `ann/${index}`, value })));
    await payments.append({ key: "ben/1", value: "of another user" });
    await first.reload();
    await first.getByLabel("payments").fill("by card");
    await first.getByLabel("payments").press("Enter");
    await first.getByText("by card").waitFor();
    const shown = await first.locator("form").last().locator("p").allTextContents();
    assert.deepEqual(shown, [...values, "by card"].slice(-100));
    const tombstone = { key: Buffer.from("ann/card"), deletion: true };
    await running.clients().log.produce({ topic: "payments", records: [tombstone] });
    await first.getByText("ann/card was deleted").waitFor();

    await running.clients().topics.deleteTopic({ topic: "payments" });
    await first
      .getByRole("status")
      .filter({ hasText: /^Reconnecting: Cannot use topic "payments"/ })
      .waitFor();
    await running.clients().topics.createTopic({ topic: "payments", settings: { partitions: 2 } });
    const records = [{ key: Buffer.from("ann/1"), value: Buffer.from("in a partition") }];
    await running.clients().log.produce({ topic: "payments", records });
    await first.getByText("in a partition").waitFor();
    assert.equal(await first.locator("form").last().locator("p").count(), 1);
  });
});

test("a page of Vite follows through the documented SharedWorker, and without it if it fails", async (t) => {
  const document = readFileSync("docs/guides/browsers.md", "utf8");
  const [worker = "", page = ""] = [...document.matchAll(/^```js\n(.*?)^```$/gms)].map(
    ([, script = ""]) => script,
  );
  const main = `${page.replace("http://log.example.com:8400", url)}
import { follow } from "./follow.js";
window.follow = () => void follow(log);
window.workerFailed = new Promise((resolve) => worker.addEventListener("error", () => resolve()));`;
  writeFileSync(join(project.dir, "vite/log-worker.js"), worker);
  writeFileSync(join(project.dir, "vite/main.js"), main);
  await project.run(process.execPath, VITE, "build", "vite");

  const built = join(project.dir, "vite/dist");
  const assets = globSync("assets/*", { cwd: built });
  const workerScript = assets.find((path) => path.startsWith("assets/log-worker-"));
  assert.ok(workerScript, `the worker is a file of its own: ${assets}`);
  const log = connect(url);
  const topic = await log.createTopic("vite");
  await topic.append("old");
  await withChromium(async (browser) => {
    for (const hasWorker of [true, false]) {
      const served = assets.filter((path) => hasWorker || path !== workerScript);
      const files = Object.fromEntries(served.map((path) => [`/${path}`, join(built, path)]));
      const pages = await servePages({ "/": join(built, "index.html"), ...files });
      t.after(() => pages.close());
      const tab = await browser.newPage();
      const requests: string[] = [];
      tab.on("request", (request) => requests.push(request.url()));
      // On a busy machine the worker may start after the tab has stopped waiting for it.
      if (hasWorker) await tab.addInitScript("window.setTimeout = () => 0");
      await tab.goto(pages.loopback);
      if (!hasWorker) await tab.evaluate("workerFailed");
      await tab.evaluate("follow()");
      await tab.getByText("old;").waitFor();
      await topic.append(`new ${hasWorker}`);
      await tab.getByText(`new ${hasWorker};`).waitFor();
      const hasOwnStream = requests.some((request) => request.endsWith("/Follow"));
      assert.equal(hasOwnStream, !hasWorker);
      await tab.close();
    }
  });
  await log.close();
});

test("a route of Next.js appends and reads, its page follows, and the recipe for jobs works", async (t) => {
  const guide = readFileSync("docs/guides/typescript-jobs.md", "utf8");
  for (const [, name = "", text = ""] of guide.matchAll(/^```js file=(\S+)\n(.*?)^```$/gms)) {
    const file = join(project.dir, "next", name);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
  }
  const env = { ...project.env, PROGLOG_SERVER: url };
  await project.run(process.execPath, NEXT, "build", "next");
  const args = [NEXT, "start", "next", "--hostname=127.0.0.1", "--port=0"];
  const origin = await startWebServer(t, args, env);
  const query = `?log=${encodeURIComponent(url)}`;
  const post = async (body: string) => {
    const response = await fetch(`${origin}/api${query}`, { method: "POST", body });
    assert.equal(await response.text(), body);
  };
  for (const email of ["ann", "ann", "ben"]) {
    const order = { body: JSON.stringify({ email }), headers: { "idempotency-key": "1" } };
    assert.equal((await fetch(`${origin}/orders`, { method: "POST", ...order })).status, 202);
  }
  const worker = ["next/worker.mjs"];
  const mailed = await runUntilPrinted(worker, { cwd: project.dir, env }, [
    "mailed ann",
    "mailed ben",
  ]);
  assert.equal(mailed.length, 2);

  await post("first");
  await withChromium(async (browser) => {
    const tab = await browser.newPage();
    await tab.goto(`${origin}/${query}`);
    await tab.getByText("first").waitFor();
    await post("second");
    await tab.getByText("second").waitFor();
  });
});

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
import { after, before, test } from "node:test";
import { connect } from "proglog";
import { runUntilPrinted } from "../../sdk/examples.ts";
import { makeFolder, removeFolder, ServerProcess } from "../../support/child-process/server.ts";
import { withChromium } from "../clients/browser/chromium.ts";
import { servePages } from "../clients/browser/page-server.ts";
import { ClientProject } from "./client-project.ts";

// Goal: the client works with Vite and Next.js.
// Method: put it into the project in bundlers/ as an installation from git does, build that, and run what was built.

const NEXT = "node_modules/next/dist/bin/next";

const project = new ClientProject("bundlers");
const dir = makeFolder("bundlers");
let server: ServerProcess;
let url: string;
before(async () => {
  await project.install({ withBundlers: true });
  server = await ServerProcess.start(dir, { flags: ["--cors-origins", "*"] });
  url = `http://${server.address}`;
});
after(async () => {
  await server?.kill();
  removeFolder(dir);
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
  await project.run(process.execPath, "node_modules/vite/bin/vite.js", "build", "vite");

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
  const next = spawn(process.execPath, args, {
    cwd: project.dir,
    env,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = once(next, "exit");
  t.after(async () => {
    next.kill("SIGKILL");
    await ended;
  });
  let origin: string | undefined;
  for await (const line of createInterface(next.stdout)) {
    origin = /http:\/\/127\.0\.0\.1:\d+/.exec(line)?.[0];
    if (origin !== undefined) break;
  }
  assert.ok(origin, "Next.js prints its address");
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

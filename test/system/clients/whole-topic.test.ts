// @tiers ci
// @runtimes node
// @needs chromium curl go jq
// @schedule real-timers

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import type { BrowserContext } from "playwright-core";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { withChromium } from "./browser/chromium.ts";
import { servePages } from "./browser/page-server.ts";
import { GuideUser } from "./support/connect-guide.ts";
import { MODULE_DIR } from "./support/go-module.ts";
import { runBuildStep } from "./support/test-client.ts";

// Goal: a program without a library, which uses only topic names, keys and cursors, gives the same results on 1 and on 64
// partitions. Method: the programs in whole-topic/ perform the same steps together, and a server is killed as each step begins.

const SOURCE = join(import.meta.dirname, "whole-topic");
const tenant = (name: string, value: number) =>
  Array.from({ length: 10 }, (_, at) => `${name}/${at}=${value}`).join(" ");

/** What each step prints. */
const EXPECTED = [
  "appended",
  "ok ok failed_precondition",
  tenant("a", 2),
  tenant("a", 3),
  "3 - held / 3 2 1 / 20 3 1 held 20 2 20 1",
  "61 jobs",
  `10 deleted: ${tenant("b", 3)} lock=held`,
];

/** Performs the next step of a program. @returns the line that it prints */
type Step = () => Promise<string | undefined>;

function startProcess(t: TestContext, command: string, args: readonly string[]): Step {
  const child = spawn(command, args, { stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => child.kill("SIGKILL"));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async () => {
    child.stdin.write("\n");
    return (await lines.next()).value;
  };
}

async function startPage(
  browser: BrowserContext,
  url: string,
  args: readonly string[],
): Promise<Step> {
  const page = await browser.newPage();
  await page.goto(url);
  let printed = Promise.withResolvers<string>();
  const [topic, ...urls] = args.map((arg) => JSON.stringify(arg));
  let resume = () => {
    page.evaluate(`run(${topic}, [${urls}], report)`).catch((error) => printed.resolve(`${error}`));
  };
  await page.exposeFunction("report", (line: string) => {
    printed.resolve(line);
    return new Promise<void>((resolve) => {
      resume = resolve;
    });
  });
  return () => {
    printed = Promise.withResolvers();
    resume();
    return printed.promise;
  };
}

/** Generates the client as the Connect guide does. @returns the executable */
async function buildGo(t: TestContext): Promise<string> {
  const user = await GuideUser.create();
  t.after(() => user.close());
  await user.setUp();
  const { dir, install } = user.project("Go", "go");
  const sums = [MODULE_DIR, join(import.meta.dirname, "go")].map((module) =>
    readFileSync(join(module, "go.sum"), "utf8"),
  );
  writeFileSync(join(dir, "go.sum"), sums.join(""));
  cpSync(join(SOURCE, "main.go"), join(dir, "main.go"));
  await user.run(`${install}go build -o main .`, dir);
  return join(dir, "main");
}

test("curl, connect-go and gRPC-Web give the same results on 1 and 64 partitions while servers are killed", {
  timeout: 900_000,
}, async (t) => {
  const dir = makeDirectory("whole-topic");
  const go = await buildGo(t);
  const [html, script] = [join(dir, "page.html"), join(dir, "page.js")];
  const bundle = ["build", "--target=browser", `--outfile=${script}`, join(SOURCE, "page.ts")];
  await runBuildStep(["node_modules/.bin/bun", ...bundle]);
  writeFileSync(html, '<script type="module" src="page.js"></script>');
  const pages = await servePages({ "/": html, "/page.js": script });
  t.after(() => pages.close());
  const flags = ["--cors-origins", pages.loopback];
  const cluster = await ClusterProcesses.start({
    dir: join(dir, "cluster"),
    flags,
    hasPings: false,
  });
  t.after(() => cluster.close().finally(() => removeDirectory(dir)));

  await withChromium(async (browser) => {
    const starters: Record<string, (args: string[]) => Step | Promise<Step>> = {
      curl: (args) => startProcess(t, "bash", [join(SOURCE, "main.sh"), ...args]),
      go: (args) => startProcess(t, go, args),
      page: (args) => startPage(browser, pages.loopback, args),
    };
    const { topics, groups } = (await cluster.leaderOf()).calls;
    const programs = new Map<string, Step>();
    for (const [client, start] of Object.entries(starters)) {
      for (const partitions of [1, 64]) {
        const topic = `${client}-${partitions}`;
        await topics.createTopic({ topic, settings: { partitions } });
        await groups.createGroup({ topic, group: "workers" });
        programs.set(topic, await start([topic, ...cluster.nodes.map(({ url }) => url)]));
      }
    }
    for (const [at, expected] of EXPECTED.entries()) {
      await cluster.whenSettled();
      const victim = cluster.nodes[at % cluster.nodes.length] ?? assert.fail();
      const steps = [...programs].map(async ([topic, step]) => [topic, await step()]);
      await victim.kill();
      assert.deepEqual(
        await Promise.all(steps),
        [...programs.keys()].map((topic) => [topic, expected]),
      );
      await cluster.restart(victim);
    }
  });
});

// @tiers release
// @runtimes node
// @needs go python
// @schedule real-timers

// Goal: a small shop in each language loses no job, and makes no dead letter, through an outage of its mailer, a deployment
// and kill -9 of the server. Method: examples/shop/LANGUAGE is copied out of the checkout, and its README is followed there.
// `--test-name-pattern=python` selects one language.

import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { EXECUTABLE, removeDirectory, ServerProcess } from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { commandsOf, READERS_PATH, runInShell, startInShell } from "./support/example-readme.ts";
import { installScript, MODULE_DIR } from "./support/go-module.ts";
import { runBuildStep } from "./support/test-client.ts";

interface Shop {
  /** The name of its directory in examples/shop. */
  readonly language: string;
  /** The file of the program, which may have `LINES_MAX` lines that are not blank. */
  readonly source: string;
  /** A part of the program that is exempt from that limit. */
  readonly uncounted?: RegExp;
  /** The shell commands of its README or guide. `order` appends 3 orders, and `work` uses the mailer at port 8025. */
  readonly commands: Readonly<Record<"install" | "test" | "order" | "work", string>>;
  /** A further command that must succeed. */
  readonly check?: string;
  /** Does what the reader has done before. @returns the variables for the commands */
  prepare?(cwd: string): Promise<Record<string, string>>;
}

const SHOPS: readonly Shop[] = [
  {
    language: "typescript",
    source: "shop.ts",
    commands: commandsOf("shop/typescript"),
    check:
      '"$CLONE/node_modules/.bin/tsc" --noEmit --strict --skipLibCheck --allowImportingTsExtensions --module nodenext --types node --typeRoots "$CLONE/node_modules/@types" *.ts',
  },
  {
    language: "python",
    source: "shop.py",
    commands: commandsOf("shop/python"),
    async prepare(cwd) {
      const venv = join(cwd, "../venv");
      await runBuildStep(["python3", "-m", "venv", venv]);
      return { PATH: `${venv}/bin:${READERS_PATH}`, no_proxy: "127.0.0.1" };
    },
  },
  {
    language: "go",
    source: "main.go",
    // gofmt puts each import on a line of its own.
    uncounted: /^import \(.*?^\)/ms,
    commands: {
      install: installScript("go-jobs", "go"),
      test: "go test",
      order: "./shop order 3",
      work: "MAILER_URL=http://127.0.0.1:8025 ./shop",
    },
    prepare: async () => ({ MODULE_DIR }),
  },
];

const LINES_MAX = 40;
const ORDER_COUNT = 30;
/** The fifth attempt comes after 15 seconds. */
const OUTAGE_ATTEMPTS = 5;
const PATIENCE = { deadlineMs: 180_000 };

/** The shop's dependency. It fails, or holds its requests, or accepts them. */
async function startMailer(t: TestContext) {
  const mailer = {
    url: "",
    isDown: true,
    failures: new Map<number, number>(),
    held: undefined as (() => void)[] | undefined,
    sent: new Set<number>(),
    release() {
      for (const respond of mailer.held?.splice(0) ?? []) respond();
    },
  };
  const server = createServer(async (request, response) => {
    const { id } = (await json(request).catch(() => ({}))) as { id: number };
    const { isDown, failures, held, sent } = mailer;
    if (held) await new Promise<void>((resolve) => held.push(resolve));
    if (isDown) failures.set(id, (failures.get(id) ?? 0) + 1);
    // The nightly job may run during the test.
    else if (id >= 1 && id <= ORDER_COUNT) sent.add(id);
    response.writeHead(isDown ? 503 : 204).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  mailer.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  return mailer;
}

async function checkShop(t: TestContext, shop: Shop): Promise<void> {
  const dir = mkdtempSync(join(tmpdir(), "proglog-shop-"));
  const [cwd, dataDir] = [join(dir, "shop"), join(dir, "data")];
  let server = await ServerProcess.start(dataDir);
  t.after(() => server.kill().then(() => removeDirectory(dir)));
  cpSync(join("examples/shop", shop.language), cwd, { recursive: true });
  const source = readFileSync(join(cwd, shop.source), "utf8").replace(shop.uncounted ?? "", "");
  const { length } = source.match(/^.*\S/gm) ?? [];
  assert.ok(length <= LINES_MAX, `The shop has ${length} lines`);
  const { install, test: runTests, order, work } = shop.commands;
  const prepared = {
    ...(await shop.prepare?.(cwd)),
    CLONE: process.cwd(),
    PROGLOG_BIN: EXECUTABLE,
  };
  const steps = [install.replace("/path/to/proglog", () => "$CLONE"), shop.check ?? "", runTests];
  await runInShell(steps.join("\n"), { cwd, env: prepared });

  const mailer = await startMailer(t);
  const url = `http://${server.address}`;
  const env = { ...prepared, PROGLOG_SERVER: url };
  const printed = { stdout: "", stderr: "" };
  /** Starts a worker. @returns a function that stops it */
  const deploy = () => {
    const child = startInShell(work.replace("http://127.0.0.1:8025", mailer.url), { cwd, env });
    t.after(() => child.kill("SIGKILL"));
    for (const name of ["stdout", "stderr"] as const) {
      child[name].on("data", (chunk) => {
        printed[name] += chunk;
      });
    }
    const closed = once(child, "close");
    return async () => {
      child.kill("SIGTERM");
      assert.deepEqual(await closed, [0, null], printed.stderr.slice(-2_000));
    };
  };
  const until = (what: string, check: () => boolean | Promise<boolean>) =>
    eventually(what, async () => (await check()) || Error(printed.stderr.slice(-2_000)), PATIENCE);
  const isHolding = () => Boolean(mailer.held?.length);

  const stopOld = deploy();
  await runInShell(order.replace("order 3", `order ${ORDER_COUNT}`), { cwd, env });
  await until("a long outage", () => Math.max(...mailer.failures.values()) >= OUTAGE_ATTEMPTS);
  assert.match(printed.stderr, /mailer/, "Failures are logged with their group");

  mailer.isDown = false;
  mailer.held = [];
  await until("a job in the old worker", isHolding);
  // These requests get no response, unless the worker waits for them for a second.
  const releasing = setInterval(mailer.release, 1_000);
  await stopOld().finally(() => clearInterval(releasing));
  mailer.held = [];
  const stopNew = deploy();
  await until("a job in the new worker", isHolding);

  await server.kill();
  mailer.release();
  mailer.held = undefined;
  server = await ServerProcess.start(dataDir, { flags: ["--listen", server.address] });
  const log = connect(url);
  t.after(() => log.close());
  await until("all jobs to be done", async () => {
    const { lag, deadLetters } = await createAdmin(log).getGroup("orders", "mailer");
    assert.equal(deadLetters, 0);
    return lag === 0;
  });
  assert.equal(mailer.sent.size, ORDER_COUNT);
  await stopNew();

  // The workers can know a span of the process that ordered only from the record.
  for await (const record of log.topic("orders").read()) {
    if (record.headers["scheduled-time"]) continue;
    const parent = new TextDecoder().decode(record.headers["traceparent"]);
    const [, spanId] = /^00-[0-9a-f]{32}-([0-9a-f]{16})-/.exec(parent) ?? [];
    assert.ok(spanId && printed.stdout.includes(spanId), `No span is linked to "${parent}"`);
  }
}

for (const shop of SHOPS) {
  const options = { timeout: 900_000 };
  test(`the shop in ${shop.language} loses no job`, options, (t) => checkShop(t, shop));
}

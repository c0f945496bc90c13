import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { connect } from "proglog";
import { examplesOf } from "../../../sdk/examples.ts";
import { runCommand } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { FakeRegistry, serialized } from "../../../support/fake-registry.ts";
import { activeCalls, bundleApplication } from "../browser/application-page.ts";
import { bundleExample, bundleReadme, generateExampleClient } from "../browser/example.ts";
import { pageChecks } from "../browser/page-checks.ts";
import { servePages } from "../browser/page-server.ts";
import { WAYS } from "../browser/ways.ts";
import { answerTo, startExample } from "../support/answers-example.ts";
import { type Client, SharedServer } from "../support/shared-server.ts";
import { button, field, type Session, withRole } from "./session.ts";
import { bundle, directoryOf, startSite, writeTlsFiles } from "./site.ts";

// Goal: what the manual shows for browsers also works in the engines other than Chromium's. Method: the pages, the programs
// of the guides and the console run unchanged in a real browser, against the executable.

const LARGE = "x".repeat(300_000);

export const CHECKS: Readonly<Record<string, (t: TestContext, page: Session) => Promise<void>>> = {
  "large records do not wait for the regular heartbeat": checkLargeRecords,
  "generated clients over HTTP/1.1": (t, page) => checkGeneratedClients(t, page, false),
  "generated clients over HTTP/2": (t, page) => checkGeneratedClients(t, page, true),
  "examples/browser and the README's program": checkExamples,
  "examples/answers resumes an answer after a reload": checkAnswers,
  "the library appends, follows and works through a restart, and tabs share a worker": checkLibrary,
  "the guide's outbox keeps its records through a reload while the server is down": checkOutbox,
  "the guide's EventSource resumes after a restart, with and without tickets": checkEventSource,
  "the console follows, appends, decodes and draws": checkConsole,
};

async function checkLargeRecords(t: TestContext, page: Session): Promise<void> {
  const { dir, origin, url } = await startSite(t);
  await bundle("test/system/clients/engines/tails.ts", join(dir, "application.js"));
  await page.goto(origin);
  const is = await page.evaluate<number>(`tail("${url}")`);
  await page.until("tailsWith(0)", is);
  for (let count = 1; count <= 5; count += 1) {
    await fetch(`${url}/streams/default`, { method: "POST", body: LARGE });
    // The regular heartbeat is a minute away.
    const options = { is, deadlineMs: 40_000 };
    await eventually(`record ${count}`, () => page.evaluate(`tailsWith(${count})`), options);
  }
}

async function checkGeneratedClients(t: TestContext, page: Session, isHttp2: boolean) {
  const dir = directoryOf(t);
  const source = "test/system/clients/browser/page";
  await bundle(`${source}.ts`, join(dir, "page.js"));
  const pages = await servePages({ "/": `${source}.html`, "/page.js": join(dir, "page.js") });
  t.after(() => pages.close());
  const flags = ["--cors-origins", pages.loopback, ...(isHttp2 ? writeTlsFiles(dir) : [])];
  const server = await SharedServer.start(t, flags);
  const baseUrl = `${isHttp2 ? "https" : "http"}://${server.address}`;
  await page.goto(pages.loopback);
  // A driver runs one script at a time, so a check that asks for the restart returns, and is continued afterwards.
  await page.evaluate(`void Object.assign(window, {
    runs: {},
    restart: (name) => new Promise((resume) => runs[name].pause(resume)),
    begin: (name, wanted) => new Promise((done, fail) => {
      const run = (runs[name] = { pause: (resume) => done(Boolean((run.resume = resume))) });
      (run.ended = window.check(name, wanted)).then(() => done(false), fail);
    }),
  })`);
  // Over HTTP/2, WebKitGTK's network library keeps at most six calls open, and does not end them when their connection
  // is lost. It does the same with the server of Node.js, and Safari has another library.
  const isGtk = page.browser.startsWith("MiniBrowser");
  const isLimited = isGtk && isHttp2;
  const clients: Client[] = [];
  for (const [name, way] of Object.entries(WAYS)) {
    if (way.isHttp2 !== isHttp2) continue;
    const target = { name, baseUrl, transport: way.transport, isHttp2: isHttp2 && !isLimited };
    await page.evaluate(`window.open(${JSON.stringify(target)})`);
    // In Debian 12's version, the official client of gRPC-Web takes a lost connection for the end of its stream.
    const missesLoss = isLimited || (isGtk && way.transport === "official-text");
    const without = [...(way.without ?? []), ...(missesLoss ? ["reconnect"] : [])];
    clients.push({
      name,
      checks: Object.keys(pageChecks(isHttp2)).filter((check) => !without.includes(check)),
      async run(check, restart) {
        if (!(await page.evaluate(`begin("${name}", "${check}")`))) return;
        await restart();
        await page.evaluate(`runs["${name}"].resume() ?? runs["${name}"].ended`);
      },
    });
  }
  await server.check(t, clients);
}

async function checkExamples(t: TestContext, page: Session): Promise<void> {
  const example = join(directoryOf(t), "example");
  const files = () => ({
    "/fetch.html": "examples/browser/fetch.html",
    "/index.html": "examples/browser/index.html",
    "/bundle.js": join(example, "bundle.js"),
  });
  await generateExampleClient(example);
  await bundleExample(example, "main.js");
  for (const file of ["index.html", "fetch.html"]) {
    await t.test(file, async (t) => {
      const site = await startSite(t, files);
      await page.goto(`${site.origin}/${file}`);
      await page.fill(field("server"), site.url);
      await page.click(button("Tail"));
      const produce = async (value: string) => {
        await page.fill(field("value"), value);
        await page.click(button("Produce"));
        await page.find(`//li[.="${value}"]`);
        await page.until("document.querySelector('[name=value]').value", "");
      };
      await produce("<b>text, not HTML</b>");
      await site.kill();
      await page.find(withRole("status", "Trying again"));
      await site.start();
      await page.find(withRole("status", "Tailing default"));
      await produce("after the restart");
      assert.deepEqual(
        await page.evaluate("[...document.querySelectorAll('li')].map((li) => li.textContent)"),
        ["after the restart", "<b>text, not HTML</b>"],
      );
    });
  }
  await t.test("README.md", async (t) => {
    const { address, origin, url } = await startSite(t, files);
    await bundleReadme(example, address, "console.log = (text) => (document.title = text);\n");
    await page.goto(`${origin}/index.html`);
    await fetch(`${url}/streams/default`, { method: "POST", body: "zürich" });
    await page.until("document.title", "zürich");
  });
}

async function checkAnswers(t: TestContext, page: Session): Promise<void> {
  const { origin, releaseAnswers } = await startExample(t);
  await page.goto(origin);
  await page.fill(field("user"), "ann");
  await page.fill(field("password"), "apple");
  await page.click(button("Sign in"));
  await page.find(withRole("status", "Ready"));
  await page.fill(field("question"), "Who is ann?");
  await page.click(button("Ask"));
  await page.find(withRole("log", " 3, "));
  await page.reload();
  await page.find(withRole("log", " 60, "));
  releaseAnswers();
  await page.find(withRole("status", "Ready"));
  await page.until("document.querySelector('.assistant').textContent", answerTo("Who is ann?"));
}

async function checkLibrary(t: TestContext, page: Session): Promise<void> {
  const site = await startSite(t, (dir) => ({
    "/application.js": join(dir, "out/application.js"),
    "/log-worker.js": join(dir, "out/log-worker.js"),
  }));
  const { dir, origin, url } = site;
  bundleApplication(url, dir, join(dir, "out"));
  await page.goto(origin);
  assert.equal(await page.evaluate(`begin("${url}")`), "OFFSET_MISMATCH");
  await page.until("seen.join()", "a,b");
  await site.kill();
  await site.start();
  assert.equal(await page.evaluate(`append("${url}", "c")`), 2);
  await page.until("seen.join()", "a,b,c");
  await runCommand(["group", "create", "default", "pages", "--offset=end", `--server=${url}`]);
  await page.evaluate(`work("${url}")`);
  const haveCalls = (method: string, is: number) =>
    eventually(`calls of ${method}`, () => activeCalls(url, method), { is });
  await haveCalls("GroupService/Receive", 1);
  await page.evaluate(`append("${url}", "d")`);
  await page.until("seen.slice(3).sort().join()", "d,d is done");

  await page.goto(origin);
  await page.evaluate('follow(log, "one")');
  await page.inNewTab(async () => {
    await page.goto(origin);
    await page.evaluate('follow(log, "two")');
    for (const key of ["one", "two"]) {
      await fetch(`${url}/streams/default/${key}`, { method: "POST", body: key + LARGE });
    }
    await page.until("seen.map((text) => text.slice(0, 3)).join()", "two");
    await haveCalls("LogService/ConsumeStream", 2);
    await haveCalls("FollowService/Follow", 1);
  });
  await page.until("seen.map((text) => text.slice(0, 3)).join()", "one");
}

async function checkOutbox(t: TestContext, page: Session): Promise<void> {
  const site = await startSite(t, () => ({
    "/next": "test/system/clients/browser/application.html",
  }));
  const log = connect(site.url);
  t.after(() => log.close());
  await log.createTopic("orders");
  const guide = examplesOf("docs/guides/browsers.md").replace("http://127.0.0.1:8400", site.url);
  // The guide's read fails while the server is down, but by then its record has been stored.
  const prelude =
    "const printed = (window.printed = []); console.log = (one) => printed.push(one);";
  const program = guide.replace(
    /^for await/m,
    'Object.assign(window, { outbox });\ndocument.title = "stored";\n$&',
  );
  writeFileSync(join(site.dir, "guide.ts"), `${prelude}\n${program}`);
  await bundle(join(site.dir, "guide.ts"), join(site.dir, "application.js"));
  await site.kill();
  await page.goto(site.origin);
  await page.until("document.title", "stored");
  await page.goto("about:blank");
  await site.start();
  await page.goto(site.origin);
  await page.until("window.printed?.join()", '{"total":3},{"total":3}');

  // A page that is left in the middle of a transaction neither blocks the next one, nor fails when the user returns to it.
  await page.evaluate(`void (async () => {
    for (window.turns = 0; ; turns += 1) await Promise.all([outbox.count(), outbox.count()]);
  })()`);
  await page.evaluate('void setTimeout(() => (location.href = "/next"))');
  await page.until("location.pathname + document.title", "/nextstored");
  await page.evaluate("void setTimeout(() => history.back())");
  await page.until("location.pathname + document.title", "/stored");
  // The browser may have loaded the page again instead of keeping it.
  const turns = await page.evaluate<number>("window.turns ?? -1");
  await page.until(`Math.min(window.turns ?? Infinity, ${turns + 2})`, turns + 2);
}

async function checkEventSource(t: TestContext, page: Session): Promise<void> {
  const guide = readFileSync("docs/guides/http.md", "utf8");
  const [open = "", withTicket = ""] = [...guide.matchAll(/^```js\n(.*?)^```$/gms)].map(
    ([, script = ""]) => script,
  );
  const [follow = ""] = /^function follow.*?^}$/ms.exec(open) ?? [];
  const cases = [
    { name: "open", script: open, path: "activity/chat-1", flags: [] },
    {
      name: "tickets",
      script: `${follow}\n${withTicket}`,
      path: "chats/ann/chat-1",
      flags: ["--access", "closed"],
    },
  ];
  for (const { name, script, path, flags } of cases) {
    await t.test(name, async (t) => {
      const site = await startSite(t, undefined, () => flags);
      const token =
        name === "open"
          ? undefined
          : readFileSync(join(site.dir, "data/admin-token"), "utf8").split("\n")[1];
      const log = connect(site.url, token === undefined ? {} : { token });
      t.after(() => log.close());
      await log.createTopic(path.split("/")[0] ?? "");
      const write = async (method: string, body: string, more = {}) => {
        const auth = token && { authorization: `Bearer ${token}` };
        const headers = { "content-type": "text/plain", ...auth, ...more };
        const response = await fetch(`${site.url}/streams/${path}`, { method, headers, body });
        assert.ok(response.ok, await response.text());
      };
      const prelude = `const server = "${site.url}", jwt = "${token}";
        Object.assign(window, { printed: "", sources: [], errorCount: 0 });
        console.log = (text) => (printed += text);
        window.EventSource = class extends EventSource {
          constructor(url) {
            sources.push(super(url));
            this.addEventListener("error", () => (errorCount += 1));
          }
        };`;
      writeFileSync(join(site.dir, "application.js"), `${prelude}\n${script}`);
      await write("PUT", "before ");
      await page.goto(site.origin);
      await page.until("printed", "before ");
      await site.kill();
      // Firefox gives up when its first attempt to reconnect fails.
      await page.until("Math.min(errorCount, 2)", 2);
      await site.start();
      await write("POST", "after", { "stream-closed": "true" });
      await page.until("printed", "before after");
      await page.until("sources.filter((one) => one.readyState !== one.CLOSED).length", 0);
    });
  }
}

async function checkConsole(t: TestContext, page: Session): Promise<void> {
  const registry = new FakeRegistry();
  t.after(() => registry.close());
  const flags = ["--schema-registry", await registry.listen()];
  const site = await startSite(t, undefined, () => flags);
  const log = connect(site.url);
  t.after(() => log.close());
  const orders = await log.createTopic("orders", { partitions: 2 });
  await orders.append({ key: "order-1", value: "the first" });

  await page.goto(site.url);
  await page.evaluate(`{
    problems: window.problems = [],
    listening: ["error", "unhandledrejection", "securitypolicyviolation"].map((type) =>
      window.addEventListener(type, (event) =>
        problems.push(type + ": " + (event.message ?? event.reason ?? event.violatedDirective)))),
  }`);
  await page.click('//table//a[.="orders"]');
  await page.find(withRole("option", "the first"));
  await orders.append({ key: "order-2", value: "while it follows" });
  await page.find(withRole("option", "while it follows"));
  await orders.append({ key: "order-3", value: serialized("avro") });
  await page.find(withRole("option", "9223372036854775807"));

  await page.click(button("Append…"));
  await page.fill(`//dialog${field("key")}`, "order-4");
  await page.fill(`//dialog${field("value")}`, "from the console");
  await page.click(`//dialog${button("Append")}`);
  await page.find(withRole("status", "Appended at offset"));
  const [appended] = await orders.latest(["order-4"]);
  assert.equal(appended?.text(), "from the console");

  await page.evaluate('location.hash = "#/topics/orders/load"');
  await page.find("//figure//canvas");
  // GTK's overlay scrollbar takes the clicks on the lower half of a table's last row.
  for (const group of ["billing", "shipping"]) await log.createQueue("jobs", group);
  await page.evaluate('location.hash = "#/topics/jobs/groups"');
  await page.click('//a[.="billing"]');
  await page.find(button("Move…"));
  await page.evaluate('location.hash = "#/cluster"');
  await page.find(`//main[contains(., "${site.address}")]`);
  assert.deepEqual(await page.evaluate("problems"), []);
}

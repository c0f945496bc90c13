// @tiers ci
// @runtimes node
// @needs chromium curl kcat
// @schedule real-timers

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, type TestContext, test } from "node:test";
import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import type { Locator, Page, Route } from "playwright-core";
import {
  GetLoadHistoryResponseSchema,
  GetStatusResponseSchema,
  ListReplicasResponseSchema,
  ListServersResponseSchema,
  ReplicaRole,
} from "../../../src/gen/proglog/v1/cluster_service_pb.ts";
import {
  GetGroupResponseSchema,
  ListGroupsResponseSchema,
  ListKafkaGroupsResponseSchema,
  Outcome,
} from "../../../src/gen/proglog/v1/group_service_pb.ts";
import {
  ConsumeRequestSchema,
  ConsumeResponseSchema,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";
import {
  type ConsumedRecordSchema,
  type Record as LogRecord,
  ReadDirection,
  RecordSchema,
} from "../../../src/gen/proglog/v1/record_pb.ts";
import {
  DeleteTopicResponseSchema,
  GetSchemaResponseSchema,
  GetTopicResponseSchema,
  KeyErasureWait,
  ListTopicsResponseSchema,
  Partitioning,
} from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { ListTransactionsResponseSchema } from "../../../src/gen/proglog/v1/transaction_service_pb.ts";
import { connect } from "../../../src/sdk/node.ts";
import { startProducer } from "../../kafka/support/transactions.ts";
import { WireClient } from "../../kafka/support/wire-client.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { FakeRegistry, serialized } from "../../support/fake-registry.ts";
import { withChromium } from "./browser/chromium.ts";
import { examine as examinePage } from "./browser/examine.ts";

// Goal: a person finds, appends and rewinds in the console, by its texts and labels alone. Method: one browser and one
// server; the tests follow each other as a visit does. `SCREENSHOTS=DIR` saves pictures, among them those of docs/guides/console.md.

const renderedText = (locator: Locator) => locator.innerText();

const HOSTILE = `<img src=x onerror="document.title='run'">`;
const ITEMS = ["apple", "pear", "plum"];
const RECORDS = 20_000;

describe("the console", () => {
  const dir = makeDirectory("console");
  const registry = new FakeRegistry();
  let server: ServerProcess;
  let page: Page;
  let closeBrowser = () => {};
  const errors: string[] = [];

  before(async () => {
    server = await ServerProcess.start(dir, {
      flags: ["--schema-registry", await registry.listen()],
    });
    const { log, topics, groups } = server.clients();
    await topics.createTopic({ topic: "orders" });
    const bytes = (text: string) => new TextEncoder().encode(text);
    for (let from = 0; from < RECORDS; from += 5_000) {
      const records = Array.from({ length: 5_000 }, (_, more) => {
        const order = (from + more) % 700;
        const value = JSON.stringify({ order, item: ITEMS[more % 3], count: 1 + (more % 9) });
        return { key: bytes(`order-${order}`), value: bytes(value) };
      });
      await log.produce({ topic: "orders", records });
    }
    await log.produce({ topic: "orders", records: [{ key: bytes("odd"), value: bytes(HOSTILE) }] });
    const settings = { maxAttempts: 1, maxAsideRecords: 2 };
    await groups.createGroup({ topic: "orders", group: "billing", settings });
    const member = { topic: "orders", group: "billing", member: "worker-1" };
    const { deliveryId } = await groups.receive({ ...member, maxRecords: 2 });
    const failure = { offsets: [0n, 1n], outcome: Outcome.FAILED, reason: "The card was declined" };
    await groups.settle({ ...member, settlements: [{ deliveryId, ...failure }] });
    await new Promise<void>((ready, failed) => {
      const isOver = new Promise<void>((end) => {
        closeBrowser = end;
      });
      withChromium(async (browser) => {
        page = await browser.newPage();
        page.on("pageerror", (error) => errors.push(error.message));
        page.on("console", (line) => line.type() === "error" && errors.push(line.text()));
        await page.setViewportSize({ width: 1280, height: 800 });
        ready();
        await isOver;
      }).catch(failed);
    });
  });

  after(async () => {
    registry.close();
    closeBrowser();
    await server.kill();
    removeDirectory(dir);
  });

  /** Opens a page anew, so that a test does not end those after it. */
  async function visit(place: string): Promise<void> {
    await page.goto("about:blank");
    await page.goto(`http://${server.address}/${place}`);
  }

  /** Replaces the responses of one method until the test ends. */
  async function respond<Schema extends DescMessage>(
    schema: Schema,
    message: MessageInitShape<Schema> | ((request: Uint8Array) => MessageInitShape<Schema>),
  ): Promise<void> {
    const method = schema.name.replace(/Response$/, "");
    await page.route(`**/${method}`, (route) => {
      const request = route.request().postDataBuffer() ?? new Uint8Array();
      const fields = message instanceof Function ? message(request) : message;
      const body = Buffer.from(toBinary(schema, create(schema, fields)));
      return route.fulfill({ contentType: "application/proto", body });
    });
  }

  /** Lets every topic have only these records, which end at `next`. The console reads them backwards, and then follows the topic. */
  async function respondWithRecords(
    records: MessageInitShape<typeof ConsumedRecordSchema>[],
    next: bigint,
  ): Promise<void> {
    await respond(ConsumeResponseSchema, (request) => {
      const { direction } = fromBinary(ConsumeRequestSchema, request);
      const found = direction === ReadDirection.NEWEST_FIRST ? records : [];
      return { records: found, atEnd: true, resumeOffset: next, highWatermark: next };
    });
  }

  afterEach(() => page.unrouteAll());

  const button = (name: string | RegExp) => page.getByRole("button", { name });
  const option = (text: string) => page.getByRole("option").filter({ hasText: text });

  async function exported(format: string, amount: string): Promise<string> {
    await button("Export…").click();
    await page.getByLabel(format).check();
    const download = page.waitForEvent("download");
    await button(/^Export$/).click();
    await page.getByText(`Exported ${amount}.`).waitFor();
    return readFileSync(await (await download).path(), "utf8");
  }

  const examine = (name: string) => examinePage(page, name);

  test("opens in a browser whose language is not a valid tag", async (t) => {
    const other = await (page.context().browser() ?? assert.fail("no browser")).newPage();
    t.after(() => other.close());
    const thrown: string[] = [];
    other.on("pageerror", (error) => thrown.push(error.message));
    // As WebKitGTK reports it in the locale C.UTF-8.
    await other.addInitScript(
      'Object.defineProperty(Navigator.prototype, "language", { get: () => "C" })',
    );
    await other.goto(`http://${server.address}/`);
    assert.deepEqual(thrown, []);
    await other.getByRole("link", { name: "orders", exact: true }).waitFor();
  });

  test("a topic is found with its size, and with the group that is behind", async () => {
    await visit("");
    const row = page.getByRole("row").filter({ hasText: "orders" });
    await row.getByText(/^billing: [\d,]+$/).waitFor();
    assert.match(`${await row.textContent()}`, /20,001/);
    await examine("topics");
  });

  test("records come as they are appended, until somebody pauses", async () => {
    await visit("#/topics/orders");
    await option(HOSTILE).waitFor();
    const { log } = server.clients();
    const append = (text: string) =>
      log.produce({ topic: "orders", records: [{ value: new TextEncoder().encode(text) }] });
    await append("while it follows");
    await option("while it follows").waitFor();
    await button("Pause").click();
    await append("while it pauses");
    await page.waitForTimeout(1_200);
    assert.equal(await option("while it pauses").count(), 0);
    await button("Follow").click();
    await option("while it pauses").waitFor();
    // What a record has is text, and no part of the page.
    assert.equal(await page.title(), "orders · proglog");
    assert.equal(await page.locator("main img").count(), 0);
  });

  test("a record from kcat appears live, and the client library reads it by its key", async (t) => {
    const log = connect(`http://${server.address}`);
    const payments = await log.createTopic("payments");
    t.after(async () => {
      await page.goto("about:blank");
      await server.clients().topics.deleteTopic({ topic: "payments" });
      await log.close();
    });
    await payments.append({ key: "order-1", value: "before kcat" });
    await visit("#/topics/payments");
    await option("before kcat").waitFor();

    const args = ["-b", server.address, "-P", "-t", "payments", "-K", ":"];
    const kcat = await runCommand(args, { command: "kcat", input: "order-2:from kcat\n" });
    assert.equal(kcat.code, 0, kcat.stderr);
    await option("from kcat").filter({ hasText: "order-2" }).waitFor();
    const found = [];
    for await (const record of payments.read({ key: "order-2" })) found.push(record.text());
    assert.deepEqual(found, ["from kcat"]);
  });

  test("a long list has few rows in the page, and goes back to its start", async () => {
    await visit("#/topics/orders");
    await option("while it pauses").waitFor();
    await page.getByRole("listbox").focus();
    const first = page.getByRole("complementary", { name: "Record 0", exact: true });
    // Each time it reads on.
    for (let turn = 0; turn < 200 && !(await first.isVisible()); turn += 1) {
      await page.keyboard.press("Home");
      await page.waitForTimeout(20);
    }
    await first.waitFor();
    await page.getByText("20,003 records").waitFor();
    assert.ok((await page.getByRole("option").count()) < 60);
  });

  test("a record is found by its key, shown whole, and appended again", async () => {
    await visit("#/topics/orders");
    await page.getByRole("searchbox", { name: "Key" }).fill("order-17");
    await button("Find").click();
    await page.getByText("29 records").waitFor();
    // The address has the search.
    await page.reload();
    await page.getByText("29 records").waitFor();
    assert.equal(await page.getByRole("searchbox", { name: "Key" }).inputValue(), "order-17");
    await option('"order":17,').last().click();
    const details = page.getByRole("complementary");
    const value = details.getByRole("region", { name: "Value" });
    assert.match(await renderedText(value), /^{\n {2}"order": 17,\n {2}"item": "\w+",\n/);
    assert.equal(await renderedText(value.locator(".json-number").first()), "17");
    await details.getByLabel("Bytes").check();
    assert.match(await renderedText(value), /^00000000 {2}7b 22 6f/);
    await details.getByLabel("JSON").check();
    await examine("record");
    await details.getByRole("button", { name: "Append a copy…" }).click();
    const dialog = page.getByRole("dialog");
    await dialog.getByRole("textbox", { name: /^Value/ }).fill('{"order":17,"item":"fig"');
    await dialog.getByRole("button", { name: "Append", exact: true }).click();
    await dialog.getByRole("alert").filter({ hasText: "The original value was JSON" }).waitFor();
    await dialog.getByRole("textbox", { name: /^Value/ }).fill('{"order":17,"item":"fig"}');
    await dialog.getByRole("textbox", { name: /^Headers/ }).fill("again: yes");
    await dialog.getByRole("button", { name: "Append", exact: true }).click();
    await dialog.getByText(/Appended at offset 20003/).waitFor();
    await page.keyboard.press("Escape");
    await option('"item":"fig"').click();
    assert.match(`${await page.getByRole("complementary").textContent()}`, /again: yes/);
  });

  test("a text is found anywhere in a topic, and a place by offset or time", async () => {
    await visit("#/topics/orders");
    await page.getByRole("searchbox", { name: "Find text" }).fill("ONERROR");
    await button("Find").click();
    await page.getByText("1 record,").waitFor();
    await page.getByRole("searchbox", { name: "Find text" }).fill("");
    const place = page.getByRole("textbox", { name: "Go to an offset or a time" });
    await place.fill("soon");
    await button("Find").click();
    await page.getByRole("alert").filter({ hasText: 'Cannot go to "soon"' }).waitFor();
    await place.fill("12,345");
    await button("Find").click();
    await option("12345").waitFor();
    await place.fill("1h");
    await button("Find").click();
    await option('"order":0,').first().waitFor();
  });

  test("all records are saved for a spreadsheet, also those that are not loaded", async () => {
    await visit("#/topics/orders");
    await page.getByRole("textbox", { name: "Go to an offset or a time" }).fill("start");
    await button("Find").click();
    await option('"order":0,').waitFor();
    const text = await exported("CSV", "20,004 records");
    assert.equal(text.split("\r\n").length, 20_006);
    assert.match(
      text,
      /^\ufeff"offset","time","key","value","headers","notes"\r\n"0","20\d\d-.*Z","order-0",/,
    );
  });

  test("a group that is behind is seen, its records are retried, and it is moved", async () => {
    await visit("#/topics/orders/groups");
    await page.getByRole("columnheader", { name: "Running" }).waitFor();
    await page
      .getByText('"billing" has stopped: it has reached its limit of 2 dead letters')
      .waitFor();
    await page.getByRole("link", { name: "billing" }).click();
    const { groups } = server.clients();
    await eventually("a worker that asks for jobs is listed", async () => {
      await groups.findReadyPartitions({ topic: "orders", group: "billing", member: "worker-2" });
      return await page.getByRole("region", { name: "Workers" }).getByText("worker-2").isVisible();
    });
    await page.getByText("Failed attempts2").waitFor();
    await page.getByRole("figure").getByText("records 20,002").waitFor();
    await link("Delayed 0").waitFor();
    await link("Dead letters 2").click();
    const letter = page.getByRole("article", { name: "Dead letter 1" });
    await letter.getByRole("button", { expanded: false }).click();
    await letter.getByRole("region").waitFor();
    assert.match(await renderedText(letter), /The card was declined.*order-1.*"item": "pear"/s);
    await letter.getByRole("button", { name: "Cancel" }).click();
    await button("Cancel 1 dead letter").click();
    await button("Retry all 1").click();
    await page.getByText("This group has no dead letters.").waitFor();
    const dialog = page.getByRole("dialog");
    await button("Move…").click();
    // As soon as the dialog is there, the keyboard is in its field.
    await dialog.locator("input:focus").waitFor();
    await page.keyboard.type("end");
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: /^Skip [\d,]+ unfinished jobs$/ }).click();
    await dialog.getByText("The group was moved and continues at offset 20004.").waitFor();
    await dialog.getByText("The group is at offset 20004.").waitFor();
    await dialog.getByRole("button", { name: "Close" }).click();
    await page.getByText("up to date").waitFor();
  });

  test("settings are changed in the units of the CLI, and reset to their defaults", async () => {
    const { topics, groups } = server.clients();
    const save = async (name: string, text: string) => {
      await page.getByLabel(name).fill(text);
      await button("Save changes").click();
    };
    await visit("#/topics/orders/settings");
    await save("max-record-bytes", "2MB");
    await page.getByRole("alert").getByText('max-record-bytes: "2MB" is ambiguous').waitFor();
    await page.getByLabel("max-record-bytes").fill("2MiB");
    await save("retention-age", "1d12h");
    await page.getByText("The settings were saved.").waitFor();
    const { settings } = (await topics.getTopic({ topic: "orders" })).topic ?? {};
    assert.deepEqual(
      [settings?.maxRecordBytes, settings?.retentionAge?.seconds],
      [2 ** 21, 129_600n],
    );
    await examine("settings");
    await visit("#/topics/orders/groups/billing/settings");
    await save("max-attempts", "");
    await page.getByText("The settings were saved.").waitFor();
    const { group } = await groups.getGroup({ topic: "orders", group: "billing" });
    assert.deepEqual([group?.settings?.maxAttempts, group?.settings?.maxAsideRecords], [154, 2]);
  });

  test("a chart begins with the server's history, and works without one", async () => {
    const samples = Array.from({ length: 120 }, (_, at) => {
      return at < 60 ? { rates: { appendedRecords: 4_321 } } : {};
    });
    await respond(GetLoadHistoryResponseSchema, { interval: { seconds: 5n }, samples });
    await visit("#/topics/orders/load");
    const chart = page.getByRole("figure").first();
    await chart.getByText(/appended \d/).waitFor();
    const plot = chart.locator(".u-over");
    const { width = 0 } = (await plot.boundingBox()) ?? {};
    const pointAt = async (part: number, text: string) => {
      await plot.hover({ position: { x: part * width, y: 20 } });
      await chart.getByText(text).waitFor();
    };
    await pointAt(0.2, "appended 4,321");
    await pointAt(0.7, "appended unknown");
    await page.route("**/GetLoadHistory", (route) => route.fulfill({ status: 404 }));
    await visit("#/topics/orders/load");
    await chart.getByText(/appended \d/).waitFor();
    assert.equal(await page.getByRole("alert").count(), 0);
  });

  test("a record shows its writer, ID and due time, which a copy leaves out", async () => {
    const dueMs = new Date(2030, 0, 2, 3, 4, 5).getTime();
    const given = {
      "proglog-writer": "ann",
      "proglog-id": "evt-1",
      "proglog-not-before": `${dueMs}000`,
    };
    const headers = Object.entries({ ...given, Writer: "bob" }).map(([name, text]) => {
      return { name, value: new TextEncoder().encode(text) };
    });
    const records = [{ record: { value: new TextEncoder().encode("job"), headers } }];
    await respondWithRecords(records, 1n);
    await visit("#/topics/orders");
    await option("job").click();
    assert.match(
      await renderedText(page.getByRole("complementary")),
      /Writer\sann\sID\sevt-1\sOriginally due\s2030-01-02 03:04:05.000\sHeader\sWriter: bob/,
    );
    await button("Append a copy…").click();
    assert.equal(await page.getByRole("textbox", { name: /^Headers/ }).inputValue(), "Writer: bob");
  });

  test("a copy keeps the bytes of whatever is not edited, and binary fields can be edited", async () => {
    const { log, topics } = server.clients();
    await topics.createTopic({ topic: "bytes" });
    const of = (latin1: string) => new Uint8Array(Buffer.from(latin1, "latin1"));
    const headers = [
      { name: " a:b", value: of(" x\r\n\xff") },
      { name: "none", value: of(""), isNull: true },
      { name: "none", value: of("") },
    ];
    const originals = [
      { key: of("\0\0\0\0\0\0\0\n"), value: of("\n\rhello, world!"), clientTimeUnixUs: 5n },
      { key: of("\xff"), headers, deletion: true, erases: false },
      { key: of(" k\n"), value: of("\xef\xbb\xbfa\r\nb\\"), headers },
    ];
    const dialog = page.getByRole("dialog");
    const append = async (offset: number) => {
      await dialog.getByRole("button", { name: "Append", exact: true }).click();
      await dialog.getByText(`Appended at offset ${offset}.`).waitFor();
      const start = { case: "offset", value: BigInt(offset) } as const;
      return (await log.consume({ topic: "bytes", start })).records[0]?.record as LogRecord;
    };
    await log.produce({ topic: "bytes", records: originals });
    await visit("#/topics/bytes");
    for (const [at, original] of originals.entries()) {
      if (at > 0) await page.keyboard.press("Escape");
      await page.getByRole("option").nth(at).click();
      await button("Append a copy…").click();
      const copy = await append(originals.length + at);
      assert.deepEqual(
        toBinary(RecordSchema, copy),
        toBinary(RecordSchema, create(RecordSchema, original)),
      );
    }

    const value = dialog.getByRole("textbox", { name: /^Value/ });
    const notation = (name: string) =>
      dialog.getByRole("group", { name: "Notation of the value" }).getByLabel(name);
    assert.equal(await value.inputValue(), "\\xef\\xbb\\xbfa\\r\nb\\\\");
    await notation("Text").click();
    await dialog.getByText("Cannot edit the value as plain text").waitFor();
    assert.ok(await notation("Escaped").isChecked());
    await examine("copy");
    await notation("Hex").check();
    await value.fill(`${await value.inputValue()} 0d 00`);
    const lines = dialog.getByRole("textbox", { name: /^Headers/ });
    await lines.fill(`${await lines.inputValue()}\nmore: \\x80`);
    const edited = create(RecordSchema, {
      ...originals[2],
      value: of("\xef\xbb\xbfa\r\nb\\\r\0"),
      headers: [...headers, { name: "more", value: of("\x80") }],
    });
    assert.deepEqual(toBinary(RecordSchema, await append(6)), toBinary(RecordSchema, edited));
    await page.goto("about:blank");
    await topics.deleteTopic({ topic: "bytes" });
  });

  test("an empty server shows a command that appends the first record", async () => {
    await respond(ListTopicsResponseSchema, { topics: [{ name: "default" }] });
    await visit("");
    const hint = page.getByRole("region", { name: "Append your first record" });
    const command = await renderedText(hint.locator("pre"));
    await examine("empty");
    const stream = `http://${server.address}/streams/default/greeting`;
    assert.ok(command.startsWith(`curl -X PUT ${stream} `), command);
    // The second run finds the stream created.
    const script = command.replaceAll("curl ", "curl --silent --fail --noproxy '*' ");
    execSync(`set -e\n${script}\n${script}`);
    assert.deepEqual(await (await fetch(stream)).json(), Array(2).fill({ hello: "world" }));
    await page.getByRole("link", { name: "default" }).click();
    await option('{"hello":"world"}').first().waitFor();
  });

  test("the command for an empty queue appends only one job", async () => {
    const { topics, groups } = server.clients();
    const queue = { topic: "unused", group: "sender" };
    await topics.createTopic({ topic: queue.topic });
    await groups.createGroup(queue);
    await visit("#/topics/unused");
    const hint = page.getByRole("region", { name: "Append your first record" });
    const command = await renderedText(hint.locator("pre"));
    execSync(command.replaceAll("curl ", "curl --silent --fail --noproxy '*' "));
    const { records } = await groups.receive({ ...queue, member: "worker-1" });
    assert.deepEqual(
      records.map(({ record }) => `${Buffer.from(record?.record?.key ?? [])}`),
      ["greeting"],
    );
    await page.goto("about:blank");
    await topics.deleteTopic({ topic: queue.topic });
  });

  test("the cluster's servers are shown, and whether one may be restarted", async () => {
    await visit("#/cluster");
    await page.getByText("This is the only server, so reads and appends are unavailable").waitFor();
    assert.equal(await page.getByText("It is safe").count(), 0);
    const row = page.getByRole("row").filter({ hasText: server.address });
    assert.match(`${await row.textContent()}`, /up.*free of/);
    await examine("cluster");
  });

  test("no restart is called safe while the cluster's tolerance is unknown", async () => {
    await respond(GetStatusResponseSchema, { servers: 3 });
    await visit("#/cluster");
    await page
      .getByText("It is not known yet whether a restart would interrupt a topic.")
      .waitFor();
    assert.equal(await page.getByText("It is safe").count(), 0);
  });

  test("values are marked as old while the server hangs, before the request fails", async () => {
    await visit("#/cluster");
    const advice = page.getByText("This is the only server");
    await advice.waitFor();
    const held = await new Promise<Route>(
      (hold) => void page.route("**/GetStatus", hold, { times: 1 }),
    );
    await page.getByText("The server has not responded yet. These values are old").waitFor();
    assert.equal(await advice.isVisible(), false);
    await held.continue();
    await advice.waitFor();
  });

  test("numbers that the servers do not report are shown as unknown", async () => {
    const refused = /\/(GetTopic|ListGroups|ListReplicas)$/;
    await page.route(refused, (route) => route.fulfill({ status: 404 }));
    await visit("");
    const cells = (text: string) =>
      page.getByRole("row").filter({ hasText: text }).getByRole("cell");
    await cells("orders").first().waitFor();
    assert.deepEqual((await cells("orders").allTextContents()).slice(2), Array(5).fill("unknown"));
    await page.getByRole("link", { name: "Groups" }).click();
    await page.getByText("some groups of 2 topics could not be listed").waitFor();
    await page.getByText("The number of groups in 2 topics is unknown").waitFor();
    assert.deepEqual((await cells("orders").allTextContents()).slice(1), Array(7).fill("unknown"));
    await visit("#/cluster");
    await cells(server.address).first().waitFor();
    const counts = (await cells(server.address).allTextContents()).slice(1, 3);
    assert.deepEqual(counts, ["unknown", "unknown"]);
    const replicas = [
      { topic: "events~0", serverId: "s", role: ReplicaRole.LEADER },
      { topic: "events~1", serverId: "s", role: ReplicaRole.VOTER },
    ];
    await respond(ListServersResponseSchema, { servers: [{ id: "s" }] });
    await respond(ListReplicasResponseSchema, { replicas });
    await visit("#/cluster");
    await page.getByRole("cell", { name: "at least 1", exact: true }).waitFor();
  });

  test("deeply nested JSON is shown, and a long offset is not cut", async () => {
    const offset = 123_456_789_012_345n;
    const value = new TextEncoder().encode(`${"[".repeat(50_000)}${"]".repeat(50_000)}`);
    const records = [{ offset, record: { key: value.subarray(0, 50), value } }];
    await respondWithRecords(records, offset + 1n);
    await visit("#/topics/orders");
    await option(`${offset}`).click();
    const shown = await renderedText(page.getByRole("region", { name: "Value" }));
    assert.equal(shown.replaceAll(/\s/g, "").length, value.length);
    for (const width of [390, 800, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      const cell = `document.querySelector(".rows .offset")`;
      const isWhole = await page.evaluate(`${cell}.scrollWidth <= ${cell}.clientWidth + 1`);
      assert.equal(isWhole, true, `the offset is cut at ${width} pixels`);
    }
  });

  test("large numbers stay in view beside long names", async () => {
    const [name, large] = ["a".repeat(100), 123_456_789_012n];
    const rates = { appendedRecords: 12_345_678, readRecords: 1, appendP99Seconds: 0.75 };
    const load = { rates, topics: [{ topic: name, rates }] };
    const status = { lagRecords: large, blockedRecords: large, asideRecords: 1_000 };
    await respond(ListTopicsResponseSchema, { topics: [{ name }] });
    await respond(GetTopicResponseSchema, {
      topic: { name },
      status: { nextOffset: large, diskBytes: large },
    });
    await respond(ListGroupsResponseSchema, { groups: [{ name, status }] });
    await respond(ListServersResponseSchema, { servers: [{ load }] });
    for (const [title, place] of [
      ["topics", ""],
      ["groups of all topics", "#/groups"],
      ["groups", "#/topics/orders/groups"],
    ]) {
      await visit(`${place}`);
      await page.getByRole("cell", { name: "123,456,789,012" }).first().waitFor();
      for (const width of [390, 1280]) {
        await page.setViewportSize({ width, height: 800 });
        const table = `document.querySelector(".wide")`;
        const isInView = await page.evaluate(`${table}.scrollWidth <= ${table}.clientWidth`);
        assert.equal(isInView, true, `the ${title} are wider than ${width} pixels`);
      }
    }
  });

  test("Kafka's groups are shown with their lag, and their IDs stay text", async () => {
    const groups = [
      { name: "<b>x</b>\n", lagRecords: 42n, incomplete: true },
      { name: "cut off", incomplete: true },
    ];
    await respond(ListTopicsResponseSchema, { topics: [{ name: "orders" }] });
    await respond(ListGroupsResponseSchema, { mayHaveKafkaGroups: true });
    await respond(ListKafkaGroupsResponseSchema, { groups, unknownPartitions: [2] });
    await visit("");
    await page.getByRole("link", { name: "<b>x</b>\u240a (Kafka): at least 42" }).click();
    await page.getByRole("row", { name: "<b>x</b>\u240a at least 42" }).waitFor();
    await page.getByRole("row", { name: "cut off unknown" }).waitFor();
    await page.getByText("unknown in partition 2").waitFor();
    await page.getByRole("link", { name: "Groups", exact: true }).click();
    await page.getByRole("row", { name: /^<b>x<.b>\u240a Kafka .* orders at least 42/ }).waitFor();
    await page.getByRole("row", { name: /^cut off Kafka .* orders unknown/ }).waitFor();
    await page.getByText("could not be read in partition 2").waitFor();
  });

  test("a Kafka group has a page, on which its offsets are reset and deleted", async () => {
    const { groups, log, topics } = server.clients();
    const group = "<b>a/b?</b>";
    await topics.createTopic({ topic: "clicks", settings: { partitions: 2 } });
    for (const topic of ["clicks~0", "clicks~1"])
      await log.produce({ topic, records: [{}, {}, {}] });
    await groups.resetKafkaOffsets({ topic: "clicks~0", group });
    for (const place of ["#/groups", "#/topics/clicks/groups"]) {
      await visit(place);
      await page.getByRole("link", { name: group }).click();
      await page.getByRole("row", { name: "partition 1 up to 3 none 3" }).waitFor();
    }
    await page.getByText("at least 3").waitFor();
    await button("Reset offsets…").click();
    await page.getByLabel("New position").fill("end");
    await dialogButton("Reset").click();
    await button("Skip 6 records").click();
    await page.getByText("the new position in 2 partitions").waitFor();
    await page.keyboard.press("Escape");
    await page.getByRole("row", { name: "partition 1 0 3 3" }).waitFor();
    await button("Delete offsets…").click();
    await dialogButton("Delete").click();
    await button("New group").waitFor();
    assert.deepEqual((await groups.listKafkaGroups({ topic: "clicks" })).groups, []);
    await topics.deleteTopic({ topic: "clicks" });
  });

  test("keys and values are decoded with their schemas, and failures are marked", async () => {
    const { log, topics } = server.clients();
    await topics.createTopic({ topic: "typed" });
    const records = [
      { key: serialized("avroString"), value: serialized("avro") },
      { value: serialized("protobuf") },
      { value: serialized("avro").subarray(0, -1) },
    ];
    await log.produce({ topic: "typed", records });
    await visit("#/topics/typed");
    await option('"serial":"18446744073709551615"').waitFor();
    await option("undecodable").click();
    await page.getByText("Decoding failed. The data does not match schema").waitFor();
    await option('"order-1"').click();
    const value = page.getByRole("region", { name: "Value" });
    await value.filter({ hasText: /"id": 9223372036854775807,.*<b>Köln<.b>.*"-0.05"/s }).waitFor();
    await page.getByLabel("Bytes").check();
    await value.filter({ hasText: "00 00 00 00" }).waitFor();

    // Without a registry, the decoder is not loaded.
    await respond(GetSchemaResponseSchema, {});
    let workerCount = 0;
    page.on("worker", () => {
      workerCount += 1;
    });
    await Promise.all([page.waitForResponse("**/GetSchema"), visit("#/topics/typed")]);
    await option("hex").nth(2).click();
    await value.filter({ hasText: "00 00 00 00" }).waitFor();
    assert.equal(workerCount, 0);
    await visit("");
    await topics.deleteTopic({ topic: "typed" });
  });

  test("the topics that Kafka's clients wait for are named, as text", async () => {
    await respond(GetStatusResponseSchema, { missingTopics: ["shop.orders", "<b>x</b>"] });
    await visit("");
    const notice = page.getByRole("status").filter({ hasText: "shop.orders, <b>x</b>" });
    await notice.getByText("--kafka-auto-create-partitions").waitFor();
  });

  test("a topic is made and deleted", async () => {
    await visit("");
    await button("New topic").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Name").fill("no name!");
    await dialog.getByRole("button", { name: "Create" }).click();
    await dialog.getByRole("alert").filter({ hasText: "no name!" }).waitFor();
    await dialog.getByLabel("Name").fill("short-lived");
    await dialog.getByRole("button", { name: "Create" }).click();
    await page.getByText("No records to show.").waitFor();
    await page.getByRole("link", { name: "Settings" }).click();
    await button("Delete topic…").click();
    await dialog.getByText("deletes the topic with 0 records").waitFor();
    await dialog.getByLabel("Enter the topic name to confirm").fill("short-lived");
    await dialog.getByRole("button", { name: "Delete" }).click();
    await page.getByRole("link", { name: "orders", exact: true }).waitFor();
    assert.equal(await page.getByRole("link", { name: "short-lived" }).count(), 0);
  });

  test("a deletion that the archive has missed is reported before the topic's page is left", async (t) => {
    const { topics } = server.clients();
    await topics.createTopic({ topic: "unsaved" });
    t.after(() => page.goto("about:blank").then(() => topics.deleteTopic({ topic: "unsaved" })));
    await respond(DeleteTopicResponseSchema, { unarchivedPartitions: ["unsaved~1"] });
    await visit("#/topics/unsaved/settings");
    await button("Delete topic…").click();
    await page.getByLabel("Enter the topic name to confirm").fill("unsaved");
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    const report = page.getByRole("dialog", { name: "Deleted unsaved" });
    await report.getByText("may lack the last changes of unsaved~1,").waitFor();
    await report.getByRole("button", { name: "Close" }).click();
    await page.getByRole("link", { name: "orders", exact: true }).waitFor();
  });

  const WIDE = `_Events.${"X".repeat(241)}`;
  const dialogButton = (name: string) =>
    page.getByRole("dialog").getByRole("button", { name, exact: true });
  const listed = async () => {
    const rows = await page.getByRole("listbox").getByRole("option").allTextContents();
    return rows.map((row) => /v\d+$/.exec(row)?.[0]).join(" ");
  };

  test("a partitioned topic is created, appended to, and read as one", async () => {
    await visit("");
    await button("New topic").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Name").fill(WIDE);
    await dialog.getByLabel("Partitions").fill("40");
    await dialog.getByLabel("Partitioning").selectOption("by client");
    await examine("new-topic");
    await dialogButton("Create").click();
    await page.getByText("40, by client").waitFor();
    await button("Append…").click();
    for (const [at, partition] of [37, 2, 37].entries()) {
      await dialog.getByRole("textbox", { name: "Key", exact: true }).fill("k");
      await dialog.getByLabel("Partition").fill(`${partition}`);
      await dialog.getByRole("textbox", { name: /^Value/ }).fill(`v${at}`);
      await dialogButton("Append").click();
      await dialog.getByText(`Appended at offset ${at >> 1} of partition ${partition}.`).waitFor();
    }
    await page.keyboard.press("Escape");
    await page.getByText("3 records, waiting").waitFor();
    assert.equal(await listed(), "v0 v1 v2");
    // The key is in two partitions.
    await visit(`#/topics/${WIDE}/records?key=k`);
    await page.getByText("3 records, waiting").waitFor();
    await option("v2").click();
    await examine("partitioned-records");
    await page.getByRole("link", { name: "Partition 37, offset 1" }).click();
    await page.getByText("1 record").waitFor();
    assert.equal(await listed(), "v2");
    await page.getByRole("searchbox", { name: "Partition" }).fill("");
    await button("Find").click();
    await page.getByRole("alert").getByText("offset 1 without a partition").waitFor();
    await visit(`#/topics/${WIDE}~37`);
    await page.getByText("2 records").waitFor();
    await page.getByRole("link", { name: "Settings" }).click();
    for (const name of ["partitions", "partitioning"]) {
      assert.equal(await page.getByLabel(name, { exact: true }).isDisabled(), true);
    }
  });

  test("a partition without a status is named, and the totals are lower bounds", async () => {
    const response = await server.clients().topics.getTopic({ topic: WIDE });
    Object.assign(response.partitions[37] ?? {}, { status: undefined, error: "It has no leader" });
    await respond(GetTopicResponseSchema, response);
    await visit(`#/topics/${WIDE}`);
    await page.getByText("Recordsat least 1").waitFor();
    await page.getByRole("link", { name: "Partitions" }).click();
    assert.equal(await page.getByRole("row").nth(1).textContent(), "37Unknown. It has no leader");
    await examine("partitions");
    await button("Next").click();
    await page.getByText("Rows 33 to 40 of 40").waitFor();
  });

  test("a group spans the partitions, and is repaired and moved in one or in all", async () => {
    const { groups } = server.clients();
    const dialog = page.getByRole("dialog");
    await visit(`#/topics/${WIDE}/groups`);
    await page.getByText("40, by client").waitFor();
    await button("New group").click();
    await dialog.getByLabel("Name").fill("audit");
    await dialogButton("Create").click();
    await page.getByText("Lag3").waitFor();
    for (const partition of [2, 37]) {
      const member = { topic: `${WIDE}~${partition}`, group: "audit", member: "worker-1" };
      const { deliveryId } = await groups.receive({ ...member, maxRecords: 1 });
      const settlements = [{ deliveryId, offsets: [0n], outcome: Outcome.SET_ASIDE }];
      await groups.settle({ ...member, settlements });
    }
    const letter = (partition: number) =>
      page.getByRole("article", { name: `Dead letter 0 of partition ${partition}` });
    await link("Dead letters 2").click();
    await letter(37).getByRole("button", { expanded: false }).click();
    await examine("partitioned-group");
    await letter(37).getByRole("button", { name: "Cancel" }).click();
    await button("Cancel 1 dead letter").click();
    await letter(37).waitFor({ state: "detached" });
    await letter(2).waitFor();
    await page.getByRole("link", { name: "Partitions" }).click();
    await page.getByLabel("Highest lag first").check();
    assert.match(await renderedText(page.getByRole("row").nth(1)), /^37\s+1\s/);
    await button("Move…").click();
    await dialog.getByLabel("New position").fill("end");
    await dialogButton("Move").click();
    await page.getByRole("button", { name: /^Skip \d+ unfinished jobs?$/ }).click();
    await dialog.getByText("the new position in 40 partitions").waitFor();
    await dialog.getByLabel("New position").fill("1");
    await dialog.getByLabel("Partition").fill("37");
    await dialogButton("Move").click();
    await dialog.getByText("continues at offset 1 of partition 37.").waitFor();
  });

  test("one partition is trimmed, and then all of them", async () => {
    const dialog = page.getByRole("dialog");
    await visit(`#/topics/${WIDE}/settings`);
    await button("Trim topic…").click();
    for (const [place, partition, removed, left] of [
      ["1", "37", "1 record", 2],
      ["end", "", "2 records", 0],
    ]) {
      await dialog.getByLabel("Remove the records before").fill(`${place}`);
      await dialog.getByLabel("Partition").fill(`${partition}`);
      await dialogButton("Continue").click();
      const question = page.getByRole("dialog", { name: `Remove ${removed}?` });
      await question.getByLabel("Enter the topic name to confirm").fill(WIDE);
      await dialogButton("Trim").click();
      await page.getByText(`Records${left}`, { exact: true }).waitFor();
    }
    await dialogButton("Continue").click();
    await dialog.getByText("There are no records before that position.").waitFor();
  });

  test("a topic is split, and shows its progress until a running job has ended", async () => {
    const { groups, log, topics } = server.clients();
    const names = { topic: "growing", group: "slow" };
    const { topic } = names;
    await topics.createTopic({ topic });
    await groups.createGroup(names);
    await log.produce({ topic, records: [{ key: Buffer.from("key-0") }] });
    await groups.receive({ ...names, member: "m", sequence: 1n });
    await visit("#/topics/growing/settings");
    await button("Add partitions…").click();
    await page.getByLabel("Total number of partitions").fill("4");
    await dialogButton("Add partitions").click();
    await page.getByText("4, by key").waitFor();
    const progress = page.getByText("The partitions are being split");
    await progress.filter({ hasText: "jobs and transactions that were running" }).waitFor();
    await groups.deleteGroup(names);
    await progress.waitFor({ state: "detached" });
    await visit("");
    await topics.deleteTopic({ topic });
  });

  const article = (name: string) => page.getByRole("article", { name, exact: true });
  const MAILER = { topic: "shop.mails", group: "mailer" };
  const TIMEOUT = "TimeoutError: The mail server did not respond";
  const mail = (id: number) => ({
    key: Buffer.from(`user-${id}`),
    value: Buffer.from(JSON.stringify({ id, email: `user${id}@example.com` })),
  });

  /** Appends a job to the queue, and lets a member of one process fail it. */
  async function failMail(id: number, outcome: Outcome, reason: string): Promise<void> {
    const { log, groups } = server.clients();
    await log.produce({ topic: MAILER.topic, records: [mail(id)] });
    const member = { ...MAILER, member: `web-1.4242.0123456789abcdef-${id % 3}` };
    const { deliveryId, records } = await groups.receive({ ...member, wait: { seconds: 30n } });
    const offsets = records.flatMap(({ record }) => record?.offset ?? []);
    const delay = outcome === Outcome.FAILED && { delay: { seconds: 86_400n } };
    await groups.settle({
      ...member,
      settlements: [{ deliveryId, offsets, outcome, reason, ...delay }],
    });
  }

  test("a new group retries for a day, and its dead letters are seen from both lists", async () => {
    await server.clients().topics.createTopic({ topic: MAILER.topic });
    await visit("#/topics/shop.mails/groups");
    await button("New group").click();
    await page.getByRole("dialog").getByLabel("Name").fill("mailer");
    await dialogButton("Create").click();
    await page.getByText(/Retries last at least 1 d\. .* after 154 failed attempts/).waitFor();
    for (let id = 0; id < 6; id += 1) {
      const reason =
        id < 4 ? `${TIMEOUT}\n  at send (mail.ts:${id})` : "Error: <b> is not an address";
      await failMail(id, Outcome.SET_ASIDE, reason);
    }
    for (const id of [6, 7, 8]) await failMail(id, Outcome.FAILED, TIMEOUT);
    await page.getByRole("link", { name: "Topics" }).first().click();
    await page.getByLabel("Filter by name").fill("MAILS");
    await page.getByRole("row").nth(1).getByRole("link", { name: "6", exact: true }).waitFor();
    await page.getByRole("link", { name: "Groups" }).click();
    await page.getByText("Found 3 groups in 4 topics").waitFor();
    assert.match(
      await renderedText(page.getByRole("row").nth(1)),
      /^mailer retrying\s+shop.mails\s+3\s.*\s6$/s,
    );
    await examine("groups");
  });

  test("dead letters are grouped and searched, and only those that were selected are changed", async () => {
    await visit("#/topics/shop.mails/groups/mailer");
    const { groups } = server.clients();
    await eventually("the members of a process are one worker", async () => {
      for (const number of [0, 1])
        await groups.receive({ ...MAILER, member: `web-1.4242.0123456789abcdef-${number}` });
      return await page.getByRole("row", { name: "web-1, process 4242 0" }).isVisible();
    });
    await examine("group");
    await link("Dead letters 6").click();
    await button(`4 ${TIMEOUT}`).click();
    await examine("dead-letters");
    await button(/user-1/).click();
    await article("Dead letter 1")
      .getByText(/Last failure20\d\d-.*Workerweb-1, process 4242/)
      .waitFor();
    await article("Dead letter 1").getByText("at send (mail.ts:1)").waitFor();
    await article(TIMEOUT).getByRole("button", { name: "Cancel 4" }).click();
    await failMail(9, Outcome.SET_ASIDE, TIMEOUT);
    await page.getByText("Retry all 7").waitFor();
    await dialogButton("Cancel 4 dead letters").click();
    await page.getByText("Canceled 4 dead letters.").waitFor();
    await page.getByRole("searchbox").fill("USER5@");
    await button("1 Error: <b> is not an address").waitFor();
    await button("Retry 1 found").click();
    await page.getByText("Retried 1 dead letter.").waitFor();
    const { records } = await server.clients().groups.listAside(MAILER);
    assert.deepEqual(
      records.map(({ offset }) => offset),
      [4n, 9n],
    );
  });

  test("a record that awaits a retry is run or canceled, unless it is too late", async () => {
    const { groups } = server.clients();
    const act = (offset: number, name: string) =>
      article(`Waiting record ${offset}`).getByRole("button", { name }).click();
    const receive = async () => {
      const member = { ...MAILER, member: "worker-1" };
      const { deliveryId, records } = await groups.receive({ ...member, wait: { seconds: 30n } });
      const offsets = records.flatMap(({ record }) => record?.offset ?? []);
      await groups.settle({
        ...member,
        settlements: [{ deliveryId, offsets, outcome: Outcome.DONE }],
      });
      return offsets;
    };
    assert.deepEqual(await receive(), [5n]);
    await visit("#/topics/shop.mails/groups/mailer/retries");
    await button(`3 ${TIMEOUT}`).waitFor();
    await act(6, "Retry");
    assert.deepEqual(await receive(), [6n]);
    await article("Waiting record 6").waitFor({ state: "detached" });
    await act(7, "Cancel");
    await groups.retryAside({ ...MAILER, offsets: [7n], includeRetrying: true });
    assert.deepEqual(await receive(), [7n]);
    await dialogButton("Cancel 1 waiting record").click();
    await page
      .getByRole("alert")
      .getByText(/^It was too late for 1 waiting record/)
      .waitFor();
    await article("Waiting record 7").waitFor({ state: "detached" });
    await act(8, "Cancel");
    await dialogButton("Cancel 1 waiting record").click();
    await page.getByText("No records await a retry.").waitFor();
  });

  test("delayed and binary records are marked, and a delayed record is canceled in its partition", async (t) => {
    const log = connect(`http://${server.address}`);
    t.after(() => log.close());
    for (const partition of [5, 6]) {
      await log
        .topic(`${WIDE}~${partition}`)
        .append({ value: Uint8Array.of(0, partition), delay: "1d" });
    }
    await visit(`#/topics/${WIDE}/records?partition=5`);
    await option("delayed hex 00 05").waitFor();
    await page.getByRole("link", { name: "Delayed" }).click();
    await article("Delayed record 0 of partition 6")
      .getByRole("button", { name: "Cancel" })
      .click();
    await dialogButton("Cancel 1 delayed record").click();
    await page.getByText("Canceled 1 delayed record.").waitFor();
    const { records } = await server.clients().groups.listDelayed({ topic: WIDE });
    assert.deepEqual(
      records.map(({ partition }) => partition),
      [5],
    );
  });

  test("a job that is canceled in a list can be replaced by one with the same ID", async (t) => {
    const log = connect(`http://${server.address}`);
    t.after(() => log.close());
    const { topics, groups } = server.clients();
    const topic = "shop.reminders";
    await log.createTopic(topic, { partitions: 2 });
    t.after(() => page.goto("about:blank").then(() => topics.deleteTopic({ topic })));
    for (const group of ["mailer", "audit"]) await groups.createGroup({ topic, group });
    const append = () => log.topic(topic).append({ key: "k", value: "v", id: "once", delay: "1d" });
    await append();
    await visit(`#/topics/${topic}/delayed`);
    await page.getByRole("article").getByRole("button", { name: "Cancel" }).click();
    await dialogButton("Cancel 1 delayed record").click();
    await page.getByText("Canceled 1 delayed record.").waitFor();
    await append();
    assert.equal((await groups.listDelayed({ topic })).records.length, 1);
  });

  const QUEUE = { topic: "shop.invoices", group: "sender" };
  const QUEUE_PAGE = "#/topics/shop.invoices/groups/sender";
  const SENDER = { ...QUEUE, topic: "shop.invoices~1", member: "web-2.77.0123456789abcdef" };
  const link = (name: string) => page.getByRole("link", { name, exact: true });
  const badge = (text: string) => page.locator(".badge").getByText(text, { exact: true });

  test("a queue's counts add up, and its running jobs and blocked keys are listed", async () => {
    const { log, topics, groups } = server.clients();
    await topics.createTopic({
      topic: QUEUE.topic,
      settings: { partitions: 2, partitioning: Partitioning.CLIENT },
    });
    await groups.createGroup({
      ...QUEUE,
      settings: { lease: { seconds: 600n } },
    });
    const append = (...ids: number[]) =>
      log.produce({ topic: SENDER.topic, records: ids.map(mail) });
    await append(17, 18, 19);
    const { deliveryId } = await groups.receive({ ...SENDER, wait: { seconds: 30n } });
    const settlements = [
      { deliveryId, offsets: [0n], outcome: Outcome.SET_ASIDE, reason: "Order 17 not found" },
      { deliveryId, offsets: [1n], outcome: Outcome.SET_ASIDE, reason: "Order 18 not found" },
      {
        deliveryId,
        offsets: [2n],
        outcome: Outcome.FAILED,
        reason: TIMEOUT,
        delay: { seconds: 3_600n },
      },
    ];
    await groups.settle({ ...SENDER, settlements });
    await append(17, 17, 17, 18, 19, 20);
    await groups.receive({ ...SENDER, wait: { seconds: 30n } });
    await append(21, 22);
    await visit(QUEUE_PAGE);
    await page.getByText("Lag9").waitFor();
    await page
      .getByRole("navigation")
      .getByText("Queued 2Running 1Awaiting retry 1Blocked 5Delayed 0Dead letters 2")
      .waitFor();
    await badge("blocked").waitFor();
    await page
      .getByText("Dead letters block 4 jobs, including those with the keys user-17, user-18.")
      .waitFor();
    await examine("queue");
    await link("Dead letters 2").click();
    await button("2 Order … not found").waitFor();
    await link("Queued 2").click();
    await article("Queued job 10 of partition 1").getByText("user-22").waitFor();
    assert.equal(await page.getByRole("article").count(), 2);
    await link("Running 1").click();
    await article("Running job 8 of partition 1")
      .getByText("attempt 1 · web-2, process 77")
      .waitFor();
    await link("Blocked 5").click();
    await article("Blocking job 0 of partition 1")
      .getByText("blocks 3 jobs · dead letter")
      .waitFor();
    await button(/user-17/).click();
    await examine("blocked");
    await link("Later records of this key").click();
    await option("user-17").last().click();
    await link("Job state").click();
    await badge("blocked").waitFor();
    await examine("job");
    await link("Job 1-0").click();
    await badge("dead letter").waitFor();
  });

  test("a job is found, rescheduled and followed to its end, and is canceled only in time", async (t) => {
    const { groups } = server.clients();
    const log = connect(`http://${server.address}`);
    t.after(() => log.close());
    const member = { ...SENDER, topic: `${QUEUE.topic}~0` };
    await log.topic(member.topic).append({ value: "remind", delay: "1d" });
    const find = async (id: string) => {
      await page.getByRole("textbox", { name: "Job" }).fill(id);
      await button("Find").click();
    };
    await visit(QUEUE_PAGE);
    await link("Find a job").click();
    await find("0:0");
    await badge("delayed").waitFor();
    await button("Reschedule…").click();
    await page.getByLabel("New time").fill("now");
    await dialogButton("Reschedule").click();
    await badge("queued").waitFor();
    await button("Cancel…").click();
    const { deliveryId, records } = await groups.receive({ ...member, wait: { seconds: 30n } });
    await dialogButton("Cancel the job").click();
    await page.getByText("The job was not canceled, because it is running.").waitFor();
    await dialogButton("Close").click();
    const offsets = records.flatMap(({ record }) => record?.offset ?? []);
    await groups.settle({
      ...member,
      settlements: [{ deliveryId, offsets, outcome: Outcome.DONE }],
    });
    await badge("done").waitFor();
    await find("1:9");
    await button("Cancel…").click();
    await dialogButton("Cancel the job").click();
    await badge("canceled").waitFor();
    const { offset } = await log.topic(member.topic).append("export");
    const running = await groups.receive({ ...member, wait: { seconds: 30n } });
    await find(`0:${offset}`);
    await button("Stop…").click();
    await dialogButton("Stop the job").click();
    await badge("stopping").waitFor();
    const failure = {
      deliveryId: running.deliveryId,
      offsets: [BigInt(offset)],
      outcome: Outcome.FAILED,
    };
    await groups.settle({ ...member, settlements: [failure] });
    await badge("canceled").waitFor();
    await find("1:999");
    await page.getByRole("alert").getByText(/999/).waitFor();
  });

  test("the newest of many dead letters are reached with one click", async () => {
    const { log, topics, groups } = server.clients();
    const group = { topic: "outage", group: "g" };
    const member = { ...group, member: "worker-1" };
    await topics.createTopic({ topic: group.topic });
    await groups.createGroup(group);
    for (let count = 0; count < 21_000;) {
      await log.produce({
        topic: group.topic,
        records: Array(1_000).fill({ value: Buffer.from("late") }),
      });
      const { deliveryId, records } = await groups.receive({
        ...member,
        maxRecords: 1_000,
        wait: { seconds: 30n },
      });
      const offsets = records.flatMap(({ record }) => record?.offset ?? []);
      await groups.settle({
        ...member,
        settlements: [{ deliveryId, offsets, outcome: Outcome.SET_ASIDE }],
      });
      count += offsets.length;
    }
    await visit("#/topics/outage/groups/g/dead-letters");
    await button("Last part").click();
    await article("Dead letter 20000").getByText("late").waitFor();
    await button("Previous part").click();
    await article("Dead letter 10000").waitFor();
  });

  const BACKLOG = { topic: "shop.backlog", group: "sender" };
  const BACKLOG_PAGE = "#/topics/shop.backlog/groups/sender";

  test("queued jobs are paged across partitions, and stay text", async () => {
    const { log, topics, groups } = server.clients();
    const settings = { partitions: 3, partitioning: Partitioning.CLIENT };
    await topics.createTopic({ topic: BACKLOG.topic, settings });
    await groups.createGroup(BACKLOG);
    const hostile = { key: Buffer.from(HOSTILE), value: Buffer.from(HOSTILE) };
    await log.produce({ topic: `${BACKLOG.topic}~0`, records: [hostile, mail(1)] });
    const records = Array.from({ length: 12 }, (_, id) => mail(id));
    await log.produce({ topic: `${BACKLOG.topic}~2`, records });
    await visit(BACKLOG_PAGE);
    await link("Queued 14").click();
    await article("Queued job 7 of partition 2").waitFor();
    await examine("queued");
    await page.setViewportSize({ width: 390, height: 800 });
    const row = article("Queued job 7 of partition 2");
    const job = (await row.getByRole("button").boundingBox()) ?? assert.fail();
    const age = (await row.getByText(/ ago$|^just now$/).boundingBox()) ?? assert.fail();
    assert.ok(age.y < job.y + job.height, "the age is below its job");
    await page.setViewportSize({ width: 1280, height: 800 });
    await article("Queued job 0 of partition 0").getByRole("button", { name: HOSTILE }).click();
    await link("State and actions").waitFor();
    assert.equal(await page.locator("main img").count(), 0);
    await button("Next").click();
    await article("Queued job 11 of partition 2").getByRole("button").click();
    await link("State and actions").click();
    await badge("queued").waitFor();
    await page.goBack();
    await article("Queued job 11 of partition 2").waitFor();
    assert.equal(await page.getByRole("article").count(), 4);
    assert.ok(await button("Next").isDisabled());
    await button("Previous").click();
    await article("Queued job 1 of partition 0").waitFor();
    await groups.receive({ ...BACKLOG, topic: `${BACKLOG.topic}~0`, member: "worker-1" });
    await article("Queued job 1 of partition 0").waitFor({ state: "detached" });
    for (const text of ["user11@", "2-11"]) {
      await page.getByRole("searchbox").fill(text);
      await article("Queued job 11 of partition 2").waitFor();
      assert.equal(await page.getByRole("article").count(), 1);
    }
    await link("Find a job").click();
    await page.getByRole("textbox", { name: "Job" }).fill("user-1");
    await button("Find").click();
    await link("2-1").waitFor();
    await examine("jobs-of-key");
    await link("0-1").click();
    await badge("running").waitFor();
  });

  test("the tabs and the queued jobs of a group that is not known do not read as empty", async () => {
    const partitions = [{ status: { jobCounts: {} } }, { partition: 1 }];
    await respond(GetGroupResponseSchema, {
      group: { topic: BACKLOG.topic, name: "sender", status: {}, incomplete: true, partitions },
    });
    await visit(`${BACKLOG_PAGE}/queued`);
    await page.getByText("There are none in the part of the topic that was read.").waitFor();
    assert.deepEqual(
      await page.locator(".tabs .badge").allTextContents(),
      Array(6).fill("unknown"),
    );
  });

  test("a queue is paused and resumed", async () => {
    const isPaused = async () =>
      (await server.clients().groups.getGroup(SENDER)).group?.effectiveSettings?.paused;
    await visit(QUEUE_PAGE);
    await button("Pause…").click();
    await dialogButton("Pause").click();
    await badge("paused").waitFor();
    assert.ok(await isPaused());
    await button("Resume…").click();
    await dialogButton("Resume").click();
    await badge("blocked").waitFor();
    assert.ok(!(await isPaused()));
  });

  test("a queue's schedules are listed and deleted, also while a partition is unknown", async () => {
    const { groups } = server.clients();
    for (const [name, year] of [
      ["nightly-report", 2200],
      [HOSTILE, 2020],
    ] as const) {
      const nextTimesUnixUs = [BigInt(Date.UTC(year, 5, 15, 1)) * 1_000n];
      const definition = { cron: "0 3 * * *", timeZone: "Europe/Berlin", startTimeUnixUs: 1n };
      await groups.registerSchedule({ topic: QUEUE.topic, name, ...definition, nextTimesUnixUs });
    }
    await visit("#/topics/shop.invoices/schedules");
    const nightly = page.getByRole("row", {
      name: /nightly-report 0 3 \* \* \* Europe\/Berlin none 2200-06/,
    });
    await nightly.waitFor();
    await examine("schedules");
    const overdue = page.getByRole("row", { name: `${HOSTILE} overdue` });
    await overdue.getByRole("button").click();
    await dialogButton("Delete").click();
    await overdue.waitFor({ state: "detached" });
    const partitions = [{ status: {} }, { partition: 1 }];
    await respond(GetGroupResponseSchema, {
      group: { topic: QUEUE.topic, name: QUEUE.group, status: {}, incomplete: true, partitions },
    });
    await visit(`${QUEUE_PAGE}/schedules`);
    await page.getByText("This list omits the schedules").waitFor();
    await nightly.waitFor();
  });

  test("an open transaction is explained and aborted, and its ID stays text", async (t) => {
    const topic = "payments";
    const { topics } = server.clients();
    await topics.createTopic({ topic });
    t.after(() => page.goto("about:blank").then(() => topics.deleteTopic({ topic })));
    const client = await WireClient.connect(server.address);
    t.after(() => client.close());
    await (await startProducer(client, HOSTILE + "x".repeat(200))).produce(topic, ["a", "b"]);

    const old = { topic, owner: "token:etl", age: { seconds: 600n }, firstOffset: 0n };
    const list = {
      transactions: [old],
      unknownPartitionCount: 1,
      unknownPartitions: ["payments~1"],
    };
    await respond(ListTransactionsResponseSchema, { list });
    await visit(`#/topics/${topic}/groups`);
    await page.getByText("A transaction of token:etl has been open").getByRole("link").click();
    await page.getByText("transactions of payments~1 are unknown").waitFor();
    await page.unrouteAll();

    await visit(`#/topics/${topic}/transactions`);
    await page
      .getByRole("row")
      .filter({ hasText: HOSTILE })
      .getByText("2 records from offset 0")
      .waitFor();
    await button("Abort…").click();
    await page.getByRole("dialog").getByText("Flink").waitFor();
    await button(/^Abort$/).click();
    await page.getByText("No transaction is open.").waitFor();
    await visit("");
  });

  const keyLink = (name: string) => page.getByRole("link", { name, exact: true });
  const listKeys = async (prefix: string) => {
    await page.getByRole("searchbox", { name: "Key prefix" }).fill(prefix);
    await button("List").click();
  };

  test("keys are listed from all partitions, page by page, and lead to their history", async () => {
    const { log, topics } = server.clients();
    await topics.createTopic({ topic: "chat", settings: { partitions: 3, prefixDelimiter: "/" } });
    const append = (key: string | Uint8Array, value: string) => {
      const record = { key: Buffer.from(key), value: Buffer.from(value), deletion: value === "" };
      return log.produce({ topic: "chat", records: [record] });
    };
    for (let room = 0; room < 120; room += 1) await append(`bob/${room}`, `room ${room}`);
    await append("ann/tea", "first cup");
    await append("anna/tea", "another user");
    await append("ann/gone", "soon deleted");
    await append(`ann/${HOSTILE}`, HOSTILE);
    await append(Uint8Array.of(0xff, 10, 0), "of a binary key");
    await append("ann/tea", "second cup");
    await append("ann/gone", "");

    await visit("#/topics/chat");
    await keyLink("Keys").click();
    await page.getByText("Keys 1 to 50").waitFor();
    const keys = () => page.getByRole("rowheader").allTextContents();
    const newest = ["ann/tea", "hex ff 0a 00", `ann/${HOSTILE}`, "anna/tea", "bob/119"];
    assert.deepEqual((await keys()).slice(0, 5), newest);
    assert.equal(await page.locator("main img").count(), 0);
    await examine("keys");
    await button("Next").click();
    await page.getByText("Keys 51 to 100").waitFor();
    assert.ok(((await keyLink("bob/73").boundingBox())?.y ?? -1) >= 0, "the page is at its bottom");
    await button("Next").click();
    await keyLink("bob/0").click();
    await option("room 0").waitFor();
    await page.goBack();
    await page.getByText("Keys 101 to 124 of 124").waitFor();
    assert.equal((await keys()).at(-1), "bob/0");
    assert.equal(await button("Next").isDisabled(), true);
    await button("Previous").click();
    await keyLink("bob/73").waitFor();

    await listKeys("cy/");
    await page.getByText("No keys begin with this prefix.").waitFor();
    await listKeys("ann/");
    await page.getByText("Keys 1 to 2 of 2").waitFor();
    await page.reload();
    await page.getByRole("row").filter({ hasText: "second cup" }).getByRole("link").click();
    await page.getByText("2 records").waitFor();
    await option("first cup").waitFor();

    await page.getByRole("searchbox", { name: "Key" }).fill("ann/");
    await page.getByLabel("Prefix").check();
    await button("Find").click();
    await page.getByText("4 records").waitFor();
    assert.equal(await page.getByLabel("Prefix").isChecked(), true);
    await append("anna/tea", "not for this list");
    await append("ann/tea", "third cup");
    await option("third cup").waitFor();
    assert.equal(await option("anna/").count(), 0);
    await examine("prefix");
    await page.goBack();
    await page.getByText("3 records").waitFor();
    assert.equal(await page.getByLabel("Prefix").isChecked(), false);

    await visit("#/topics/chat/keys");
    await keyLink("hex ff 0a 00").click();
    await option("of a binary key").waitFor();
    await button("Find").click();
    await page.getByText("1 record,").waitFor();
  });

  test("a key is deleted in every partition that has it", async () => {
    const { log, topics } = server.clients();
    const settings = { partitions: 3, partitioning: Partitioning.CLIENT };
    await topics.createTopic({ topic: "people", settings });
    const recordOf = (key: string) => ({ key: Buffer.from(key), value: Buffer.from("private") });
    await log.produce({ topic: "people~0", records: [recordOf("ann"), recordOf("anna")] });
    await log.produce({ topic: "people~2", records: [recordOf("ann")] });

    await visit("#/topics/people/keys");
    await page.getByText("Keys 1 to 2 of 2").waitFor();
    const row = page.getByRole("row").filter({ has: keyLink("ann") });
    await row.getByRole("button", { name: "Delete…" }).first().click();
    await examine("delete-key");
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await page.getByText("The key was deleted.").waitFor();
    await page.getByText("Keys 1 to 1 of 1").waitFor();
    assert.deepEqual(await page.getByRole("rowheader").allTextContents(), ["anna"]);

    for (const topic of ["people~1", "people~2"])
      await log.produce({ topic, records: [recordOf("anna")] });
    await visit("#/topics/people/records?key=anna");
    await button("Append…").click();
    await page.getByRole("dialog").getByLabel("Tombstone").check();
    await dialogButton("Append").click();
    await page.getByText(/^Appended at offset/).waitFor();
    for (const topic of ["people~0", "people~1", "people~2"])
      assert.deepEqual((await log.listKeys({ topic })).records, []);
    await visit("");
    await topics.deleteTopic({ topic: "people" });
  });

  test("keys that cannot be listed are not shown as missing", async () => {
    await page.route("**/ListKeys", (route) =>
      route.fulfill({ status: 400, json: { code: "unavailable", message: "No leader" } }),
    );
    await visit("#/topics/chat/keys?prefix=cy");
    await page.getByRole("alert").getByText("No leader").waitFor();
    await page.getByText("The keys could not be listed.").waitFor();
    await page.unrouteAll();
    await button("Try again").click();
    await page.getByText("No keys begin with this prefix.").waitFor();
  });

  test("settings that remove history are explained first, and the erasure is shown", async () => {
    const dialog = page.getByRole("dialog");
    await visit("#/topics/chat/settings");
    await page.getByLabel("compaction", { exact: true }).selectOption("on");
    await button("Save changes").click();
    await dialog.getByText(/removes up to \d+ records: .*every key loses its history/).waitFor();
    await page.keyboard.press("Escape");
    await page.getByLabel("compaction", { exact: true }).selectOption("");
    await page.getByLabel("erase-deleted-keys").selectOption("on");
    await page.getByLabel("prefix-delimiter").fill(":");
    await button("Save changes").click();
    await dialog.getByText("also covers earlier tombstones").waitFor();
    assert.equal(await dialog.getByText("every key loses its history").count(), 0);
    await examine("erasure");
    await dialog.getByRole("button", { name: "Save" }).click();
    await page.getByText("The settings were saved.").waitFor();
    await page.getByText("Erasure of deleted keys: 1 tombstone waits for the erasure").waitFor();
    const { settings } = (await server.clients().topics.getTopic({ topic: "chat~0" })).topic ?? {};
    assert.deepEqual([settings?.prefixDelimiter, settings?.compaction], [":", undefined]);
    await page.getByLabel("prefix-delimiter").fill("/");
    await button("Save changes").click();
    await page.getByText("The settings were saved.").waitFor();
  });

  /** Creates a topic for one test. */
  async function scratch(t: TestContext, topic: string, partitions = 1) {
    const { log, topics } = server.clients();
    const settings = partitions > 1 ? { partitions, partitioning: Partitioning.CLIENT } : {};
    const create = () => topics.createTopic({ topic, settings });
    await create();
    t.after(() => page.goto("about:blank").then(() => topics.deleteTopic({ topic })));
    return {
      append(keys: readonly string[], name = topic) {
        const records = keys.map((key, at) => ({
          key: Buffer.from(key),
          value: Buffer.from(`v${at}`),
        }));
        return log.produce({ topic: name, records });
      },
      replace: () => topics.deleteTopic({ topic }).then(create),
    };
  }

  test("a time to live is set, and shown with its record, its key and its tombstone", async (t) => {
    await scratch(t, "codes");
    const dialog = page.getByRole("dialog");
    await visit("#/topics/codes/records");
    await button("Append…").click();
    const append = async (key: string, ttl: string, outcome: string) => {
      await dialog.locator('[name="key"]').fill(key);
      await dialog.getByLabel("Time to live").fill(ttl);
      await dialogButton("Append").click();
      await dialog.getByText(outcome).waitFor();
    };
    await append("", "1h", "the record has no key");
    await append("long", "10", '"10" has no unit');
    await append("long", "90m", "Appended at offset 0");
    await examine("ttl-form");
    await append("plain", "", "Appended at offset 1");
    await append("short", "1ms", "Appended at offset 2");
    await page.keyboard.press("Escape");
    await option("tombstone (expired)").waitFor();
    await option("long").click();
    await page.getByText(/^90m, until \d{4}-/).waitFor();
    await examine("ttl-record");
    const { address } = server;
    const printed = await runCommand(["consume", "codes", "--format", "json", "--server", address]);
    assert.equal(await exported("JSON lines", "4 records"), `${printed.stdout}`);
    await visit("#/topics/codes/keys");
    await page.getByText("Keys 1 to 2 of 2").waitFor();
    const expiries = await page.locator('[data-label="Expires"]').allTextContents();
    assert.match(expiries.join(), /^never,\d{4}-/);
    await examine("ttl-keys");
    await visit("#/topics/codes/settings");
    await page.getByLabel("key-ttl").fill("1d");
    await button("Save changes").click();
    await page.getByText("The settings were saved.").waitFor();
    const { topic } = await server.clients().topics.getTopic({ topic: "codes" });
    assert.equal(topic?.settings?.keyTtl?.seconds, 86_400n);
  });

  test("a form does not change a topic that has replaced the one shown", async (t) => {
    const { append, replace } = await scratch(t, "twice");
    await append(["a"]);
    await visit("#/topics/twice/settings");
    await page.getByLabel("retention-age").fill("100d");
    await link("Keys").click();
    await link("Settings").click();
    await page.getByText("Not saved: retention-age.").waitFor();
    await examine("unsaved");
    // A hidden page does not poll, so only the form can notice the change.
    await new Promise((held) => void page.route("**/GetTopic", held, { times: 1 }));
    await page.evaluate('Object.defineProperty(document, "hidden", { value: true }), 0');
    await replace();
    await button("Save changes").click();
    await page.getByText("Nothing was changed, because this topic has been replaced").waitFor();
    const { topic } = await server.clients().topics.getTopic({ topic: "twice" });
    assert.equal(topic?.settings?.retentionAge, undefined);
  });

  test("a trim shows the time that it has read", async (t) => {
    await (await scratch(t, "aging")).append(["a"]);
    await visit("#/topics/aging/settings");
    await button("Trim topic…").click();
    await page.getByLabel("Remove the records before").fill("0s ago");
    await dialogButton("Continue").click();
    await page.getByText(/^They were appended before 20\d\d-/).waitFor();
  });

  test("a trim beyond the end is refused before records are counted", async (t) => {
    await (await scratch(t, "short")).append(["a", "b"]);
    await visit("#/topics/short/settings");
    await button("Trim topic…").click();
    await page.getByLabel("Remove the records before").fill("3");
    await dialogButton("Continue").click();
    await page.getByText("Cannot trim before offset 3, because the next offset is 2.").waitFor();
  });

  test("a blank or future position is not taken for the end", async (t) => {
    await (await scratch(t, "vague")).append(["a"]);
    await visit("#/topics/vague/groups");
    await button("New group").click();
    await page.getByRole("dialog").getByLabel("Name").fill("late");
    for (const [place, refusal] of [
      [" ", "Enter a position"],
      ["2999-01-01", "because that time is in the future"],
    ] as const) {
      await page.getByLabel(/^Position/).fill(place);
      await dialogButton("Create").click();
      await page.getByRole("alert").getByText(refusal).waitFor();
    }
    assert.deepEqual((await server.clients().groups.listGroups({ topic: "vague" })).groups, []);
  });

  test("a move to the end of all partitions skips only the jobs that were confirmed", async (t) => {
    const { append } = await scratch(t, "skipped", 2);
    const { groups } = server.clients();
    const group = { topic: "skipped", group: "g" };
    await groups.createGroup(group);
    await append(["a", "b"], "skipped~0");
    await append(["c"], "skipped~1");
    await visit("#/topics/skipped/groups/g");
    await button("Move…").click();
    await page.getByLabel("New position").fill("end");
    await dialogButton("Move").click();
    await button("Skip 3 unfinished jobs").waitFor();
    await append(["later"], "skipped~1");
    await button("Skip 3 unfinished jobs").click();
    await page.getByText("in 2 partitions. It skips 3 unfinished jobs.").waitFor();
    assert.equal((await groups.getGroup(group)).group?.status?.lagRecords, 1n);
  });

  test("an export says that an open transaction has held back records", async (t) => {
    const { append } = await scratch(t, "held");
    await append(["before"]);
    const client = await WireClient.connect(server.address);
    t.after(() => client.close());
    await (await startProducer(client, "holder")).produce("held", ["open"]);
    await append(["behind"]);
    await visit("#/topics/held");
    await exported("JSON lines", "1 record");
    await page.getByText("The export lacks the records that an open transaction holds").waitFor();
    await examine("export-held-back");
  });

  test("a delayed job opens in the group that lists it, and a deleted group has no figures", async (t) => {
    await scratch(t, "shared");
    const { log, groups } = server.clients();
    for (const group of ["a", "b"]) await groups.createGroup({ topic: "shared", group });
    const due = { case: "delay", value: { seconds: 7_200n } } as const;
    await log.produce({ topic: "shared", records: [mail(1)], recordOptions: [{ due }] });
    const named: unknown[] = [];
    await page.route("**/GetJob", (route) => {
      named.push(route.request().postDataBuffer()?.includes("shared~0"));
      return route.continue();
    });
    await visit("#/topics/shared/groups/b/delayed");
    await page.getByText("due in 2 h").waitFor();
    await button(/user-1/).click();
    await link("State and actions").click();
    await badge("delayed").waitFor();
    assert.equal(await page.getByLabel("Consumer group").inputValue(), "b");
    assert.deepEqual([...new Set(named)], [false]);

    await link("b").click();
    await button("Move…").waitFor();
    await groups.deleteGroup({ topic: "shared", group: "b" });
    await page
      .getByRole("alert")
      .getByText(/does not exist/)
      .waitFor();
    assert.equal(await button(/Move|Pause/).count(), 0);
    assert.equal(await page.getByText("Waiting time").count(), 0);
  });

  test("an append whose response was lost is not repeated, and keeps its key and ID", async (t) => {
    await scratch(t, "once");
    await visit("#/topics/once/records?key=ann");
    await button("Append…").click();
    const headers = page.getByRole("textbox", { name: /^Headers/ });
    await headers.fill("proglog-writer: bob");
    await dialogButton("Append").click();
    await page.getByText("Cannot set the header proglog-writer").waitFor();
    await headers.fill("");
    const lose = (route: Route) => route.fetch().then(() => route.abort("connectionreset"));
    await page.route("**/Produce", lose, { times: 1 });
    await dialogButton("Append").click();
    await page.getByText("The server cannot be reached. The record may have been").waitFor();
    await dialogButton("Append").click();
    await page.getByText("This record was already appended, at offset 0.").waitFor();
    await headers.fill("proglog-id: order-1");
    await dialogButton("Append").click();
    await page.getByText("Appended at offset 1.").waitFor();
    const { records } = await server.clients().log.consume({ topic: "once" });
    assert.deepEqual(
      records.map(({ record }) => [`${Buffer.from(record?.key ?? [])}`, record?.headers[0]?.name]),
      [
        ["ann", undefined],
        ["ann", "proglog-id"],
      ],
    );
  });

  test("a part of a key's records is called a part, and their export can be appended again", async (t) => {
    const { append } = await scratch(t, "whole", 4);
    for (const partition of [0, 1, 2, 3])
      await append([...Array(300).fill("ann"), "bob"], `whole~${partition}`);
    await visit("#/topics/whole/records?key=ann");
    await page.getByText(/^\d+ records loaded/).waitFor();
    const input = await exported("JSON lines", "1,200 records");
    await examine("export");
    await scratch(t, "copied");
    const args = ["produce", "copied", "--input", "json", "--server", server.address];
    const { code, stderr } = await runCommand(args, { input });
    assert.equal(code, 0, stderr);
    const { status } = await server.clients().topics.getTopic({ topic: "copied" });
    assert.equal(status?.nextOffset, 1_200n);
  });

  test("a search that was stopped is called incomplete, and can be continued", async (t) => {
    await (await scratch(t, "long")).append(["needle", ...Array(9_999).fill("hay")]);
    await server.clients().log.produce({ topic: "long", records: [{}] });
    let reads = 0;
    const held = new Promise<Route>((hold) => {
      void page.route("**/Consume", (route) => (++reads === 2 ? hold(route) : route.continue()));
    });
    await visit("#/topics/long/records?text=needle");
    const route = await held;
    await button("Stop").click();
    await page.getByText(/^The search is incomplete\. It has found nothing in offsets/).waitFor();
    await examine("stopped");
    await button("Search earlier").click();
    await route.continue();
    await option("needle").waitFor();
  });

  test("an open list drops what is erased or trimmed, and the count becomes a bound", async (t) => {
    const { append } = await scratch(t, "fading");
    await append(["old", "ann", "ann", "bob"]);
    await visit("#/topics/fading");
    await option("bob").waitFor();
    await button("Append…").click();
    await page.getByRole("textbox", { name: "Key", exact: true }).fill("ann");
    await page.getByLabel("Tombstone").check();
    await dialogButton("Append").click();
    await page.getByText("Erasure of deleted keys: 1 tombstone waits").waitFor();
    await page.keyboard.press("Escape");
    const { topics } = server.clients();
    await topics.eraseDeletedKeys({ topic: "fading" });
    await topics.trimTopic({ topic: "fading", beforeOffset: 1n });
    await page.getByText("Recordsup to 4").waitFor();
    await page.getByText(/^2 records/).waitFor();
  });

  test("an erasure that waits for the archive says so", async () => {
    const response = await server.clients().topics.getTopic({ topic: "orders" });
    const keyErasure = { waitingTombstones: 2, waitingFor: KeyErasureWait.ARCHIVE };
    await respond(GetTopicResponseSchema, { topic: response.topic, status: { keyErasure } });
    await visit("#/topics/orders/settings");
    await page.getByText("2 tombstones wait for the archive to catch up").waitFor();
  });

  test("a jump from the end lands on its target, from which the list scrolls up", async (t) => {
    const { append } = await scratch(t, "jumps", 4);
    const fill = async (key: string) => {
      for (const partition of [0, 1, 2, 3])
        await append(Array(400).fill(key), `jumps~${partition}`);
    };
    await fill("before");
    await visit("#/topics/jumps");
    await option("before").first().waitFor();
    const { appendTimeUnixUs } = await append(["wanted"], "jumps~2");
    await fill("after");
    await option("after").first().waitFor();
    const time = new Date(Number(appendTimeUnixUs / 1_000n)).toISOString();
    await page.getByRole("textbox", { name: "Go to an offset or a time" }).fill(time);
    await button("Find").click();
    const target = page.locator(".row.target");
    await target.getByText("wanted").waitFor();
    assert.equal(await target.getAttribute("aria-posinset"), "1");
    await examine("jump");
    await target.hover();
    await page.mouse.wheel(0, -100);
    await option("before").first().waitFor();
    await target.getByText("wanted").waitFor();
  });

  test("a long key and a blank one lead to their records", async (t) => {
    const long = "k".repeat(1_500);
    await (await scratch(t, "odd-keys")).append([" ", `${long}2`, long]);
    for (const [row, value] of [
      [0, "v2"],
      [2, "v0"],
    ] as const) {
      await visit("#/topics/odd-keys/keys");
      await page.getByRole("rowheader").nth(row).getByRole("link").click();
      await page.getByText("1 record,").waitFor();
      assert.equal(await listed(), value);
    }
  });

  test("keys that look alike can be told apart, and a long key is deleted alone", async (t) => {
    const long = "k".repeat(1_500);
    await (await scratch(t, "alike")).append(["a b", "a  b", "ann", "ann ", `${long}2`, long]);
    await visit("#/topics/alike/keys");
    await page.getByText("Keys 1 to 6 of 6").waitFor();
    const cut = `${"k".repeat(200)}…`;
    const keys = await page.getByRole("rowheader").allInnerTexts();
    assert.deepEqual(keys, [cut, cut, "ann␣", "ann", "a␣␣b", "a b"]);
    await examine("alike");
    await button("Delete…").first().click();
    await dialogButton("Delete").click();
    await page.getByText("Keys 1 to 5 of 5").waitFor();
    await page.getByRole("cell", { name: "v4" }).waitFor();
  });

  test("the first token closes the server, and its owner manages tokens and grants", async () => {
    const dialog = page.getByRole("dialog");
    const submit = (name: string) => dialog.getByRole("button", { name, exact: true }).click();
    const allow = (action: string) => dialog.getByLabel(new RegExp(`^${action} `)).check();
    const readSecret = () =>
      dialog.getByRole("textbox", { name: "Secret", exact: true }).inputValue();
    const whoIs = async (secret: string) => {
      const headers = { authorization: `Bearer ${secret}`, "content-type": "application/json" };
      const url = `http://${server.address}/proglog.v1.AccessService/WhoAmI`;
      const response = await fetch(url, { method: "POST", headers, body: "{}" });
      return ((await response.json()) as { grants?: unknown }).grants;
    };
    await visit("#/access");
    await button("New token").click();
    await dialog.getByText("This closes the open server").waitFor();
    await dialog.getByLabel("Name").fill("owner");
    await allow("admin");
    await examine("new-token");
    await submit("Create token");
    // The secret outlasts the page, which the sign-in form replaces.
    await page.getByText("Access token", { exact: true }).waitFor();
    await submit("Sign in with this token");

    await button("New token").click();
    await dialog.getByLabel("Name").fill("u17");
    await allow("read");
    await dialog.getByRole("textbox", { name: "Topic" }).fill("chats");
    await dialog.getByRole("textbox", { name: "Key" }).fill("user-17/*");
    await submit("Create token");
    const first = await readSecret();
    const grants = [{ actions: ["ACTION_READ"], topic: "chats", key: "user-17/*", group: "" }];
    assert.deepEqual(await whoIs(first), grants);
    await submit("Close");
    await page.getByText("on chats, key user-17/*").waitFor();
    assert.ok(!(await page.content()).includes(first));
    await examine("tokens");
    await button("Replace u17").click();
    await dialog.getByLabel("The old secret works for").fill("0");
    await submit("Replace secret");
    const second = await readSecret();
    assert.deepEqual([await whoIs(first), await whoIs(second)], [undefined, grants]);
    await submit("Close");
    await button("Revoke u17").click();
    await submit("Revoke");
    await button("Revoke u17").waitFor({ state: "detached" });
    assert.equal(await whoIs(second), undefined);

    await page.getByRole("link", { name: "Grants" }).click();
    await button("Grant access").click();
    await dialog.getByLabel("Identity").fill("group:billing");
    for (const action of ["read", "work"]) await allow(action);
    await dialog.getByRole("textbox", { name: "Topic" }).fill("orders");
    await dialog.getByRole("textbox", { name: "Key" }).fill("*");
    await dialog.getByRole("textbox", { name: "Group" }).fill("billing");
    await submit("Grant");
    await button("Revoke read on orders").click();
    await submit("Revoke");
    await button("Revoke read on orders").waitFor({ state: "detached" });
    await page.getByText("on orders, group billing").waitFor();
    await button("Sign out").click();
  });

  test("who has a token sees what it may read, and is told what it may not do", async () => {
    const env = { PROGLOG_SERVER: server.address, PROGLOG_DATA_DIR: dir };
    const made = await runCommand(
      ["token", "create", "reader", "--may", "consume", "--topic", "ord*"],
      { env },
    );
    assert.equal(made.code, 0, made.stderr);
    await visit("");
    await page.getByRole("heading", { name: "Sign in" }).waitFor();
    await examine("login");
    await page.getByLabel("Access token").fill("proglog_wrong");
    await button("Sign in").click();
    await page.getByLabel("Access token").fill(made.stdout.toString().trim());
    await button("Sign in").click();
    await page.getByText("reader").waitFor();
    await page.getByRole("link", { name: "orders", exact: true }).click();
    await button("Append…").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByRole("textbox", { name: /^Value/ }).fill("no");
    await dialog.getByRole("button", { name: "Append", exact: true }).click();
    await dialog.getByRole("alert").filter({ hasText: "produce" }).waitFor();
    await visit("#/topics/shop.invoices/job?group=sender&id=1:0");
    await page.getByRole("alert").getByText('Cannot view topic "shop.invoices"').waitFor();
  });

  test("the whole file admin-token signs in, and other text is refused with advice", async () => {
    await page.evaluate("sessionStorage.clear()");
    await visit("");
    const field = page.getByLabel("Access token");
    await page.getByText("paste the file admin-token").waitFor();
    await field.fill("my tökən");
    await button("Sign in").click();
    await page.getByRole("alert").getByText("This is not an access token.").waitFor();
    await examine("login-error");
    await field.fill(readFileSync(join(dir, "admin-token"), "utf8"));
    await button("Sign in").click();
    await link("Access").waitFor();
  });

  test("the command for an empty topic runs with the token that its text suggests", async () => {
    const env = { PROGLOG_SERVER: server.address, PROGLOG_DATA_DIR: dir };
    assert.equal((await runCommand(["topic", "create", "guarded"], { env })).code, 0);
    await visit("#/topics/guarded");
    const hint = page.getByRole("region", { name: "Append your first record" });
    await examine("empty-guarded");
    const setting = (await renderedText(hint.getByText(/^export /))).replace("DIR", dir);
    const command = await renderedText(hint.locator("pre"));
    execSync(
      `set -e\n${setting}\n${command.replaceAll("curl ", "curl --silent --fail --noproxy '*' ")}`,
    );
    await option('{"hello":"world"}').waitFor();
  });

  test("a worker's token lists the queued jobs without their records", async () => {
    const env = { PROGLOG_SERVER: server.address, PROGLOG_DATA_DIR: dir };
    const flags = ["--may", "work", "--topic", BACKLOG.topic, "--group", BACKLOG.group];
    const made = await runCommand(["token", "create", "sender", ...flags], { env });
    assert.equal(made.code, 0, made.stderr);
    await page.evaluate("sessionStorage.clear()");
    await visit(`${BACKLOG_PAGE}/queued`);
    await page.getByLabel("Access token").fill(made.stdout.toString().trim());
    await button("Sign in").click();
    await article("Queued job 0 of partition 2").waitFor();
    assert.equal(await page.getByText("example.com").count(), 0);
    assert.equal(await page.getByRole("alert").count(), 0);
    await article("Queued job 0 of partition 2").getByRole("button").click();
    await link("State and actions").click();
    await badge("queued").waitFor();
    await page.getByText("You need the permission consume to see this record.").waitFor();
    assert.equal(await page.getByRole("alert").count(), 0);
    await examine("job-of-worker");
  });

  test("who may read only some keys is led to them", async () => {
    const env = { PROGLOG_SERVER: server.address, PROGLOG_DATA_DIR: dir };
    const flags = ["--may", "read", "--topic", "chat", "--key", "ann/*"];
    const made = await runCommand(["token", "create", "ann", ...flags], { env });
    assert.equal(made.code, 0, made.stderr);
    await page.evaluate("sessionStorage.clear()");
    await visit("");
    await page.getByLabel("Access token").fill(made.stdout.toString().trim());
    await button("Sign in").click();
    await keyLink("chat").click();
    await keyLink("ann/*").click();
    await page.getByText("5 records").waitFor();
    await keyLink("Keys").click();
    await page.getByText("Keys 1 to 2 of 2").waitFor();
    await examine("granted-keys");
    await listKeys("ann");
    await page.getByRole("alert").getByText("every key that begins with it").waitFor();
    await keyLink("ann/*").click();
    await keyLink("ann/tea").click();
    await page.getByText("3 records").waitFor();
    assert.equal(await page.getByRole("alert").count(), 0);
  });

  test("the browser had nothing to complain about but refused calls", () => {
    const others = errors.filter(
      (line) => !/status of (400|401|403|404)|ERR_CONNECTION_RESET/.test(line),
    );
    assert.deepEqual(others, []);
  });
});

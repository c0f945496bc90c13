// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ImportPositions } from "../../src/cli/import/positions.ts";
import { ImportTopic } from "../../src/cli/import/topic.ts";
import type { ServerConnection } from "../../src/cli/server-connection.ts";
import { TopicService } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { clientsOf } from "../support/in-process/api.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: HTTP streams read after `log import` as they did before. Method: the topics of a stopped server are imported into
// another one, and the same requests are sent to both.

const TEXT = { "content-type": "text/plain" };
const CLOSED = { "stream-closed": "true" };
const NAMES = [
  "open",
  "closed",
  "late",
  "born",
  "again",
  "gone",
  "plain",
  "adopted",
  "old",
  "lives",
];

let dir = "";
let server: LocalServer;
let ids: ReadonlyMap<string, string>;
const expected = new Map<string, unknown>();

async function run(on: LocalServer, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await on.run(args);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

async function send(on: LocalServer, method: string, path: string, body = "", headers = {}) {
  const init = { method, headers: { ...TEXT, ...headers }, ...(body !== "" && { body }) };
  const response = await fetch(`http://${on.address}/streams/${path}`, init);
  await response.arrayBuffer();
  return response.status;
}

/** What a reader gets of each stream. */
async function readAll(on: LocalServer, topic: string) {
  const found: Record<string, string> = {};
  for (const name of NAMES) {
    const response = await fetch(`http://${on.address}/streams/${topic}/${name}`);
    const [text, { status, headers }] = [await response.text(), response];
    const closed = headers.get("stream-closed") === "true" ? " closed" : "";
    found[name] = status === 200 ? `${headers.get("content-type")} ${text}${closed}` : `${status}`;
  }
  return found;
}

function producer(seq: number) {
  return { "producer-id": "p", "producer-epoch": "3", "producer-seq": `${seq}` };
}

async function writeStreams(on: LocalServer, topic: string): Promise<void> {
  const requests: Parameters<typeof send> extends [unknown, ...infer Rest] ? Rest[] : never = [
    ["PUT", "old", "expired", { "stream-ttl": "0" }],
    ["PUT", "lives", "alive", { "stream-ttl": "3600" }],
    ["POST", "plain", "no state"],
    ["POST", "adopted", "before "],
    ["PUT", "again", "first life"],
    ["PUT", "open", "a "],
    ["PUT", "closed"],
    ["PUT", "late", "one "],
    ["PUT", "adopted", "after"],
    ["POST", "closed", "Once upon "],
    ["POST", "open", "b ", producer(0)],
    ["DELETE", "again"],
    ["PUT", "again", "second "],
    ["POST", "late", "two"],
    ["POST", "closed", "a time", CLOSED],
    ["POST", "again", "life", { "stream-seq": "5" }],
    ["PUT", "born", "at once", CLOSED],
    ["PUT", "gone", "x"],
    ["DELETE", "gone"],
    ["POST", "late", "", CLOSED],
    ["POST", "open", "c", producer(1)],
  ];
  for (const [method, name, body, headers] of requests) {
    const status = await send(on, method, `${topic}/${name}`, body, headers);
    assert.ok(status < 300, `${method} ${name}: ${status}`);
  }
}

before(async () => {
  dir = makeDirectory();
  const old = await LocalServer.start(join(dir, "old"), { "retention-interval": "1s" });
  await run(old, "topic", "create", "trimmed");
  await old.run(["produce", "trimmed"], "1\n2\n3\n");
  await run(old, "topic", "trim", "trimmed", "--before", "end", "--yes");
  await run(old, "group", "create", "trimmed", "workers");
  await run(old, "topic", "create", "compacted", "--conflict-window-records", "30");
  await run(old, "topic", "create", "damaged");
  for (const topic of ["trimmed", "compacted", "damaged"]) await writeStreams(old, topic);
  const compaction = ["--compaction", "on", "--compaction-max-lag", "1s"];
  await run(old, "topic", "update", "compacted", ...compaction, "--yes");
  const { topics } = clientsOf(Number(old.address.split(":")[1]));
  const status = async () => (await topics.getTopic({ topic: "compacted" })).status;
  const end = (await status())?.nextOffset ?? assert.fail();
  await old.run(["produce", "compacted"], "filler\n".repeat(30));
  // While compaction runs, one read may lack a record that a later read still returns.
  const isCompacted = async () => ((await status())?.compaction?.cleanOffset ?? 0n) >= end;
  await eventually("the compaction of all streams", isCompacted);
  const lastRemoved = async () => (await readAll(old, "compacted"))["open"] === "text/plain c";
  await eventually("the removal of the last record", lastRemoved);
  for (const topic of ["trimmed", "compacted"]) expected.set(topic, await readAll(old, topic));
  ids = await old.topicIds();
  await old.stop();
  // This server stops before it has deleted the stream.
  const brief = await LocalServer.start(join(dir, "old"), { "retention-interval": "1h" });
  assert.equal(await send(brief, "PUT", "trimmed/old", "expired", { "stream-ttl": "0" }), 201);
  await brief.stop();
  server = await LocalServer.start(join(dir, "new"));
});
after(async () => {
  killLeftovers();
  await server.stop();
  removeDirectory(dir);
});

function directoryOf(topic: string): string {
  return join(dir, "old", "topics", ids.get(topic) ?? assert.fail());
}

const WHOLE = {
  open: "text/plain a b c",
  closed: "text/plain Once upon a time closed",
  late: "text/plain one two closed",
  born: "text/plain at once closed",
  again: "text/plain second life",
  gone: "404",
  plain: "application/octet-stream no state",
  adopted: "text/plain before after",
  old: "404",
  lives: "text/plain alive",
};

test("the streams of a trimmed topic keep their data, end, sequence and producers", async () => {
  await run(server, "topic", "create", "empty");
  const { code, stderr } = await server.run(["log", "import", directoryOf("trimmed"), "empty"]);
  assert.equal(code, 0, stderr);
  assert.match(
    stderr,
    /Added 1 record to delete expired streams\n.*Left out 6 records.*\n.*consumer groups are not/,
  );
  assert.deepEqual(expected.get("trimmed"), WHOLE);
  assert.deepEqual(await readAll(server, "empty"), WHOLE);
  const statuses = [
    await send(server, "POST", "empty/open", "c", producer(1)),
    await send(server, "POST", "empty/open", " d", producer(2)),
    await send(server, "POST", "empty/again", "x", { "stream-seq": "5" }),
    await send(server, "POST", "empty/closed", "x"),
  ];
  assert.deepEqual(statuses, [204, 200, 409, 409]);
  assert.deepEqual(await readAll(server, "empty"), { ...WHOLE, open: "text/plain a b c d" });
});

test("streams are imported behind other records, and those that they replace are named", async () => {
  await run(server, "topic", "create", "used");
  await server.run(["produce", "used"], "x\n".repeat(50));
  await send(server, "PUT", "used/adopted", "of the target");
  await send(server, "PUT", "used/other", "stays");
  const { code, stderr } = await server.run(["log", "import", directoryOf("trimmed"), "used"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /have replaced those of the same name in used: "adopted"\n/);
  assert.deepEqual(await readAll(server, "used"), WHOLE);
});

for (const ending of ["closed", "deleted"]) {
  test(`the import names a plain key that a ${ending} stream of the target hides`, async () => {
    await run(server, "topic", "create", ending);
    for (const path of [`${ending}/plain`, `${ending}/adopted`]) {
      await send(server, "PUT", path, "of the target", ending === "closed" ? CLOSED : {});
      if (ending === "deleted") await send(server, "DELETE", path);
    }
    const { code, stderr } = await server.run(["log", "import", directoryOf("trimmed"), ending]);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /HTTP does not return their imported records: "plain"\n/);
  });
}

test("the import names a plain key of the target that an imported stream replaces", async () => {
  await run(server, "topic", "create", "keyed");
  await send(server, "POST", "keyed/gone", "of the target");
  await send(server, "PUT", "keyed/plain", "stays open");
  const { code, stderr } = await server.run(["log", "import", directoryOf("trimmed"), "keyed"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /have replaced those of the same name in keyed: "gone"\n/);
  assert.doesNotMatch(stderr, /HTTP does not return/);
});

test("the streams of a compacted topic read as before", async () => {
  await run(server, "topic", "create", "whole");
  const { code, stderr } = await server.run(["log", "import", directoryOf("compacted"), "whole"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /the source topic was compacted but whole is not/);
  assert.deepEqual(await readAll(server, "whole"), expected.get("compacted"));
});

test("a damaged record is missing from its own stream only, and the import says so", async () => {
  const [name = ""] = (await readdir(directoryOf("damaged"))).filter((one) => one.endsWith(".log"));
  const path = join(directoryOf("damaged"), name);
  const bytes = await readFile(path);
  bytes[bytes.indexOf("Once upon")] = 0;
  await writeFile(path, bytes);
  await run(server, "topic", "create", "saved");
  const args = ["log", "import", directoryOf("damaged"), "saved", "--skip-damaged"];
  const { code, stderr } = await server.run(args);
  assert.equal(code, 1);
  assert.match(
    stderr,
    /Missing: the records from offset (\d+) to \1 .*\n.*Streams may be incomplete/,
  );
  const closed = "text/plain a time closed";
  assert.deepEqual(await readAll(server, "saved"), { ...WHOLE, closed });
});

test("an import notices that others have appended to its topic", async () => {
  await run(server, "topic", "create", "busy");
  const transport = createGrpcTransport({ baseUrl: `http://${server.address}` });
  const { signal } = new AbortController();
  const topics = createClient(TopicService, transport);
  const connection = {
    transport,
    topics,
    toWrite: () => ({ transport }),
    callOptions: { timeoutMs: 10_000, signal },
  };
  for (const isBusy of [false, true]) {
    const topic = await ImportTopic.open(connection as unknown as ServerConnection, "busy", signal);
    if (isBusy) await send(server, "POST", "busy", "other");
    const record = { value: Uint8Array.of(1) };
    const target = topic.targetOf(0, record);
    assert.ok(target.add(0, record));
    await target.finish(undefined);
    assert.equal(target.isInterleaved, isBusy);
  }
});

test("positions count the imported records before an offset", () => {
  const offsets = [3, 4, 5, 9, 11, 12];
  const positions = new ImportPositions();
  for (const offset of offsets) positions.add(offset);
  for (let offset = 0; offset <= 15; offset += 1) {
    assert.equal(positions.positionOf(offset), offsets.filter((one) => one < offset).length);
  }
  assert.deepEqual(
    offsets.map((_, position) => positions.offsetAt(position)),
    offsets,
  );
});

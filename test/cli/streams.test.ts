import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { gzipSync } from "node:zlib";
import { create } from "@bufbuild/protobuf";
import { type Record as LogRecord, RecordSchema } from "../../src/gen/proglog/v1/record_pb.ts";
import { IS_BUN } from "../../src/platform/runtime.ts";
import { CliProcess, killLeftovers, runProcess } from "../support/child-process/cli.ts";
import { runCli } from "../support/in-process/cli.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { refusal, StubServer } from "./support/stub-server.ts";

// Goal: the client's own behaviour, faults first. Method: the command line against a server in
// memory that fails when told to; in a process of its own where pipes and signals matter.
let server: StubServer;
let env: { readonly PROGLOG_SERVER: string };
beforeEach(async () => {
  server = await new StubServer().start();
  env = { PROGLOG_SERVER: server.address };
});
afterEach(async () => {
  killLeftovers();
  await server.stop();
});

const values = () => server.records.map(({ value }) => Buffer.from(value).toString());

test("produce to a topic that is not there reads nothing and exits with 3", async () => {
  const process = new CliProcess(["produce", "nosuch"], env);
  // Standard input stays open: it must not be waited for.
  const { code, stderr } = await process.ended;
  assert.equal(code, 3);
  assert.match(stderr, /^proglog: Cannot find topic "nosuch": there is none\n/);
  assert.match(stderr, /proglog topic create NAME/);
});

test("a server that is not there is named, exit code 5", async () => {
  await server.stop();
  for (const args of [
    ["produce", "orders"],
    ["consume", "orders"],
    ["topic", "get", "orders"],
  ]) {
    const { code, stderr } = await runCli(args, { env });
    assert.equal(code, 5);
    assert.equal(stderr, `proglog: Cannot call ${server.address}: connection refused\n`);
  }
  await server.start();
});

test("a refused batch names the line, what was acknowledged and what is unknown", async () => {
  server.onBatch = (batch) => {
    const place = batch.records.findIndex(({ value }) => Buffer.from(value).toString() === "bad");
    if (place < 0) return;
    throw refusal("RECORD_TOO_LARGE", "Cannot append a record of 3 bytes: at most 2 are allowed", {
      recordNumber: String(place),
    });
  };
  const args = ["produce", "orders", "--batch-records", "2"];
  const { code, stderr } = await runCli(args, { env, input: "a\nb\nc\nbad\n" });
  assert.equal(code, 1);
  assert.match(
    stderr,
    /^proglog: Cannot append line 4 of standard input: Cannot append a record of 3/,
  );
  assert.match(stderr, /Produced 2 records to orders, offsets 0-1\n$/);
  assert.deepEqual(values(), ["a", "b"]);
});

test("a condition that does not hold exits with 4", async () => {
  server.onBatch = () => {
    throw refusal("PRODUCER_FENCED", 'Cannot append: producer "p" was opened again elsewhere');
  };
  const { code, stderr } = await runCli(["produce", "orders", "--producer-id", "p"], {
    env,
    input: "a\n",
  });
  assert.equal(code, 4);
  assert.match(stderr, /Cannot append line 1 of standard input/);
});

test("a bad JSON line ends it, after the good lines before it were appended", async () => {
  const input = '{"value":"a"}\n{"value":"b","key":"k"}\n{"vaule":"c"}\n{"value":"d"}\n';
  const { code, stderr } = await runCli(["produce", "orders", "--input", "json"], { env, input });
  assert.equal(code, 1);
  assert.match(stderr, /^proglog: Cannot read line 3 of standard input: unknown field "vaule"/);
  assert.match(stderr, /Produced 2 records to orders, offsets 0-1\n$/);
  assert.deepEqual(values(), ["a", "b"]);
});

test("input that breaks off ends it, after the good lines before it were appended", async () => {
  const text = Buffer.from("\uFEFFone\nzwei", "utf16le").subarray(0, -1);
  const { code, stderr } = await runCli(["produce", "orders"], { env, input: text });
  assert.equal(code, 1);
  assert.match(
    stderr,
    /^proglog: Cannot read standard input: the UTF-16 input is truncated in the middle of a character\n/,
  );
  assert.match(stderr, /Produced 1 record to orders, offset 0\n$/);
  assert.deepEqual(values(), ["one"]);
});

test("a producer that retries after a limit names the limit, and reports no lost connection", async () => {
  server.onBatch = () => {
    server.onBatch = () => {};
    throw refusal("RATE_LIMITED", "Cannot append: too much");
  };
  const args = ["produce", "orders", "--producer-id", "p"];
  const { code, stderr } = await runCli(args, { env, input: "a\n" });
  assert.equal(code, 0, stderr);
  assert.match(stderr, /^proglog: Waiting for a limit: Cannot append: too much\n/);
  assert.deepEqual(values(), ["a"]);
});

test("a bad line and a server that refuses those before it are no defect", async () => {
  server.onBatch = () => {
    throw refusal("RATE_LIMITED", "Cannot append: too much");
  };
  const args = ["produce", "orders", "--input", "json"];
  const { code, stderr } = await runCli(args, { env, input: '{"value":"a"}\n{"vaule":"b"}\n' });
  assert.equal(code, 5);
  assert.match(stderr, /^proglog: Cannot append line 1 of standard input: Cannot append: too much/);
});

test("without a producer a lost connection ends it, and says what is unknown", async () => {
  server.onBatch = () => new Promise(() => server.cut());
  const { code, stderr } = await runCli(["produce", "orders"], { env, input: "a\nb\n" });
  assert.equal(code, 5, stderr);
  assert.match(stderr, /Lines 1-2 may or may not have been appended: the server did not respond/);
  assert.match(stderr, /Set --producer-id/);
});

test("with a producer a lost answer is asked for again, and each record is there once", async () => {
  let cuts = 0;
  server.onAppended = () => {
    cuts += 1;
    if (cuts === 1) server.cut();
  };
  const input = Array.from({ length: 500 }, (_, place) => `line ${place}\n`).join("");
  const args = ["produce", "orders", "--producer-id", "p", "--batch-records", "50"];
  const { code, stderr } = await runCli(args, { env, input });
  assert.equal(code, 0, stderr);
  assert.equal(values().join("\n"), input.trimEnd());
  assert.match(stderr, /Lost .*; retrying\nproglog: Connected to .* again\n/);
  assert.match(stderr, /Produced 500 records to orders, offsets 0-499\n$/);
});

test("with a producer it gives up after the time it was given", async () => {
  server.onBatch = () => new Promise(() => server.cut());
  const args = ["produce", "orders", "--producer-id", "p", "--retry-for", "100ms"];
  const { code, stderr } = await runCli(args, { env, input: "a\n" });
  assert.equal(code, 5, stderr);
  assert.match(stderr, /Line 1 may or may not have been appended/);
});

const BATCH_PER_LINE = ["produce", "orders", "--batch-records", "1"];

test("a single batch follows the leader without opening a producer", async () => {
  server.onBatch = () => {
    server.onBatch = () => {};
    throw refusal("NOT_LEADER", "It has moved", { outcome: "none" });
  };
  const { code, stderr } = await runCli(["produce", "orders"], { env, input: "a\nb\n" });
  assert.deepEqual([code, values(), server.openedIds], [0, ["a", "b"], []], stderr);
});

test("a single batch is not sent again if the former leader may have appended it", async () => {
  server.onAppended = () => {
    throw refusal("NOT_LEADER", "It has moved", { outcome: "unknown" });
  };
  const { code, stderr } = await runCli(["produce", "orders", "-m", "a"], { env });
  assert.deepEqual([code, values()], [5, ["a"]], stderr);
});

test("further batches have a producer, under the ID that the server has chosen", async () => {
  server.onOpen = () => "reused";
  server.onAppended = () => {
    if (server.records.length === 2) server.cut();
  };
  const { code, stderr } = await runCli(BATCH_PER_LINE, { env, input: "a\nb\nc\n" });
  assert.deepEqual([code, values()], [0, ["a", "b", "c"]], stderr);
  assert.equal(server.requests.at(-1)?.producer?.id, "reused");
});

test("a producer that was not asked for does not make the command wait for its server", async () => {
  let cutCount = 0;
  server.onBatch = ({ producer }) => {
    if (producer === undefined || ++cutCount > 2) return;
    return new Promise(() => server.cut());
  };
  const { code, stderr } = await runCli(BATCH_PER_LINE, { env, input: "a\nb\n" });
  assert.equal(code, 5, stderr);
  // The first line's acknowledgement may arrive before the connection is cut.
  assert.match(stderr, /(Lines 1-2|Line 2) may or may not have been appended/);
});

test("a producer that was not asked for does not repeat a batch that has timed out", async () => {
  let isFirst = true;
  server.onBatch = ({ producer }) => {
    if (producer === undefined || !isFirst) return;
    isFirst = false;
    return new Promise(() => {});
  };
  const args = [...BATCH_PER_LINE, "--timeout", "500ms"];
  const { code, stderr } = await runCli(args, { env, input: "a\nb\n" });
  assert.equal(code, 5, stderr);
});

test("a producer that was not asked for does not make the command wait for a limit", async () => {
  server.onBatch = ({ producer }) => {
    if (producer === undefined) return;
    server.onBatch = () => {};
    throw refusal("RATE_LIMITED", "Cannot append: too much");
  };
  const { code, stderr } = await runCli(BATCH_PER_LINE, { env, input: "a\nb\n" });
  assert.equal(code, 5, stderr);
});

for (const reason of ["ACCESS_DENIED", "RATE_LIMITED", "NO_QUORUM"] as const) {
  test(`a caller whose producer is refused with ${reason} appends without one`, async () => {
    server.onOpen = () => {
      throw refusal(reason, "Cannot open it");
    };
    const input = "a\nb\nc\nd\ne\nf\n";
    const { code, stderr } = await runCli(BATCH_PER_LINE, { env, input });
    assert.equal(stderr, "proglog: Produced 6 records to orders, offsets 0-5\n");
    assert.deepEqual([code, values().join(""), server.openedIds.length], [0, "abcdef", 3]);
  });
}

test("a run whose temporary producer was reused continues with a regular one", async () => {
  server.onBatch = ({ producer }) => {
    if (producer?.id.includes("temporary")) throw refusal("PRODUCER_FENCED", "It was reused");
  };
  const { code, stderr } = await runCli(BATCH_PER_LINE, { env, input: "a\nb\nc\n" });
  assert.deepEqual([code, values(), server.openedIds.length], [0, ["a", "b", "c"], 2], stderr);
});

test("an idle producer outlives a restart of the server", async () => {
  const process = new CliProcess(["produce", "orders"], env);
  process.write("a\n");
  while (server.records.length < 1) await new Promise((resolve) => setTimeout(resolve, 5));
  await server.restart();
  const { code, stderr } = await process.end("b\n");
  assert.equal(code, 0, stderr);
  assert.deepEqual(values(), ["a", "b"]);
});

test("the first interrupt acknowledges what was read and drops half a line", async () => {
  const process = new CliProcess(["produce", "orders"], env);
  process.write("a\nhal");
  while (server.records.length < 1) await new Promise((resolve) => setTimeout(resolve, 5));
  process.child.kill("SIGINT");
  const { code, stderr } = await process.ended;
  assert.equal(code, 130);
  assert.match(stderr, /Produced 1 record to orders, offset 0\n$/);
  assert.deepEqual(values(), ["a"]);
});

test("a file that is not there is noticed before the server is called", async () => {
  const nowhere = { PROGLOG_SERVER: "127.0.0.1:1" };
  const missing = await runCli(["produce", "orders", "/no/such/file"], { env: nowhere });
  assert.equal(missing.code, 1);
  assert.equal(missing.stderr, "proglog: Cannot read /no/such/file: no such file or directory\n");
  const directory = await runCli(["produce", "orders", "/"], { env: nowhere });
  assert.match(directory.stderr, /Cannot read \/: expected a file, got a directory/);
});

const hasFullDevice = existsSync("/dev/full");
test("standard output that is full is told in words", { skip: !hasFullDevice }, async () => {
  const { code, stderr } = await runCli(["version"], { stdout: "/dev/full" });
  assert.equal(code, 1);
  assert.equal(stderr, "proglog: Cannot write standard output: the disk is full\n");
});

test("half a surrogate pair in JSON is refused, not changed", async () => {
  for (const line of [
    '{"value":"\\ud800"}',
    '{"key":"\\udfff"}',
    '{"headers":[{"name":"\\ud800x","value":""}]}',
  ]) {
    const { code, stderr } = await runCli(["produce", "orders", "--input", "json"], {
      env,
      input: line,
    });
    assert.equal(code, 1);
    assert.match(stderr, /Cannot read line 1 of standard input: .* an unpaired surrogate/);
  }
  const whole = { env, input: '{"value":"\\ud83d\\ude00"}' };
  assert.equal((await runCli(["produce", "orders", "--input", "json"], whole)).code, 0);
  assert.deepEqual(values(), ["😀"]);
});

test("a retention that is too short is told in units", async () => {
  const { code, stderr } = await runCli(["topic", "create", "t", "--retention-age", "500ms"]);
  assert.equal(code, 2);
  assert.match(stderr, /"500ms" is out of range; expected 0 or 1s to 100000d/);
  assert.match(stderr, /Try: proglog topic create --help/);
});

test("bytes go in and come out as they are", async () => {
  const input = Buffer.concat([Buffer.from([0, 255, 13]), Buffer.from("\n\né\nlast")]);
  assert.equal((await runCli(["produce", "orders"], { env, input })).code, 0);
  assert.equal(server.records.length, 4);
  const { code, stdout, stderr } = await runCli(["consume", "orders"], { env });
  assert.equal(code, 0, stderr);
  assert.deepEqual(stdout, Buffer.concat([input, Buffer.from("\n")]));
});

test("JSON goes round with keys, headers and bytes that are no text", async () => {
  const flags = ["-k", "key", "-H", "a=1", "-H", "a=2"];
  await runCli(["produce", "orders", ...flags], { env, input: Buffer.from([255, 10]) });
  const first = await runCli(["consume", "orders", "--format", "json"], { env });
  await runCli(["produce", "orders", "--input", "json"], { env, input: first.stdout });
  const second = await runCli(["consume", "orders", "--format", "json", "--offset", "1"], { env });
  const { offset, time, ...rest } = JSON.parse(second.stdout.toString()) as Record<string, unknown>;
  assert.equal(offset, 1);
  assert.match(String(time), /Z$/);
  assert.deepEqual(rest, {
    key: "key",
    valueBase64: "/w==",
    headers: [
      { name: "a", value: "1" },
      { name: "a", value: "2" },
    ],
  });
});

test("consume -n stops exactly there, also at 0 and while following", async () => {
  await runCli(["produce", "orders"], { env, input: "a\nb\nc\n" });
  const consume = async (...args: string[]) =>
    (await runCli(["consume", "orders", ...args], { env })).stdout.toString();
  assert.equal(await consume("-n", "2"), "a\nb\n");
  assert.equal(await consume("-n", "0"), "");
  assert.equal(await consume("-n", "2", "--follow"), "a\nb\n");
  assert.equal(await consume("--offset", "-1"), "c\n");
  assert.equal(await consume("--offset", "end"), "");
  assert.equal(await consume("--offset", "1", "-n", "1"), "b\n");
});

test("consume --follow goes on where it was after the server was gone, and tells", async () => {
  await runCli(["produce", "orders"], { env, input: "a\nb\n" });
  const process = new CliProcess(["consume", "orders", "--follow"], env);
  await process.until(() => process.stdout === "a\nb\n");
  await server.restart();
  await runCli(["produce", "orders"], { env, input: "c\n" });
  await process.until(() => process.stdout === "a\nb\nc\n");
  process.child.kill("SIGINT");
  const { code, stderr } = await process.ended;
  assert.equal(code, 130);
  assert.match(
    stderr,
    /^proglog: Lost .*; retrying\nproglog: Connected to .* again, at offset \d\n$/,
  );
});

test("a reader that goes away ends consume quietly", async () => {
  await runCli(["produce", "orders"], { env, input: "line\n".repeat(50_000) });
  const process = new CliProcess(["consume", "orders"], env);
  process.child.stdout?.once("data", () => process.child.stdout?.destroy());
  const { code, stderr } = await process.ended;
  assert.equal(code, 0);
  assert.equal(stderr, "");
});

test("a reader that goes away ends consume --follow though nothing more comes", {
  skip: IS_BUN ? false : "Node cannot ask whether a pipe has a reader",
}, async () => {
  await runCli(["produce", "orders"], { env, input: "a\n" });
  const process = new CliProcess(["consume", "orders", "--follow"], env);
  process.child.stdout?.once("data", () => process.child.stdout?.destroy());
  const { code, stderr } = await process.ended;
  assert.equal(code, 0);
  assert.equal(stderr, "");
});

test("blank lines of JSON are no records, and lines are counted with them", async () => {
  const input = '\n{"value":"a"}\r\n \t\n\n{"value":"b"}\n\n{"value":5}\n';
  const { code, stderr } = await runCli(["produce", "orders", "--input", "json"], { env, input });
  assert.equal(code, 1);
  assert.match(stderr, /Cannot read line 7 of standard input: "value" must be a string/);
  assert.deepEqual(values(), ["a", "b"]);
});

test("lines that a Windows editor wrote are appended as they are, with a word about it", async () => {
  const { code, stderr } = await runCli(["produce", "orders"], { env, input: "\uFEFFa\r\nb\r\n" });
  assert.equal(code, 0);
  assert.deepEqual(values(), ["a\r", "b\r"]);
  assert.match(stderr, /The first line of standard input ends with a carriage return/);
});

test("lines that end with bare carriage returns are told from those of Windows", async () => {
  const { code, stderr } = await runCli(["produce", "orders"], { env, input: "a\rb\r" });
  assert.equal(code, 0);
  assert.deepEqual(values(), ["a\rb\r"]);
  assert.match(
    stderr,
    /standard input is a single line that contains carriage returns, .* tr '\\r' '\\n'\n/,
  );
  assert.doesNotMatch(stderr, /Windows/);
  const json = '{"value":"a"}\r{"value":"b"}\r';
  const refused = await runCli(["produce", "orders", "--input", "json"], { env, input: json });
  assert.equal(refused.code, 1);
  assert.match(refused.stderr, /not valid JSON: its lines end with bare carriage returns/);
  // A line of a progress display, among others.
  const mixed = await runCli(["produce", "orders"], { env, input: "1%\r2%\nb\n" });
  assert.doesNotMatch(mixed.stderr, /carriage/);
});

test("destroying without a terminal needs --yes", async () => {
  for (const args of [
    ["topic", "delete", "orders"],
    ["topic", "trim", "orders", "--before", "1"],
  ]) {
    const { code, stderr } = await runCli(args, { env });
    assert.equal(code, 2);
    assert.match(stderr, /standard input is not a terminal\. Add --yes/);
  }
});

test("wrong usage exits with 2 before the server is called", async () => {
  for (const args of [
    ["consume", "orders", "--format", "%x"],
    ["consume", "orders", "--offset", "x"],
    ["consume", "orders", "-n", "x"],
    ["produce", "orders", "-H", "novalue"],
    ["produce", "orders", "--input", "json", "-k", "x"],
    ["produce", "orders", "-k", "gr\uFFFDn"],
    ["produce", "orders", "--batch-records", "0"],
    ["produce", "orders", "--batch-bytes", "1"],
    ["produce", "orders", "--retry-for", "soon"],
    ["topic", "update", "orders"],
    ["topic", "get", "orders", "--server", "nowhere"],
    ["topic", "get", "orders", "--client-cert", "/dev/null"],
    ["topic", "get", "orders", "--timeout", "5"],
  ]) {
    const { code, stdout } = await runCli(args, { env: { PROGLOG_SERVER: "127.0.0.1:1" } });
    assert.equal(code, 2, args.join(" "));
    assert.equal(stdout.length, 0);
  }
  const { code, stdout, stderr } = await runProcess([]);
  assert.deepEqual([code, stdout.length], [2, 0]);
  assert.match(stderr, /^proglog: a durable, replicated commit log/);
});

test("with several servers, produce goes on at the next one, and nothing is appended twice", async () => {
  const next = await new StubServer().start();
  next.share(server);
  try {
    let isCut = false;
    server.onAppended = () => {
      if (isCut) return;
      isCut = true;
      // The batch is appended, and nobody learns of it: the server dies.
      void server.stop();
    };
    const several = { PROGLOG_SERVER: `127.0.0.1:1,${server.address},${next.address}` };
    const process = new CliProcess(["produce", "orders"], several);
    process.write("a\n");
    await process.until(() => process.stderr.includes("retrying"));
    const { code, stderr } = await process.end("b\n");
    assert.equal(code, 0, stderr);
    assert.match(stderr, new RegExp(`Lost the connection to ${server.address}: .*; retrying`));
    assert.match(stderr, new RegExp(`Connected to ${next.address}\n`));
    assert.match(stderr, /Produced 2 records to orders/);
    assert.deepEqual(values(), ["a", "b"]);
    const [first, again] = server.requests;
    assert.match(first?.producer?.id ?? "", /^proglog-cli-/);
    assert.deepEqual(again?.producer, first?.producer, "the same batch, of the same producer");
  } finally {
    await next.stop();
    await server.start();
  }
});

test("with several servers, consume goes on at the next one where it was, also to a fixed end", async () => {
  const next = await new StubServer().start();
  next.share(server);
  try {
    for (let number = 0; number < 6; number += 1) server.records.push(record(`${number}`));
    server.recordsPerMessage = 2;
    server.onMessage = (end) => {
      if (end === 4) void server.stop();
    };
    const several = { PROGLOG_SERVER: `${server.address},${next.address}` };
    const { code, stdout, stderr } = await runCli(["consume", "orders"], { env: several });
    assert.equal(code, 0, stderr);
    assert.equal(stdout.toString(), "0\n1\n2\n3\n4\n5\n");
    assert.match(stderr, new RegExp(`Connected to ${next.address}, at offset `));
  } finally {
    await next.stop();
    await server.start();
  }
});

test("with several servers that are all gone, they are named, exit code 5", async () => {
  const { code, stderr } = await runCli(["consume", "orders"], {
    env: { PROGLOG_SERVER: "127.0.0.1:1,127.0.0.1:2" },
  });
  assert.equal(code, 5);
  assert.equal(stderr, "proglog: Cannot call 127.0.0.1:1, 127.0.0.1:2: connection refused\n");
});

function record(text: string): LogRecord {
  return create(RecordSchema, { value: Buffer.from(text) });
}

test("compressed input and pretty-printed JSON append nothing", async () => {
  const packed = await runCli(["produce", "orders"], { env, input: gzipSync("a\nb\n") });
  assert.deepEqual([packed.code, values()], [1, []]);
  assert.match(packed.stderr, /standard input: it is compressed with gzip. Unpack it: zcat /);
  const pretty = await runCli(["produce", "orders"], { env, input: '{\n  "a": 1\n}\n' });
  assert.deepEqual([pretty.code, values()], [1, []]);
  assert.match(pretty.stderr, /standard input: it looks like JSON that spans several lines/);
});

test("a producer that the topic has forgotten is opened again, also for a file", async (t) => {
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  const file = join(dir, "lines");
  writeFileSync(file, "a\n");
  for (const [at, source] of ["-", file].entries()) {
    server.onBatch = () => {
      server.onBatch = () => {};
      const metadata = { producerId: "p" };
      throw refusal("PRODUCER_UNKNOWN", 'Cannot append: producer "p" is not known', metadata);
    };
    const args = ["produce", "orders", source, "--producer-id", `p${at}`];
    const { code, stderr } = await runCli(args, { env, input: "a\n" });
    assert.equal(code, 0, stderr);
  }
  assert.deepEqual(values(), ["a", "a"]);
});

test("a file whose topic was replaced fails without a retry", async (t) => {
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  const file = join(dir, "lines");
  writeFileSync(file, "a\n");
  let batchCount = 0;
  server.onBatch = () => {
    batchCount += 1;
    server.topicId = 4n;
    throw refusal("TOPIC_REPLACED", 'Cannot use topic "orders": it has id 4, wanted 3', {});
  };
  const { code, stderr } = await runCli(["produce", "orders", file, "--retry-for", "1s"], { env });
  assert.deepEqual([code, batchCount, values()], [3, 1, []]);
  assert.match(stderr, /it has id 4, wanted 3/);
});

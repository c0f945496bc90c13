// @runtimes bun

// Goal: the CLI sets and shows a time to live, and copies keep the deadline.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const dir = makeDirectory();
let server: LocalServer;

before(async () => {
  server = await LocalServer.start(dir);
});
after(async () => {
  await server.stop();
  removeDirectory(dir);
});

async function run(args: string, ...lines: string[]) {
  const messages = lines.flatMap((line) => ["-m", line]);
  const { code, stdout, stderr } = await server.run([...args.split(" "), ...messages]);
  return { code, stdout: stdout.toString(), stderr };
}

const ttlsOf = async (topic: string, flags = "") =>
  (await run(`consume ${topic} --format %k=%l,${flags}`)).stdout;

test("every kind of input takes --ttl, which a JSON line overrides, and a copy keeps it", async () => {
  await run("topic create set --key-ttl 1d");
  await run("produce set --key a --ttl 90m", "v");
  await run("produce set --key-separator : --ttl 0", "b:v");
  await run("produce set --key-field id --ttl 1h", '{"id":"c"}');
  const lines = ['{"key":"d","ttl":"2h"}', '{"key":"e"}', '{"key":"f","deletion":true}'];
  await run("produce set --input json --ttl 3h", ...lines);
  await run("produce set --key g", "v");
  const expected = "a=90m,b=0,c=1h,d=2h,e=3h,f=,g=1d,";
  assert.equal(await ttlsOf("set"), expected);
  assert.equal(await ttlsOf("set", " --newest-first --count 1"), "g=1d,");

  const printed = (await run("consume set --format json")).stdout.trim().split("\n");
  const { time, expiryTime } = JSON.parse(printed[0] ?? "");
  assert.equal(Date.parse(expiryTime) - Date.parse(time), 90 * 60_000);
  const latest = await run("latest set --key a --key b --format %e,");
  assert.equal(latest.stdout, `${expiryTime},,`);
  assert.deepEqual(latest.stderr.match(/expires at .*/g), [`expires at ${expiryTime}`]);
  await run("topic create copy");
  const withoutDeadlines = printed.map((line) => line.replace(/,"expiryTime":"[^"]*"/, ""));
  await run("produce copy --input json", ...withoutDeadlines);
  assert.equal(await ttlsOf("copy"), expected);
});

test("an import and a copy keep the deadlines, and the history of a renewed key", async (t) => {
  const oldDir = makeDirectory();
  t.after(() => removeDirectory(oldDir));
  const { now } = Date;
  const earlier = t.mock.method(Date, "now", () => now() - 2 * 3_600_000);
  const old = await LocalServer.start(oldDir);
  const lines = ["renewed", "code", "session", "renewed"].map((key, at) =>
    JSON.stringify({ key, ttl: at < 2 ? "10m" : "3h" }),
  );
  await old.run(["produce", "default", "--input", "json"], lines.join("\n"));
  const exported = (await old.run(["consume", "default", "--format", "json"])).stdout.toString();
  const id = (await old.topicIds()).get("default") ?? assert.fail();
  await old.stop();
  earlier.mock.restore();

  await run("topic create imported");
  await run("topic create copied");
  await server.run(["log", "import", join(oldDir, "topics", id), "imported"]);
  const { stderr } = await run("produce copied --input json", ...exported.trim().split("\n"));
  assert.match(stderr, /Added 1 record to delete expired keys/);
  for (const topic of ["imported", "copied"]) {
    await run(`consume ${topic} --offset 4 --follow --count 1`);
    assert.equal((await run(`latest ${topic} --key code --format %D`)).stdout, "deleted");
    assert.match(await ttlsOf(topic, " --key session"), /^session=(3[45]\d{5}ms|3[45]\d\ds),$/);
    assert.match(await ttlsOf(topic, " --key renewed"), /^renewed=10m,renewed=3[45]\d+m?s,$/);
  }
});

test("the tombstone of an expiry says so, and can be copied", async () => {
  await run("topic create codes");
  await run("produce codes --key a --ttl 1ms", "v");
  await run("consume codes --offset 1 --follow --count 1");
  await run("produce codes --key b --delete");
  const { stdout, stderr } = await run("latest codes --key a --key b --format %k:%D:%E,");
  assert.equal(stdout, "a:deleted:expired,b:deleted:,");
  assert.match(stderr, /"a" has expired: offset 1 .*\n.*"b" is deleted/);
  const line = (await run("latest codes --key a --format json")).stdout.trim();
  assert.equal(JSON.parse(line).expired, true);
  assert.equal((await run("produce default --input json", line)).code, 0);
});

test("a time to live that cannot apply is refused", async () => {
  await run("topic create refused");
  for (const [flags, lines, message] of [
    ["--ttl 1h", ["v"], /--ttl without a key/],
    ["--key a --delete --ttl 1h", [], /--ttl with --delete/],
    ["--key a --ttl 100001d", ["v"], /--ttl/],
    ["--key-separator : --ttl 1h", [":v"], /a time to live, but no key/],
    ["--input json", ['{"key":"a","ttl":30}'], /"ttl" must be a string/],
    ["--input json", ['{"key":"a","ttl":"1h","expiryTime":1}'], /"expiryTime" must be a time/],
    ["--input json", ['{"key":"a","ttl":"30"}'], /has no unit/],
    ["--input json", ['{"key":"a","ttl":"100001d"}'], /at most 100000d/],
    ["--input json", ['{"key":"a","deletion":true,"ttl":"1h"}'], /a tombstone cannot/],
  ] as const) {
    const { code, stderr } = await run(`produce refused ${flags}`, ...lines);
    assert.notEqual(code, 0, flags);
    assert.match(stderr, message);
  }
  assert.equal(await ttlsOf("refused"), "");
});

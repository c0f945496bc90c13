import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { formatLogLine, ProcessLogger } from "../../src/observability/logger.ts";

async function logged(
  format: "text" | "json",
  work: (logger: ProcessLogger) => void,
): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), "proglog-log-"));
  const file = join(dir, "log");
  const descriptor = openSync(file, "w");
  try {
    const logger = new ProcessLogger("info", format, descriptor);
    work(logger);
    await logger.flush(60_000);
    return readFileSync(file, "utf8");
  } finally {
    closeSync(descriptor);
    rmSync(dir, { recursive: true });
  }
}

test("JSON lines have time, level, message and fields, and an error with its causes", async () => {
  const text = await logged("json", (logger) => {
    logger.debug("not at this level");
    logger.info("Started", { port: 8400, dir: "a b", nothing: undefined });
    logger.error("Broke", { topic: "orders" }, new Error("outer", { cause: new Error("inner") }));
  });
  const [started, broke, ...others] = text
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  assert.deepEqual(others, []);
  assert.match(String(started?.["time"]), /^\d{4}-\d\d-\d\dT[\d:.]+Z$/);
  const { time, ...rest } = started ?? {};
  assert.deepEqual(rest, { level: "info", message: "Started", port: 8400, dir: "a b" });
  const error = broke?.["error"] as { message: string; stack: string };
  assert.match(error.stack, /outer/);
  assert.match(error.stack, /inner/);
});

test("lines for people have the message first, then the fields, then the stack", async () => {
  const text = await logged("text", (logger) => {
    logger.warn("Disk is full", { topic: "orders", bytes: 4096, path: "a b", quote: 'x"y' });
    logger.error("Broke", {}, new Error("planted"));
  });
  const [warn = "", ...rest] = text.split("\n");
  assert.match(
    warn,
    /^\d{4}\S+Z WARN {2}Disk is full {2}topic=orders bytes=4096 path="a b" quote="x\\"y"$/,
  );
  assert.match(rest[0] ?? "", /Z ERROR Broke$/);
  assert.match(rest[1] ?? "", /^ {4}Error: planted/);
});

/** C0, DEL, C1, line breaks and bidirectional controls. */
const CONTROLS = "\u0000\u0007\t\n\r\u001b\u007f\u0085\u009b\u2028\u2029\u061c\u200f\u202e\u2066";

for (const format of ["text", "json"] as const) {
  test(`control characters are escaped wherever they are: ${format}`, async () => {
    for (const char of CONTROLS) {
      const foreign = `<${char}>`;
      const text = await logged(format, (logger) => {
        const nested = { [foreign]: [foreign] } as unknown as string;
        logger.info(foreign, { [foreign]: foreign, nested });
        logger.warn("Thrown", {}, foreign);
        logger.warn("Thrown", {}, { message: foreign });
        logger.error("Broke", {}, new Error(foreign, { cause: new Error(foreign) }));
      });
      assert.equal(text.replaceAll("\n", "").includes(char), false, JSON.stringify(text));
      // Five in the first entry, one in each of the next two, and at least two in the last.
      assert.ok((text.match(/<\\+(?:u[0-9a-f]{4}|[tnr])>/g) ?? []).length >= 9, text);
      assert.doesNotMatch(text, /<$/m);
      if (format === "text") continue;
      const entry = JSON.parse(text.split("\n")[0] ?? "");
      assert.deepEqual([entry.message, entry[foreign]], [foreign, foreign]);
    }
  });
}

test("text without control characters is logged as it is, and so is a thrown null", async () => {
  const text = await logged("text", (logger) => logger.warn("Grüße", { name: "世界🙂\\n" }, null));
  assert.match(text, /Z WARN {2}Grüße {2}name=世界🙂\\n\n {4}null\n$/);
});

test("the level can be changed while it runs", async () => {
  const text = await logged("text", (logger) => {
    logger.setLevel("error");
    logger.info("quiet");
    logger.setLevel("debug");
    logger.debug("loud");
  });
  assert.doesNotMatch(text, /quiet/);
  assert.match(text, /loud/);
});

test("a line that is no JSON is passed on as it is", () => {
  assert.equal(formatLogLine("plain\n"), "plain\n");
});

// A disk that is full as long as the file may have no more bytes; with /dev/full the first line is never written.
test("a log that cannot be written ends nothing, and goes on when it can", {
  skip: process.platform !== "linux",
}, () => {
  const module = new URL("../../src/observability/logger.ts", import.meta.url);
  const program = `
    import { openSync, closeSync } from "node:fs";
    import { ProcessLogger } from ${JSON.stringify(module.href)};
    const full = openSync("/dev/full", "w");
    const logger = new ProcessLogger("info", "json", full);
    for (let line = 0; line < 5000; line += 1) logger.info("x".repeat(1000));
    await new Promise((resolve) => setTimeout(resolve, 20));
    closeSync(full);
    if (openSync(process.argv[1], "a") !== full) throw new Error("another descriptor");
    await logger.flush(60_000);
    console.log("alive");`;
  const dir = mkdtempSync(join(tmpdir(), "proglog-log-"));
  const file = join(dir, "log");
  try {
    const args = ["--input-type=module", "-e", program, file];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
    assert.equal(stdout, "alive\n", stderr);
    const lines = readFileSync(file, "utf8").trimEnd().split("\n");
    assert.ok(lines.length > 100 && lines.length < 5000, `${lines.length} lines`);
    const { count, message } = JSON.parse(lines.pop() ?? "");
    assert.match(message, /^Log lines were dropped/);
    assert.equal(lines.length + count, 5000);
  } finally {
    rmSync(dir, { recursive: true });
  }
});

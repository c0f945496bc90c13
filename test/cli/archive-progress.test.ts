// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Transport } from "@connectrpc/connect";
import { SliceMeter } from "../../src/archive/restoring/progress.ts";
import { BACKUP_STEPS, RESTORE_STEPS, TopicProgress } from "../../src/cli/backup/topic-progress.ts";
import { connect } from "../../src/cli/client/connection.ts";
import { parseCommandLine } from "../../src/cli/command.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { CommandContext } from "../../src/cli/context.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const COMMANDS = await allCommands();

// Goal: backups, restores and verifications show how far they are, and show no figure that they do not know.

test("each step has its own percentage and time, and what an earlier run has done is no rate", () => {
  let nowMs = 0;
  const progress = new TopicProgress("orders", RESTORE_STEPS, () => nowMs);
  assert.equal(progress.line(), "preparing");
  progress.report("orders", "restored", 0.5, 0);
  nowMs = 2_000;
  assert.equal(progress.line(), "0 records restored, 0/s, 50%");
  progress.report("orders", "restored", 0.6, 100);
  assert.equal(progress.line(), "100 records restored, 50/s, 60%, 8s left");
  nowMs = 60_000;
  progress.report("orders", "verified", 0, 0);
  nowMs = 61_000;
  progress.report("orders", "verified", 0.25, 250);
  assert.equal(progress.line(), "250 records verified, 250/s, 25%, 3s left");
});

test("partitions count by their sizes, and without those there is no percentage", () => {
  const progress = new TopicProgress("events", BACKUP_STEPS, () => 0);
  progress.report("events~0", "verified", 0.5, 2_048);
  assert.equal(progress.line(), "2.0KiB verified");
  const sizes = { "events~0": 10, "events~1": 80, "events~2": 10 };
  progress.expect(new Map(Object.entries(sizes)));
  assert.equal(progress.line(), "2.0KiB verified, 5%");
  progress.report("events~1", "copied", 0.25, 7);
  assert.equal(progress.line(), "7 records copied, 20%");
  progress.report("events~1", "copied", 1);
  assert.equal(progress.line(), "2.0KiB verified, 85%");
});

test("the share of a restore follows the bytes, not the offsets", () => {
  const slice = (first: number, end: number, bytes: number) => {
    return { part: { first, end, bytes, sha256: "" }, first, end };
  };
  const meter = new SliceMeter([slice(0, 9_000, 100), { ...slice(9_000, 9_100, 600), end: 9_050 }]);
  const shares = [0, 9_000, 9_025, 9_050, 9_999].map((offset) => meter.shareAt(offset));
  assert.deepEqual(shares, [0, 0.25, 0.625, 1, 1]);
  assert.equal(meter.shareAt(4_500, 9_000), 0.5);
  assert.equal(new SliceMeter([]).shareAt(0), 1);
});

/** Runs a command as if on a terminal. @returns the line before each of its calls and at each end, without rates and times */
async function linesOf(words: readonly string[]): Promise<string[]> {
  const lines: string[] = [];
  let sample = () => {};
  class Context extends CommandContext {
    override readonly isStderrTerminal = true;
    override readonly connect: typeof connect = (...args) => {
      const { transport, ...connection } = connect(...args);
      const unary: Transport["unary"] = (...call) => {
        sample();
        return transport.unary(...call);
      };
      return { ...connection, transport: { ...transport, unary } };
    };
    override showProgress(_use: unknown, text: () => string): () => void {
      sample = () => lines.push(text().replace(/, (\S+\/s|\S+ left)/g, ""));
      return () => {
        sample();
        sample = () => {};
      };
    }
    override print(): void {}
    override sayRaw(): void {}
  }
  const request = parseCommandLine(words, COMMANDS);
  assert.ok(request.kind === "run");
  const context = new Context({}, [-1, -1, -1], new AbortController().signal, {});
  await request.command.run(request.input, context);
  assert.equal(context.exitCode, 0);
  return lines;
}

function assertShows(lines: readonly string[], ...patterns: RegExp[]): void {
  for (const pattern of patterns) assert.match(lines.join("\n"), new RegExp(pattern, "m"));
}

test("the commands report a partitioned topic as a whole, up to the end of its verification", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(join(dir, "data"));
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const [archive, input] = [join(dir, "archive"), join(dir, "input")];
  writeFileSync(input, `${"x".repeat(1_000)}\n`.repeat(1_000));
  await server.run(["topic", "create", "events", "--partitions", "2", "--partitioning", "client"]);
  for (const partition of ["0", "1"])
    await server.run(["produce", "events", input, "--partition", partition]);
  const run = (...words: string[]) => linesOf([...words, "--server", server.address]);

  assertShows(
    await run("backup", archive),
    /^events \(topic 2 of 2\): preparing$/,
    /^events \(topic 2 of 2\): \d+ records copied, [1-4]\d%$/,
    /^events \(topic 2 of 2\): 2000 records copied, 100%$/,
  );
  assertShows(await run("backup", archive, "events", "--verify"), /^events: \S+B verified, 100%$/);
  assertShows(
    await linesOf(["archive", "verify", archive]),
    /^events~1: (\S+) of \1 verified, 100%$/,
  );
  const restore = ["restore", archive, "events", "--as", "copy"];
  assertShows(
    await run(...restore),
    /^events: \d+ records (restored|verified), \d\d?%$/,
    /^events: 2000 records verified, 100%$/,
  );
  assertShows(await run(...restore), /^events: \d+ records verified, [1-9]\d%$/);
});

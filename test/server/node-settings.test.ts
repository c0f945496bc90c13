import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { GIB, MIB } from "../../src/base/units.ts";
import { openFilesMax } from "../../src/platform/process.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { budgetFiles, toNodeSettings } from "../../src/server/server.ts";

const JOURNAL = { journalBytesMax: 256 * MIB, journalFileBytes: 64 * MIB };

/** Most that all of them have open together. */
function total(budget: ReturnType<typeof budgetFiles>): number {
  return budget.connectionsMax + budget.serverConnectionsMax + 2 * budget.openSegmentsMax;
}

test("without a limit everybody gets what was asked for", () => {
  for (const filesMax of [Number.POSITIVE_INFINITY, 1_048_576, 65_536]) {
    const budget = budgetFiles(filesMax, JOURNAL, 4_096);
    assert.deepEqual(budget, {
      connectionsMax: 4_096,
      serverConnectionsMax: 64,
      openSegmentsMax: 2_048,
    });
  }
});

test("connections and segments leave a reserve, whatever the limit", () => {
  for (const filesMax of [200, 256, 1_024, 4_096, 10_000]) {
    const budget = budgetFiles(filesMax, JOURNAL, 4_096);
    assert.ok(total(budget) <= filesMax - 64 - 8, `${filesMax}: ${JSON.stringify(budget)}`);
    assert.ok(budget.connectionsMax >= filesMax / 4, `${filesMax}: ${JSON.stringify(budget)}`);
  }
  // A journal of many small files comes first.
  const many = budgetFiles(1_024, { ...JOURNAL, journalFileBytes: MIB }, 4_096);
  assert.ok(total(many) <= 1_024 - 64 - 512, JSON.stringify(many));
  const impossible = budgetFiles(1_024, { ...JOURNAL, journalBytesMax: 64 * GIB }, 4_096);
  assert.deepEqual(impossible, {
    connectionsMax: 1,
    serverConnectionsMax: 0,
    openSegmentsMax: 8,
  });
});

test("the system says how many files may be open", { skip: process.platform === "win32" }, () => {
  const module = new URL("../../src/platform/process.ts", import.meta.url);
  const program = `import { openFilesMax } from ${JSON.stringify(module.href)}; console.log(openFilesMax());`;
  const args = ["--input-type=module", "-e", program];
  const limited = 'ulimit -n 300; exec "$0" "$@"';
  const said = execFileSync("sh", ["-c", limited, process.execPath, ...args], { encoding: "utf8" });
  assert.equal(said, "300\n");
  assert.ok(openFilesMax() > 0);
});

test("the journal's limit is above the size of its current file, which cannot be freed", () => {
  const { settings } = resolveSettings({ flags: {}, env: {} });
  assert.equal(toNodeSettings(settings).journalBytesMax, 256 * MIB);
  assert.equal(toNodeSettings({ ...settings, "checkpoint-bytes": MIB }).journalBytesMax, 128 * MIB);
});

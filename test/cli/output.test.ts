import assert from "node:assert/strict";
import { test } from "node:test";
import { visibleText } from "../../src/base/visible-text.ts";
import { visibleBytes } from "../../src/cli/output.ts";
import { fittedTable, printSizeRoughly, progressOf, table } from "../../src/cli/results.ts";
import { printRoughly } from "../../src/cli/time.ts";

test("what a terminal would obey is shown, and everything else stays", () => {
  const text = "Grüße, 世界 🙂\tA\nB";
  assert.equal(visibleText(text), text);
  assert.equal(visibleText("\u001b[2Jx\r\u0007\u007f"), "\\u001b[2Jx\\u000d\\u0007\\u007f");
  assert.equal(visibleText("a\u009b31mb\u202ec"), "a\\u009b31mb\\u202ec");
  const bytes = Buffer.from(text);
  assert.deepEqual(Buffer.from(visibleBytes(bytes)), bytes);
  assert.equal(Buffer.from(visibleBytes(Buffer.from("\u001b]0;x"))).toString(), "\\u001b]0;x");
  // No UTF-8: a terminal of 8 bits would obey the byte 9b.
  const broken = Uint8Array.of(0x41, 0x9b, 0xff, 0x1b, 0x0a);
  assert.equal(Buffer.from(visibleBytes(broken)).toString(), "A\\x9b\\xff\\x1b\n");
});

test("a cell stays in its row and its column, whatever characters it has", () => {
  const rows = [["a\nb", "\u001b[2J\u009b\u202e\u2028"]];
  assert.equal(
    table(["NAME", "REASON"], rows),
    "NAME      REASON\na\\u000ab  \\u001b[2J\\u009b\\u202e\\u2028\n",
  );
});

test("progress tells the rate of the last seconds, the share and what is left", () => {
  const progress = progressOf("records", 0);
  assert.equal(progress(0, 0, 0), "0 records, 0%");
  assert.equal(progress(400, 0.1, 1_000), "400 records, 400/s, 10%, 9s left");
  assert.equal(progress(800, undefined, 2_000), "800 records, 400/s");
  // Nothing moved for longer than the rate looks back.
  assert.equal(progress(800, 0.2, 7_000), "800 records, 0/s, 20%, 28s left");
  assert.equal(progress(4_100, 1.02, 8_000), "4100 records, 550/s, 100%, 0s left");
});

test("progress gives no time during a long standstill, and forgets it afterwards", () => {
  const progress = progressOf("records", 0);
  progress(100, 0.1, 10_000);
  assert.equal(progress(100, 0.1, 600_000), "100 records, 0/s, 10%");
  assert.equal(progress(700, 0.7, 630_000), "700 records, 20/s, 70%, 15s left");
});

test("a table for a terminal cuts names and nothing else, and only as far as needed", () => {
  const rows = [
    ["orders.europe.north", "12", "3"],
    ["a", "7", "1000"],
  ];
  const head = ["NAME", "ID", "RECORDS"];
  assert.equal(
    fittedTable(head, rows, 28),
    "NAME             ID  RECORDS\norders.europe.…  12  3\na                7   1000\n",
  );
  assert.match(fittedTable(head, rows, 80), /^orders\.europe\.north {2}12 {2}3$/m);
  assert.match(fittedTable(head, rows, 5), /^orders\.… {2}12 {2}3$/m);
});

test("sizes and durations at a glance", () => {
  const sizes = [0, 1_023, 1_536, 20 * 2 ** 20, 2 ** 41].map(printSizeRoughly);
  assert.deepEqual(sizes, ["0B", "1023B", "1.5KiB", "20MiB", "2.0TiB"]);
  const ages = [0, 95_000, 840_000, 108_000_000, 1_036_800_000].map(printRoughly);
  assert.deepEqual(ages, ["0s", "95s", "14m", "30h", "12d"]);
});

// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { Progress } from "../../bench/pauses/progress.ts";
import {
  encodeResults,
  publishedFiles,
  RESULTS_PATH,
  type Result,
  sectionsOf,
} from "../../bench/pauses/report.ts";

// Goal: the table of pauses reports what the clients experienced, and shows nothing unknown as a number.
// Method: the accounting and the writers run on invented results. Nothing is measured.

const FAULT_MS = 5_000;
const END_MS = 30_000;

/** A record is acknowledged every 100 ms, and its value and offset are that time. */
function replay(deliveryMsOf: (sentMs: number) => number): Progress {
  const events: [number, string][] = [];
  for (let ms = 0; ms <= END_MS; ms += 100) {
    events.push(
      [ms, `sent ${ms}`],
      [ms, `producer ${ms} ${ms}`],
      [deliveryMsOf(ms), `tail ${ms} ${ms}`],
    );
  }
  const progress = new Progress(["producer", "tail"]);
  for (const [ms, line] of events.filter(([ms]) => ms <= END_MS).sort(([a], [b]) => a - b)) {
    progress.record(line, ms);
  }
  return progress;
}

function resultOf(progress: Progress): Result {
  const pausesMs = { "native tail": progress.longestPauseMs("tail", FAULT_MS, END_MS) };
  const pauses = { watchedSeconds: 25, pausesMs, counts: { native: progress.counts(END_MS) } };
  return {
    row: "kill",
    system: "proglog",
    versions: "",
    date: "",
    machine: "",
    loadAverage: 0,
    pauses,
  };
}

function rowsOf(...runs: Progress[]): string[] {
  return sectionsOf(runs.map(resultOf)).pauses.split("\n").slice(2);
}

test("the longest pause after the fault counts, even if it is not the first", () => {
  const outages = [
    [0, 4_500],
    [5_000, 6_000],
    [14_000, 17_000],
  ] as const;
  const progress = replay((ms) => outages.find(([from, to]) => ms > from && ms < to)?.[1] ?? ms);
  assert.deepEqual(rowsOf(progress), ["| Killed | – | 3.0 | – | – | – | – | – | 0 | 0 | 0 | 0 |"]);
});

for (const [behaviour, deliveryMsOf] of Object.entries<(ms: number) => number>({
  stops: (ms) => (ms < 8_000 ? ms : Number.POSITIVE_INFINITY),
  "falls ever further behind": (ms) => ms * 2,
  "has only just resumed": (ms) => (ms < 8_000 ? ms : END_MS),
})) {
  test(`a reader that ${behaviour} has not recovered, and its losses are unknown`, () => {
    assert.match(`${rowsOf(replay(deliveryMsOf))}`, /no recovery in 25 s .* unknown \| unknown/);
  });
}

test("lost, duplicated, redelivered and failed records are told apart", () => {
  const progress = replay((ms) => (ms === 6_000 ? Number.POSITIVE_INFINITY : ms + 200));
  const lines = [
    "tail 100 101",
    "tail 200 200",
    "tail 300 300",
    "failed 7",
    "tail other 1",
    "tail other 2",
  ];
  for (const line of lines) progress.record(line, END_MS);
  assert.deepEqual(progress.counts(END_MS), { lost: 1, duplicated: 1, redelivered: 2, failed: 1 });
});

test("a row that is measured again replaces the earlier one", () => {
  const later = replay((ms) => ms);
  assert.deepEqual(
    rowsOf(
      replay((ms) => ms * 2),
      later,
    ),
    rowsOf(later),
  );
});

test("only the pauses of proglog's latest build are published", () => {
  const current = resultOf(replay((ms) => ms));
  const results = [
    { ...current, row: "freeze", versions: "earlier" },
    current,
    { ...current, system: "kafka" },
  ];
  assert.equal(publishedFiles(results).get(RESULTS_PATH), encodeResults([current]));
});

// @runtimes bun node

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { parseTime } from "../../src/base/times.ts";
import { printTime } from "../../src/base/units.ts";

const NOON_US = Date.UTC(2025, 10, 25, 12) * 1_000;

function useZone(t: TestContext, zone: string): void {
  const before = Intl.DateTimeFormat().resolvedOptions().timeZone;
  process.env["TZ"] = zone;
  t.after(() => {
    process.env["TZ"] = before;
  });
}

test("a time is read in every form that can mean only one", () => {
  const nowMs = NOON_US / 1_000;
  for (const [text, us] of [
    ["2025-11-25T12:00:00Z", NOON_US],
    ["2025-11-25T13:30:00.5+01:30", NOON_US + 500_000],
    ["2025-11-25t12:00:00.1234567z", NOON_US + 123_456],
    ["2025-11-25 07:00:00 -0500", NOON_US],
    ["2025-11-25 12:00:00 UTC", NOON_US],
    ["2025-11-25 9:00-03", NOON_US],
    ["2025-11-25T12:00Z", NOON_US],
    ["20251125T120000Z", NOON_US],
    ["2025-11-25", NOON_US - 12 * 3_600_000_000],
    ["20251125", NOON_US - 12 * 3_600_000_000],
    ["2024-02-29", 1_709_164_800_000_000],
    ["1764072000", NOON_US],
    ["1764072000.000001", NOON_US + 1],
    ["1764072000000", NOON_US],
    ["1764072000000001", NOON_US + 1],
    ["0", 0],
    ["-500ms", NOON_US - 500_000],
    ["90 mins ago", NOON_US - 5_400_000_000],
    ["-1h30m", NOON_US - 5_400_000_000],
    [" -2 days\r", NOON_US - 2 * 86_400_000_000],
  ] as const) {
    assert.equal(parseTime(text, nowMs), us, text);
  }
  assert.equal(printTime(NOON_US + 1), "2025-11-25T12:00:00.000001Z");
});

test("a time that there is not is refused with the cause", () => {
  for (const [text, message] of [
    ["2026-11-31", '"2026-11-31" is not a time: the calendar has no day 2026-11-31'],
    ["20261131", '"20261131" is not a time: the calendar has no day 20261131'],
    [
      "2026-02-30T00:00:00Z",
      '"2026-02-30T00:00:00Z" is not a time: the calendar has no day 2026-02-30',
    ],
    ["2025-02-29", '"2025-02-29" is not a time: the calendar has no day 2025-02-29'],
    ["2025-13-01", '"2025-13-01" is not a time: the calendar has no day 2025-13-01'],
    ["2025-11-00", '"2025-11-00" is not a time: the calendar has no day 2025-11-00'],
    ["2025-11-25T24:00:01Z", '"2025-11-25T24:00:01Z" is not a time: a day has no time 24:00:01'],
    ["2025-11-25T24:00Z", '"2025-11-25T24:00Z" is not a time: a day has no time 24:00'],
    ["20251125T120060Z", '"20251125T120060Z" is not a time: a day has no time 120060'],
    ["2025-11-25T12:60Z", '"2025-11-25T12:60Z" is not a time: a day has no time 12:60'],
    ["2025-11-25T12:00:60Z", '"2025-11-25T12:00:60Z" is not a time: a day has no time 12:00:60'],
    [
      "2025-11-25T12:00+25",
      '"2025-11-25T12:00+25" is not a time: the time zone offset is not valid',
    ],
    ["1969-12-31", '"1969-12-31" is before 1970'],
    ["1970-01-01T00:00:00+01:00", '"1970-01-01T00:00:00+01:00" is before 1970'],
  ] as const) {
    assert.throws(() => parseTime(text, 0), new RangeError(message));
  }
  for (const text of [
    "",
    "yesterday",
    "12:00",
    "-5",
    "1h",
    "25.11.2025",
    "2025-1125",
    "2025-11-25T12Z",
    "2025-11-25T12:00[Europe/Berlin]",
    "176407200000",
  ]) {
    assert.throws(
      () => parseTime(text, 0),
      /is not a time, expected a value such as 2026-11-25, /,
      text,
    );
  }
});

test("digits that may be a date or seconds are refused with both readings", () => {
  for (const [text, date, seconds] of [
    ["2026122312", "2026-12-23T12:00Z", "2034-03-16T11:45:12Z"],
    ["2026122312.5", "2026-12-23T12:00Z", "2034-03-16T11:45:12Z"],
    ["2026", "2026-01-01T00:00Z", "1970-01-01T00:33:46Z"],
    ["2026.12", "2026-01-01T00:00Z", "1970-01-01T00:33:46Z"],
    ["202612", "2026-12-01T00:00Z", "1970-01-03T08:16:52Z"],
    ["261223", "2026-11-25", "1970-01-04T00:33:43Z"],
  ] as const) {
    const message = `"${text}" could be a date or seconds since 1970. Write ${date} or ${seconds}`;
    assert.throws(() => parseTime(text, 0), new RangeError(message));
    assert.ok(parseTime(date, 0) > 0 && parseTime(seconds, 0) > 0);
  }
  // No date: November has 30 days, a day 24 hours, and nothing was appended before 1970.
  for (const text of ["2026113112", "2026112524", "1764072000", "1912122312"]) {
    assert.equal(parseTime(text, 0), Number(text) * 1_000_000);
  }
});

test("months and years are refused, and never read as minutes", () => {
  for (const text of ["6 months ago", "-1mo", "-6M", "1y ago", "-1 year 2 days"])
    assert.throws(() => parseTime(text, NOON_US / 1_000), /have no fixed length/, text);
});

test("a time of day without a zone is in UTC if the user's clock is", (t) => {
  useZone(t, "UTC");
  assert.equal(parseTime("2025-11-25 12:00", 0), NOON_US);
});

test("a time of day without a zone is refused if it could mean two moments, or none", (t) => {
  useZone(t, "Europe/Berlin");
  assert.throws(
    () => parseTime("2025-11-25 12:00", 0),
    /needs a time zone\. Write 2025-11-25T12:00Z or 2025-11-25T12:00\+01:00$/,
  );
  assert.equal(parseTime("2025-11-25", 0), NOON_US - 12 * 3_600_000_000);
  assert.equal(parseTime("2025-11-25 13:00", 0, "local"), NOON_US);
  assert.equal(parseTime("2025-11-25", 0, "local"), NOON_US - 13 * 3_600_000_000);
  assert.throws(() => parseTime("2026-03-29 02:30", 0, "local"), /your time zone skip it/);
  assert.throws(
    () => parseTime("2026-10-25 02:30", 0, "local"),
    /Write 2026-10-25T02:30\+02:00 or 2026-10-25T02:30\+01:00$/,
  );
});

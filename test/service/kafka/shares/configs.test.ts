import assert from "node:assert/strict";
import { test } from "node:test";
import {
  checkShareConfig,
  settingsOf,
  startOf,
} from "../../../../src/service/kafka/shares/configs.ts";
import { ORDER_NONE } from "../../../../src/topics/definitions/settings.ts";

const START = "share.auto.offset.reset";
const VALUES: [name: string, accepted: string[], refused: string[]][] = [
  ["proglog.order", ["key", "none"], ["", "Key"]],
  ["share.heartbeat.interval.ms", ["500", "15000"], ["499", "15001", "1e3"]],
  [START, ["latest", "earliest", "by_duration:P1D"], ["none", "by_duration:P", "by_duration:P1DT"]],
];

for (const [name, accepted, refused] of VALUES)
  test(`${name} takes only its own values, and can be deleted`, () => {
    for (const value of [...accepted, undefined]) checkShareConfig(name, value);
    for (const value of refused)
      assert.throws(
        () => checkShareConfig(name, value),
        { code: "INVALID_CONFIG", message: /: must be / },
        value,
      );
  });

test("configs become the settings of a consumer group, and a deleted one its default", () => {
  const configs = new Map([
    ["proglog.order", "none"],
    ["share.delivery.count.limit", ""],
    ["share.record.lock.duration.ms", "9000"],
    [START, "earliest"],
  ]);
  assert.deepEqual(settingsOf(configs, configs.keys()), {
    order: ORDER_NONE,
    attemptsMax: 5,
    leaseMs: 9_000,
  });
});

test("a new consumer group begins where its config says, relative to its first creation", () => {
  const start = (value: string, createdUs?: number) =>
    startOf(new Map([[START, value]]), 1e12, createdUs);
  assert.equal(start("earliest"), undefined);
  assert.deepEqual(start("latest"), { at: "last", count: 0 });
  assert.deepEqual(start("latest", 7), { at: "time", timeUs: 7 });
  assert.deepEqual(start("by_duration:P1DT1H1M1.5S"), { at: "time", timeUs: 1e12 - 90_061.5e6 });
  assert.deepEqual(start("by_duration:P1D", 7), { at: "time", timeUs: 0 });
});

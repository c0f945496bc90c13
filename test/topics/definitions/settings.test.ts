// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../../../src/base/bytes.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { TOPIC_SETTINGS } from "../../../src/base/setting-definitions.ts";
import { isServerTopic } from "../../../src/base/topic-names.ts";
import { checkProducerId, checkTopicName } from "../../../src/topics/definitions/names.ts";
import type { TopicSettingName } from "../../../src/topics/definitions/settings.ts";
import {
  DEFAULT_TOPIC_SETTINGS,
  effectiveSettings,
  TOPIC_SETTING_TABLE,
} from "../../../src/topics/definitions/settings.ts";
import fc from "../../support/fast-check.ts";

const NAMES = Object.keys(TOPIC_SETTINGS) as TopicSettingName[];

test("every setting takes both ends of its range and refuses what is beyond", () => {
  for (const name of NAMES) {
    const { min, max } = TOPIC_SETTINGS[name];
    for (const value of [min, max])
      assert.deepEqual(TOPIC_SETTING_TABLE.check({ [name]: value }), { [name]: value });
    const zero = "orZero" in TOPIC_SETTINGS[name] ? [] : [min - 1];
    for (const value of [...zero, max + 1, min + 0.5, Number.NaN, -1]) {
      assert.throws(
        () => TOPIC_SETTING_TABLE.check({ [name]: value }),
        (error) => hasReason(error, "SETTING_INVALID") && error.metadata["field"] === name,
        `${name}=${value}`,
      );
    }
  }
  assert.deepEqual(TOPIC_SETTING_TABLE.check({ retentionAgeMs: 0 }), { retentionAgeMs: 0 });
  assert.throws(
    () => TOPIC_SETTING_TABLE.check({ retentionAgeMs: 999 }),
    /retentionAgeMs to 999ms: must be 0 or 1s to 100000d$/,
  );
});

test("the defaults are in their own ranges, and no tag stands for two settings", () => {
  assert.deepEqual(TOPIC_SETTING_TABLE.check(DEFAULT_TOPIC_SETTINGS), DEFAULT_TOPIC_SETTINGS);
  assert.equal(new Set(NAMES.map((name) => TOPIC_SETTINGS[name].tag)).size, NAMES.length);
});

test("what is set overrides the default, what is cleared goes back to it", () => {
  const settings = TOPIC_SETTING_TABLE.change(
    { retentionBytes: 5, maxSegmentBytes: 2048 },
    { retentionBytes: 6 },
    ["maxSegmentBytes"],
  );
  assert.deepEqual(settings, { retentionBytes: 6 });
  const defaults = { ...DEFAULT_TOPIC_SETTINGS, maxSegmentBytes: 4096 };
  const effective = effectiveSettings(settings, defaults);
  assert.equal(effective.retentionBytes, 6);
  assert.equal(effective.maxSegmentBytes, 4096);
  assert.equal(effective.maxRecordBytes, DEFAULT_TOPIC_SETTINGS.maxRecordBytes);
});

test("settings come back as they were encoded", () => {
  fc.assert(
    fc.property(fc.dictionary(fc.constantFrom(...NAMES), fc.maxSafeNat()), (settings) => {
      const writer = new ByteWriter();
      TOPIC_SETTING_TABLE.write(writer, settings);
      assert.deepEqual(TOPIC_SETTING_TABLE.read(new ByteReader(writer.finish())), { ...settings });
    }),
  );
});

test("topic names follow the rule, and the server's own cannot be given", () => {
  const long = "a".repeat(249);
  for (const good of ["a", "0", "a.b_c", "A", "-a", "a-", "_schemas", "...", long])
    checkTopicName(good);
  const reserved = [".", "..", "_cluster", "_proglog", "_proglog.offsets"];
  const bad = ["", "a b", "ä", `${long}a`, "a/b", "a\n", "a~0", ...reserved];
  for (const text of bad) {
    assert.throws(
      () => checkTopicName(text),
      (error) => hasReason(error, "TOPIC_NAME_INVALID") && "topic" in error.metadata,
      JSON.stringify(text),
    );
  }
  assert.ok(isServerTopic("_cluster"));
  assert.ok(!isServerTopic("cluster"));
  assert.throws(
    () => checkTopicName("x".repeat(10_000)),
    (error) => String(error).length < 400,
  );
});

test("producer ids follow the rule", () => {
  for (const good of ["a", "A.b-c_9", "x".repeat(64)]) checkProducerId(good);
  for (const bad of ["", "x".repeat(65), "a b", "ä", "a/b"]) {
    assert.throws(
      () => checkProducerId(bad),
      (error) => hasReason(error, "FIELD_INVALID"),
    );
  }
});

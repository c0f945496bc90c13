import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toJson } from "@bufbuild/protobuf";
import { type GrantFields, grantsOf, NO_GRANT, scopeOf } from "../../src/console/grants.ts";
import { settingsOf, updateOf, withSettingNames } from "../../src/console/settings.ts";
import { Action } from "../../src/gen/proglog/v1/access_service_pb.ts";
import { GroupSettingsSchema } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { TopicSettingsSchema } from "../../src/gen/proglog/v1/topic_service_pb.ts";

const update = (edits: Record<string, string>) =>
  updateOf(TopicSettingsSchema, new Map(Object.entries(edits)));

test("settings are read and written in the units of the CLI, and an empty one is reset", () => {
  const texts = { "retention-age": "7d", "retention-bytes": "8GiB", compaction: "off" };
  const { settings, updateMask } = update({ ...texts, "replication-factor": " " });
  assert.deepEqual(toJson(TopicSettingsSchema, settings), {
    retentionAge: "604800s",
    retentionBytes: `${2 ** 33}`,
    compaction: false,
  });
  assert.deepEqual(updateMask.paths, [
    ...["retention_age", "retention_bytes", "replication_factor", "compaction"],
  ]);
  const shown = settingsOf(TopicSettingsSchema, settings, settings);
  assert.deepEqual(Object.fromEntries(shown.map(({ name, own }) => [name, own])), {
    ...texts,
    "erase-deleted-keys": "",
  });
});

test("a switch shows its third state, and an older topic's value is not the default", () => {
  const shown = [update({}), update({ "erase-deleted-keys": "off" })].map(({ settings }) => {
    const [{ own, effective } = assert.fail()] = settingsOf(
      TopicSettingsSchema,
      undefined,
      settings,
    );
    return [own, effective];
  });
  assert.deepEqual(shown, [
    ["", "auto"],
    ["off", "off"],
  ]);
});

test("a choice is read and written as its word", () => {
  const { settings } = update({ "key-index": "off" });
  assert.deepEqual(toJson(TopicSettingsSchema, settings), { keyIndex: "KEY_INDEX_MODE_OFF" });
  assert.equal(settingsOf(TopicSettingsSchema, settings, settings).at(-1)?.own, "off");
});

test("a delimiter is one character, a space or none", () => {
  for (const [text, stored] of [
    ["/", "/"],
    ["space", " "],
    ["none", ""],
  ] as const) {
    const { settings } = update({ "prefix-delimiter": text });
    assert.equal(settings.prefixDelimiter, stored);
    assert.equal(settingsOf(TopicSettingsSchema, settings, settings).at(-1)?.own, text);
  }
  assert.throws(() => update({ "prefix-delimiter": "::" }), /prefix-delimiter: "::" is not one/);
});

test("a setting that cannot be read is named", () => {
  assert.throws(() => update({ "retention-age": "7" }), /retention-age: "7" has no unit/);
  assert.throws(() => update({ "max-record-bytes": "4GiB" }), /max-record-bytes: .* too large/);
  assert.throws(() => update({ "replication-factor": "-1" }), /not a whole number/);
});

test("a form never grants more than it shows", () => {
  const refuses = (fields: Partial<GrantFields>, message: RegExp) =>
    assert.throws(() => grantsOf({ ...NO_GRANT, topic: "chats", ...fields }), message);
  refuses({ actions: [Action.READ], topic: " " }, /Enter a topic/);
  refuses({ actions: [Action.READ, Action.ADMIN] }, /Cannot limit admin/);
  refuses({ actions: [Action.MONITOR] }, /Cannot limit monitor/);
  refuses({ actions: [Action.READ, Action.PRODUCE], key: "a/*" }, /only read, append and delete/);
  refuses({ actions: [Action.READ, Action.APPEND] }, /Enter a key/);
  refuses({ actions: [Action.READ], key: "*", group: "billing" }, /no other action/);
  refuses({ actions: [Action.WORK, Action.CONSUME], group: "billing" }, /Cannot limit consume/);
  const actions = [Action.APPEND, Action.WORK, Action.MONITOR];
  assert.deepEqual(grantsOf({ actions, topic: "jobs", key: "*", group: "mail" }), [
    { ...NO_GRANT, actions: [Action.APPEND], topic: "jobs" },
    { ...NO_GRANT, actions: [Action.WORK], topic: "jobs", group: "mail" },
    { ...NO_GRANT, actions: [Action.MONITOR], topic: "*" },
  ]);
});

test("the settings for dead letters have the names and values of the job guides", () => {
  for (const policy of ["continue", "block"]) {
    const edits = new Map(Object.entries({ "after-dead-letter": policy, "max-dead-letters": "7" }));
    const { settings } = updateOf(GroupSettingsSchema, edits);
    assert.equal(settings.continuePastAside, policy === "continue");
    const shown = settingsOf(GroupSettingsSchema, settings, settings);
    assert.deepEqual(new Map(shown.map(({ name, own }) => [name, own])), edits);
  }
});

test("a server's error names a setting as the form does", () => {
  const all = settingsOf(
    TopicSettingsSchema,
    undefined,
    create(TopicSettingsSchema, { retentionAge: {} }),
  );
  assert.equal(
    withSettingNames("settings.retention_age is below retention_age_min", all),
    "retention-age is below retention_age_min",
  );
});

test("the spaces at the ends of a grant's key are visible", () => {
  const grant = { actions: [Action.READ], topic: "chat", key: " ann b/*", group: "" };
  assert.equal(scopeOf(grant), "chat, key \u2423ann b/*");
});

// @tiers ci
// @runtimes bun

// Goal: at every feature level, the settings that are read can be written back. Nothing here names a setting, so a new
// one is covered by its entry in the table.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { create, type DescMessage, fromJson, type JsonObject, toJson } from "@bufbuild/protobuf";
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";
import { FEATURE_LEVEL, LEVEL_FLOOR } from "../../src/base/features.ts";
import {
  GROUP_SETTINGS,
  type SettingDefinition,
  type SettingDefinitions,
  TOPIC_SETTINGS,
} from "../../src/base/setting-definitions.ts";
import { settingsOf, updateOf } from "../../src/console/settings.ts";
import { GroupSettingsSchema } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { TopicSettingsSchema } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import { CatalogueState } from "../../src/metadata/catalogue-state.ts";
import { GROUP_FIELDS, TOPIC_FIELDS } from "../../src/rpc/messages/setting-fields.ts";
import { alter, createTopic, describe, entriesOf, TOPIC_RESOURCE } from "../kafka/support/admin.ts";
import { secretOf, startKafka } from "../kafka/support/server.ts";
import { GROUP_RESOURCE } from "../kafka/support/shares.ts";

/** Version 0.20.0 reports the settings up to its level at every level. */
const ALWAYS_REPORTED_LEVEL = 23;

interface Subject {
  readonly noun: "Topic" | "Group";
  readonly definitions: SettingDefinitions;
  readonly schema: DescMessage;
  readonly toMessage: (values: Record<string, number>) => Record<string, unknown>;
  /** The fields of a request that name it. */
  readonly named: (name: string) => Record<string, string>;
}

const TOPICS: Subject = {
  noun: "Topic",
  definitions: TOPIC_SETTINGS,
  schema: TopicSettingsSchema,
  toMessage: (values) => TOPIC_FIELDS.toMessage(values),
  named: (topic) => ({ topic }),
};

const GROUPS: Subject = {
  noun: "Group",
  definitions: GROUP_SETTINGS,
  schema: GroupSettingsSchema,
  toMessage: (values) => GROUP_FIELDS.toMessage(values),
  // A topic for each level keeps the groups within the limits of the old levels.
  named: (group) => ({ topic: `queue-${Number.parseInt(group.slice(1), 10)}`, group }),
};

async function start(t: TestContext) {
  let level = FEATURE_LEVEL;
  t.mock.getter(CatalogueState.prototype, "featureLevel", () => level);
  const started = await startKafka(t, () => ({ sync: "none" }));
  const succeed = async (method: string, request: object) => {
    const { body, outcome } = await started.call(method, request);
    assert.equal(outcome, "ok", `${method} at level ${level}: ${body["message"]}`);
    return body;
  };
  return {
    ...started,
    succeed,
    /** @returns the effective settings of the response */
    async settingsBy(verb: string, { noun, named }: Subject, name: string, request = {}) {
      const body = await succeed(`${noun}Service/${verb}${noun}`, { ...named(name), ...request });
      return (body[noun.toLowerCase()] as { effectiveSettings: JsonObject }).effectiveSettings;
    },
    /** Raises the level step by step. Each one has the topic `queue-LEVEL`. */
    async *levels() {
      for (level = LEVEL_FLOOR; level <= FEATURE_LEVEL; level += 1) {
        await succeed("TopicService/CreateTopic", { topic: `queue-${level}` });
        yield level;
      }
      level = FEATURE_LEVEL;
    },
  };
}

function jsonNameOf({ schema }: Subject, { field }: SettingDefinition): string {
  return schema.fields.find(({ name }) => name === field)?.jsonName ?? assert.fail(field);
}

for (const subject of [TOPICS, GROUPS]) {
  const { noun, definitions, schema, named } = subject;

  test(`${noun}: the API and the console take back the effective settings`, async (t) => {
    const { levels, settingsBy } = await start(t);
    for await (const level of levels()) {
      const name = `n${level}`;
      const settings = await settingsBy("Create", subject, name);
      const reported = Object.values(definitions)
        .filter((one) => (one.level ?? 0) <= Math.max(level, ALWAYS_REPORTED_LEVEL))
        .map((one) => jsonNameOf(subject, one));
      assert.deepEqual(Object.keys(settings).sort(), reported.sort());
      assert.deepEqual(await settingsBy("Get", subject, name), settings);
      assert.deepEqual(await settingsBy("Create", subject, `${name}-copy`, { settings }), settings);

      const updateMask = reported.join();
      const shown = settingsOf(schema, undefined, fromJson(schema, settings));
      const edited = updateOf(schema, new Map(shown.map((one) => [one.name, one.effective])));
      for (const update of [
        { settings },
        { settings, updateMask },
        { settings: toJson(schema, edited.settings), updateMask },
        { updateMask },
      ])
        assert.deepEqual(await settingsBy("Update", subject, name, update), settings);
    }
  });

  test(`${noun}: below its level, a setting refuses any other value than its default`, async (t) => {
    const { call, levels, settingsBy } = await start(t);
    for await (const level of levels()) {
      await settingsBy("Create", subject, `n${level}`);
      for (const [name, definition] of Object.entries(definitions)) {
        const { fallback, min, max, isFixed } = definition;
        if (definition.level !== level + 1 || isFixed) continue;
        const message = subject.toMessage({ [name]: fallback === min ? max : min });
        const settings = toJson(schema, create(schema, message));
        for (const [verb, target] of [
          ["Create", `n${level}-refused`],
          ["Update", `n${level}`],
        ] as const) {
          const request = { ...named(target), settings };
          const { outcome } = await call(`${noun}Service/${verb}${noun}`, request);
          assert.equal(outcome, "FEATURE_LEVEL_LOW", `${verb} with ${name}`);
        }
      }
    }
  });

  test(`${noun}: a leader whose catalogue lags does not ignore a change to the default`, async (t) => {
    const { call, settingsBy, succeed } = await start(t);
    await succeed("TopicService/CreateTopic", { topic: "queue-1" });
    for (const [name, definition] of Object.entries(definitions)) {
      const { fallback, min, max, isFixed, level = 0, tag } = definition;
      if (level <= LEVEL_FLOOR || isFixed) continue;
      const [settings, usual] = [fallback === min ? max : min, fallback].map((value) =>
        toJson(schema, create(schema, subject.toMessage({ [name]: value }))),
      );
      const target = `n1-${tag}`;
      const before = await settingsBy("Create", subject, target, { settings });
      const lag = t.mock.getter(CatalogueState.prototype, "featureLevel", () => level - 1);
      const request = { ...named(target), settings: usual };
      const { outcome } = await call(`${noun}Service/Update${noun}`, request);
      lag.mock.restore();
      if (outcome !== "ok") assert.equal(outcome, "FEATURE_LEVEL_LOW");
      else assert.notDeepEqual(await settingsBy("Get", subject, target), before, name);
    }
  });
}

test("a setting of a later level than that of 0.20.0 is not reported before its level", async (t) => {
  const { settingsBy, succeed } = await start(t);
  await succeed("TopicService/CreateTopic", { topic: "queue-1" });
  for (const subject of [TOPICS, GROUPS]) {
    const definition = Object.values(subject.definitions).at(-1) ?? assert.fail();
    const { level } = definition;
    Object.assign(definition, { level: FEATURE_LEVEL + 1 });
    t.after(() => Object.assign(definition, { level }));
    const settings = await settingsBy("Create", subject, "n1");
    assert.equal(settings[jsonNameOf(subject, definition)], undefined);
  }
});

test("the library takes back the settings that it and the CLI report", async (t) => {
  const { admin: header, levels, server, succeed, url } = await start(t);
  const log = connect(url, { token: secretOf(header) });
  t.after(() => log.close());
  const admin = createAdmin(log);
  for await (const level of levels()) {
    const topic = `queue-${level}`;
    const { settings } = await admin.getTopic(topic);
    assert.deepEqual((await admin.createTopic(`${topic}-copy`, settings)).settings, settings);
    assert.deepEqual((await admin.updateTopic(topic, settings)).settings, settings);
    const { stdout } = await server.run(["topic", "describe", topic, "-o", "json"]);
    const { effectiveSettings } = JSON.parse(stdout.toString()).topic;
    await succeed("TopicService/UpdateTopic", { topic, settings: effectiveSettings });
    const { settings: own } = await admin.createGroup(topic, "g");
    assert.deepEqual((await admin.createGroup(topic, "copy", own)).settings, own);
    assert.deepEqual((await admin.updateGroup(topic, "g", own)).settings, own);
  }
});

test("Kafka's clients can write back the configs that they have read", async (t) => {
  const { admin, connect, levels } = await start(t);
  const client = await connect(admin);
  for await (const level of levels()) {
    const name = `queue-${level}`;
    const configs = entriesOf((await describe(client, name)).all);
    assert.equal((await createTopic(client, `${name}-copy`, { configs })).errorMessage, null);
    for (const resourceType of [TOPIC_RESOURCE, GROUP_RESOURCE]) {
      const { all } = await describe(client, name, resourceType);
      assert.notDeepEqual(all, {});
      for (const isComplete of [false, true]) {
        const { errorMessage } = await alter(client, name, all, { resourceType, isComplete });
        assert.equal(errorMessage, null, `at level ${level}`);
        assert.deepEqual((await describe(client, name, resourceType)).all, all);
      }
    }
  }
});

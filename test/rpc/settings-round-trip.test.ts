// @tiers ci
// @runtimes bun

// Goal: at every feature level, the settings that are read can be written back. Nothing here names a setting, so a new
// one is covered by its entry in the table.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type DescMessage, fromJson, type JsonObject, toJson } from "@bufbuild/protobuf";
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
import { alter, createTopic, describe, entriesOf, TOPIC_RESOURCE } from "../kafka/support/admin.ts";
import { secretOf, startKafka } from "../kafka/support/server.ts";
import { GROUP_RESOURCE } from "../kafka/support/shares.ts";

interface Subject {
  readonly noun: "Topic" | "Group";
  readonly definitions: SettingDefinitions;
  readonly schema: DescMessage;
  /** The fields of a request that name it. */
  readonly named: (name: string) => Record<string, string>;
}

const TOPICS: Subject = {
  noun: "Topic",
  definitions: TOPIC_SETTINGS,
  schema: TopicSettingsSchema,
  named: (topic) => ({ topic }),
};

const GROUPS: Subject = {
  noun: "Group",
  definitions: GROUP_SETTINGS,
  schema: GroupSettingsSchema,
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
  const { noun, definitions, schema } = subject;

  test(`${noun}: the API and the console take back the effective settings`, async (t) => {
    const { levels, settingsBy } = await start(t);
    for await (const level of levels()) {
      const name = `n${level}`;
      const settings = await settingsBy("Create", subject, name);
      const reported = Object.values(definitions).map((one) => jsonNameOf(subject, one));
      // A switch in its third state is absent.
      const present = Object.values(definitions).filter(({ unsetWord }) => unsetWord === undefined);
      assert.deepEqual(
        Object.keys(settings).sort(),
        present.map((one) => jsonNameOf(subject, one)).sort(),
      );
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
}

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

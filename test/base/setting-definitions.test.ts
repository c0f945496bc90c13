// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import {
  GROUP_SETTINGS,
  type SettingDefinition,
  type SettingDefinitions,
  TOPIC_SETTINGS,
} from "../../src/base/setting-definitions.ts";
import { GroupSettingsSchema } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { TopicSettingsSchema } from "../../src/gen/proglog/v1/topic_service_pb.ts";

function typeOfField(field: DescField): string {
  if (field.fieldKind === "message") return field.message.name;
  if (field.fieldKind !== "enum") return ScalarType[field.scalar ?? ScalarType.BYTES];
  const words = field.enum.values
    .slice(1)
    .map(({ name, number }) => `${number}=${name.split("_").at(-1)}`);
  return words.join().toLowerCase();
}

function typeOfDefinition({ kind, choices, max }: SettingDefinition): string {
  if (choices !== undefined) return choices.map((word, index) => `${index + 1}=${word}`).join();
  if (kind === "duration") return "Duration";
  if (kind === "switch") return "BOOL";
  if (kind === "character") return "STRING";
  return max < 2 ** 32 ? "UINT32" : "UINT64";
}

const TABLES: readonly (readonly [DescMessage, SettingDefinitions])[] = [
  [TopicSettingsSchema, TOPIC_SETTINGS],
  [GroupSettingsSchema, GROUP_SETTINGS],
];

for (const [schema, definitions] of TABLES) {
  test(`the table has exactly the fields of ${schema.name}, with their types`, () => {
    assert.deepEqual(
      Object.values(definitions)
        .map((one) => `${one.field}: ${typeOfDefinition(one)}`)
        .sort(),
      schema.fields.map((field) => `${field.name}: ${typeOfField(field)}`).sort(),
    );
  });
}

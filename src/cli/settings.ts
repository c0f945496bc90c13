import {
  create,
  type DescField,
  type DescMessage,
  isFieldSet,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import { assert } from "../base/errors.ts";
import {
  codeOfCharacter,
  flagOf,
  GROUP_SETTINGS as GROUP_DEFINITIONS,
  type SettingDefinition,
  type SettingDefinitions,
  TOPIC_SETTINGS as TOPIC_DEFINITIONS,
} from "../base/setting-definitions.ts";
import {
  choice,
  duration,
  integer,
  type Limits,
  ON_OFF,
  type SettingType,
  size,
} from "../base/setting-types.ts";
import { GroupSettingsSchema } from "../gen/proglog/v1/group_service_pb.ts";
import { TopicSettingsSchema } from "../gen/proglog/v1/topic_service_pb.ts";
import type { CommandInput, SettingFlag } from "./command.ts";

/** A type of values on the command line and in the API. */
interface ValueType {
  readonly type: SettingType<unknown>;
  toField(value: unknown): unknown;
  fromField(field: unknown): unknown;
}

const same = (value: unknown) => value;

/** One character, or "none". */
const CHARACTER: SettingType<string> = {
  placeholder: "CHARACTER",
  parse(text) {
    if (text === "none") return "";
    if (codeOfCharacter(text) !== undefined) return text;
    throw new RangeError(
      `"${text}" is not one printable ASCII character; use one such as /, or none`,
    );
  },
  print: (text) => text,
};

/** A switch with a third state, which leaves its field unset. */
function switchOr(word: string): ValueType {
  const choices = [word, "on", "off"];
  const parse = (text: string) => {
    try {
      return ON_OFF.parse(text);
    } catch {
      return choice(...choices).parse(text);
    }
  };
  const print = (value: unknown) => (value === word ? word : ON_OFF.print(value === true));
  return {
    type: { choices, placeholder: choices.join("|"), parse, print },
    toField: (value) => (value === word ? undefined : value),
    fromField: Boolean,
  };
}

function valueTypeOf(definition: SettingDefinition, field: DescField, limits: Limits): ValueType {
  const { kind, choices = [] } = definition;
  switch (kind) {
    case "duration":
      return { type: duration(definition), toField: durationFromMs, fromField: durationMs };
    case "switch":
      if (definition.unsetWord !== undefined) return switchOr(definition.unsetWord);
      return { type: ON_OFF, toField: same, fromField: Boolean };
    case "choice":
      return {
        type: choice(...choices),
        toField: (word) => choices.indexOf(String(word)) + 1,
        fromField: (number) => choices[Number(number) - 1] ?? number,
      };
    case "character":
      return { type: CHARACTER, toField: same, fromField: (text) => text || 0 };
    case "size":
    case "count":
      return {
        type: kind === "size" ? size(limits) : integer(limits),
        toField: field.scalar === ScalarType.UINT64 ? (value) => BigInt(value as number) : same,
        fromField: Number,
      };
  }
}

function printField(
  { zeroText }: SettingDefinition,
  { type, fromField }: ValueType,
  field: unknown,
): string {
  const value = fromField(field);
  return value === 0 && zeroText !== undefined ? zeroText : type.print(value);
}

function printFallback(
  { kind, choices, fallback, initial = fallback, unsetWord }: SettingDefinition,
  { type }: ValueType,
): string {
  if (unsetWord !== undefined) return unsetWord;
  if (kind === "character") return "none";
  return choices?.[initial] ?? type.print(kind === "switch" ? initial === 1 : initial);
}

/**
 * The settings in a message of the API, each with a flag.
 * @param limitsOf returns the range that the CLI accepts for a count or a size
 */
function settingFlags<D extends DescMessage>(
  schema: D,
  definitions: SettingDefinitions,
  limitsOf: (definition: SettingDefinition, field: DescField) => Limits,
) {
  const settings = Object.values(definitions).map((definition) => {
    const field = schema.fields.find((one) => one.name === definition.field);
    assert(field !== undefined, "%s has no field %s", schema.typeName, definition.field);
    const value = valueTypeOf(definition, field, limitsOf(definition, field));
    return { name: flagOf(definition), definition, value, field };
  });
  return {
    flags: settings.map(
      ({ name, definition, value }): SettingFlag => ({
        name,
        help: definition.help,
        placeholder: value.type.placeholder ?? "",
        field: definition.field,
        ...(!definition.hidesFallback && { fallback: printFallback(definition, value) }),
        ...(value.type.choices !== undefined && { type: value.type }),
      }),
    ),
    /** The settings among the flags. @throws {UsageError} */
    read(input: CommandInput): MessageShape<D> {
      const fields: Record<string, unknown> = {};
      for (const { name, value, field } of settings) {
        const given = input.read(name, value.type);
        if (given !== undefined) fields[field.localName] = value.toField(given);
      }
      return create(schema, fields as MessageInitShape<D>);
    },
    /** Each setting with its value in force, for people; the defaults are marked. */
    describe: (own: MessageShape<D> | undefined, effective: MessageShape<D> | undefined) =>
      settings.map(({ name, definition, value, field }) => {
        const found = (effective as Record<string, unknown> | undefined)?.[field.localName];
        const absent = (effective && definition.unsetWord) ?? "-";
        const text = found === undefined ? absent : printField(definition, value, found);
        // An older topic follows the fallback, which is not what a reset selects.
        const isOlder = definition.unsetWord !== undefined && found !== undefined;
        const isOwn = isOlder || (own !== undefined && isFieldSet(own, field));
        return [name, isOwn ? text : `${text} (default)`] as const;
      }),
  };
}

/** The server checks the counts and sizes of a topic that can be changed, so the CLI accepts whatever their fields hold. */
export const TOPIC_SETTINGS = settingFlags(
  TopicSettingsSchema,
  TOPIC_DEFINITIONS,
  (definition, { scalar }) => {
    if (definition.isFixed) return definition;
    return { min: 0, max: scalar === ScalarType.UINT64 ? Number.MAX_SAFE_INTEGER : 2 ** 32 - 1 };
  },
);

export const GROUP_SETTINGS = settingFlags(
  GroupSettingsSchema,
  GROUP_DEFINITIONS,
  (definition) => definition,
);

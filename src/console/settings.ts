import {
  create,
  type DescField,
  type DescMessage,
  isFieldSet,
  type Message,
  type MessageInitShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import {
  codeOfCharacter,
  flagOf,
  GROUP_SETTINGS,
  type SettingDefinition,
  TOPIC_SETTINGS,
} from "../base/setting-definitions.ts";
import { parseDuration, parseSize, printDuration, printSize } from "../base/units.ts";
import { AFTER_DEAD_LETTER } from "../client-core/queue-settings.ts";
import { type GroupOrder, GroupSettingsSchema } from "../gen/proglog/v1/group_service_pb.ts";

/* The settings of topics and groups as text, with the names and units of the CLI. */

const UINT32_MAX = 2 ** 32 - 1;

export const ORDERS: ReadonlyMap<GroupOrder, string> = new Map(
  GROUP_SETTINGS.order.choices.map((word, index) => [(index + 1) as GroupOrder, word]),
);

/** The job guides and `proglog queue` have their own words for this switch. */
const POLICY: SettingDefinition = GROUP_SETTINGS.continuesPastDeadLetters;

/** Returns the words for a switch that is on, and off. */
export function wordsOf(definition: SettingDefinition): readonly [string, string] {
  return definition === POLICY ? AFTER_DEAD_LETTER : ["on", "off"];
}

function nameOf(definition: SettingDefinition): string {
  return definition === POLICY ? "after-dead-letter" : flagOf(definition);
}

export interface Setting {
  /** The name of its flag, such as `retention-age`. */
  readonly name: string;
  readonly definition: SettingDefinition;
  /** Empty if the default applies. */
  readonly own: string;
  readonly effective: string;
}

/** Returns the settings that the server knows, which are those with an effective value. */
export function settingsOf(
  schema: DescMessage,
  own: Message | undefined,
  effective: Message | undefined,
): readonly Setting[] {
  return fieldsOf(schema)
    .map((setting) => {
      const { name, definition } = setting;
      const text = print(setting, effective);
      if (definition.unsetWord === undefined || effective === undefined)
        return { name, definition, own: print(setting, own), effective: text };
      // An older topic follows the fallback, which is not what an empty field selects.
      return { name, definition, own: text, effective: text || definition.unsetWord };
    })
    .filter((setting) => setting.effective !== "");
}

/**
 * Returns the fields of an update that changes exactly these settings.
 * @param edits texts by the names of settings; an empty one restores the default
 * @throws {RangeError} naming the setting that cannot be read
 */
export function updateOf<Schema extends DescMessage>(
  schema: Schema,
  edits: ReadonlyMap<string, string>,
) {
  const edited = fieldsOf(schema).filter(({ name }) => edits.has(name));
  const values = edited.flatMap((setting) => {
    const { name, field } = setting;
    const text = edits.get(name)?.trim() ?? "";
    const isUnset = text === "" || text === setting.definition.unsetWord;
    return isUnset ? [] : [[field.localName, named(name, () => parse(setting, text))]];
  });
  const settings = create(schema, Object.fromEntries(values) as MessageInitShape<Schema>);
  return { settings, updateMask: { paths: edited.map(({ field }) => field.name) } };
}

/** Replaces the API's names in a server's message, such as `settings.retention_age`, with those of the form. */
export function withSettingNames(message: string, all: readonly Setting[]): string {
  return message.replaceAll(
    /\b(?:settings\.)?(\w+)/g,
    (word, field) => all.find(({ definition }) => definition.field === field)?.name ?? word,
  );
}

/** Reads a value, and names its field in the error. @throws {RangeError} */
export function named<T>(name: string, read: () => T): T {
  try {
    return read();
  } catch (thrown) {
    throw new RangeError(`Cannot read ${name}: ${(thrown as Error).message}`, { cause: thrown });
  }
}

/** @throws {RangeError} */
export function parseCount(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  throw new RangeError(`"${text}" is not a whole number`);
}

/** A field is trimmed, and could not show a space. */
const SPACE = "space";

/** @throws {RangeError} */
function parseCharacter(text: string): string {
  if (text === SPACE) return " ";
  if (codeOfCharacter(text) !== undefined) return text;
  throw new RangeError(
    `"${text}" is not one printable ASCII character; use one such as /, or ${SPACE}, or none`,
  );
}

/** @throws {RangeError} if the API cannot carry the number */
export function atMost(value: number, max = Number.MAX_SAFE_INTEGER): number {
  if (value <= max) return value;
  throw new RangeError("the value is too large");
}

interface SettingField {
  readonly name: string;
  readonly definition: SettingDefinition;
  readonly field: DescField;
}

/** Returns the settings of a topic's or a group's message, in the order of the page. */
function fieldsOf(schema: DescMessage): SettingField[] {
  const all: SettingDefinition[] = Object.values(
    schema === GroupSettingsSchema ? GROUP_SETTINGS : TOPIC_SETTINGS,
  );
  const ordered = [...all.filter((one) => !one.isAdvanced), ...all.filter((one) => one.isAdvanced)];
  return ordered.flatMap((definition) =>
    schema.fields
      .filter((field) => field.name === definition.field)
      .map((field) => ({ name: nameOf(definition), definition, field })),
  );
}

function print({ definition, field }: SettingField, message: Message | undefined): string {
  if (message === undefined || !isFieldSet(message, field)) return "";
  const value: unknown = Reflect.get(message, field.localName);
  switch (definition.kind) {
    case "duration":
      return printDuration(durationMs(value as Duration));
    case "size":
      return printSize(Number(value));
    case "switch":
      return wordsOf(definition)[value ? 0 : 1];
    case "choice":
      return definition.choices?.[Number(value) - 1] ?? `${value}`;
    case "character":
      return value === " " ? SPACE : `${value}` || (definition.zeroText ?? "");
    case "count":
      return `${value}`;
  }
}

function parse({ definition, field }: SettingField, text: string): unknown {
  const { kind } = definition;
  if (kind === "duration") return durationFromMs(atMost(parseDuration(text)));
  if (kind === "switch") return text === wordsOf(definition)[0];
  if (kind === "character") return text === definition.zeroText ? "" : parseCharacter(text);
  if (kind === "choice") return (definition.choices?.indexOf(text) ?? -1) + 1;
  const value = kind === "size" ? parseSize(text) : parseCount(text);
  return field.scalar === ScalarType.UINT64 ? BigInt(atMost(value)) : atMost(value, UINT32_MAX);
}

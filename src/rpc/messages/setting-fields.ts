import {
  type DescField,
  type DescMessage,
  isFieldSet,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import type { Duration, FieldMask } from "@bufbuild/protobuf/wkt";
import { assert, hasReason, ProglogError, shortened } from "../../base/errors.ts";
import {
  codeOfCharacter,
  GROUP_SETTINGS,
  type SettingDefinition,
  type SettingDefinitions,
  TOPIC_SETTINGS,
} from "../../base/setting-definitions.ts";
import { GroupSettingsSchema } from "../../gen/proglog/v1/group_service_pb.ts";
import { TopicSettingsSchema } from "../../gen/proglog/v1/topic_service_pb.ts";
import { fieldError } from "../../service/request-errors.ts";
import { toDuration, toMilliseconds, toSafeInteger, toSetting } from "../fields.ts";
import type { Method } from "../method.ts";

type Values<N extends string> = Partial<Record<N, number>>;

interface Setting<N extends string> {
  readonly name: N;
  readonly definition: SettingDefinition;
  readonly field: DescField;
}

/** Translates between stored settings and the fields of their message in the API. */
class SettingFields<N extends string, D extends DescMessage> {
  readonly #settings: readonly Setting<N>[];

  constructor(definitions: SettingDefinitions<N>, schema: D) {
    this.#settings = (Object.keys(definitions) as N[]).map((name) => {
      const definition = definitions[name];
      const field = schema.fields.find((one) => one.name === definition.field);
      assert(field !== undefined, "%s has no field %s", schema.typeName, definition.field);
      return { name, definition, field };
    });
  }

  /** Returns the settings that a message sets. Their ranges are checked later. @throws SETTING_INVALID */
  read(message: MessageShape<D> | undefined): Values<N> {
    const values: Values<N> = {};
    if (message === undefined) return values;
    for (const { name, definition, field } of this.#settings) {
      if (!isFieldSet(message, field)) continue;
      values[name] = fromField(definition, Reflect.get(message, field.localName));
    }
    return values;
  }

  toMessage(values: Readonly<Values<N>>): MessageInitShape<D> {
    const message: Record<string, unknown> = {};
    for (const setting of this.#settings) {
      const value = values[setting.name];
      const { initial, unsetWord } = setting.definition;
      if (value === undefined || (unsetWord !== undefined && value === initial)) continue;
      message[setting.field.localName] = toField(setting, value);
    }
    return message as MessageInitShape<D>;
  }

  /**
   * Returns the changes of an update. Without a mask, they are all settings of the message.
   * @returns in `cleared` those that the mask names and the message does not set: they get their defaults back
   * @throws SETTING_INVALID; FIELD_INVALID for an unknown path
   */
  readUpdate(message: MessageShape<D> | undefined, updateMask: FieldMask | undefined) {
    const given = this.read(message);
    const paths = updateMask?.paths ?? [];
    const changes: Values<N> = paths.length === 0 ? given : {};
    const cleared: N[] = [];
    for (const path of new Set(paths)) {
      const name = this.#settings.find(({ field }) => field.name === path)?.name;
      if (name === undefined) throw fieldError("update_mask", `"${path}" is not a setting`);
      const value = given[name];
      if (value === undefined) cleared.push(name);
      else changes[name] = value;
    }
    return { changes, cleared };
  }

  /** Returns the mask from which {@link readUpdate} restores these changes. */
  toUpdateMask(changes: Readonly<Values<N>>, cleared: readonly string[]) {
    const changed = this.#settings.filter(({ name }) => name in changes || cleared.includes(name));
    return { paths: changed.map(({ field }) => field.name) };
  }

  /** Makes the errors of a method name a setting as the proto file does. */
  withFieldNames(method: Method): Method {
    const explain = (thrown: unknown) => {
      if (!hasReason(thrown, "SETTING_INVALID")) return thrown;
      const setting = this.#settings.find(({ name }) => name === thrown.metadata["field"]);
      if (setting === undefined) return thrown;
      const { name, field } = setting;
      return new ProglogError("SETTING_INVALID", thrown.message.replace(name, field.name), {
        metadata: { ...thrown.metadata, field: `settings.${field.name}` },
        cause: thrown,
      });
    };
    return { ...method, explain };
  }
}

/** @throws SETTING_INVALID */
function fromField({ kind, field, fallback }: SettingDefinition, value: unknown): number {
  const path = `settings.${field}`;
  if (kind === "duration") return toSetting(toMilliseconds, value as Duration, path);
  // An optional enum can be set to UNSPECIFIED, which is 0.
  if (kind === "choice") return value === 0 ? fallback : Number(value) - 1;
  if (kind === "character") return toSetting(toCharacterCode, String(value), path);
  return typeof value === "bigint" ? toSetting(toSafeInteger, value, path) : Number(value);
}

function toCharacterCode(text: string, path: string): number {
  const code = codeOfCharacter(text);
  if (code !== undefined) return code;
  const shown = JSON.stringify(shortened(text, 20));
  throw fieldError(path, `expected one printable ASCII character or an empty string, got ${shown}`);
}

function toField({ definition: { kind }, field }: Setting<string>, value: number): unknown {
  if (kind === "duration") return toDuration(value);
  if (kind === "choice") return value + 1;
  if (kind === "switch") return value === 1;
  if (kind === "character") return value === 0 ? "" : String.fromCharCode(value);
  return field.scalar === ScalarType.UINT64 ? BigInt(value) : value;
}

export const TOPIC_FIELDS = new SettingFields(TOPIC_SETTINGS, TopicSettingsSchema);
export const GROUP_FIELDS = new SettingFields(GROUP_SETTINGS, GroupSettingsSchema);

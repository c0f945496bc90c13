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
import { parseDuration, parseSize, printDuration, printSize } from "../base/units.ts";
import { GroupOrder } from "../gen/proglog/v1/group_service_pb.ts";
import { Partitioning } from "../gen/proglog/v1/topic_service_pb.ts";

/* The settings of topics and groups as text, with the names and units of the CLI. Their types come from the schema. */

const UINT32_MAX = 2 ** 32 - 1;

export const ORDERS: ReadonlyMap<GroupOrder, string> = new Map([
  [GroupOrder.PER_KEY, "key"],
  [GroupOrder.TOTAL, "total"],
  [GroupOrder.NONE, "none"],
]);

export type SettingKind = "duration" | "size" | "count" | "switch" | "order" | "partitioning";

export interface Setting {
  /** The name of its flag, such as `retention-age`. */
  readonly name: string;
  readonly kind: SettingKind;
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
  return schema.fields
    .map((field) => ({
      name: nameOf(field),
      kind: kindOf(field),
      own: print(field, own),
      effective: print(field, effective),
    }))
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
  const edited = schema.fields.filter((field) => edits.has(nameOf(field)));
  const values = edited.flatMap((field) => {
    const text = edits.get(nameOf(field))?.trim() ?? "";
    return text === "" ? [] : [[field.localName, named(nameOf(field), () => parse(field, text))]];
  });
  const settings = create(schema, Object.fromEntries(values) as MessageInitShape<Schema>);
  return { settings, updateMask: { paths: edited.map(({ name }) => name) } };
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

/** @throws {RangeError} if the API cannot carry the number */
export function atMost(value: number, max = Number.MAX_SAFE_INTEGER): number {
  if (value <= max) return value;
  throw new RangeError("the value is too large");
}

function nameOf({ name }: DescField): string {
  return name.replaceAll("_", "-");
}

function kindOf({ fieldKind, scalar, name }: DescField): SettingKind {
  if (fieldKind === "message") return "duration";
  if (fieldKind === "enum") return name === "partitioning" ? name : "order";
  if (scalar === ScalarType.BOOL) return "switch";
  return name.endsWith("_bytes") ? "size" : "count";
}

function print(field: DescField, message: Message | undefined): string {
  if (message === undefined || !isFieldSet(message, field)) return "";
  const value: unknown = Reflect.get(message, field.localName);
  switch (kindOf(field)) {
    case "duration":
      return printDuration(durationMs(value as Duration));
    case "size":
      return printSize(Number(value));
    case "switch":
      return value ? "on" : "off";
    case "order":
      return ORDERS.get(value as GroupOrder) ?? `${value}`;
    case "partitioning":
      return value === Partitioning.CLIENT ? "client" : "key";
    case "count":
      return `${value}`;
  }
}

function parse(field: DescField, text: string): unknown {
  const kind = kindOf(field);
  if (kind === "duration") return durationFromMs(atMost(parseDuration(text)));
  if (kind === "switch") return text === "on";
  const value = kind === "size" ? parseSize(text) : parseCount(text);
  return field.scalar === ScalarType.UINT64 ? BigInt(atMost(value)) : atMost(value, UINT32_MAX);
}

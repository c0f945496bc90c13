import avro from "avsc/etc/browser/avsc-types.js";
// biome-ignore lint/style/useNodejsImportProtocol: In the console, this must resolve to the module that avsc gets.
import { Buffer } from "buffer";
import type { Schema } from "./framing.ts";

/** Items such as nulls take no bytes. A payload may have this many more items than bytes. */
const EMPTY_ITEMS_MAX = 100_000;

/** A longer decimal is shown as bytes, because its conversion would be slow. */
const DECIMAL_BYTES_MAX = 1_024;
const SCALE_MAX = 1_024;

const COUNTED_ITEM = "proglog-counted-item";

function unused(): never {
  throw new TypeError("Avro data is only read");
}

/** The library's own type refuses numbers beyond 2^53. */
const LONG = avro.types.LongType.__with({
  fromBuffer: (bytes: Buffer) => new DataView(bytes.buffer, bytes.byteOffset).getBigInt64(0, true),
  toBuffer: unused,
  fromJSON: unused,
  toJSON: unused,
  isValid: unused,
  compare: unused,
});

/** Returns a function that converts a payload to JSON. Both throw for invalid input. */
export function avroReader({ text, references }: Schema): (payload: Uint8Array) => string {
  let itemsLeft = 0;
  // The library trusts the length of an array, so a few bytes could make it allocate without end.
  const counted = logicalType(({ item }: { item: unknown }) => {
    itemsLeft -= 1;
    if (itemsLeft < 0) throw new RangeError("an array or a map is longer than the data");
    return item;
  });
  const registry = { long: LONG };
  const logicalTypes = { decimal: logicalType(decimalOf), [COUNTED_ITEM]: counted };
  const parse = (source: string) =>
    avro.Type.forSchema(JSON.parse(source, adapt), {
      registry,
      logicalTypes,
      omitRecordMethods: true,
    });
  for (const reference of references) parse(reference);
  const type = parse(text);
  return (payload) => {
    const bytes = Buffer.from(payload);
    itemsLeft = bytes.length + EMPTY_ITEMS_MAX;
    // The serializers write the schema "bytes" without a length.
    return toJson(type.typeName === "bytes" ? bytes : type.fromBuffer(bytes));
  };
}

interface SchemaNode {
  readonly type?: unknown;
  readonly name?: unknown;
  readonly scale?: unknown;
}

/** Changes a part of a schema without changing its encoding. */
function adapt(this: SchemaNode, key: string, value: SchemaNode | null): unknown {
  // Reading needs no defaults, and registries accept some that the library refuses.
  if (key === "default") return undefined;
  const part = value?.type === "long" && value.name === undefined ? "long" : value;
  const isItem =
    (this.type === "array" && key === "items") || (this.type === "map" && key === "values");
  return isItem
    ? { type: "record", logicalType: COUNTED_ITEM, fields: [{ name: "item", type: part }] }
    : part;
}

function logicalType<Value>(convert: (value: Value, schema: SchemaNode) => unknown) {
  return class extends avro.types.LogicalType {
    readonly #schema: SchemaNode;

    constructor(...args: ConstructorParameters<typeof avro.types.LogicalType>) {
      super(...args);
      this.#schema = args[0] as SchemaNode;
    }

    override _fromValue(value: Value): unknown {
      return convert(value, this.#schema);
    }
  };
}

/** As the specification demands, an invalid decimal is read as its underlying type. */
function decimalOf(value: unknown, schema: SchemaNode): unknown {
  const scale = Number(schema.scale ?? 0);
  if (!Buffer.isBuffer(value) || value.length > DECIMAL_BYTES_MAX) return value;
  if (!Number.isInteger(scale) || scale < 0 || scale > SCALE_MAX) return value;
  const unscaled = BigInt.asIntN(8 * value.length, BigInt(`0x0${value.toString("hex")}`));
  if (scale === 0) return `${unscaled}`;
  const digits = `${unscaled}`.replace("-", "").padStart(scale + 1, "0");
  return `${unscaled < 0n ? "-" : ""}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

/** JSON.stringify refuses bigints, and writes NaN as null. */
function toJson(value: unknown): string {
  if (typeof value === "bigint") return `${value}`;
  if (typeof value === "number" && !Number.isFinite(value)) return `"${value}"`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (Buffer.isBuffer(value)) return `"${value.toString("base64")}"`;
  if (Array.isArray(value)) return `[${value.map(toJson).join()}]`;
  const fields = Object.entries(value).map(
    ([name, item]) => `${JSON.stringify(name)}:${toJson(item)}`,
  );
  return `{${fields.join()}}`;
}

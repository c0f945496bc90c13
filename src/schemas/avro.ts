import type { ForSchemaOptions, Type } from "avsc";
import avro from "avsc/etc/browser/avsc-types.js";
// Without "node:", because in the console this must resolve to the module that avsc gets.
import { Buffer } from "buffer";
import type { Schema } from "./framing.ts";
import { OutputBudget } from "./output-budget.ts";

/** A longer decimal is shown as bytes, because its conversion would be slow. */
const DECIMAL_BYTES_MAX = 1_024;
const SCALE_MAX = 1_024;

const COMPLEX_TYPES = new Set(["array", "enum", "error", "fixed", "map", "record"]);
const INT = avro.Type.forSchema("int");
const STRING = avro.Type.forSchema("string");

/** The scales of the types that are decimals. */
const scales = new WeakMap<Type, number>();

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
  const registry = Object.assign(Object.create(null), { long: LONG });
  const parse = (source: string) => {
    try {
      const options = { registry, typeHook, omitRecordMethods: true };
      return avro.Type.forSchema(JSON.parse(source, adapt), options);
    } catch (cause) {
      throw new RangeError(unescaped((cause as Error).message), { cause });
    }
  };
  for (const reference of references) parse(reference);
  const type = parse(text);
  return (payload) => {
    const bytes = Buffer.from(payload);
    // The serializers write the schema "bytes" without a length.
    const isRaw = type.typeName === "bytes" && !scales.has(type);
    return isRaw ? scalarJson(bytes) : new Conversion(bytes).run(type);
  };
}

/**
 * Registries accept defaults and names that the library refuses, such as a namespace with a hyphen. Reading needs no
 * defaults, and the names are escaped, which also keeps their characters out of the code that the library compiles.
 */
function adapt(key: string, value: unknown): unknown {
  if (key === "default") return undefined;
  if (typeof value !== "string" || key === "scale") return value;
  return value.replace(/[^A-Za-z\d.]|\b\d/g, (one) => `_${one.charCodeAt(0)}_`);
}

function unescaped(name: string): string {
  return name.replace(/_(\d+)_/g, (_, code) => String.fromCharCode(Number(code)));
}

/** Finds decimals, and resolves `{"type": NAME}` as NAME. Undefined leaves the schema to the library. */
function typeHook(schema: unknown, options: ForSchemaOptions): Type | undefined {
  const { logicalType, scale = 0, type } = schema as Record<string, unknown>;
  if (logicalType === "decimal" && (type === "bytes" || type === "fixed")) {
    const decimal = avro.Type.forSchema(schema as Type, { ...options, typeHook: () => undefined });
    scales.set(decimal, Number(scale));
    return decimal;
  }
  if (typeof type !== "string" || COMPLEX_TYPES.has(type)) return undefined;
  return avro.Type.forSchema(type, { ...options, typeHook: () => undefined });
}

/** The library reads only the scalars, because it trusts the lengths of arrays and has no limit on its result. */
class Conversion {
  readonly #bytes: Buffer;
  readonly #budget: OutputBudget;
  readonly #parts: string[] = [];
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#budget = new OutputBudget(bytes.length);
  }

  run(type: Type): string {
    this.#value(type);
    if (this.#at < this.#bytes.length) throw new RangeError("it has bytes after its end");
    return this.#parts.join("");
  }

  #value(type: Type): void {
    const { ArrayType, EnumType, MapType, RecordType, UnwrappedUnionType, WrappedUnionType } =
      avro.types;
    if (type instanceof RecordType) this.#object(type.fields);
    else if (type instanceof ArrayType) this.#items(type.itemsType, false);
    else if (type instanceof MapType) this.#items(type.valuesType as Type, true);
    else if (type instanceof WrappedUnionType) this.#union(type.types, true);
    else if (type instanceof UnwrappedUnionType) this.#union(type.types, false);
    else if (type instanceof EnumType) this.#write(scalarJson(unescaped(`${this.#read(type)}`)));
    else this.#write(scalarJson(decimalOf(this.#read(type), scales.get(type))));
  }

  #object(fields: readonly { readonly name: string; readonly type: Type }[]): void {
    this.#write("{");
    for (const [at, { name, type }] of fields.entries()) {
      this.#write(`${at === 0 ? "" : ","}${scalarJson(unescaped(name))}:`);
      this.#value(type);
    }
    this.#write("}");
  }

  #union(branches: readonly Type[], isWrapped: boolean): void {
    const type = branches[this.#integer()];
    if (type === undefined) throw new RangeError("a union has no branch with its index");
    if (isWrapped && type.typeName !== "null") this.#object([{ name: `${type.branchName}`, type }]);
    else this.#value(type);
  }

  #items(type: Type, isMap: boolean): void {
    this.#write(isMap ? "{" : "[");
    let separator = "";
    for (let count = this.#integer(); count !== 0; count = this.#integer()) {
      // A negative count is followed by the size of its block.
      if (count < 0) this.#integer();
      for (let left = Math.abs(count); left > 0; left -= 1) {
        this.#write(isMap ? `${separator}${scalarJson(this.#read(STRING))}:` : separator);
        this.#value(type);
        separator = ",";
      }
    }
    this.#write(isMap ? "}" : "]");
  }

  #integer(): number {
    const value = Number(this.#read(INT));
    if (!Number.isSafeInteger(value)) throw new RangeError("a count or an index is too large");
    return value;
  }

  #read(type: Type): unknown {
    const { offset, value } = type.decode(this.#bytes, this.#at);
    if (offset < 0) throw new RangeError("it ends too early");
    this.#at = offset;
    return value;
  }

  #write(text: string): void {
    this.#budget.spend(text.length);
    this.#parts.push(text);
  }
}

/** As the specification demands, an invalid decimal is read as its underlying type. */
function decimalOf(value: unknown, scale: number | undefined): unknown {
  if (scale === undefined || !Buffer.isBuffer(value) || value.length > DECIMAL_BYTES_MAX)
    return value;
  if (!Number.isInteger(scale) || scale < 0 || scale > SCALE_MAX) return value;
  const unscaled = BigInt.asIntN(8 * value.length, BigInt(`0x0${value.toString("hex")}`));
  if (scale === 0) return `${unscaled}`;
  const digits = `${unscaled}`.replace("-", "").padStart(scale + 1, "0");
  return `${unscaled < 0n ? "-" : ""}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

/** JSON.stringify refuses bigints, and writes NaN as null. */
function scalarJson(value: unknown): string {
  if (typeof value === "bigint") return `${value}`;
  if (typeof value === "number" && !Number.isFinite(value)) return `"${value}"`;
  return JSON.stringify(Buffer.isBuffer(value) ? value.toString("base64") : value);
}

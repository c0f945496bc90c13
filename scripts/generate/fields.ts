/** Writes the field numbers and tags of the protos as constants, for the hand-written codecs. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import {
  createFileRegistry,
  type DescField,
  type DescMessage,
  fromBinary,
  ScalarType,
} from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

/** Our packages, each with the prefix that keeps its messages apart from those of the others. */
const PREFIXES = new Map([
  ["proglog.v1", ""],
  ["proglog.internal.v1", "PEER_"],
  ["log.v1", "LOG_V1_"],
]);

/** Messages of other packages that a hand-written codec reads or writes. */
const FOREIGN_MESSAGES = ["google.protobuf.Duration", "google.rpc.ErrorInfo"];

const GOOGLE_PROTOS = "node_modules/google-proto-files";

/** The arguments of `buf build` for our protos, and for the foreign ones that ours do not import. */
const INPUTS = [
  ["."],
  [GOOGLE_PROTOS, "--path", `${GOOGLE_PROTOS}/google/rpc/error_details.proto`],
];

/** A tag of this field number or a lower one is a varint of one byte. */
const ONE_BYTE_NUMBER_MAX = 15;

const HEAD = `// Generated from proto/ by "npm run generate -- code". Do not edit.
//
// MESSAGE_FIELD_NUMBER is the number of a field. MESSAGE_FIELD_TAG is its tag, which combines the
// number with the wire type. A repeated numeric field has the tag of its packed encoding.
//
// Every tag in this file is one byte long, and codecs rely on that. A field with a number above
// ${ONE_BYTE_NUMBER_MAX} therefore has no tag here.
`;

/** What determines the constants of a field. */
interface Field {
  readonly name: string;
  readonly number: number;
  readonly wireType: WireType;
}

/** The text of the module. It imports nothing, so that any layer may import it and a bundler can inline it. */
export function fieldsModule(): string {
  const sections = messages().map((message) => {
    const prefix = (PREFIXES.get(message.file.proto.package) ?? "") + upperSnake(message.name);
    const lines = message.fields.flatMap(withMapEntry).flatMap((field) => declare(prefix, field));
    return lines.length === 0 ? "" : `\n// ${message.typeName}\n${lines.join("")}`;
  });
  return HEAD + sections.join("");
}

/**
 * Replaces the constants that a compiled module imports from the fields module with their values. Not every bundler does
 * that, and a page would load a variable for each.
 */
export function withFieldsInlined(compiled: string): string {
  const [line, list = ""] =
    /^import \{([\w\s,]+)\} from "[./]+\/gen\/fields\.js";\n/m.exec(compiled) ?? [];
  if (line === undefined) return compiled;
  const module = readFileSync("src/gen/fields.ts", "utf8");
  let text = compiled.replace(line, "");
  for (const name of list.match(/\w+/g) ?? []) {
    const [, value] = new RegExp(`^export const ${name} = (\\w+);`, "m").exec(module) ?? [];
    if (value === undefined)
      throw new Error(`Cannot inline ${name}: it is not in the fields module`);
    text = text.replaceAll(new RegExp(`\\b${name}\\b`, "g"), `/* ${name} */ ${value}`);
  }
  return text;
}

function messages(): DescMessage[] {
  return INPUTS.flatMap((input) => {
    const image = execFileSync("buf", ["build", ...input, "--exclude-source-info", "--output=-"]);
    return [...createFileRegistry(fromBinary(FileDescriptorSetSchema, image))];
  })
    .filter((type) => type.kind === "message")
    .filter(
      ({ file, typeName }) =>
        PREFIXES.has(file.proto.package) || FOREIGN_MESSAGES.includes(typeName),
    )
    .filter(({ typeName }, index, all) => all.findIndex((m) => m.typeName === typeName) === index);
}

/** The field, and for a map also the two fields of its entries. */
function withMapEntry(field: DescField): Field[] {
  const { name, number } = field;
  const valueType =
    field.message === undefined ? wireTypeOf(field.scalar) : WireType.LengthDelimited;
  if (field.fieldKind === "map") {
    return [
      { name, number, wireType: WireType.LengthDelimited },
      { name: `${name}_key`, number: 1, wireType: wireTypeOf(field.mapKey) },
      { name: `${name}_value`, number: 2, wireType: valueType },
    ];
  }
  const isPacked = field.fieldKind === "list" && field.packed;
  return [{ name, number, wireType: isPacked ? WireType.LengthDelimited : valueType }];
}

/** @param scalar undefined for an enum */
function wireTypeOf(scalar: ScalarType | undefined): WireType {
  switch (scalar) {
    case ScalarType.STRING:
    case ScalarType.BYTES:
      return WireType.LengthDelimited;
    case ScalarType.DOUBLE:
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return WireType.Bit64;
    case ScalarType.FLOAT:
    case ScalarType.FIXED32:
    case ScalarType.SFIXED32:
      return WireType.Bit32;
    default:
      return WireType.Varint;
  }
}

function declare(prefix: string, { name, number, wireType }: Field): string[] {
  const start = `export const ${prefix}_${name.toUpperCase()}`;
  const lines = [`${start}_NUMBER = ${number};\n`];
  if (number <= ONE_BYTE_NUMBER_MAX) {
    const tag = (number << 3) | wireType;
    lines.push(`${start}_TAG = 0x${tag.toString(16).padStart(2, "0")};\n`);
  }
  return lines;
}

function upperSnake(name: string): string {
  return name.replaceAll(/(?<=[a-z0-9])(?=[A-Z])/g, "_").toUpperCase();
}

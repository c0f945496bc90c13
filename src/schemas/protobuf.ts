import protobuf from "protobufjs-v8";
import type { Schema } from "./framing.ts";

/** Serializers do not register these imports, because registries know them. The library has `google/protobuf/`. */
const KNOWN_IMPORTS = new Map([
  [
    "confluent/type/decimal.proto",
    "package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
  ],
  [
    "google/type/date.proto",
    "package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }",
  ],
  [
    "google/type/timeofday.proto",
    "package google.type; message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
  ],
  [
    "google/type/money.proto",
    "package google.type; message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }",
  ],
]);

const AS_JSON = { longs: String, enums: String, bytes: String, json: true };

/** Returns a function that converts a payload to JSON. Both throw for invalid input. */
export function protobufReader({ text, references }: Schema): (payload: Uint8Array) => string {
  const root = new protobuf.Root();
  const parse = (source: string) => protobuf.parse(source, root, { keepCase: true });
  const main = parse(text);
  // Other files may add messages to the same package.
  const messages = messagesIn(main.package === undefined ? root : root.define(main.package));
  const imports = [main, ...references.map(parse)].flatMap((file) => file.imports ?? []);
  for (const name of new Set(imports)) addMissing(root, knownImport(name));
  return (payload) => {
    const reader = protobuf.Reader.create(payload);
    const type = readMessageType(reader, messages);
    return JSON.stringify(type.toObject(type.decode(reader), AS_JSON));
  };
}

function knownImport(name: string): protobuf.Root {
  const source = KNOWN_IMPORTS.get(name);
  if (source === undefined) return protobuf.Root.fromJSON(protobuf.common.get(name) ?? {});
  return protobuf.parse(`syntax = "proto3"; ${source}`, { keepCase: true }).root;
}

/** Copies the definitions that no reference has supplied. */
function addMissing(target: protobuf.NamespaceBase, source: protobuf.NamespaceBase): void {
  for (const part of source.nestedArray) {
    const existing = target.get(part.name);
    if (existing === null) target.addJSON({ [part.name]: part.toJSON() });
    else if (existing instanceof protobuf.Namespace && part instanceof protobuf.Namespace)
      addMissing(existing, part);
  }
}

function messagesIn(parent: protobuf.NamespaceBase): protobuf.Type[] {
  return parent.nestedArray.filter((part) => part instanceof protobuf.Type);
}

/** A payload begins with the path of its message in the file: a count and indexes. The count 0 selects the first message. */
function readMessageType(
  reader: protobuf.Reader,
  messages: readonly protobuf.Type[],
): protobuf.Type {
  const count = reader.sint32();
  let type = count < 0 ? undefined : messages[count === 0 ? 0 : reader.sint32()];
  for (let depth = 1; depth < count && type !== undefined; depth += 1)
    type = messagesIn(type)[reader.sint32()];
  if (type === undefined) throw new RangeError("the schema has no message with its index");
  return type;
}

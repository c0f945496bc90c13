import protobuf from "protobufjs-v8";
import type { Schema } from "./framing.ts";
import { OutputBudget, UndecodableError } from "./output-budget.ts";
import { type Reading, readMessage } from "./protobuf-message.ts";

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

/** A payload is tried as at most this many types. */
const CANDIDATES_MAX = 16;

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
    const types = readCandidates(reader, messages);
    const budget = new OutputBudget(payload.length);
    return readAsOneOf(types, (type) => readMessage(type, payload.subarray(reader.pos), budget));
  };
}

/** Among several types, those that match the data completely must agree on its JSON. */
function readAsOneOf(
  types: readonly protobuf.Type[],
  read: (type: protobuf.Type) => Reading,
): string {
  const [first] = types;
  if (first === undefined) throw new RangeError("the schema has no message with its index");
  if (types.length === 1) return read(first).json;
  const matching = (type: protobuf.Type) => {
    try {
      const { json, unknownCount } = read(type);
      return unknownCount === 0 ? json : [];
    } catch (thrown) {
      // Neither a limit nor a missing import shows that the data has another type.
      if (thrown instanceof UndecodableError || `${thrown}`.includes("no such Type")) throw thrown;
      return [];
    }
  };
  const [json, other] = new Set(types.length > CANDIDATES_MAX ? [] : types.flatMap(matching));
  if (json !== undefined && other === undefined) return json;
  const names = types.map(({ name }) => name).join(" or ");
  throw new UndecodableError(
    `serializers number the types beside a map differently, so its type could be ${names}`,
  );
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

/**
 * A payload begins with the path of its message in the file: a count and indexes. The count 0 selects the first message.
 * Some serializers count each map as a nested type, and registries reorder maps and types when they print a schema.
 * So any number of a message's maps may have been counted.
 */
function readCandidates(
  reader: protobuf.Reader,
  messages: readonly protobuf.Type[],
): protobuf.Type[] {
  const count = reader.sint32();
  const outer = count < 0 ? undefined : messages[count === 0 ? 0 : reader.sint32()];
  let types = outer === undefined ? [] : [outer];
  for (let depth = 1; depth < count && types.length > 0; depth += 1) {
    const index = reader.sint32();
    types = types.flatMap((parent) => {
      const mapCount = parent.fieldsArray.filter(({ map }) => map).length;
      return messagesIn(parent).filter((_, at) => at <= index && at >= index - mapCount);
    });
  }
  return types;
}

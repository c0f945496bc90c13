import {
  type DescField,
  type DescMessage,
  type JsonObject,
  type JsonValue,
  ScalarType,
} from "@bufbuild/protobuf";

export interface Variant {
  /** Selects the member of each oneof. */
  readonly choice: number;
  /** Every value is its type's zero, which a field with presence must keep. */
  readonly isZero?: boolean;
  /** Added to every message. */
  readonly extra?: JsonObject;
}

/** Returns the JSON of a message in which every field is set, except for the other members of oneofs. */
export function sampleOf({ fields }: DescMessage, variant: Variant): JsonObject {
  const sample: JsonObject = { ...variant.extra };
  for (const field of fields) {
    const members = field.oneof?.fields ?? [field];
    if (members[variant.choice % members.length] !== field) continue;
    const value = valueFor(field, variant);
    sample[field.jsonName] = field.fieldKind === "list" ? [value, value] : value;
  }
  return sample;
}

const WELL_KNOWN: Readonly<Record<string, string>> = {
  "google.protobuf.Duration": "1.500s",
  "google.protobuf.FieldMask": "retentionAge,compaction",
  "google.protobuf.Timestamp": "2027-01-02T03:04:05.678Z",
};

function valueFor(field: DescField, variant: Variant): JsonValue {
  const { isZero = false } = variant;
  if (field.message) return WELL_KNOWN[field.message.typeName] ?? sampleOf(field.message, variant);
  if (field.enum) return field.enum.values.at(isZero ? 0 : -1)?.name ?? null;
  switch (field.scalar) {
    case ScalarType.STRING:
      return isZero ? "" : field.name;
    case ScalarType.BYTES:
      return isZero ? "" : Buffer.of(251, 255, 0, field.number).toString("base64");
    case ScalarType.BOOL:
      return !isZero;
    case ScalarType.DOUBLE:
      return isZero ? 0 : field.number + 0.5;
    case ScalarType.INT32:
      return isZero ? 0 : 2 ** 31 - field.number;
    case ScalarType.UINT32:
    case ScalarType.FIXED32:
      return isZero ? 0 : 2 ** 32 - field.number;
    default:
      return isZero ? "0" : `${2n ** 63n - BigInt(field.number)}`;
  }
}

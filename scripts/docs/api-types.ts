/** The sections of messages and enums in the API reference. A field that several methods share is described once. */
import { type DescEnum, type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { code, lines, table } from "./markdown.ts";
import { commentOf, type DataType, nameOf, PATH, PUBLIC_PACKAGES } from "./protos.ts";
import { mostFrequent } from "./repetitions.ts";

/** Links to the section of a type, from a certain page. */
export type Linker = (type: DataType) => string;

interface PageContext {
  readonly link: Linker;
  /** The fields that the index describes. */
  readonly common: readonly DescField[];
  /** The requests and responses of all services. */
  readonly methodMessages: readonly DescMessage[];
  /** Those of this page, in its order. */
  readonly onPage: readonly DescMessage[];
}

const COMMON_NAMES = [
  "topic",
  "topic_id",
  "group",
  "include_partitions",
  "page_size",
  "page_token",
  "next_page_token",
];

/** A shorter description is repeated, because it takes less time to read than to follow a link. */
const LINKED_LENGTH_MIN = 40;

/** The usual form of each common field. A field with the same name but another comment is not common. */
export function commonFields(messages: readonly DescMessage[]): DescField[] {
  const fields = messages.flatMap((message) => message.fields);
  return COMMON_NAMES.flatMap((name) =>
    mostFrequent(
      fields.filter((field) => field.name === name),
      identityOf,
    ).slice(0, 1),
  );
}

export function methodMessageSection(message: DescMessage, context: PageContext): string[] {
  const places = Map.groupBy(message.fields, (field) => describedAt(field, context));
  const references = [...places].flatMap(([place, fields]) =>
    place === undefined ? [] : `${place}: ${namesOf(fields)}.`,
  );
  return [
    `#### ${nameOf(message)}`,
    // buf requires a comment on every message, even if the name says it all.
    commentOf(message).replace(/^(?:Request|Response) message for \S+\s*/, ""),
    message.fields.length === 0 ? "No fields." : lines(...references),
    fieldTable(places.get(undefined) ?? [], context.link),
    ...oneofNotes(message),
  ];
}

/** A link to the description of a field, or undefined if its own message has to describe it. */
function describedAt(field: DescField, context: PageContext): string | undefined {
  const { link, common, methodMessages, onPage } = context;
  const isSame = (other: DescField) =>
    other.name === field.name && identityOf(other) === identityOf(field);
  if (common.some(isSame)) return "[Common fields](../api.md#common-fields)";
  if (field.oneof !== undefined) return undefined;

  const description = descriptionOf(field);
  const citedName = /^(?:[^.]+, as|As) in (\w+)\.$/.exec(description)?.[1];
  const cited = methodMessages.find((message) => nameOf(message) === citedName);
  if (cited?.fields.some((other) => declarationOf(other) === declarationOf(field)))
    return `As in ${link(cited)}`;

  const first = onPage.find(({ fields }) => fields.some(isSame)) ?? field.parent;
  if (first === field.parent || description.length < LINKED_LENGTH_MIN) return undefined;
  return `As in ${link(first)}`;
}

export function typeSection(type: DataType, link: Linker): string[] {
  if (type.kind === "enum") return enumSection(type);
  return [
    `### ${nameOf(type)}`,
    commentOf(type),
    fieldTable(type.fields, link),
    ...oneofNotes(type),
  ];
}

/** A single field gets a line instead of a table. */
export function fieldTable(fields: readonly DescField[], link: Linker): string {
  const rows = fields.map((field) => [
    code(field.name),
    fieldType(field, link),
    descriptionOf(field),
  ]);
  if (rows.length !== 1) return table(["Field", "Type", "Description"], rows);
  const [name, type, description] = rows.flat();
  return `${name} (${type}): ${description}`;
}

function oneofNotes(message: DescMessage): string[] {
  return message.oneofs.map(({ name, fields, proto }) =>
    lines(
      `Set at most one of ${namesOf(fields)} (the oneof ${code(name)}).`,
      commentOf(message, PATH.oneof, message.proto.oneofDecl.indexOf(proto)),
    ),
  );
}

function namesOf(fields: readonly DescField[]): string {
  return fields.map(({ name }) => code(name)).join(", ");
}

function descriptionOf(field: DescField): string {
  return oneLine(commentOf(field.parent, PATH.member, field.parent.fields.indexOf(field)));
}

function declarationOf(field: DescField): string {
  return `${fieldType(field, nameOf)} ${field.name}`;
}

function identityOf(field: DescField): string {
  return `${declarationOf(field)} ${descriptionOf(field)}`;
}

function enumSection(type: DescEnum): string[] {
  const rows = type.values.map(({ name }, index) => [
    code(name),
    oneLine(commentOf(type, PATH.member, index)),
  ]);
  return [`### ${nameOf(type)}`, commentOf(type), table(["Value", "Description"], rows)];
}

function fieldType(field: DescField, link: Linker): string {
  const scalar = (type: ScalarType | undefined) =>
    code(
      Object.entries(ScalarType)
        .find(([, value]) => value === type)?.[0]
        .toLowerCase() ?? "",
    );
  const named = field.message ?? field.enum;
  let element = scalar(field.scalar);
  if (named !== undefined) {
    const isPublic = PUBLIC_PACKAGES.includes(named.file.proto.package);
    element = isPublic ? link(named) : code(named.typeName);
  }
  if (field.fieldKind === "map") return `map from ${scalar(field.mapKey)} to ${element}`;
  if (field.fieldKind === "list") return `repeated ${element}`;
  return field.proto.proto3Optional ? `optional ${element}` : element;
}

function oneLine(comment: string): string {
  return comment.replaceAll(/\s+/g, " ");
}

import { execFileSync } from "node:child_process";
import { posix } from "node:path";
import {
  createFileRegistry,
  type DescEnum,
  type DescField,
  type DescFile,
  type DescMessage,
  type DescService,
  fromBinary,
  ScalarType,
} from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { anchorOf, code, lines, page, table } from "./markdown.ts";

const PACKAGE = "proglog.v1";
const PUBLIC_PACKAGES = [PACKAGE, "log.v1"];

/** The services that most readers need. They come first, in this order. */
const FIRST_SERVICES = ["LogService", "GroupService", "TopicService", "FollowService"];

/** Field numbers in descriptor.proto. Source locations are addressed by paths of such numbers and list indexes. */
const PATH = { package: 2, message: 4, enum: 5, service: 6, member: 2, oneof: 8 } as const;

type DataType = DescMessage | DescEnum;
type Declaration = DescService | DataType;

/** Links to the section of a type, from a certain page. */
type Linker = (type: DataType) => string;

const DIRECTORY = "docs/reference";
const INDEX_PAGE = `${DIRECTORY}/api.md`;
const SHARED_PAGE = `${DIRECTORY}/api/shared-types.md`;
const SHARED_INTRODUCTION =
  "These types of the [API](../api.md) do not belong to a single service.";

/** An index, a page for each service with the types that only it uses, and a page for the other types, by their paths. */
export function apiPages(): Record<string, string> {
  const files = publicFiles();
  const rank = ({ name }: DescService) =>
    FIRST_SERVICES.includes(name) ? FIRST_SERVICES.indexOf(name) : FIRST_SERVICES.length;
  const services = files.flatMap((file) => file.services).toSorted((a, b) => rank(a) - rank(b));
  const types = sorted(files.flatMap((file) => [...file.messages, ...file.enums]));
  const homes = new Map<DataType, string>();
  for (const service of services) {
    for (const type of typesOf(service)) {
      homes.set(type, homes.has(type) ? SHARED_PAGE : pathOf(service));
    }
  }
  const homeOf = (type: DataType) => homes.get(type) ?? SHARED_PAGE;
  const linkerOf = (from: string) => (type: DataType) =>
    `[${code(nameOf(type))}](${targetOf(from, homeOf(type))}#${anchorOf(nameOf(type))})`;
  const typeSections = (path: string) => {
    const own = types.filter((type) => homeOf(type) === path);
    const messages = own.filter((type) => type.kind === "message");
    const enums = own.filter((type) => type.kind === "enum");
    return [
      "## Messages",
      ...messages.flatMap((message) => messageSection(message, linkerOf(path))),
      enums.length > 0 ? "## Enums" : "",
      ...enums.flatMap(enumSection),
    ];
  };

  const named = types.filter(({ name }) => !/(?:Request|Response)$/.test(name));
  const pages = new Map([
    [INDEX_PAGE, indexPage(files, services, named.map(linkerOf(INDEX_PAGE)))],
    [SHARED_PAGE, page("Shared types", [SHARED_INTRODUCTION, ...typeSections(SHARED_PAGE)])],
  ]);
  for (const service of services) {
    const path = pathOf(service);
    const blocks = [...serviceSection(service, linkerOf(path)), ...typeSections(path)];
    pages.set(path, page(nameOf(service), blocks));
  }
  return Object.fromEntries([...pages].map(([path, text]) => [path, linkPaths(path, text)]));
}

function indexPage(files: DescFile[], services: DescService[], typeLinks: string[]): string {
  const rows = services.map((service) => {
    const target = targetOf(INDEX_PAGE, pathOf(service));
    return [
      `[${nameOf(service)}](${target})`,
      service.methods.map(({ name }) => `[${name}](${target}#${anchorOf(name)})`).join(", "),
    ];
  });
  return page("API reference", [
    lines(
      "This reference is generated from the Protocol Buffers definitions in [proto/](../../proto). The server offers these services",
      "over gRPC, gRPC-Web and Connect on a single port. To call them, see the guides for",
      "[TypeScript](../guides/typescript.md), [other languages](../guides/other-languages.md) and",
      "[plain HTTP](../guides/http.md).",
    ),
    table(["Service", "Methods"], rows),
    "## Packages and conventions",
    ...files.map((file) => commentAt(file, [PATH.package])),
    "## Types",
    lines(
      `A type is described with its service, or under [Shared types](${targetOf(INDEX_PAGE, SHARED_PAGE)}). Each method links to`,
      "its request and response. These are the other types:",
    ),
    typeLinks.join(",\n"),
  ]);
}

function pathOf(service: DescService): string {
  const name = nameOf(service)
    .replace(/Service$/, "")
    .replaceAll(".", "-");
  return `${DIRECTORY}/api/${name.toLowerCase()}.md`;
}

function targetOf(from: string, to: string): string {
  return from === to ? "" : posix.relative(posix.dirname(from), to);
}

/** Turns the paths of pages, as comments give them, into links. */
function linkPaths(from: string, text: string): string {
  return text.replaceAll(
    /docs\/\w+\/([\w-]+\.md)/g,
    (path, name) => `[${name}](${targetOf(from, path)})`,
  );
}

/** The types that the requests and responses of a service can contain. */
function typesOf(service: DescService): Set<DataType> {
  const types = new Set<DataType>(service.methods.flatMap(({ input, output }) => [input, output]));
  for (const type of types) {
    for (const field of type.kind === "message" ? type.fields : []) {
      const named = field.message ?? field.enum;
      if (named !== undefined) types.add(named);
    }
  }
  return types;
}

/** The files of the public packages, with their comments. */
function publicFiles(): DescFile[] {
  const image = execFileSync("node_modules/.bin/buf", ["build", "-o", "-#format=binpb"], {
    maxBuffer: 2 ** 24,
  });
  const files = [...createFileRegistry(fromBinary(FileDescriptorSetSchema, image)).files];
  return PUBLIC_PACKAGES.flatMap((name) => files.filter(({ proto }) => proto.package === name));
}

function sorted<T extends Declaration>(declarations: readonly T[]): T[] {
  const rank = ({ file }: T) => PUBLIC_PACKAGES.indexOf(file.proto.package);
  return declarations.toSorted((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name, "en"));
}

function serviceSection(service: DescService, link: Linker): string[] {
  const typeOf = (message: DescMessage, isStream: boolean) =>
    `${isStream ? "stream of " : ""}${link(message)}`;
  return [
    commentOf(service),
    "The [conventions of the API](../api.md#packages-and-conventions) apply to all services.",
    "## Methods",
    ...service.methods.flatMap((method, index) => [
      `### ${method.name}`,
      lines(
        `- Request: ${typeOf(method.input, method.proto.clientStreaming)}`,
        `- Response: ${typeOf(method.output, method.proto.serverStreaming)}`,
      ),
      commentOf(service, PATH.member, index),
    ]),
  ];
}

function messageSection(message: DescMessage, link: Linker): string[] {
  const rows = message.fields.map((field, index) => [
    code(field.name),
    String(field.number),
    fieldType(field, link),
    oneLine(commentOf(message, PATH.member, index)),
  ]);
  const oneofs = message.oneofs.map(({ name, fields, proto }) => {
    const choices = fields.map((field) => code(field.name)).join(", ");
    const comment = commentOf(message, PATH.oneof, message.proto.oneofDecl.indexOf(proto));
    return lines(`Set at most one of ${choices} (the oneof ${code(name)}).`, comment);
  });
  return [
    `### ${nameOf(message)}`,
    commentOf(message),
    table(["Field", "Number", "Type", "Description"], rows) || "This message has no fields.",
    ...oneofs,
  ];
}

function enumSection(type: DescEnum): string[] {
  const rows = type.values.map(({ name, number }, index) => [
    code(name),
    String(number),
    oneLine(commentOf(type, PATH.member, index)),
  ]);
  return [`### ${nameOf(type)}`, commentOf(type), table(["Value", "Number", "Description"], rows)];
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

/** Names outside the main package are qualified, because log.v1 reuses some of its names. */
function nameOf({ file, name, typeName }: Declaration): string {
  return file.proto.package === PACKAGE ? name : typeName;
}

/** The comment of a top-level declaration, or of the part of it that `inner` addresses. */
function commentOf(declaration: Declaration, ...inner: readonly number[]): string {
  const { file, kind } = declaration;
  const lists = { service: file.services, message: file.messages, enum: file.enums };
  const siblings: readonly Declaration[] = lists[kind];
  return commentAt(file, [PATH[kind], siblings.indexOf(declaration), ...inner]);
}

/** A leading comment as Markdown. */
function commentAt(file: DescFile, path: readonly number[]): string {
  const location = file.proto.sourceCodeInfo?.location.find(
    (candidate) => candidate.path.join() === path.join(),
  );
  return (location?.leadingComments ?? "")
    .replaceAll(/^ /gm, "")
    .replace(/:\n- /, ":\n\n- ")
    .trim();
}

function oneLine(comment: string): string {
  return comment.replaceAll(/\s+/g, " ");
}

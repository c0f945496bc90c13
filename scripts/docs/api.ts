import type { DescFile, DescMessage, DescMethod, DescService } from "@bufbuild/protobuf";
import { REASONS } from "../../src/base/reasons.ts";
import {
  commonFields,
  fieldTable,
  type Linker,
  methodMessageSection,
  typeSection,
} from "./api-types.ts";
import { anchorOf, code, lines, page, table, targetOf } from "./markdown.ts";
import {
  commentAt,
  commentOf,
  type DataType,
  nameOf,
  PATH,
  publicFiles,
  sorted,
} from "./protos.ts";

/** The services that most readers need. They come first, in this order. */
const FIRST_SERVICES = ["LogService", "GroupService", "TopicService", "FollowService"];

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
  // A request or response stays with its method, even if another service embeds it.
  for (const service of services) {
    for (const message of messagesOf(service)) homes.set(message, pathOf(service));
  }
  const homeOf = (type: DataType) => homes.get(type) ?? SHARED_PAGE;
  const linkerOf =
    (from: string): Linker =>
    (type) =>
      `[${code(nameOf(type))}](${targetOf(from, homeOf(type))}#${anchorOf(nameOf(type))})`;
  const methodMessages = services.flatMap(messagesOf);
  const common = commonFields(methodMessages);
  const named = types.filter((type) => !methodMessages.some((message) => message === type));
  const typeSections = (path: string) => {
    const own = named.filter((type) => homeOf(type) === path);
    if (own.length === 0) return [];
    return ["## Types", ...own.flatMap((type) => typeSection(type, linkerOf(path)))];
  };

  const link = linkerOf(INDEX_PAGE);
  const pages = new Map([
    [INDEX_PAGE, indexPage(files, services, fieldTable(common, link), named.map(link))],
    [SHARED_PAGE, page("Shared types", [SHARED_INTRODUCTION, ...typeSections(SHARED_PAGE)])],
  ]);
  for (const service of services) {
    const path = pathOf(service);
    const context = { link: linkerOf(path), common, methodMessages, onPage: messagesOf(service) };
    const blocks = [
      commentOf(service),
      "The [conventions of the API](../api.md#packages-and-conventions) apply to all services.",
      "## Methods",
      ...service.methods.flatMap((method, index) => [
        `### ${method.name}`,
        commentOf(service, PATH.member, index),
        streamingOf(method),
        ...methodMessageSection(method.input, context),
        ...methodMessageSection(method.output, context),
      ]),
      ...typeSections(path),
    ];
    pages.set(path, page(nameOf(service), blocks));
  }
  return Object.fromEntries([...pages].map(([path, text]) => [path, linkReasons(path, text)]));
}

function messagesOf(service: DescService): DescMessage[] {
  return service.methods.flatMap(({ input, output }) => [input, output]);
}

function streamingOf({ methodKind }: DescMethod): string {
  return {
    unary: "",
    client_streaming: "The request is a stream.",
    server_streaming: "The response is a stream.",
    bidi_streaming: "The request and the response are streams.",
  }[methodKind];
}

function indexPage(
  files: DescFile[],
  services: DescService[],
  commonTable: string,
  typeLinks: string[],
): string {
  const rows = services.map((service) => {
    const target = targetOf(INDEX_PAGE, pathOf(service));
    return [
      `[${nameOf(service)}](${target})`,
      service.methods.map(({ name }) => `[${name}](${target}#${anchorOf(name)})`).join(", "),
    ];
  });
  return page("API reference", [
    lines(
      "This reference is generated from the Protocol Buffers definitions in [proto/](../../proto), which also have the field numbers.",
      "The server offers these services over gRPC, gRPC-Web and Connect on a single port. To call them, see the guides for",
      "[TypeScript](../guides/typescript.md), [generated clients](../guides/connect.md) and",
      "[plain HTTP](../guides/http.md).",
    ),
    table(["Service", "Methods"], rows),
    "## Packages and conventions",
    ...files.map((file) => commentAt(file, [PATH.package])),
    "## Common fields",
    "These fields have the same meaning in every request or response that lists them as common.",
    commonTable,
    "## Types",
    lines(
      "Requests and responses are described with their methods. The other types follow the methods of their service, or are",
      `[Shared types](${targetOf(INDEX_PAGE, SHARED_PAGE)}):`,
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

/** Turns each "CODE (REASON, ...)" into links to the reasons. @throws if a reason is unknown or has another code */
function linkReasons(from: string, text: string): string {
  const codes = new Map(
    Object.entries(REASONS).map(([name, info]) => [name, info.code.toUpperCase()]),
  );
  const errors = new RegExp(
    `\\b(${[...new Set(codes.values())].join("|")})\\s+\\(([A-Z_,\\s]+)\\)`,
    "g",
  );
  return text.replaceAll(errors, (_, status: string, reasons: string) => {
    const links = reasons.split(/,\s+/).map((reason) => {
      if (codes.get(reason) !== status)
        throw new Error(`A proto comment names ${status} (${reason}), which does not exist`);
      return `[${code(reason)}](${targetOf(from, `${DIRECTORY}/errors.md`)}#${anchorOf(reason)})`;
    });
    return links.join(", ");
  });
}

/** The types that the requests and responses of a service can contain. */
function typesOf(service: DescService): Set<DataType> {
  const types = new Set<DataType>(messagesOf(service));
  for (const type of types) {
    for (const field of type.kind === "message" ? type.fields : []) {
      const named = field.message ?? field.enum;
      if (named !== undefined) types.add(named);
    }
  }
  return types;
}

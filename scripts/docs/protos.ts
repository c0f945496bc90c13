/** Reads the public proto files and their comments. */
import { execFileSync } from "node:child_process";
import {
  createFileRegistry,
  type DescEnum,
  type DescFile,
  type DescMessage,
  type DescService,
  fromBinary,
} from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

const PACKAGE = "proglog.v1";
export const PUBLIC_PACKAGES = [PACKAGE, "log.v1"];

/** Field numbers in descriptor.proto. Source locations are addressed by paths of such numbers and list indexes. */
export const PATH = { package: 2, message: 4, enum: 5, service: 6, member: 2, oneof: 8 } as const;

export type DataType = DescMessage | DescEnum;
type Declaration = DescService | DataType;

/** The files of the public packages, with their comments. */
export function publicFiles(): DescFile[] {
  const image = execFileSync("node_modules/.bin/buf", ["build", "-o", "-#format=binpb"], {
    maxBuffer: 2 ** 24,
  });
  const files = [...createFileRegistry(fromBinary(FileDescriptorSetSchema, image)).files];
  return PUBLIC_PACKAGES.flatMap((name) => files.filter(({ proto }) => proto.package === name));
}

export function sorted<T extends Declaration>(declarations: readonly T[]): T[] {
  const rank = ({ file }: T) => PUBLIC_PACKAGES.indexOf(file.proto.package);
  return declarations.toSorted((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name, "en"));
}

/** Names outside the main package are qualified, because log.v1 reuses some of its names. */
export function nameOf({ file, name, typeName }: Declaration): string {
  return file.proto.package === PACKAGE ? name : typeName;
}

/** The comment of a top-level declaration, or of the part of it that `inner` addresses. */
export function commentOf(declaration: Declaration, ...inner: readonly number[]): string {
  const { file, kind } = declaration;
  const lists = { service: file.services, message: file.messages, enum: file.enums };
  const siblings: readonly Declaration[] = lists[kind];
  return commentAt(file, [PATH[kind], siblings.indexOf(declaration), ...inner]);
}

/** A leading comment as Markdown. */
export function commentAt(file: DescFile, path: readonly number[]): string {
  const location = file.proto.sourceCodeInfo?.location.find(
    (candidate) => candidate.path.join() === path.join(),
  );
  return (location?.leadingComments ?? "")
    .replaceAll(/^ /gm, "")
    .replaceAll(":\n- ", ":\n\n- ")
    .trim();
}

// @runtimes bun

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { type DescField, type DescMessage, type DescService, fromBinary } from "@bufbuild/protobuf";
import { type FileDescriptorProto, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { FIELD_LIMITS, limitOf } from "../../src/rpc/check-request.ts";
import * as limits from "../../src/service/limits.ts";
import { SERVICES } from "../support/all-services.ts";

// Goal: what the proto files promise of a field is what the server checks. Method: the comments are
// read from the files, and must have the numbers of the limits.

/** Messages and fields by their full names, and packages, with the comments before them. */
const COMMENTS = new Map(
  fromBinary(
    FileDescriptorSetSchema,
    execFileSync("buf", ["build", "-o", "-#format=binpb"], { maxBuffer: 2 ** 24 }),
  ).file.flatMap((file) => [...commentsOf(file)]),
);

function* commentsOf(file: FileDescriptorProto): Generator<[string, string]> {
  for (const { path, leadingComments } of file.sourceCodeInfo?.location ?? []) {
    if (leadingComments === "") continue;
    const [kind, message = 0, what, field = 0] = path;
    const found = file.messageType[message];
    if (kind === 2) yield [file.package, flat(leadingComments)];
    if (kind !== 4 || found === undefined) continue;
    if (path.length === 2) yield [`${file.package}.${found.name}`, flat(leadingComments)];
    if (path.length !== 4 || what !== 2) continue;
    yield [`${file.package}.${found.name}.${found.field[field]?.name}`, flat(leadingComments)];
  }
}

function flat(comment: string): string {
  return comment.replaceAll(/\s+/g, " ");
}

/** All fields that a client can send. */
function fieldsOf(services: readonly DescService[]): DescField[] {
  const seen = new Set<DescMessage>();
  const visit = (desc: DescMessage): DescField[] => {
    if (seen.has(desc) || desc.typeName.startsWith("google.")) return [];
    seen.add(desc);
    return desc.fields.flatMap((field) => [
      field,
      ...(field.message === undefined ? [] : visit(field.message)),
    ]);
  };
  return services.flatMap(({ methods }) => methods.flatMap(({ input }) => visit(input)));
}

const number = (value: number): string => value.toLocaleString("en-US");

const UNITS = [
  [86_400_000, "days"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1_000, "s"],
] as const;

function lengthOf(ms: number): string {
  if (ms === 86_400_000) return "1 day";
  const unit = ms === 0 ? undefined : UNITS.find(([unitMs]) => ms % unitMs === 0);
  return unit === undefined ? `${ms}` : `${number(ms / unit[0])} ${unit[1]}`;
}

function wordsOf(field: DescField): string[] {
  const { min, max } = limitOf(field) ?? {};
  if (min === undefined || max === undefined || !Number.isFinite(max)) return [];
  if (field.message?.typeName === "google.protobuf.Duration") {
    return [`${lengthOf(min)} to ${lengthOf(max)}`];
  }
  if (field.fieldKind === "message" || max >= 2 ** 31 - 1) return [];
  // What may be empty is at most as long as what may not.
  return [`${min === 0 ? "" : min} to ${number(max)}`];
}

const FIELDS = fieldsOf(SERVICES);

test("the comment of a field, or of its package, has the least and the most that it may hold", () => {
  const conventions = COMMENTS.get("proglog.v1") ?? "";
  assert.match(conventions, /stay below 2\^53/);
  let checked = 0;
  for (const field of FIELDS) {
    const name = `${field.parent.typeName}.${field.name}`;
    if (!name.startsWith("proglog.")) continue;
    const comment = COMMENTS.get(name);
    assert.ok(comment, `${name} has no comment`);
    const words = wordsOf(field);
    if (words.length === 0) continue;
    const known = `${comment} ${conventions}`.toLowerCase().replaceAll(",", "");
    assert.ok(
      words.some((phrase) => known.includes(phrase.toLowerCase().replaceAll(",", ""))),
      `${name} has no "${words.join('" or "')}"`,
    );
    checked += 1;
  }
  assert.ok(checked > 30, `${checked} fields`);
});

test("every limit is one of a field that there is", () => {
  const names = new Set(FIELDS.map((field) => `${field.parent.typeName}.${field.name}`));
  for (const [message, fields] of Object.entries(FIELD_LIMITS)) {
    for (const field of Object.keys(fields)) assert.ok(names.has(`${message}.${field}`), field);
  }
});

test("comments name what is taken for too much and too little", () => {
  const seconds = (ms: number) => `${ms / 1000} s`;
  const pages = [limits.PAGE_SIZE_DEFAULT, limits.PAGE_SIZE_MAX].map(number);
  for (const [name, words] of [
    [
      "ConsumeRequest.max_records",
      [limits.CONSUME_RECORDS_DEFAULT, limits.CONSUME_RECORDS_MAX].map(number),
    ],
    ["ConsumeRequest.max_bytes", [number(limits.CONSUME_BYTES_MAX)]],
    ["ConsumeRequest.wait", [seconds(limits.CONSUME_WAIT_MS_MAX)]],
    [
      "ConsumeStreamRequest.heartbeat_interval",
      [limits.HEARTBEAT_MS_DEFAULT, limits.HEARTBEAT_MS_MIN, limits.HEARTBEAT_MS_MAX].map(seconds),
    ],
    ["ListTopicsRequest.page_size", pages],
    ["ListServersRequest.page_size", pages],
    ["ListReplicasRequest.page_size", pages],
    ["ProduceRequest.records", [`${limits.REQUEST_LIMITS.batchBytesMax / 2 ** 20} MiB`]],
  ] as const) {
    const comment = COMMENTS.get(`proglog.v1.${name}`) ?? "";
    for (const word of words) assert.ok(comment.includes(word), `${name} has no "${word}"`);
  }
});

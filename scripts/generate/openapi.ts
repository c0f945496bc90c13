/**
 * Generates the OpenAPI description of the unary methods with gRPC-Gateway's generator (ADR 104). It needs Go, so it is not
 * part of scripts/generate/code.ts. `--check` fails when the committed file differs.
 */
import { execFileSync } from "node:child_process";
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { Code } from "@connectrpc/connect";
import { codeToString } from "@connectrpc/connect/protocol-connect";
import { examplesOf } from "./openapi-examples.ts";

const GENERATOR = "github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-openapiv3@v2.35.0";
const TARGET = "src/rpc/gen/openapi.ts";
const PUBLIC_DIRS = ["proglog/v1", "log/v1"];
const ANNOTATIONS = ["google/api/annotations.proto", "google/api/http.proto"];

const INTRODUCTION = `The unary methods of proglog in the Connect protocol, with JSON.

Bytes are base64, 64-bit integers are strings, and durations are seconds such as "1.5s". Descriptions name fields as the proto files do: \`next_offset\` is \`nextOffset\` in JSON. They omit the prefix of enum values: DONE is "OUTCOME_DONE".

Later versions add fields and enum values to responses. A request with an unknown field or enum value is refused.

The examples use the topic \`example\`. Begin with those of CreateTopic, Produce and CreateGroup.

The streaming methods need a generated Connect or gRPC client. \`proglog proto DIR\` writes the proto files and templates for buf.`;

const ERROR_SCHEMA = {
  type: "object",
  required: ["code", "message"],
  properties: {
    code: {
      type: "string",
      enum: Object.values(Code).flatMap((code) =>
        typeof code === "number" ? [codeToString(code)] : [],
      ),
    },
    message: { type: "string", description: "The cause, in words that may change." },
    details: {
      type: "array",
      description: "The item of type `google.rpc.ErrorInfo` has the reason, which never changes.",
      items: {
        type: "object",
        required: ["type", "value"],
        properties: {
          type: { type: "string", description: "The name of a Protobuf message." },
          value: {
            type: "string",
            description: "The message in binary, as base64 without padding.",
          },
          debug: {
            type: "object",
            description: "The message in JSON. That of ErrorInfo has `reason` and `metadata`.",
            additionalProperties: true,
          },
        },
      },
    },
  },
};

/** The parts of a generated description that are merged or changed. */
interface Description {
  readonly tags: readonly object[];
  readonly paths: Readonly<Record<string, { post: Operation }>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

interface Operation {
  summary: string;
  description?: string;
  readonly requestBody: { readonly content: { readonly "application/json": object } };
  readonly responses: Record<string, object>;
}

interface Schema {
  readonly properties?: Readonly<Record<string, object>>;
  description?: string;
  oneOf?: readonly { readonly required?: readonly string[] }[];
  /** It has an item for each `oneof`, if a message has several. */
  allOf?: readonly Schema[];
}

/** The generator describes only methods that have an HTTP rule, so each unary method gets that of the Connect protocol. */
function withHttpRules(source: string): string {
  const service = /^service (\w+)/m.exec(source)?.[1];
  if (service === undefined) return source;
  const prefix = `/${/^package (.*);/m.exec(source)?.[1]}.${service}`;
  return source
    .replace(/^package .*/m, `$&\nimport "${ANNOTATIONS[0]}";`)
    .replace(/^ *rpc (\w+)\([\w.]+\) returns \([\w.]+\) ?[;{]/gm, (rpc, name) => {
      const rule = `option (google.api.http) = {post: "${prefix}/${name}" body: "*"};`;
      return `${rpc.slice(0, -1)} {\n${rule}${rpc.endsWith(";") ? "}" : ""}`;
    });
}

/** @returns one description for each service */
function runGenerator(scratch: string): Description[] {
  const input = join(scratch, "proto");
  const out = join(scratch, "out");
  const files = PUBLIC_DIRS.flatMap((dir) => globSync(`${dir}/*.proto`, { cwd: "proto" }).sort());
  for (const file of files) {
    mkdirSync(dirname(join(input, file)), { recursive: true });
    writeFileSync(join(input, file), withHttpRules(readFileSync(join("proto", file), "utf8")));
  }
  for (const file of ANNOTATIONS) {
    cpSync(join("node_modules/google-proto-files", file), join(input, file));
  }
  const template = {
    version: "v2",
    // The generator requires a Go package, although it writes no Go.
    managed: {
      enabled: true,
      override: [{ file_option: "go_package_prefix", value: "example.com" }],
    },
    inputs: [{ directory: input }],
    plugins: [
      { local: ["go", "run", GENERATOR], out, opt: "disable_default_errors=true", strategy: "all" },
    ],
  };
  const buf = resolve("node_modules/.bin/buf");
  execFileSync(buf, ["generate", "--template", JSON.stringify(template)], { stdio: "inherit" });
  return files
    .flatMap((file) => globSync(join(out, file.replace(/proto$/, "openapi.json"))))
    .map((file) => JSON.parse(readFileSync(file, "utf8")));
}

/** Viewers show the summary in their menu, where the first paragraph of a comment is too long. */
function completeOperation(path: string, operation: Operation): void {
  operation.description = [operation.summary, operation.description ?? []].flat().join("\n\n");
  operation.summary = basename(path);
  operation.responses["default"] = { $ref: "#/components/responses/Error" };
  Object.assign(operation.requestBody.content["application/json"], examplesOf(path));
}

/** Beside `oneOf`, client generators drop the other properties of a schema. The rule is therefore only stated in words. */
function replaceOneOf(schema: Schema): void {
  for (const { oneOf } of schema.allOf ?? [schema]) {
    const names = oneOf?.flatMap(({ required = [] }) => required);
    if (names) schema.description += `\n\nSet at most one of \`${names.join("`, `")}\`.`;
  }
  delete schema.oneOf;
  delete schema.allOf;
}

/**
 * Permits fields of later versions in all messages that `part` contains or refers to. That is JSON Schema's default, but
 * some generated clients refuse such fields unless the schema says so.
 */
function allowLaterFields(part: unknown, schemas: Readonly<Record<string, Schema>>): void {
  if (typeof part !== "object" || part === null || "additionalProperties" in part) return;
  const { $ref, properties = {} } = part as Schema & { readonly $ref?: string };
  // A message without fields is any object already, and would become a map.
  if (Object.keys(properties).length > 0) Object.assign(part, { additionalProperties: true });
  const inner = $ref === undefined ? Object.values(part) : [schemas[basename($ref)]];
  for (const one of inner) allowLaterFields(one, schemas);
}

/** Joins the services, and adds what the protos do not say: Connect's errors, tokens and examples. */
function merge(services: readonly Description[]): object {
  const paths: Description["paths"] = Object.assign({}, ...services.map(({ paths }) => paths));
  const schemas: Record<string, Schema> = Object.assign(
    { "connect.Error": ERROR_SCHEMA },
    ...services.map(({ components }) => components.schemas),
  );
  const errorContent = {
    "application/json": { schema: { $ref: "#/components/schemas/connect.Error" } },
  };
  for (const schema of Object.values(schemas)) replaceOneOf(schema);
  allowLaterFields(errorContent, schemas);
  for (const [path, { post }] of Object.entries(paths)) {
    allowLaterFields(post.responses, schemas);
    completeOperation(path, post);
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "proglog",
      version: "v1",
      description: INTRODUCTION,
      license: { name: "Apache 2.0", identifier: "Apache-2.0" },
    },
    servers: [{ url: "/" }],
    security: [{ token: [] }, {}],
    tags: services.flatMap(({ tags }) => tags),
    paths,
    components: {
      schemas,
      responses: { Error: { description: "The call has failed.", content: errorContent } },
      securitySchemes: {
        token: {
          type: "http",
          scheme: "bearer",
          description: "A token or a JWT, if access control is on.",
        },
      },
    },
  };
}

const { values } = parseArgs({ options: { check: { type: "boolean" } } });
const scratch = mkdtempSync(join(tmpdir(), "proglog-openapi-"));
try {
  const text = `// Made from proto/ by "npm run generate -- openapi".
export const OPENAPI: string = ${JSON.stringify(`${JSON.stringify(merge(runGenerator(scratch)), undefined, 2)}\n`)};
`;
  if (!values.check) {
    mkdirSync(dirname(TARGET), { recursive: true });
    writeFileSync(TARGET, text);
  } else if (readFileSync(TARGET, "utf8") !== text) {
    process.stderr.write(`${TARGET} is outdated\n`);
    process.stderr.write('Run "npm run generate -- openapi" and commit the result.\n');
    process.exitCode = 1;
  }
} finally {
  rmSync(scratch, { recursive: true });
}

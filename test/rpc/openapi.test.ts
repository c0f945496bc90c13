// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { request } from "node:https";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { type DescMessage, toJson } from "@bufbuild/protobuf";
import { Ajv2020 } from "ajv/dist/2020.js";
import { isBase64 } from "../../src/base/text.ts";
import { FILES } from "../../src/gen/proto-files.ts";
import { GuardedCluster } from "../access/matrix/cluster.ts";
import { HARMLESS_ERRORS, requestOf, Scene } from "../access/matrix/requests.ts";
import { SERVICES } from "../support/all-services.ts";

// Goal: the OpenAPI description that a server offers is true. Method: call every unary method of real servers with the
// requests of the access matrix, and validate each request and response against the description.

const METHODS = SERVICES.filter(({ typeName }) => /^(?:proglog|log)\.v1\./.test(typeName))
  .flatMap(({ methods }) => methods)
  .filter(({ methodKind }) => methodKind === "unary");

const ajv = new Ajv2020({
  strictSchema: false,
  formats: {
    byte: isBase64,
    int64: /^-?\d+$/,
    uint64: /^\d+$/,
    int32: { type: "number", validate: Number.isInteger },
    double: true,
    "date-time": (text: string) => !Number.isNaN(Date.parse(text)),
  },
});

let cluster: GuardedCluster;
let token: string;
let description: {
  readonly paths: object;
  readonly components: { readonly schemas: Record<string, { additionalProperties?: boolean }> };
};

before(async () => {
  cluster = await GuardedCluster.start(false);
  token = await cluster.createToken("openapi", [{ may: ["admin"], topic: "*" }]);
  description = (await send("/openapi.json")).body as typeof description;
  ajv.addSchema(JSON.parse(JSON.stringify(description), closed), "api");
});
after(() => cluster.stop());

/** The description permits fields of later versions. Here a field that it lacks is an error. */
function closed(
  _key: string,
  value: { type?: unknown; properties?: object; required?: object },
): unknown {
  const isMessage =
    value?.type === "object" && value.required === undefined && "properties" in value;
  return isMessage ? { ...value, additionalProperties: false } : value;
}

function send(
  path: string,
  body?: unknown,
  secret = "",
): Promise<{ status: number; body: unknown }> {
  const options = {
    method: body === undefined ? "GET" : "POST",
    headers: {
      "content-type": "application/json",
      ...(secret && { authorization: `Bearer ${secret}` }),
    },
    ca: cluster.issuer.authority.cert,
  };
  return new Promise((resolve, reject) => {
    request(`https://${cluster.addressOf(0, "main")}${path}`, options, (response) => {
      json(response).then((body) => resolve({ status: response.statusCode ?? 0, body }), reject);
    })
      .on("error", reject)
      .end(JSON.stringify(body));
  });
}

/** @param place the keys that lead to a request body or a response in the description */
function faultsOf(value: unknown, place: readonly string[]): string {
  const keys = [...place, "content", "application/json", "schema"];
  const pointer = keys.map((key) => key.replaceAll("/", "~1")).join("/");
  return ajv.validate(`api#/${pointer}`, value) ? "" : ajv.errorsText();
}

const ERROR = ["components", "responses", "Error"];

test("the description has exactly the public unary methods", () => {
  const paths = METHODS.map(({ parent, name }) => `/${parent.typeName}/${name}`);
  assert.deepEqual(Object.keys(description.paths).toSorted(), paths.toSorted());
});

test("the description has no form that generated clients get wrong", () => {
  // Generators drop the properties beside these keywords.
  assert.doesNotMatch(JSON.stringify(description), /"(?:oneOf|anyOf|allOf|not)":/);
  const { schemas } = description.components;
  const seen = new Set<DescMessage>();
  const check = (message: DescMessage | undefined) => {
    if (message === undefined || seen.has(message) || message.fields.length === 0) return;
    if (message.typeName.startsWith("google.")) return;
    seen.add(message);
    assert.equal(schemas[message.typeName]?.additionalProperties, true, message.typeName);
    for (const field of message.fields) check(field.message);
  };
  for (const { output } of METHODS) check(output);
  assert.equal(schemas["connect.Error"]?.additionalProperties, true);
});

test("no public proto file refers to a file of the repository", () => {
  for (const [path, text] of Object.entries(FILES)) {
    if (!path.includes("log/v1/")) continue;
    assert.doesNotMatch(text, /\b(?:docs|src|test|scripts|clients)\/|\.(?:md|ts)\b|\bADR\b/, path);
  }
});

test("a response with an unknown field or a wrong type is noticed", () => {
  const place = ["paths", "/proglog.v1.LogService/Produce", "post", "responses", "200"];
  assert.equal(faultsOf({ firstOffset: "0" }, place), "");
  for (const wrong of [{ firstOffset: 0 }, { first_offset: "0" }, { durability: "SYNCED" }]) {
    assert.notEqual(faultsOf(wrong, place), "");
  }
});

for (const method of METHODS) {
  const path = `/${method.parent.typeName}/${method.name}`;
  test(`${path} takes and returns what the description says`, async () => {
    const { message } = await requestOf(method, await Scene.create(cluster), {});
    const sent = toJson(method.input, message);
    assert.equal(faultsOf(sent, ["paths", path, "post", "requestBody"]), "");
    await cluster.settle();
    const { status, body } = await send(path, sent, token);
    assert.equal(status === 200, !(method.name in HARMLESS_ERRORS), JSON.stringify(body));
    const place = status === 200 ? ["paths", path, "post", "responses", "200"] : ERROR;
    assert.equal(faultsOf(body, place), "");
    const refused = await send(path, sent, "wrong");
    assert.equal(refused.status, 401);
    assert.equal(faultsOf(refused.body, ERROR), "");
  });
}

// @runtimes bun

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { schemaIdOf } from "../../src/schemas/framing.ts";
import { getSchemaOperation } from "../../src/service/schemas.ts";
import { FakeRegistry, serialized } from "../support/fake-registry.ts";
import { startServer } from "../support/in-process/start-server.ts";

async function start(t: TestContext) {
  const registry = new FakeRegistry();
  registry.authorization = `Basic ${btoa("user:pass:word")}`;
  const url = await registry.listen();
  t.after(() => registry.close());
  let authFile = "";
  const started = await startServer(t, (dir) => {
    authFile = join(dir, "registry-auth");
    writeFileSync(authFile, "user:pass:word\n");
    return { "schema-registry": `${url}/`, "schema-registry-auth-file": authFile };
  });
  const flags = ["--schema-registry", url, "--schema-registry-auth-file", authFile];
  return { ...started, registry, authFile, flags };
}

test("the server reads schemas with its own credentials, which can be replaced", async (t) => {
  const { authFile, call, registry } = await start(t);
  const get = (schemaId = schemaIdOf(serialized("protobuf"))) =>
    call("TopicService/GetSchema", { topic: "default", schemaId });
  assert.match(JSON.stringify((await get()).body), /"PROTOBUF".*"references":\[".*message Buyer/);
  assert.equal((await get(99)).outcome, "SCHEMA_NOT_FOUND");
  registry.authorization = "Bearer new";
  assert.equal((await get()).outcome, "SCHEMA_REGISTRY_FAILED");
  writeFileSync(authFile, "new");
  assert.equal((await get()).outcome, "ok");
});

test("the server waits for at most four schemas", async () => {
  const download = Promise.withResolvers<never>();
  const { serve } = getSchemaOperation(() => download.promise);
  const get = () => serve(undefined as never, { topic: "a", id: 1 }, undefined as never, "replica");
  const waiting = Promise.allSettled([get(), get(), get(), get()]);
  await assert.rejects(get(), /already waiting/);
  download.reject(new Error("down"));
  await waiting;
  await assert.rejects(get(), /down/);
});

test("consume decodes records, marks failures, and skips nothing when the registry fails", async (t) => {
  const { authFile, call, flags, registry, server } = await start(t);
  const key = serialized("avroString").toString("base64");
  const value = serialized("protobufNested").toString("base64");
  const records = [
    { value: btoa("plain") },
    { key, value, headers: [{ name: "h", value: btoa("v") }], clientTimeUnixUs: "5" },
    { value: "AAAAAGP/" },
  ];
  await call("LogService/Produce", { topic: "default", records });
  await call("GroupService/CreateGroup", { topic: "default", group: "g" });
  const command = async (words: string[], input = "") => {
    const result = await server.run(words, input);
    return { ...result, stdout: `${result.stdout}` };
  };
  const consume = (...more: string[]) => command(["consume", "default", ...flags, ...more]);
  const expected =
    ' plain\n"order-1" {"cents":"-5"}\n [undecodable: The schema registry does not have schema 99] AAAAAGP/\n';
  const { authorization } = registry;
  for (const position of [
    ["--cursor-file", `${authFile}.cursor`],
    ["--group", "g"],
  ]) {
    const run = () => consume("--format", "%k %v\\n", ...position);
    registry.authorization = "other";
    const refused = await run();
    assert.deepEqual([refused.code, refused.stdout], [5, ""]);
    assert.match(refused.stderr, /HTTP 401/);
    registry.authorization = authorization;
    const { code, stdout } = await run();
    assert.deepEqual([code, stdout], [1, expected]);
    assert.equal((await run()).stdout, "");
  }
  const two = await consume("-n", "2");
  assert.deepEqual([two.code, two.stdout], [0, 'plain\n{"cents":"-5"}\n']);
  assert.equal(
    (await command(["latest", "default", "--key-base64", key, ...flags])).stdout,
    '{"cents":"-5"}\n',
  );

  const { stdout: json } = await consume("--format", "json");
  assert.match(json, /"decodedKey":"order-1","decodedValue":{"cents":"-5"}}\n.*"valueError":"The/);
  const { stdout: raw } = await command(["consume", "default", "--format", "json"]);
  assert.equal(json.replaceAll(/,"(?:decodedKey|valueError)".*/g, "}"), raw);
  assert.equal((await command(["produce", "default", "--input", "json"], json)).code, 0);

  assert.equal((await consume("--group", "g", "--exec", "cat")).code, 2);
  const inUrl = await command([
    "consume",
    "default",
    "--schema-registry",
    `${flags[1]}`.replace("//", "//a:hidden@"),
  ]);
  assert.deepEqual([inUrl.code, inUrl.stderr.includes("hidden")], [2, false]);
});

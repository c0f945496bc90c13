// @tiers ci
// @runtimes bun
// @needs curl

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { helpText } from "../../../src/cli/help.ts";
import { startApi } from "../../support/in-process/api.ts";
import { request } from "../../support/in-process/ports.ts";

// Goal: a user of curl succeeds with what the server prints. Method: make each everyday mistake, and follow the advice.

const run = promisify(execFile);
const JSON_TYPE = "-H 'content-type: application/json'";
const TOPIC = `'{"topic":"default"}'`;

async function shell(command: string): Promise<string> {
  return (await run("bash", ["-c", command.replaceAll("curl ", "curl -s --noproxy '*' ")])).stdout;
}

function messageIn(output: string): string {
  return output.startsWith("{") ? (JSON.parse(output) as { message: string }).message : output;
}

test("the commands of GET / and of the help create a topic, append a record and read it", async (t) => {
  for (const source of ["GET /", "help"]) {
    const { port } = await startApi(t);
    const text =
      source === "help"
        ? helpText(["api"], []).replaceAll(":8400", `:${port}`)
        : await shell(`curl http://127.0.0.1:${port}/`);
    const outputs: string[] = [];
    for (const command of text.match(/^ {2}curl (?:.*\\\n)*.*/gm) ?? [])
      outputs.push(await shell(command));
    assert.equal(outputs.length, 3, source);
    assert.equal(atob(JSON.parse(outputs[2] ?? "").records[0].record.value), "hello");
    assert.match(text, /^ {2}proglog proto DIR$/m);
    const description = await shell(`curl ${/\S+openapi\.json/.exec(text)?.[0]}`);
    assert.equal(JSON.parse(description).openapi, "3.1.0");
  }
});

test("GET / does not put a host name with shell syntax into its commands", async (t) => {
  const { port } = await startApi(t);
  const { body } = await request(port, "/", { headers: { host: "a;reboot" } });
  assert.doesNotMatch(body, /reboot/);
  assert.match(body, /curl http:\/\/HOST:PORT\/proglog/);
});

test("each mistake with GET gets a command that works", async (t) => {
  const url = `http://127.0.0.1:${(await startApi(t)).port}/proglog.v1.LogService/Consume`;
  for (const mistake of [
    url,
    `${JSON_TYPE} ${url}`,
    `-X GET ${JSON_TYPE} -d ${TOPIC} ${url}`,
    `'${url}?topic=default'`,
    `'${url}?encoding=json&topic=default'`,
    `'${url}?encoding=json&message={"topic":"default"}'`,
    `-G --data-urlencode message=${TOPIC} ${url}`,
  ]) {
    const message = messageIn(await shell(`curl ${mistake}`));
    const advice = /curl .* URL/.exec(message)?.[0] ?? assert.fail(message);
    const followed = advice.replace("{...}", '{"topic":"default"}').replace("URL", url);
    assert.match(await shell(followed), /^\{"records":\[\]/, mistake);
  }
});

test("a method that needs POST does not advise a GET", async (t) => {
  const service = `http://127.0.0.1:${(await startApi(t)).port}/proglog.v1.LogService`;
  for (const method of ["Produce", "ConsumeStream"]) {
    assert.match(await shell(`curl ${service}/${method}?encoding=json`), /POST/);
  }
});

test("a mistyped path gets the path that works", async (t) => {
  const base = `http://127.0.0.1:${(await startApi(t)).port}`;
  for (const [path, meant] of [
    ["/proglog.v1.LogService/Consume/", "/proglog.v1.LogService/Consume"],
    ["//proglog.v1.LogService/Consume", "/proglog.v1.LogService/Consume"],
    ["/proglog.v1.LogService/consume", "/proglog.v1.LogService/Consume"],
    ["/proglog.v1.LogService.Consume", "/proglog.v1.LogService/Consume"],
    ["/LogService/Consum", "/proglog.v1.LogService/Consume"],
    ["/log.v1.Log/consume", "/log.v1.Log/Consume"],
    ["/proglog.v1.LogService/GetTopic", "/proglog.v1.TopicService/GetTopic"],
  ]) {
    for (const flags of ["", `${JSON_TYPE} -d ${TOPIC}`]) {
      const message = messageIn(await shell(`curl ${flags} ${base}${path}`));
      assert.ok(message.includes(`Did you mean "${meant}"?`), message);
    }
  }
  assert.match(await shell(`curl ${base}/swagger.json`), /GET \/openapi\.json/);
});

test("a mistake in the body gets what to send instead", async (t) => {
  const api = await startApi(t);
  const service = `http://127.0.0.1:${api.port}/proglog.v1.LogService`;
  const post = async (method: string, body: string) =>
    messageIn(await shell(`curl ${JSON_TYPE} --data-binary ${body} ${service}/${method}`));
  const records = (json: string) => `'{"topic":"default","records":${json}}'`;
  for (const [method, body, expected] of [
    ["Consume", "''", /is empty; send a JSON object, at least \{\}/],
    ["Consume", '"{"topic":"default"}"', /expected JSON, got "\{topic:default\}"/],
    ["Consume", "request.json", /expected JSON, got "request.json"/],
    ["Consume", "@<(printf '\\xff\\xfe{\\0}\\0')", /save it as UTF-8/],
    ["Consume", `'{"wait":5}'`, /wait must be a duration in seconds such as "1.5s", not 5/],
    ["Produce", `'{"value":""}'`, /"value".*expected one of topic, records, /],
    [
      "Produce",
      records('{"value":""}'),
      /records must be a list of objects with .*, not an object/,
    ],
    ["Produce", records('["YQ=="]'), /records\[0\] must be an object with the fields .*value/],
    ["Produce", records('[{"value":"YQ\n=="}]'), /must not contain a line break/],
    ["Produce", records('[{"value":{}}]'), /got an object; .* base64 -w0/],
    ["ConsumeStream", TOPIC, /With curl, call Produce, or Consume with "wait"/],
  ] as const) {
    assert.match(await post(method, body), expected);
  }
  const bare = `curl -H 'content-type: application/connect+json' -d ${TOPIC} ${service}/ConsumeStream`;
  assert.match(await shell(bare), /must have a binary prefix/);

  const advised = /send (".*")$/.exec(
    await post("Produce", records('[{"value":"zürich 1"}]')),
  )?.[1];
  await post("Produce", records(`[{"value":${advised}}]`));
  const read = JSON.parse(await shell(`curl ${JSON_TYPE} -d ${TOPIC} ${service}/Consume`));
  assert.equal(Buffer.from(read.records[0].record.value, "base64").toString(), "zürich 1");
});

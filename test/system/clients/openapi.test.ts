// @tiers release
// @runtimes node
// @needs git java python
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { delimiter, join, resolve } from "node:path";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import {
  type DescMessage,
  fromJson,
  type JsonObject,
  type JsonValue,
  toJson,
} from "@bufbuild/protobuf";
import { OPENAPI } from "../../../src/rpc/gen/openapi.ts";
import { SERVICES } from "../../support/all-services.ts";
import { runCommand } from "../../support/child-process/server.ts";
import { startServer } from "../../support/in-process/start-server.ts";
import { examplesIn, type JsonCall } from "../../support/openapi.ts";
import { PREVIOUS_RELEASE } from "../released/releases.ts";
import { sampleOf, type Variant } from "./openapi/samples.ts";
import { installOnce, MAVEN_LOCK, withLock } from "./support/install-once.ts";
import { QUICK } from "./support/java-client.ts";
import { installPython } from "./support/python-packages.ts";
import { runBuildStep } from "./support/test-client.ts";

// Goal: the clients that openapi-generator makes with its defaults lose no field, and survive later ones. Method: a
// driver in each language turns JSON into the generated models, and calls a recording server and a real one.

const GENERATOR_VERSION = "7.27.0";
const DRIVERS = join(import.meta.dirname, "openapi");
const BUILT = resolve("dist/clients/openapi");

const METHODS = SERVICES.filter(({ typeName }) => /^(?:proglog|log)\.v1\./.test(typeName))
  .flatMap(({ methods }) => methods)
  .filter(({ methodKind }) => methodKind === "unary");

function maven(cwd: string, ...args: string[]): Promise<void> {
  const env = { MAVEN_OPTS: [process.env["MAVEN_OPTS"], ...QUICK].join(" ") };
  const command = ["mvn", "--batch-mode", "--quiet", ...args];
  return withLock(MAVEN_LOCK, () => runBuildStep(command, { cwd, env }));
}

/** Generates a client unless it exists. @param build runs once in its directory @returns that directory */
async function generate(
  name: string,
  generator: string,
  description = OPENAPI,
  build = async (_dir: string) => {},
): Promise<string> {
  const artifact = `-Dartifact=org.openapitools:openapi-generator-cli:${GENERATOR_VERSION}`;
  const tools = await installOnce(join(BUILT, "generator"), artifact, (dir) =>
    maven(dir, "dependency:copy", artifact, "-DoutputDirectory=."),
  );
  const jar = join(tools, `openapi-generator-cli-${GENERATOR_VERSION}.jar`);
  return installOnce(join(BUILT, name), artifact + description, async (cwd) => {
    writeFileSync(join(cwd, "openapi.json"), description);
    const args = ["generate", "--input-spec", "openapi.json", "--generator-name", generator];
    const onlyCode = "apiDocs=false,apiTests=false,modelDocs=false,modelTests=false";
    await runBuildStep(["java", ...QUICK, "-jar", jar, ...args, "--global-property", onlyCode], {
      cwd,
    });
    await build(cwd);
  });
}

interface Driver {
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

const CLIENTS: Readonly<Record<string, () => Promise<Driver>>> = {
  async TypeScript() {
    const index = join(await generate("typescript", "typescript-fetch"), "index.ts");
    return { command: [resolve("node_modules/.bin/bun"), join(DRIVERS, "driver.ts"), index] };
  },
  async Python() {
    const packages = join(BUILT, "python-packages");
    await installPython(packages, join(DRIVERS, "requirements.txt"));
    const env = { PYTHONPATH: [await generate("python", "python"), packages].join(delimiter) };
    return { command: ["python3", join(DRIVERS, "driver.py")], env };
  },
  async Java() {
    const dir = await generate("java", "java", OPENAPI, async (cwd) => {
      await maven(cwd, "dependency:copy-dependencies", "-DincludeScope=compile");
      const sources = globSync("src/main/java/**/*.java", { cwd });
      const flags = ["-nowarn", "-d", "classes", "-cp", "target/dependency/*"];
      await runBuildStep(["javac", ...QUICK.map((one) => `-J${one}`), ...flags, ...sources], {
        cwd,
      });
    });
    const classPath = [join(dir, "classes"), join(dir, "target/dependency/*")].join(delimiter);
    return { command: ["java", ...QUICK, "-cp", classPath, join(DRIVERS, "Driver.java")] };
  },
};

type Result = Partial<Record<"response" | "error", JsonObject>>;

async function run(driver: Driver, url: string, calls: readonly JsonCall[]): Promise<Result[]> {
  const [command = "", ...args] = driver.command;
  const options = { command, env: driver.env ?? {}, input: JSON.stringify(calls) };
  const { code, stdout, stderr } = await runCommand([...args, url], options);
  assert.equal(code, 0, stderr);
  return JSON.parse(`${stdout}`);
}

/** Starts a server that gives these responses in turn, and keeps the requests. */
async function startRecorder(t: TestContext, responses: readonly JsonObject[]) {
  const received: { path: string | undefined; body: JsonValue }[] = [];
  const server = createServer(async (request, response) => {
    const body = (await json(request)) as JsonValue;
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify(responses[received.length]));
    received.push({ path: request.url, body });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return { received, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

/** The meaning of a message, whichever way a client has written it. */
function meaningOf(desc: DescMessage, value: JsonValue = null, ignoreUnknownFields = false) {
  return toJson(desc, fromJson(desc, value, { ignoreUnknownFields }));
}

const VARIANTS: readonly Variant[] = [0, 1, 2].flatMap((choice) => [
  { choice },
  { choice, isZero: true },
]);
const LATER_FIELDS = { laterText: "a", laterFlag: false, laterList: [{ a: 1 }], laterEmpty: [] };

for (const [language, prepare] of Object.entries(CLIENTS)) {
  test(`${language} sends and receives every field of every method, and accepts later ones`, async (t) => {
    const cases = METHODS.flatMap((method) =>
      VARIANTS.map((variant) => ({
        method,
        request: sampleOf(method.input, variant),
        response: sampleOf(method.output, { ...variant, extra: LATER_FIELDS }),
      })),
    );
    const driver = await prepare();
    const { received, url } = await startRecorder(
      t,
      cases.map(({ response }) => response),
    );
    const results = await run(
      driver,
      url,
      cases.map(({ method, request }) => [`${method.parent.name}/${method.name}`, request]),
    );
    for (const [at, { method, request, response }] of cases.entries()) {
      const { input, output, name, parent } = method;
      assert.equal(received[at]?.path, `/${parent.typeName}/${name}`);
      assert.deepEqual(meaningOf(input, received[at]?.body), meaningOf(input, request));
      assert.deepEqual(
        meaningOf(output, results[at]?.response, true),
        meaningOf(output, response, true),
      );
    }
  });

  test(`${language} runs the examples, deduplicates, delays the right record and reads an error`, async (t) => {
    const driver = await prepare();
    const { url } = await startServer(t);
    const [topic, record] = ["default", { value: "aGk=" }];
    const withId = { topic, records: [record], recordOptions: [{ index: 0, id: "payment-1" }] };
    const recordOptions = [{ index: 1, delay: "3600s" }];
    const [missing, , repeat, , delayed, ...examples] = await run(driver, url, [
      ["LogService/Consume", { topic: "missing" }],
      ["LogService/Produce", withId],
      ["LogService/Produce", withId],
      ["LogService/Produce", { topic, records: [record, record], recordOptions }],
      ["GroupService/ListDelayed", { topic }],
      ...examplesIn(JSON.parse(OPENAPI), "partitioned"),
    ]);
    assert.match(JSON.stringify(missing?.error?.["details"]), /"reason":"TOPIC_NOT_FOUND"/);
    assert.equal(repeat?.response?.["duplicate"], true);
    assert.deepEqual(JSON.stringify(delayed).match(/"offset":"\d+"/g), ['"offset":"2"']);
    assert.deepEqual(
      examples.filter(({ response }) => response === undefined),
      [],
    );
  });
}

test("the classes that were generated for the last release keep their names", async () => {
  const file = `${PREVIOUS_RELEASE.revision}:src/rpc/gen/openapi.ts`;
  const source = execFileSync("git", ["show", file], { encoding: "utf8" });
  const released: string = JSON.parse(/ = (".*");$/m.exec(source)?.[1] ?? "");
  /** The models, and the parameter of each method with its model. */
  const namesIn = (cwd: string) =>
    globSync("{apis,models}/*.ts", { cwd }).flatMap((name) => {
      const text = readFileSync(join(cwd, name), "utf8").replaceAll(/\/\*\*.*?\*\//gs, "");
      const names = name.startsWith("apis")
        ? /(?<=^export )(?:interface [^}]*|class \w+)/gm
        : /(?<=^export (?:interface|type) )\w+/gm;
      return text.match(names) ?? [];
    });
  const before = namesIn(await generate("released", "typescript-fetch", released));
  const now = new Set(namesIn(await generate("typescript", "typescript-fetch")));
  assert.ok(before.includes("LogServiceProduceRequest"));
  assert.deepEqual(
    before.filter((name) => !now.has(name)),
    [],
  );
});

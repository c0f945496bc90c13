import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { parseTestFile, readTestFile } from "../../../scripts/test/files.ts";
import { parseShard, stepsOfShard } from "../../../scripts/test/schedule.ts";
import { stepsOf } from "../../../scripts/test/steps.ts";
import { fileSteps, SUITES } from "../../../scripts/test/suites.ts";
import { TIERS } from "../../support/tier.ts";
import { KAFKA_SUITES } from "../../system/clients/kafka/suites.ts";

const STEPS = TIERS.flatMap((tier) => stepsOf(tier).map((step) => ({ ...step, tier })));

/** Walks a directory without the code under test, so that a file that the steps overlook is noticed. */
function testFilesIn(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory()) return entry.name === "node_modules" ? [] : testFilesIn(path);
    return /\.test\.[jt]sx?$/.test(path) ? [path] : [];
  });
}

test("every test file is in exactly the steps that its header asks for", () => {
  const paths = ["bench", "examples", "npm", "scripts", "src", "test"].flatMap(testFilesIn);
  assert.ok(paths.includes("test/scripts/test/steps.test.ts"));
  for (const path of paths) {
    const scheduled = STEPS.filter(
      ({ command }) => command.includes(path) || command.includes(`./${path}`),
    ).map(({ tier, command }) => `${tier} ${command[0]}`);
    const declared = readTestFile(path).runs.map(({ tier, runtime }) => `${tier} ${runtime}`);
    assert.notEqual(scheduled.length, 0, path);
    assert.deepEqual(scheduled.toSorted(), declared.toSorted(), path);
  }
});

test("every suite that is a script, and every Kafka suite, belongs to a tier", () => {
  const scripts = readdirSync("scripts/suites").filter((name) => name !== "suite.ts");
  const suites = [...scripts, ...KAFKA_SUITES.map(({ name }) => `kafka.ts ${name}`)];
  const isScheduled = (suite: string) =>
    STEPS.some(({ command }) => `${command.join(" ")} `.includes(`scripts/suites/${suite} `));
  assert.deepEqual(
    suites.filter((suite) => !isScheduled(suite)),
    [],
  );
});

test("the steps of a tier have different names", () => {
  const names = STEPS.map(({ tier, name }) => `${tier} ${name.replaceAll(":", "-")}`);
  assert.deepEqual(names, [...new Set(names)]);
});

test("the workflow's jobs run the fast tier, and every step of the CI tier once", () => {
  const workflow = readFileSync(".github/workflows/ci.yml", "utf8");
  const [fast, ...shards] = /part: \[(.*)\]/.exec(workflow)?.[1]?.split(", ") ?? [];
  assert.equal(fast, "fast");
  const steps = stepsOf("ci");
  const sharded = shards.flatMap((shard) => stepsOfShard(steps, parseShard(shard)));
  assert.deepEqual(
    sharded.map(({ name }) => name).toSorted(),
    steps.map(({ name }) => name).toSorted(),
  );
  for (const text of ["0/4", "5/4", "2", "a/b"])
    assert.throws(() => parseShard(text), /such as 2\/4/);
});

test("no step of the fast tier needs a program", () => {
  assert.deepEqual(
    STEPS.filter(({ tier, needs }) => tier === "fast" && needs.length > 0),
    [],
  );
});

test("every directory of a suite exists", () => {
  const directories = SUITES.flatMap(({ directories }) => directories);
  assert.deepEqual(
    directories.filter((directory) => !existsSync(`test/${directory}`)),
    [],
  );
});

test("a file that needs a program or its own process has its own step", () => {
  const headers = { a: "", b: "// @schedule own-process\n", c: "// @needs go\n", d: "" };
  const files = Object.entries(headers).map(([name, header]) =>
    parseTestFile(`test/rpc/${name}.test.ts`, `// @tiers ci\n${header}\n`),
  );
  assert.deepEqual(
    fileSteps("ci", files).map(({ name, command, needs }) => [name, ...command.slice(3), ...needs]),
    [
      ["bun:rpc", "./test/rpc/a.test.ts", "./test/rpc/d.test.ts"],
      ["bun:rpc:b", "./test/rpc/b.test.ts"],
      ["bun:rpc:c", "./test/rpc/c.test.ts", "go"],
    ],
  );
});

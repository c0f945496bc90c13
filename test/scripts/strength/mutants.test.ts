import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { drawSample, MutantRunner, mutantsOf } from "../../../scripts/strength/mutants.ts";
import { measureReach } from "../../../scripts/strength/reach.ts";
import { parseSources } from "../../../scripts/strength/sources.ts";
import { createProject, SOURCE } from "./project.ts";

async function begin(t: TestContext) {
  const project = createProject(t);
  const [source = assert.fail()] = await parseSources([{ path: project.sourcePath, text: SOURCE }]);
  return {
    ...project,
    measure: (text = SOURCE) =>
      measureReach(project.testPath, [{ ...source, text }], join(project.root, "cache")),
    mutantAt: (line: number) =>
      mutantsOf(source).find(({ site }) => site.line === line) ?? assert.fail(),
  };
}

test("a mutant that never ends has timed out, and is not counted as caught", async (t) => {
  const { measure, mutantAt } = await begin(t);
  assert.equal(new MutantRunner([measure()], () => 100).run(mutantAt(9)).outcome, "timed out");
});

test("a test that fails without a mutation is an error, also if it passed in an earlier run", async (t) => {
  const { measure, mutantAt, write } = await begin(t);
  measure();
  write("test/boxes/expected.ts", 'export const SMALL = "tiny";');
  const runner = new MutantRunner([measure()]);
  assert.throws(() => runner.run(mutantAt(4)), /failed on Bun without a mutation/);
  assert.throws(() => measure(`${SOURCE}\n`), /failed on Bun without a mutation/);
});

test("a measurement is reused until the test or the source changes", async (t) => {
  const { measure, testPath } = await begin(t);
  const first = measure();
  assert.deepEqual(measure(), { ...first, isCached: true });
  assert.equal(measure(`${SOURCE}\n`).isCached, false);
  appendFileSync(testPath, "\n");
  assert.equal(measure().isCached, false);
});

test("the seed determines a sample, which has no condition twice", async () => {
  const sources = await parseSources([{ path: "a.ts", text: "if (a) b();\n".repeat(50) }]);
  const draw = (count: number, seed: number) =>
    drawSample(sources.flatMap(mutantsOf), count, seed).map(({ site }) => site.line);
  assert.deepEqual(draw(10, 1), draw(10, 1));
  assert.notDeepEqual(draw(10, 1), draw(10, 2));
  assert.equal(new Set(draw(10, 1)).size, 10);
  assert.equal(draw(99, 1).length, 50);
});

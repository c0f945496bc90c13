/** The guide's job with Flink's default naming, which takes a new transactional ID for each subtask and checkpoint. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { LIST_TRANSACTIONS } from "../../../../../src/kafka/gen/messages.ts";
import { buildApplication } from "./java.ts";
import type { RecipeRun } from "./recipe-suite.ts";
import { recipe } from "./recipes.ts";
import { kcat, numbered, produceLines, readLines } from "./records.ts";
import { createTopic, request } from "./requests.ts";

export const CHECKPOINTS = 300;
const PARTITIONS = 64;
/** For each of the two subtasks at a time. They reach nearly all partitions. */
const WORD_COUNT = 200;
const FEED_PAUSE_MS = 200;
const STALL_MS_MAX = 240_000;

const CHANGES = [
  [".setTransactionNamingStrategy(TransactionNamingStrategy.POOLING)", ""],
  ["enableCheckpointing(5000)", "enableCheckpointing(300)"],
  ['.setTopic("capitals")', "$&.setKeySerializationSchema(new SimpleStringSchema())"],
] as const;

/** @param artifacts Flink's libraries */
export async function checkManyCheckpoints(
  run: RecipeRun,
  artifacts: readonly string[],
): Promise<void> {
  const { dir, proglog, programs } = run;
  const launcher = join(import.meta.dirname, "../java/FlinkLauncher.java");
  const java = await buildApplication("flink", artifacts, [writeJob(run), launcher]);
  await createTopic(proglog, "words", 2);
  await createTopic(proglog, "capitals", PARTITIONS);
  const job = programs.start("job", java, [
    `-Djava.io.tmpdir=${dir}`,
    "FlinkLauncher",
    join(dir, "checkpoints"),
  ]);

  const committed = new Set<string>();
  for (let round = 0, progressMs = performance.now(); committed.size < CHECKPOINTS; round += 1) {
    job.assertRunning();
    assert.ok(
      performance.now() - progressMs < STALL_MS_MAX,
      `The job stalls after ${committed.size} checkpoints. The logs are in ${dir}`,
    );
    for (const partition of ["0", "1"]) {
      const words = numbered(WORD_COUNT, (index) => `w ${round} ${partition} ${index}\n`);
      await kcat(proglog, ["-P", "-t", "words", "-p", partition], words.join(""));
    }
    await pause(FEED_PAUSE_MS);
    const count = committed.size;
    for (const checkpoint of await committedCheckpoints(run)) committed.add(checkpoint);
    if (committed.size > count) progressMs = performance.now();
  }

  await produceLines(proglog, "capitals", ["another application"]);
  const inputs = await readLines(proglog, "words", "%s");
  const expected = [...inputs.map((word) => word.toUpperCase()), "another application"].sort();
  await programs.eventually("each result exactly once", async () => {
    const found = (await readLines(proglog, "capitals", "%s")).sort();
    assert.equal(found.length, expected.length);
    assert.equal(
      found.find((line, at) => line !== expected[at]),
      undefined,
    );
  });
  assert.equal(new Set(await readLines(proglog, "capitals", "%p")).size, PARTITIONS);
  const log = readFileSync(programs.outputOf("job"), "utf8");
  assert.ok(
    log.includes(`Completed checkpoint ${CHECKPOINTS} `),
    "Flink reports fewer checkpoints",
  );
  assert.ok(!log.includes("RESTARTING"), `The job has restarted. The logs are in ${dir}`);
}

function writeJob(run: RecipeRun): string {
  let text = recipe("FlinkJob.java", run);
  for (const [before, after] of CHANGES) {
    assert.ok(text.includes(before), `The guide's job lacks ${before}`);
    text = text.replace(before, after);
  }
  const path = join(run.dir, "FlinkJob.java");
  writeFileSync(path, text);
  return path;
}

/** The checkpoints that have committed records. An ID is `PREFIX-SUBTASK-CHECKPOINT`. */
async function committedCheckpoints({ cluster }: RecipeRun): Promise<string[]> {
  const fields = { stateFilters: ["CompleteCommit"] };
  const responses = await Promise.all(
    cluster.nodes.map(({ address }) => request(address, LIST_TRANSACTIONS, fields, 0)),
  );
  return responses
    .flatMap(({ transactionStates }) => transactionStates)
    .map(({ transactionalId }) => transactionalId.replace(/.*-/, ""));
}

/** The guide's jobs for Flink and Spark, each in one JVM. */
import assert from "node:assert/strict";
import type { Suite } from "../suite.ts";
import { CHECKPOINTS, checkManyCheckpoints } from "./flink-checkpoints.ts";
import { buildApplication } from "./java.ts";
import { type RecipeRun, recipeSuite, runRecipe } from "./recipe-suite.ts";
import { writeRecipe } from "./recipes.ts";
import { numbered, produceLines, readLines } from "./records.ts";
import { committedOffsets, createTopic } from "./requests.ts";

export const FLINK = [
  ...["clients", "streaming-java", "connector-base"].map(
    (name) => `org.apache.flink:flink-${name}:2.2.1`,
  ),
  "org.apache.flink:flink-connector-kafka:5.0.0-2.2",
  "org.slf4j:slf4j-simple:1.7.36",
];
const SPARK = ["sql", "sql-kafka-0-10"].map((name) => `org.apache.spark:spark-${name}_2.13:4.3.0`);

/** What `spark-submit` would set for a local run. */
const SPARK_FLAGS = [
  ...["master=local[1]", "ui.enabled=false", "driver.host=127.0.0.1"].map(
    (one) => `-Dspark.${one}`,
  ),
  ...["sun.nio.ch", "java.nio", "sun.util.calendar", "jdk.internal.ref"].map(
    (one) => `--add-opens=java.base/${one}=ALL-UNNAMED`,
  ),
];

/** In each of two partitions. */
const WORD_COUNT = 100;

const FLINK_RECIPE = recipeSuite("flink", async (run) => {
  const { dir, proglog, programs } = run;
  const java = await buildApplication("flink", FLINK, [writeRecipe("FlinkJob.java", run)]);
  await capitalize(run, () => programs.start("job", java, [`-Djava.io.tmpdir=${dir}`, "FlinkJob"]));
  await programs.eventually("the offsets of a checkpoint", async () => {
    assert.deepEqual(await committedOffsets(proglog, "flink", "words", 2), [
      WORD_COUNT,
      WORD_COUNT,
    ]);
  });
});

export const FLINK_SUITE: Suite = {
  sizes: FLINK_RECIPE.sizes,
  async run(suite) {
    await FLINK_RECIPE.run(suite);
    const options = { size: suite.size, flags: ["--memory-limit", "512MiB"] };
    await suite.check(`${CHECKPOINTS} checkpoints with new transactional IDs`, () =>
      runRecipe("flink-checkpoints", options, (run) => checkManyCheckpoints(run, FLINK)),
    );
  },
};

export const SPARK_SUITE = recipeSuite("spark", async (run) => {
  const java = await buildApplication("spark", SPARK, [writeRecipe("SparkJob.java", run)]);
  const local = { ...java, env: { SPARK_LOCAL_IP: "127.0.0.1" } };
  const args = [...SPARK_FLAGS, `-Djava.io.tmpdir=${run.dir}`, "SparkJob"];
  await capitalize(run, () => run.programs.start("job", local, args));
});

/** One partition gets its words before the job starts, and the other while it runs. */
async function capitalize({ proglog, programs }: RecipeRun, start: () => void): Promise<void> {
  await createTopic(proglog, "words", 2);
  await createTopic(proglog, "capitals", 1);
  const expected: string[] = [];
  for (const partition of [0, 1]) {
    const words = numbered(WORD_COUNT, (index) => `word ${partition} ${index}`);
    await produceLines(proglog, "words", words, ["-p", `${partition}`]);
    if (partition === 0) start();
    expected.push(...words.map((word) => word.toUpperCase()));
    await programs.eventually(`the words of partition ${partition}`, async () => {
      assert.deepEqual([...new Set(await readLines(proglog, "capitals", "%s"))], expected);
    });
  }
}

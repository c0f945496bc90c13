/**
 * The applications that must process each input exactly once. Their Kafka clients keep the default settings, except as
 * docs/guides/kafka.md advises.
 */
import assert from "node:assert/strict";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerProcess } from "../../../../../bench/compare/server-process.ts";
import { freePort } from "../../../../support/free-port.ts";
import { confluentPackages } from "../clients.ts";
import { WITH_DEFAULTS } from "../step.ts";
import { addConnector, CLI, workerConfig } from "../tools/connect-suite.ts";
import { buildApplication, installFrameworks } from "../tools/java.ts";
import { FLINK } from "../tools/processor-suites.ts";
import type { RecipeRun } from "../tools/recipe-suite.ts";
import { recipe, writeRecipe } from "../tools/recipes.ts";
import { produceLines, readLines } from "../tools/records.ts";
import { createTopic } from "../tools/requests.ts";
import { SPRING } from "../tools/spring-suite.ts";
import { WORD_COUNT } from "../tools/streams-suite.ts";
import {
  APPLICATION_AFTER_COMMIT,
  APPLICATION_BEFORE_COMMIT,
  COORDINATOR,
  type Fault,
  GROUP_COORDINATOR,
  LEADER,
} from "./faults.ts";

/** The inputs of a key are numbered from 1. Each must result in one line `KEY NUMBER`. */
export interface Input {
  readonly key: string;
  readonly number: number;
}

export interface Running {
  readonly process: ServerProcess;
  feed(inputs: readonly Input[]): Promise<void>;
  /** Returns the committed output. `read_committed` is kcat's default. */
  read(): Promise<string[]>;
}

export interface Application {
  readonly name: string;
  /** How its transactional IDs begin. */
  readonly idPrefix: string;
  readonly faults: readonly Fault[];
  start(run: RecipeRun): Promise<Running>;
}

/** On a single server, it can hang after a restart. */
export const LIBRDKAFKA_WITH_DEFAULTS: Application = {
  name: `librdkafka${WITH_DEFAULTS}`,
  idPrefix: "capitals",
  faults: [GROUP_COORDINATOR, LEADER],
  start: (run) => startLibrdkafka(run, "--without-workaround"),
};

const PARTITIONS = 3;
const FAULTS = [LEADER, ...COORDINATOR, APPLICATION_BEFORE_COMMIT];
const FAULTS_WITH_OFFSETS = [GROUP_COORDINATOR, ...FAULTS];

const source = (name: string): string => join(import.meta.dirname, "..", name);

export const APPLICATIONS: readonly Application[] = [
  {
    name: "librdkafka",
    idPrefix: "capitals",
    faults: FAULTS_WITH_OFFSETS,
    start: startLibrdkafka,
  },
  {
    name: "Streams",
    idPrefix: "streams-wordcount",
    faults: FAULTS_WITH_OFFSETS,
    start: startStreams,
  },
  {
    name: "Connect",
    idPrefix: "connect-source",
    faults: FAULTS,
    start: startConnect,
  },
  {
    name: "Spring",
    idPrefix: "capitals",
    faults: FAULTS_WITH_OFFSETS,
    start: startSpring,
  },
  ...["POOLING", "INCREMENTING"].map((naming) => ({
    name: `Flink with ${naming}`,
    idPrefix: "capitals",
    faults: [...FAULTS, APPLICATION_AFTER_COMMIT],
    start: (run: RecipeRun) => startFlink(run, naming),
  })),
];

/** Creates the topics of an application that copies `words` to `capitals`. */
async function copiedTopics(
  { proglog }: RecipeRun,
  outputPartitions: number,
): Promise<Omit<Running, "process">> {
  await createTopic(proglog, "words", PARTITIONS);
  await createTopic(proglog, "capitals", outputPartitions);
  return {
    feed(inputs) {
      const lines = inputs.map(({ key, number }) => `${key}:${key} ${number}`);
      return produceLines(proglog, "words", lines, ["-K:"]);
    },
    read: async () =>
      (await readLines(proglog, "capitals", "%s")).map((line) => line.toLowerCase()),
  };
}

async function startLibrdkafka(run: RecipeRun, ...flags: string[]): Promise<Running> {
  const python = { command: ["python3"], version: "", env: await confluentPackages() };
  const topics = await copiedTopics(run, PARTITIONS);
  const args = [source("python/capitals.py"), run.proglog, ...flags];
  return { ...topics, process: run.programs.start("application", python, args) };
}

/** The demo has no cache, so it emits every count. After a crash, it restores the counts from their changelog. */
async function startStreams(run: RecipeRun): Promise<Running> {
  const { dir, proglog, programs } = run;
  const { main, input, output } = WORD_COUNT;
  for (const topic of [input, output]) await createTopic(proglog, topic, PARTITIONS);
  const config = writeRecipe("streams.properties", run);
  appendFileSync(config, `state.dir=${join(dir, "state")}\n`);
  return {
    process: programs.start("application", await installFrameworks(), [
      `-Djava.io.tmpdir=${dir}`,
      main,
      config,
    ]),
    feed(inputs) {
      const lines = inputs.map(({ key, number }) => `${number}:${key}`);
      return produceLines(proglog, input, lines, ["-K:"]);
    },
    read: () => readLines(proglog, output, "%k %s", ["-s", "value=>q"]),
  };
}

async function startConnect(run: RecipeRun): Promise<Running> {
  const { dir, proglog, programs } = run;
  const places = { ...run, connect: `127.0.0.1:${await freePort()}` };
  const config = workerConfig("distributed.properties", places);
  appendFileSync(config, recipe("exactly-once.properties", places));
  const process = programs.start("application", await installFrameworks(), [
    `${CLI}.ConnectDistributed`,
    config,
  ]);
  await addConnector(programs, places, "source", { "exactly.once.support": "required" });
  return {
    process,
    async feed(inputs) {
      appendFileSync(
        join(dir, "in.txt"),
        inputs.map(({ key, number }) => `${key} ${number}\n`).join(""),
      );
    },
    read: () => readLines(proglog, "lines", "%s"),
  };
}

async function startSpring(run: RecipeRun): Promise<Running> {
  const java = await buildApplication("spring", SPRING, [writeRecipe("Capitals.java", run)]);
  const topics = await copiedTopics(run, PARTITIONS);
  const args = [
    `-Dspring.config.location=${writeRecipe("capitals.properties", run)}`,
    "capitals.Capitals",
  ];
  return { ...topics, process: run.programs.start("application", java, args) };
}

async function startFlink(run: RecipeRun, naming: string): Promise<Running> {
  const [job, text] = [join(run.dir, "FlinkJob.java"), recipe("FlinkJob.java", run)];
  assert.match(text, /POOLING/);
  writeFileSync(job, text.replace("POOLING", naming));
  const java = await buildApplication("flink", FLINK, [job, source("java/FlinkLauncher.java")]);
  // The job drops the keys, so only a single partition keeps their order.
  const topics = await copiedTopics(run, 1);
  const args = [`-Djava.io.tmpdir=${run.dir}`, "FlinkLauncher", join(run.dir, "checkpoints")];
  return { ...topics, process: run.programs.start("application", java, args) };
}

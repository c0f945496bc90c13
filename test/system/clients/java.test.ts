// @tiers release
// @runtimes node
// @needs java
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { PARTITION_COUNT_MAX, partitionOfKey } from "../../../src/base/partitions.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { checkDocumentProgram, documentProgram } from "./support/document-program.ts";
import { MAVEN_LOCK, withLock } from "./support/install-once.ts";
import { BUILT, buildJava, JAVA } from "./support/java-client.ts";
import { runBuildStep, testClients } from "./support/test-client.ts";

testClients({ build: buildJava, timeoutMs: 120_000 }, [
  { title: "grpc-java", command: [...JAVA, "proglog.checks.Main"] },
]);

test("the Java program of the documentation works", async () => {
  await buildJava();
  await checkDocumentProgram(async (address) => {
    const program = join(BUILT, "Example.java");
    writeFileSync(program, documentProgram("java", address));
    return [...JAVA, program]; // one file: Java compiles it by itself
  });
});

test("a key has the partition that Kafka's Java client selects", async () => {
  await buildJava();
  const random = makeRandom(1);
  const cases = Array.from({ length: 20_000 }, (_, at) => ({
    count: integerFrom(random, 2, PARTITION_COUNT_MAX),
    key: Buffer.from(Array.from({ length: 1 + (at % 70) }, () => integerFrom(random, 0, 255))),
  }));
  const input = join(BUILT, "keys.txt");
  writeFileSync(input, cases.map(({ count, key }) => `${count} ${key.toString("hex")}\n`).join(""));
  const [java, ...flags] = JAVA;
  const output = execFileSync(java, [...flags, "proglog.kafka.Partitions", input], {
    encoding: "utf8",
    stdio: "pipe",
  });
  assert.deepEqual(
    cases.map(({ count, key }) => partitionOfKey(key, count)),
    output.trim().split("\n").map(Number),
  );
});

test("the tables of Kafka's messages are those of its jar", async () => {
  await withLock(MAVEN_LOCK, () =>
    runBuildStep([process.execPath, "scripts/generate/kafka.ts", "--check"], { cwd: "." }),
  );
});

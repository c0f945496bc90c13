// @tiers release
// @runtimes node
// @needs java
// @schedule own-process

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { test } from "node:test";
import { PARTITION_COUNT_MAX, partitionOfKey } from "../../../src/base/partitions.ts";
import { integerFrom, makeRandom } from "../../../src/testing/random.ts";
import { checkDocumentProgram, documentProgram } from "./support/document-program.ts";
import { MAVEN_LOCK, withLock } from "./support/install-once.ts";
import { runBuildStep, testClients } from "./support/test-client.ts";

const SOURCE = join(import.meta.dirname, "java");
// Where pom.xml puts what it builds.
const BUILT = resolve("dist/clients/java");
const CLASS_PATH = [join(BUILT, "classes"), join(BUILT, "lib", "*")].join(delimiter);
// It runs for seconds: the quick compiler and the simplest garbage collector are enough, and nobody forged the classes.
const QUICK = [
  ...["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmn200m"],
  ...["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"],
] as const;
const JAVA = ["java", ...QUICK, "-cp", CLASS_PATH] as const;

let built: Promise<void> | undefined;

/** Builds the program once. Maven takes seconds to see that nothing has changed. */
function build(): Promise<void> {
  const env = { MAVEN_OPTS: [process.env["MAVEN_OPTS"], ...QUICK].join(" ") };
  built ??= withLock(MAVEN_LOCK, () =>
    runBuildStep(["mvn", "--batch-mode", "--quiet", "compile"], { cwd: SOURCE, env }),
  );
  return built;
}

testClients({ build, timeoutMs: 120_000 }, [
  { title: "grpc-java", command: [...JAVA, "proglog.checks.Main"] },
]);

test("the Java program of the documentation works", async () => {
  await build();
  await checkDocumentProgram(async (address) => {
    const program = join(BUILT, "Example.java");
    writeFileSync(program, documentProgram("java", address));
    return [...JAVA, program]; // one file: Java compiles it by itself
  });
});

test("a key has the partition that Kafka's Java client selects", async () => {
  await build();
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

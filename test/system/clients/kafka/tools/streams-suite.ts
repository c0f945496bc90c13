/** Kafka's WordCountDemo counts words, loses its local state, and continues from its changelog topic. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { installFrameworks, JavaPrograms } from "./java.ts";
import { numbered, produceLines, readLines } from "./records.ts";
import { createTopic } from "./requests.ts";

export const WORD_COUNT = {
  main: "org.apache.kafka.streams.examples.wordcount.WordCountDemo",
  input: "streams-plaintext-input",
  output: "streams-wordcount-output",
} as const;
const LINES = numbered(300, (index) => `all a${index % 7} b${index % 31}`);

export const STREAMS_SUITE: Suite = {
  sizes: [3],
  async run(run) {
    await run.check("word count, with a restore of the state", () =>
      withServers("streams", { size: run.size }, countWords),
    );
  },
};

async function countWords({ dir }: ClusterProcesses, bootstrap: string): Promise<void> {
  const { main, input, output } = WORD_COUNT;
  const java = await installFrameworks();
  await createTopic(bootstrap, input, 3);
  await createTopic(bootstrap, output, 1);
  const [config, stateDir] = [join(dir, "streams.properties"), join(dir, "state")];
  // Streams does not leave its group when it stops, so the second start waits for the session to expire.
  const settings = [
    `bootstrap.servers=${bootstrap}`,
    `state.dir=${stateDir}`,
    "session.timeout.ms=10000",
  ];
  writeFileSync(config, settings.join("\n"));

  await JavaPrograms.during(dir, async (programs) => {
    const expected = new Map<string, number>();
    const addLines = async () => {
      await produceLines(bootstrap, input, LINES, ["-X", "sticky.partitioning.linger.ms=0"]);
      for (const word of LINES.flatMap((line) => line.split(" "))) {
        expected.set(word, (expected.get(word) ?? 0) + 1);
      }
      await programs.eventually("the counts", async () => {
        const updates = await readLines(bootstrap, output, "%k %s", ["-s", "value=>q"]);
        const pairs = updates.map((line) => line.split(" "));
        assert.deepEqual(new Map(pairs.map(([word, count]) => [word, Number(count)])), expected);
      });
    };
    const demo = programs.start("demo", java, [main, config]);
    await addLines();
    await demo.kill("SIGTERM");
    rmSync(stateDir, { recursive: true });
    demo.launch();
    await addLines();
  });
}

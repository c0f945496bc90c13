import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";

const TOOL_MS_MAX = 180_000;

/** The classes that Kafka's scripts of these names start, in the package `org.apache.kafka.tools`. */
const CLASSES = {
  "kafka-topics": "TopicCommand",
  "kafka-configs": "ConfigCommand",
  "kafka-consumer-groups": "consumer.group.ConsumerGroupCommand",
  "kafka-console-consumer": "consumer.ConsoleConsumer",
  "kafka-share-groups": "consumer.group.ShareGroupCommand",
  "kafka-console-share-consumer": "consumer.ConsoleShareConsumer",
  "kafka-delete-records": "DeleteRecordsCommand",
  "kafka-get-offsets": "GetOffsetShell",
  "kafka-transactions": "TransactionsCommand",
  "kafka-log-dirs": "LogDirsCommand",
  "kafka-producer-perf-test": "ProducerPerformance",
  "kafka-consumer-perf-test": "ConsumerPerformance",
  ClientCompatibilityTest: "ClientCompatibilityTest",
} as const;

export type Tool = keyof typeof CLASSES;

/** One JVM that runs Kafka's tools one at a time, so that they share its start-up and its warm-up. */
export class ToolRunner {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  #errors = "";

  /** @param java the command that starts a JVM with Kafka's tools on its class path */
  constructor([program = "", ...args]: readonly string[]) {
    this.#child = spawn(program, [...args, join(import.meta.dirname, "ToolRunner.java")]);
    this.#child.on("error", (error) => (this.#errors += error.message));
    this.#child.stderr.on("data", (chunk) => (this.#errors += chunk));
    // `run` reports a JVM that has exited.
    this.#child.stdin.on("error", () => {});
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  /** @returns all that the tool printed. @throws with that output if the tool fails or takes too long */
  async run(tool: Tool, bootstrap: string, args: readonly (string | number)[]): Promise<string> {
    const words = [`org.apache.kafka.tools.${CLASSES[tool]}`, "--bootstrap-server", bootstrap];
    this.#child.stdin.write(`${[...words, ...args].join("\t")}\n`);
    const timer = setTimeout(() => this.close(), TOOL_MS_MAX);
    let output = "";
    let line = await this.#lines.next();
    for (; !line.done && !line.value.startsWith("\0"); line = await this.#lines.next()) {
      output += `${line.value}\n`;
    }
    clearTimeout(timer);
    if (line.value === "\u00000") return output.trim();
    const outcome = line.done ? "did not finish" : `exited with ${line.value.slice(1)}`;
    throw new Error(`${tool} ${outcome}: ${`${output}${this.#errors}`.trim().slice(0, 3_000)}`);
  }

  close(): void {
    this.#child.kill("SIGKILL");
  }
}

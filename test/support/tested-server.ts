import type { CliResult } from "./child-process/cli.ts";
import { runCli } from "./in-process/cli.ts";

/** What tests ask of a server by the command line. */
export class TestedServer {
  readonly address: string;
  readonly #dataDir: string;

  constructor(address: string, dataDir: string) {
    this.address = address;
    this.#dataDir = dataDir;
  }

  /** Runs a command against it, as its administrator unless `env` or a flag says otherwise. */
  run(
    args: readonly string[],
    input: string | Uint8Array = "",
    env: Readonly<Record<string, string>> = {},
  ): Promise<CliResult> {
    const own = { PROGLOG_SERVER: this.address, PROGLOG_DATA_DIR: this.#dataDir };
    return runCli(args, { input, env: { ...own, ...env } });
  }

  /** Offset after the last record of a topic. */
  async nextOffset(topic: string): Promise<number> {
    const { stdout } = await this.run(["topic", "get", topic, "-o", "json"]);
    const answer = JSON.parse(stdout.toString()) as { status: { nextOffset: string } };
    return Number(answer.status.nextOffset);
  }

  /** Ids of the topics by name, in name order: their directories are named by them. */
  async topicIds(): Promise<ReadonlyMap<string, string>> {
    const { stdout } = await this.run(["topic", "list", "-o", "json"]);
    const lines = stdout.toString().trim().split("\n");
    const topics = lines.map((line) => JSON.parse(line) as { name: string; id: string });
    return new Map(topics.map(({ name, id }) => [name, id]));
  }
}

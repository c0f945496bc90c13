import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";

const PROGRAM = join(import.meta.dirname, "../../clients/kafka/python/bank_pipeline.py");

interface Options {
  readonly name: string;
  readonly servers: readonly string[];
  /** For its log. */
  readonly dir: string;
  readonly env: Readonly<Record<string, string>>;
  readonly count: (what: string) => void;
}

/** A process of the bank's Kafka pipeline. It is started again whenever it exits. */
export class Bookkeeper {
  readonly #running: Promise<void>;
  #child: ChildProcess | undefined;
  #isClosed = false;

  constructor(options: Options) {
    this.#running = this.#run(options);
  }

  signal(name: NodeJS.Signals): void {
    this.#child?.kill(name);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.signal("SIGKILL");
    await this.#running;
  }

  async #run({ name, servers, dir, env, count }: Options): Promise<void> {
    while (!this.#isClosed) {
      const child = spawn("python3", [PROGRAM, servers.join(), name], {
        env: { ...process.env, ...env },
      });
      this.#child = child;
      child.stderr.on("data", (bytes) => appendFileSync(join(dir, `${name}.log`), bytes));
      createInterface(child.stdout).on("line", (outcome) => count(`Kafka transactions ${outcome}`));
      await once(child, "close");
      count("lives of bookkeepers");
    }
  }
}

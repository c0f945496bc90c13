/**
 * Supervises one worker process for each library. A worker gets the server's URL, its version and the path of a file. Before
 * it runs a job, it appends the line `LANGUAGE VERSION ID` to that file, which therefore has the order of all runs.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { libraryEnvironment } from "../../clients/support/python-packages.ts";
import { runBuildStep } from "../../clients/support/test-client.ts";

const GO_PROGRAM = resolve("dist/clients/deployment-worker");
const COMMANDS = {
  typescript: ["node", join(import.meta.dirname, "worker.ts")],
  python: ["python3", "clients/python/tests/deployment_worker.py"],
  go: [GO_PROGRAM],
} as const;

type Language = keyof typeof COMMANDS;
/** Only the new version knows jobs of the kind "report". */
type Version = "old" | "new";

export const LANGUAGES = Object.keys(COMMANDS) as Language[];

/** @returns the environment of the workers */
export async function buildWorkers(): Promise<NodeJS.ProcessEnv> {
  const build = ["go", "build", "-ldflags=-s -w", "-o", GO_PROGRAM, "./internal/deployment"];
  await runBuildStep(build, { cwd: "clients/go" });
  return { ...process.env, ...(await libraryEnvironment("clients/python/src")) };
}

export class Fleet {
  /** The last output of each worker that has ended for another cause than a job or a deployment. */
  readonly failures: string[] = [];
  crashCount = 0;
  readonly #url: string;
  readonly #runsPath: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #workers = new Map<Language, ChildProcess>();

  /** @param env the result of {@link buildWorkers} */
  constructor(url: string, runsPath: string, env: NodeJS.ProcessEnv) {
    this.#url = url;
    this.#runsPath = runsPath;
    this.#env = env;
    writeFileSync(runsPath, "");
  }

  /** Stops the worker of a language gracefully, and starts this version. */
  async deploy(language: Language, version: Version): Promise<void> {
    await this.#stop(language, "SIGTERM");
    this.#start(language, version);
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    await Promise.all(LANGUAGES.map((language) => this.#stop(language, signal)));
  }

  hasRun(language: Language, version: Version): boolean {
    return readFileSync(this.#runsPath).includes(`${language} ${version} `);
  }

  runs(): { version: string; id: number }[] {
    const lines = readFileSync(this.#runsPath, "utf8").matchAll(/ (\w+) (\d+)\n/g);
    return Array.from(lines, ([, version = "", id]) => ({ version, id: Number(id) }));
  }

  #start(language: Language, version: Version): void {
    const [command, ...args] = COMMANDS[language];
    const child = spawn(command, [...args, this.#url, version, this.#runsPath], {
      env: this.#env,
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.#workers.set(language, child);
    let output = "";
    child.stderr.on("data", (chunk) => {
      output = `${output}${chunk}`.slice(-2_000);
    });
    child.once("close", (code, signal) => {
      this.#workers.delete(language);
      // A worker that has just been restarted may not handle SIGTERM yet.
      if (child.killed && (code === 0 || signal === "SIGTERM")) return;
      if (signal !== "SIGKILL") {
        this.failures.push(`The ${language} worker ended with ${code ?? signal}: ${output}`);
        return;
      }
      this.crashCount += 1;
      if (!child.killed) this.#start(language, version);
    });
  }

  async #stop(language: Language, signal: NodeJS.Signals): Promise<void> {
    // A worker that has crashed just before the signal is restarted once more.
    for (let child = this.#workers.get(language); child; child = this.#workers.get(language)) {
      child.kill(signal);
      await once(child, "close");
    }
  }
}

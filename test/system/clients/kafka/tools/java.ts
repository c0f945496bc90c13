/** Installs and starts Kafka's own programs. */
import { mkdirSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Program } from "../../../../../bench/compare/install.ts";
import { ServerProcess } from "../../../../../bench/compare/server-process.ts";
import { eventually, succeeds } from "../../../../support/eventually.ts";
import { compileJava, installJars, JVM_FLAGS, KAFKA_VERSION } from "../install.ts";

/** The file connectors, MirrorMaker 2 and the examples of Streams come from this release. */
const FRAMEWORKS_VERSION = "4.3.0";
const WAIT_MS_MAX = 240_000;
const POLL_MS = 900;

/** A JVM with Kafka's broker and its command-line tools. */
export function installTools(): Promise<Program> {
  return install("tool-jars", KAFKA_VERSION, ["kafka_2.13", "kafka-tools"]);
}

/** A JVM with Connect, MirrorMaker 2 and Streams. */
export function installFrameworks(): Promise<Program> {
  const artifacts = ["connect-runtime", "connect-file", "connect-mirror", "kafka-streams-examples"];
  return install("framework-jars", FRAMEWORKS_VERSION, artifacts);
}

async function install(name: string, version: string, artifacts: string[]): Promise<Program> {
  const jars = await installJars(name, [
    ...artifacts.map((artifact) => `org.apache.kafka:${artifact}:${version}`),
    "org.slf4j:slf4j-simple:1.7.36",
  ]);
  const logging = ["defaultLogLevel=warn", "showDateTime=true"].map(
    (setting) => `-Dorg.slf4j.simpleLogger.${setting}`,
  );
  return {
    command: ["java", ...JVM_FLAGS, "-Xmx512m", ...logging, "-cp", join(jars, "*")],
    version,
  };
}

/**
 * A JVM with an application that is compiled from `files`.
 * @param artifacts its dependencies, as for `installJars`
 * @param files the first one must be in the directory of the run, which also gets the classes
 */
export async function buildApplication(
  name: string,
  artifacts: readonly string[],
  files: readonly [string, ...string[]],
): Promise<Program> {
  const jars = await installJars(`${name}-jars`, artifacts);
  const classes = await compileJava(join(dirname(files[0]), "classes"), files, jars);
  const classPath = [classes, join(jars, "*")].join(delimiter);
  return { command: ["java", ...JVM_FLAGS, "-Xmx1g", "-cp", classPath], version: "" };
}

/** The long-running programs of one check. */
export class JavaPrograms {
  readonly #dir: string;
  readonly #processes = new Set<ServerProcess>();

  private constructor(dir: string) {
    this.#dir = dir;
  }

  /** Runs `use`, and kills the programs afterwards. */
  static async during<T>(dir: string, use: (programs: JavaPrograms) => Promise<T>): Promise<T> {
    const programs = new JavaPrograms(dir);
    try {
      return await use(programs);
    } finally {
      await Promise.all([...programs.#processes].map((process) => process.kill()));
    }
  }

  /** The file with all that a program has printed. */
  outputOf(name: string): string {
    return join(this.#dir, name, "output.log");
  }

  /** @param args the main class and its arguments */
  start(name: string, java: Program, args: readonly (string | number)[]): ServerProcess {
    const dir = join(this.#dir, name);
    mkdirSync(dir, { recursive: true });
    const process = new ServerProcess(java, args.map(String), dir);
    this.#processes.add(process);
    process.launch();
    return process;
  }

  /** Asks a program to exit, and waits for that. */
  async stop(process: ServerProcess): Promise<void> {
    await process.kill("SIGTERM");
    this.#processes.delete(process);
  }

  /** Repeats `check` until it does not throw. Fails with its last error, or as soon as a program has exited. */
  async eventually(what: string, check: () => Promise<unknown>): Promise<void> {
    const attempt = succeeds(check);
    const look = async () => {
      for (const process of this.#processes) process.assertRunning();
      const result = await attempt();
      // Most checks start a Java program.
      if (result !== true) await pause(POLL_MS);
      return result;
    };
    await eventually(what, look, { deadlineMs: WAIT_MS_MAX }).catch((error: Error) => {
      throw new Error(`${error.message}\nThe logs are in ${this.#dir}`);
    });
  }
}

/**
 * An application is a process that uses one client library. It takes the servers, the topic and its group as arguments,
 * and a token in `BENCH_TOKEN`. It sends a record every 100 ms without waiting for earlier ones, and reads them back.
 *
 * Each line of its output is `EVENT VALUE [OFFSET]`. The event is `sent`, `failed`, or the role that has completed the
 * record. A value is the name of the application, a hyphen and a sequence number.
 */
import { join, resolve } from "node:path";
import { buildGenerator, pathOf } from "../compare/generator.ts";
import { installKafka, installLibrdkafka, type Program, runTool } from "../compare/install.ts";

export const CLIENTS_DIR = join(import.meta.dirname, "clients");

export const ROLES = {
  native: ["producer", "tail", "worker"],
  java: ["producer", "consumer"],
  librdkafka: ["producer", "consumer"],
} as const;

export type Command = Omit<Program, "version">;

export interface Application extends Command {
  readonly name: keyof typeof ROLES;
}

export const TYPESCRIPT: Application = {
  name: "native",
  command: [process.execPath, join(CLIENTS_DIR, "native.ts")],
};

export function buildJetStreamApplication(): Application {
  buildGenerator("pauses/jetstream");
  return { name: "native", command: [pathOf("pauses/jetstream")] };
}

export interface KafkaClients {
  readonly applications: readonly Application[];
  /** Starts a class of `clients/`. */
  readonly java: readonly string[];
  readonly versions: string;
}

export function installKafkaClients(peersDir: string): KafkaClients {
  const [kafka, python] = [installKafka(peersDir), installLibrdkafka(peersDir)];
  const classes = resolve("dist/tools/pauses-classes");
  const classPath = ["-cp", `${kafka.command.at(-1)}:${classes}`];
  const sources = ["Application.java", "PrepareKafka.java"].map((name) => join(CLIENTS_DIR, name));
  runTool(["javac", "-proc:none", ...classPath, "-d", classes, ...sources]);
  // The optimizing compiler would compete with the servers for the CPU.
  const java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", ...classPath];
  const script = join(CLIENTS_DIR, "librdkafka.py");
  return {
    java,
    versions: `Kafka's client ${kafka.version} and confluent-kafka ${python.version}`,
    applications: [
      { name: "java", command: [...java, "Application"] },
      { ...python, name: "librdkafka", command: [...python.command, script] },
    ],
  };
}

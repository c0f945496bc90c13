/** The ten clients: how to start their drivers, and what they can do. */
import { delimiter, join } from "node:path";
import { installPython } from "../support/python-packages.ts";
import { type Driver, DriverProcess } from "./driver.ts";
import {
  BUILT,
  buildGo,
  compileJava,
  installJars,
  installNpmProject,
  JVM_FLAGS,
  KAFKA_VERSION,
} from "./install.ts";
import { KcatDriver } from "./kcat.ts";

/** What some clients do not have. */
export type Feature =
  | "create"
  | "timestamps"
  | "distant timestamps"
  | "null headers"
  /** Its consumer tells an empty key or value from a null one. */
  | "empty fields"
  | "idempotence"
  | "transactions"
  /** The application decides when and how a transaction ends. */
  | "aborts"
  /** A group commits its position, which lies past a transaction marker, and not the offset after its last record. */
  | "commits past markers"
  | "snappy"
  | "lz4"
  | "zstd"
  | "KIP-848"
  | "share groups"
  | "OAUTHBEARER";

export interface Client {
  readonly name: string;
  readonly lacks: readonly Feature[];
  /** Installs and builds what is missing. */
  prepare(): Promise<Driver>;
}

const source = (...path: string[]): string => join(import.meta.dirname, ...path);

/** Runs `install` only once, because two clients share its result. */
function once<T>(install: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () => {
    result ??= install();
    return result;
  };
}

/** Returns the command that runs a class with Kafka's client library and the classes in `dirs`. */
export async function javaCommand(...dirs: string[]): Promise<string[]> {
  const classPath = [...dirs, join(await clientJars(), "*")].join(delimiter);
  const logging = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
  return ["java", ...JVM_FLAGS, logging, "-cp", classPath];
}

const clientJars = once(() =>
  installJars("client-jars", [
    `org.apache.kafka:kafka-clients:${KAFKA_VERSION}`,
    "org.slf4j:slf4j-simple:1.7.36",
    "com.google.code.gson:gson:2.15.0",
    // The client needs these two for OAUTHBEARER.
    "org.bitbucket.b_c:jose4j:0.9.6",
    "com.fasterxml.jackson.core:jackson-databind:2.23.1",
  ]),
);

async function javaDriver(): Promise<Driver> {
  const classes = await compileJava(
    join(BUILT, "driver"),
    [source("java", "Driver.java")],
    await clientJars(),
  );
  return new DriverProcess([...(await javaCommand(classes)), "Driver"]);
}

/** Returns a function that installs the packages, and returns the environment in which Python finds them. */
function pythonPackages(name: string, requirements: string) {
  return once(async () => {
    await installPython(join(BUILT, name), source("python", requirements));
    return { PYTHONPATH: join(BUILT, name), PYTHONPYCACHEPREFIX: join(BUILT, "python-cache") };
  });
}

export const confluentPackages = pythonPackages("confluent", "requirements-confluent.txt");
const purePythonPackages = pythonPackages("python", "requirements.txt");

async function pythonDriver(file: string, packages: typeof confluentPackages): Promise<Driver> {
  return new DriverProcess(["python3", source("python", file)], await packages());
}

const npmProject = once(() => installNpmProject("js", source("js")));

async function javaScriptDriver(file: string): Promise<Driver> {
  return new DriverProcess([process.execPath, "--no-warnings", join(await npmProject(), file)]);
}

async function goDriver(name: string): Promise<Driver> {
  return new DriverProcess([await buildGo(name)]);
}

export const CLIENTS: readonly Client[] = [
  { name: "java", lacks: [], prepare: javaDriver },
  {
    name: "kcat",
    // Debian's kcat can send only unsigned JWTs with OAUTHBEARER.
    lacks: ["create", "timestamps", "aborts", "KIP-848", "share groups", "OAUTHBEARER"],
    prepare: async () => new KcatDriver(),
  },
  {
    name: "confluent-kafka",
    lacks: [],
    prepare: () => pythonDriver("confluent_driver.py", confluentPackages),
  },
  {
    name: "aiokafka",
    lacks: ["KIP-848", "share groups"],
    prepare: () => pythonDriver("aiokafka_driver.py", purePythonPackages),
  },
  {
    name: "kafka-python",
    lacks: ["null headers", "KIP-848", "share groups"],
    prepare: () => pythonDriver("kafka_python_driver.py", purePythonPackages),
  },
  {
    name: "franz-go",
    lacks: ["commits past markers"],
    prepare: () => goDriver("franz-go"),
  },
  {
    name: "sarama",
    lacks: ["commits past markers", "KIP-848", "share groups"],
    prepare: () => goDriver("sarama"),
  },
  {
    name: "kafka-go",
    lacks: [
      "empty fields",
      "idempotence",
      "transactions",
      "commits past markers",
      "KIP-848",
      "share groups",
      "OAUTHBEARER",
    ],
    prepare: () => goDriver("kafka-go"),
  },
  {
    name: "kafkajs",
    lacks: ["null headers", "snappy", "lz4", "zstd", "KIP-848", "share groups"],
    prepare: () => javaScriptDriver("kafkajs.js"),
  },
  {
    name: "platformatic",
    // A timestamp that is years from the first one of its batch comes back changed, from Kafka too.
    lacks: ["distant timestamps", "commits past markers", "share groups"],
    prepare: () => javaScriptDriver("platformatic.js"),
  },
];

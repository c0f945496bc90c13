/** Installs the other systems from their registries into a directory, without root. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const NATS_VERSION = "2.15.2";
const KAFKA_VERSION = "4.4.0";
const LIBRDKAFKA_VERSION = "2.16.2";
const ETCD_VERSION = "3.7.3";
const ELECTRIC_VERSION = "0.1.5";
export const BULLMQ_VERSION = "6.9.0";
const IOREDIS_VERSION = "6.2.0";
const COMMAND_MS_MAX = 60 * 60_000;

/** An installed server. */
export interface Program {
  /** The start of its command line. */
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly version: string;
}

/** @returns the standard output. @throws if the tool is missing or fails */
export function runTool(
  [tool = "", ...args]: readonly string[],
  options: { readonly cwd?: string; readonly env?: Program["env"] } = {},
): string {
  const { error, status, stdout, stderr } = spawnSync(tool, args, {
    cwd: options.cwd,
    env: { ...process.env, GOFLAGS: "-buildvcs=false", CGO_ENABLED: "0", ...options.env },
    encoding: "utf8",
    timeout: COMMAND_MS_MAX,
    maxBuffer: 2 ** 26,
  });
  if (error !== undefined) {
    const isMissing = "code" in error && error.code === "ENOENT";
    throw new Error(isMissing ? `${tool} is not installed` : `${tool} failed: ${error.message}`);
  }
  if (status !== 0) throw new Error(`${tool} failed: ${`${stdout}${stderr}`.trim().slice(-1_000)}`);
  return stdout;
}

/** Fills a directory, unless an earlier call has completed it. @returns the directory */
function installOnce(root: string, name: string, install: (dir: string) => void): string {
  const dir = join(root, name);
  const marker = join(dir, "installed");
  if (existsSync(marker)) return dir;
  process.stderr.write(`Installing ${name} into ${dir}\n`);
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  install(dir);
  writeFileSync(marker, "");
  return dir;
}

export function describeProglog(...command: string[]): Program {
  const { version, revision, runtime } = JSON.parse(runTool([...command, "version", "-o", "json"]));
  return { command, version: `${version} (${revision}, ${runtime})` };
}

export function installNats(root: string): Program {
  const dir = installOnce(root, `nats-${NATS_VERSION}`, (dir) => {
    const module = `github.com/nats-io/nats-server/v2@v${NATS_VERSION}`;
    runTool(["go", "install", module], { env: { GOBIN: dir } });
  });
  return { command: [join(dir, "nats-server")], version: NATS_VERSION };
}

/** Installs Electric's server of the Durable Streams protocol. */
export function installElectric(root: string): Program {
  const dir = installOnce(root, `durable-streams-${ELECTRIC_VERSION}`, (dir) => {
    const crate = `durable-streams@${ELECTRIC_VERSION}`;
    runTool(["cargo", "install", "--locked", "-j1", "--root", dir, crate]);
  });
  return { command: [join(dir, "bin/durable-streams-server")], version: ELECTRIC_VERSION };
}

export function installKafka(root: string): Program {
  const java = runTool(["java", "--version"]).split(" ")[1];
  const dir = installOnce(root, `kafka-${KAFKA_VERSION}`, (cwd) => {
    const dependencies = ["kafka_2.13", "kafka-tools"].map(
      (artifact) =>
        `<dependency><groupId>org.apache.kafka</groupId><artifactId>${artifact}</artifactId>` +
        `<version>${KAFKA_VERSION}</version></dependency>`,
    );
    writeFileSync(
      join(cwd, "pom.xml"),
      "<project><modelVersion>4.0.0</modelVersion>" +
        "<groupId>bench</groupId><artifactId>kafka</artifactId><version>1</version>" +
        `<dependencies>${dependencies.join("")}</dependencies></project>\n`,
    );
    const copy = [
      "dependency:copy-dependencies",
      "-DoutputDirectory=lib",
      "-DincludeScope=runtime",
    ];
    runTool(["mvn", "--quiet", "--batch-mode", ...copy], { cwd });
  });
  const command = ["java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-cp", join(dir, "lib/*")];
  return { command, version: `${KAFKA_VERSION} (Java ${java})` };
}

/** Installs confluent-kafka, which contains librdkafka. @returns a Python that can import it */
export function installLibrdkafka(root: string): Program {
  const dir = installOnce(root, `confluent-kafka-${LIBRDKAFKA_VERSION}`, (dir) => {
    const requirement = `confluent-kafka==${LIBRDKAFKA_VERSION}`;
    runTool(["python3", "-m", "pip", "install", "--quiet", "--target", dir, requirement]);
  });
  return { command: ["python3"], env: { PYTHONPATH: dir }, version: LIBRDKAFKA_VERSION };
}

/** @returns a directory from which BullMQ can be imported */
export function installBullMq(root: string): string {
  return installOnce(root, `bullmq-${BULLMQ_VERSION}`, (cwd) => {
    const dependencies = { bullmq: BULLMQ_VERSION, ioredis: IOREDIS_VERSION };
    writeFileSync(join(cwd, "package.json"), JSON.stringify({ private: true, dependencies }));
    runTool(["npm", "install", "--prefix", cwd, "--ignore-scripts", "--no-audit", "--no-fund"]);
  });
}

/** Uses the Redis on the PATH, or else Debian's package, or else that of conda-forge. */
export function installRedis(root: string): Program {
  const sources = [() => describeRedis("redis-server"), debianRedis, condaRedis];
  const reasons: string[] = [];
  for (const source of sources) {
    try {
      return source(root);
    } catch (error) {
      reasons.push((error as Error).message);
    }
  }
  throw new Error(reasons.join("; "));
}

function describeRedis(path: string, env: Program["env"] = {}): Program {
  const version = /v=(\S+)/.exec(runTool([path, "--version"], { env }))?.[1] ?? "unknown";
  return { command: [path], env, version };
}

/** Unpacks the packages instead of installing them, which would need root and start a service. */
function debianRedis(root: string): Program {
  const dir = installOnce(root, "redis-debian", (cwd) => {
    const packages = ["redis-tools", "libjemalloc2", "liblzf1", "libatomic1"];
    runTool(["apt-get", "download", ...packages], { cwd });
    for (const file of readdirSync(cwd)) runTool(["dpkg-deb", "--extract", file, "."], { cwd });
    // Debian ships one executable, which is the server when it is called by that name.
    symlinkSync("usr/bin/redis-check-rdb", join(cwd, "redis-server"));
  });
  const libraries = readdirSync(join(dir, "usr/lib")).map((name) => join(dir, "usr/lib", name));
  return describeRedis(join(dir, "redis-server"), { LD_LIBRARY_PATH: libraries.join(":") });
}

function condaRedis(root: string): Program {
  const dir = installOnce(root, "redis-conda-forge", (dir) => {
    const options = ["--yes", "--prefix", join(dir, "env"), "--override-channels"];
    runTool(["micromamba", "create", ...options, "--channel", "conda-forge", "redis-server"]);
  });
  return describeRedis(join(dir, "env/bin/redis-server"));
}

/** `go install` rejects etcd because its go.mod has replace directives, so a wrapper module builds it. */
export function installEtcd(root: string): Program {
  const dir = installOnce(root, `etcd-${ETCD_VERSION}`, (cwd) => {
    const server = "go.etcd.io/etcd/server/v3";
    runTool(["go", "mod", "init", "etcd-server"], { cwd });
    runTool(["go", "get", `${server}@v${ETCD_VERSION}`], { cwd });
    runTool(["go", "build", "-o", "etcd", server], { cwd });
  });
  return { command: [join(dir, "etcd")], version: ETCD_VERSION };
}

/** Installs and builds Kafka's clients and tools into `dist/clients/kafka`. Later runs reuse the result. */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { runBuildStep } from "../support/test-client.ts";

export const KAFKA_VERSION = "4.4.0";
export const BUILT = resolve("dist/clients/kafka");
/** The Go module that pins the Go clients. */
export const GO_MODULE = join(import.meta.dirname, "go");

/** The programs run for seconds, so the quick compiler and the simplest garbage collector cost the least CPU time. */
export const JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"] as const;

/** The libraries are not optimized, which halves the time to compile them. */
export const GO_FLAGS = [
  "-buildvcs=false",
  "-ldflags=-s -w",
  "-gcflags=github.com/...=-N -l -dwarf=false",
] as const;

/** The version that `test/system/clients/java` uses, so that Maven downloads the plugin only once. */
const COPY_DEPENDENCIES =
  "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";

/**
 * Fills a new directory under {@link BUILT}, unless an earlier call has completed it with the same `stamp`.
 * @returns the directory
 */
async function installOnce(
  name: string,
  stamp: string,
  install: (dir: string) => Promise<void>,
): Promise<string> {
  const dir = join(BUILT, name);
  const stampFile = join(dir, "installed");
  if (existsSync(stampFile) && readFileSync(stampFile, "utf8") === stamp) return dir;
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  await install(dir);
  writeFileSync(stampFile, stamp);
  return dir;
}

/**
 * Copies jars and their dependencies from Maven.
 * @param artifacts as `GROUP:ARTIFACT:VERSION`
 * @returns the directory with the jars
 */
export async function installJars(name: string, artifacts: readonly string[]): Promise<string> {
  const dependencies = artifacts.map((coordinates) => {
    const [group, artifact, version] = coordinates.split(":");
    return (
      `<dependency><groupId>${group}</groupId><artifactId>${artifact}</artifactId>` +
      `<version>${version}</version></dependency>`
    );
  });
  const pom =
    "<project><modelVersion>4.0.0</modelVersion>" +
    `<groupId>proglog</groupId><artifactId>${name}</artifactId><version>0</version>` +
    `<dependencies>${dependencies.join("")}</dependencies></project>\n`;
  const dir = await installOnce(name, pom, (cwd) => {
    writeFileSync(join(cwd, "pom.xml"), pom);
    const options = ["-DoutputDirectory=lib", "-DincludeScope=runtime"];
    const env = { MAVEN_OPTS: [process.env["MAVEN_OPTS"], ...JVM_FLAGS].join(" ") };
    const command = ["mvn", "--quiet", "--batch-mode", COPY_DEPENDENCIES, ...options];
    return runBuildStep(command, { cwd, env });
  });
  return join(dir, "lib");
}

/**
 * Compiles Java files against a directory of jars. A warning is an error.
 * @returns the directory with the classes
 */
export function compileJava(name: string, files: readonly string[], jars: string): Promise<string> {
  const stamp = files.map((file) => readFileSync(file, "utf8")).join("");
  return installOnce(name, KAFKA_VERSION + stamp, (dir) =>
    runBuildStep([
      ...["javac", ...JVM_FLAGS.map((flag) => `-J${flag}`)],
      ...["-Xlint:all,-classfile,-path", "-Werror", "-proc:none"],
      ...["-cp", join(jars, "*"), "-d", dir, ...files],
    ]),
  );
}

/**
 * Builds a program of {@link GO_MODULE}.
 * @param source a package or a file
 * @returns the executable
 */
export async function buildGo(name: string, source = `./${name}`): Promise<string> {
  const program = join(BUILT, "go", name);
  await runBuildStep(["go", "build", ...GO_FLAGS, "-o", program, source], {
    cwd: GO_MODULE,
    env: { CGO_ENABLED: "0" },
  });
  return program;
}

/**
 * Copies an npm project and installs the packages of its lock file.
 * @returns the directory of the copy
 */
export async function installNpmProject(name: string, source: string): Promise<string> {
  const lock = readFileSync(join(source, "package-lock.json"), "utf8");
  const dir = await installOnce(name, lock, (cwd) => {
    cpSync(source, cwd, { recursive: true });
    return runBuildStep(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], { cwd });
  });
  cpSync(source, dir, { recursive: true });
  return dir;
}

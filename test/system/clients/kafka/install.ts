/** Installs and builds Kafka's clients and tools into `dist/clients/kafka`. Later runs reuse the result. */
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { installOnce, MAVEN_LOCK, withLock } from "../support/install-once.ts";
import { runBuildStep } from "../support/test-client.ts";

export const KAFKA_VERSION = "4.4.0";
export const BUILT = resolve("dist/clients/kafka");
/** The Go module that pins the Go clients. */
const GO_MODULE = join(import.meta.dirname, "go");

/** The programs run for seconds, so the quick compiler and the simplest garbage collector cost the least CPU time. */
export const JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"] as const;

/** The libraries are not optimized, which halves the time to compile them. */
const GO_FLAGS = [
  "-buildvcs=false",
  "-ldflags=-s -w",
  "-gcflags=github.com/...=-N -l -dwarf=false",
] as const;

/** The version that `test/system/clients/java` uses, so that Maven downloads the plugin only once. */
const COPY_DEPENDENCIES =
  "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";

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
  const dir = await installOnce(join(BUILT, name), pom, (cwd) => {
    writeFileSync(join(cwd, "pom.xml"), pom);
    const options = ["-DoutputDirectory=lib", "-DincludeScope=runtime"];
    const env = { MAVEN_OPTS: [process.env["MAVEN_OPTS"], ...JVM_FLAGS].join(" ") };
    const command = ["mvn", "--quiet", "--batch-mode", COPY_DEPENDENCIES, ...options];
    return withLock(MAVEN_LOCK, () => runBuildStep(command, { cwd, env }));
  });
  return join(dir, "lib");
}

/**
 * Compiles Java files against a directory of jars. A warning is an error.
 * @returns `dir`, which then has the classes
 */
export function compileJava(dir: string, files: readonly string[], jars: string): Promise<string> {
  const stamp = files.map((file) => readFileSync(file, "utf8")).join("");
  return installOnce(dir, KAFKA_VERSION + stamp, () =>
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
 * @param action the words that follow `go`
 * @returns the executable
 */
export async function buildGo(
  name: string,
  source = `./${name}`,
  action: readonly string[] = ["build"],
): Promise<string> {
  const program = join(BUILT, "go", name);
  const command = ["go", ...action, ...GO_FLAGS, "-o", program, source];
  // Go does not rewrite an executable that is up to date, so another process may run it meanwhile.
  await withLock(`${program}.lock`, () =>
    runBuildStep(command, { cwd: GO_MODULE, env: { CGO_ENABLED: "0" } }),
  );
  return program;
}

/**
 * Copies an npm project and installs the packages of its lock file.
 * @returns the directory of the copy
 */
export function installNpmProject(name: string, source: string): Promise<string> {
  const files = readdirSync(source).filter((file) => /\.js(on)?$/.test(file));
  const stamp = files.map((file) => readFileSync(join(source, file), "utf8")).join("");
  return installOnce(join(BUILT, name), stamp, (cwd) => {
    cpSync(source, cwd, { recursive: true });
    return runBuildStep(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], { cwd });
  });
}

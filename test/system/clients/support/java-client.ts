/** Builds and runs programs that use grpc-java. */
import { delimiter, join, resolve } from "node:path";
import { MAVEN_LOCK, withLock } from "./install-once.ts";
import { runBuildStep } from "./test-client.ts";

const SOURCE = join(import.meta.dirname, "../java");
// Where pom.xml puts what it builds.
export const BUILT = resolve("dist/clients/java");
const CLASS_PATH = [join(BUILT, "classes"), join(BUILT, "lib", "*")].join(delimiter);
// It runs for seconds: the quick compiler and the simplest garbage collector are enough, and nobody forged the classes.
export const QUICK = [
  ...["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmn200m"],
  ...["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"],
] as const;
export const JAVA = ["java", ...QUICK, "-cp", CLASS_PATH] as const;

let built: Promise<void> | undefined;

/** Builds the program once. Maven takes seconds to see that nothing has changed. */
export function buildJava(): Promise<void> {
  const env = { MAVEN_OPTS: [process.env["MAVEN_OPTS"], ...QUICK].join(" ") };
  built ??= withLock(MAVEN_LOCK, () =>
    runBuildStep(["mvn", "--batch-mode", "--quiet", "compile"], { cwd: SOURCE, env }),
  );
  return built;
}

/** Writes and reads records with kcat, which treats proglog and Kafka alike and starts faster than a JVM. */
import { runCommand } from "../../../../support/child-process/server.ts";

const KCAT_SECONDS_MAX = 120;

export async function kcat(
  bootstrap: string,
  args: readonly string[],
  input = "",
): Promise<string> {
  const words = [`${KCAT_SECONDS_MAX}`, "kcat", "-b", bootstrap, ...args];
  const { code, stdout, stderr } = await runCommand(words, { command: "timeout", input });
  if (code !== 0) throw new Error(`kcat ${args.join(" ")} exited with ${code}: ${stderr}`);
  return stdout.toString();
}

export async function produceLines(
  bootstrap: string,
  topic: string,
  lines: readonly string[],
  options: readonly string[] = [],
): Promise<void> {
  const args = ["-P", "-t", topic, "-X", "enable.idempotence=true", ...options];
  await kcat(bootstrap, args, `${lines.join("\n")}\n`);
}

/** Reads a topic from its start to its end. @param format kcat's format for a record */
export async function readLines(
  bootstrap: string,
  topic: string,
  format: string,
  options: readonly string[] = [],
): Promise<string[]> {
  const args = ["-C", "-t", topic, "-o", "beginning", "-e", "-f", `${format}\n`, ...options];
  return (await kcat(bootstrap, args)).split("\n").slice(0, -1);
}

export function numbered(count: number, line: (index: number) => string): string[] {
  return Array.from({ length: count }, (_, index) => line(index));
}

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseEnv } from "node:util";
import { runCommand } from "../../../../support/child-process/server.ts";

const GUIDE = "docs/guides/kafka-tools.md";
const SHELL_SECONDS_MAX = 240;

/** What a run uses instead of the guide's fixed addresses. */
export interface Places {
  /** For the files that the guide names without a directory. */
  readonly dir: string;
  readonly proglog: string;
  readonly connect?: string;
  readonly kafka?: string;
}

/** Returns the guide's code block that is marked with `file=NAME`, with the addresses and paths of a run. */
export function recipe(name: string, places: Places): string {
  const block = new RegExp(`^\`\`\`\\w+ file=${name}\n(.*?)^\`\`\`$`, "ms");
  const text = block.exec(readFileSync(GUIDE, "utf8"))?.[1];
  assert.ok(text !== undefined, `${GUIDE} has no file named ${name}`);
  const byPort: Record<string, string | undefined> = {
    8400: places.proglog,
    8083: places.connect,
    9092: places.kafka,
  };
  return text
    .replace(/127\.0\.0\.1:(\d+)/g, (address, port) => {
      return byPort[port] ?? assert.fail(`The run has no replacement for ${address}`);
    })
    .replace(/\b(in\.txt|out\.txt|connect\.offsets|spark\.checkpoints)\b/g, (file) =>
      join(places.dir, file),
    );
}

/** Writes a {@link recipe} to a file. @returns its path */
export function writeRecipe(name: string, places: Places): string {
  const path = join(places.dir, name);
  writeFileSync(path, recipe(name, places));
  return path;
}

/** The variables of a {@link recipe} that consists of `NAME=VALUE` lines. */
export function environmentOf(name: string, places: Places): Record<string, string> {
  return parseEnv(recipe(name, places)) as Record<string, string>;
}

/** Runs shell commands until one fails. @returns their output */
export async function runShell(script: string, env: Record<string, string>): Promise<string> {
  const words = [`${SHELL_SECONDS_MAX}`, "sh", "-exc", script];
  const { code, stderr, stdout } = await runCommand(words, { command: "timeout", env });
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

/** Runs the tests of the Go library against a server. */
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import type { TestContext } from "node:test";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import { runBuildStep } from "./test-client.ts";

export const MODULE_DIR = resolve("clients/go");

export function codeBlocks(guide: string, language = "go"): string[] {
  const block = new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, "gms");
  return [...guide.matchAll(block)].map(([, body = ""]) => body);
}

/** Returns a script that installs the library from `$MODULE_DIR` as these guides say, and builds the program `shop`. */
export function installScript(...guides: string[]): string {
  const steps = guides
    .flatMap((name) => codeBlocks(readFileSync(`docs/guides/${name}.md`, "utf8"), "sh"))
    .map((step) => step.replace("/path/to/proglog/clients/go", '"$MODULE_DIR"'));
  return [...steps, 'go build -ldflags="-s -w" -o shop'].join("\n");
}

/** Starts a server for the duration of the test, and returns its address. */
export async function startServer(context: TestContext): Promise<string> {
  const dir = makeDirectory("go-module");
  const server = await ServerProcess.start(dir);
  context.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  return server.address;
}

export async function goTest(context: TestContext, ...flags: string[]): Promise<void> {
  const env = { PROGLOG_TEST_URL: `http://${await startServer(context)}` };
  const command = ["go", "test", "-vet=off", "-count=1", ...flags, "."];
  await runBuildStep(command, { cwd: MODULE_DIR, env });
}

/** Runs the tests of the Go library against a server. */
import { resolve } from "node:path";
import type { TestContext } from "node:test";
import { makeFolder, removeFolder, ServerProcess } from "../../support/child-process/server.ts";
import { runBuildStep } from "./test-client.ts";

export const MODULE_DIR = resolve("clients/go");

/** Starts a server for the duration of the test, and returns its address. */
export async function startServer(context: TestContext): Promise<string> {
  const dir = makeFolder("go-module");
  const server = await ServerProcess.start(dir);
  context.after(async () => {
    await server.kill();
    removeFolder(dir);
  });
  return server.address;
}

export async function goTest(context: TestContext, ...flags: string[]): Promise<void> {
  const env = { PROGLOG_TEST_URL: `http://${await startServer(context)}` };
  const command = ["go", "test", "-vet=off", "-count=1", ...flags, "."];
  await runBuildStep(command, { cwd: MODULE_DIR, env });
}

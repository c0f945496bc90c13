/** Runs the programs of docs/guides/tenants.md, and the service that they call. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { codeBlocks, MODULE_DIR } from "./go-module.ts";
import { libraryEnvironment } from "./python-packages.ts";
import { runBuildStep } from "./test-client.ts";

/** The recipe's limit for each tenant. */
export const SLOTS = 4;

const LANGUAGES = {
  ts: async (source: string) => ({ command: [process.execPath, source], env: {} }),
  python: async (source: string) => ({
    command: ["python3", source],
    env: await libraryEnvironment("clients/python/src"),
  }),
  async go(source: string) {
    const program = `${source}.exe`;
    await runBuildStep(["go", "build", "-o", program, source], { cwd: MODULE_DIR });
    return { command: [program], env: {} };
  },
};

export type Language = keyof typeof LANGUAGES;

/**
 * @param dir a directory in the checkout, from which `proglog` can be imported
 * @param servers the URL of the server, or for TypeScript those of several
 * @returns a function that starts the program, which runs until the test ends
 */
export async function prepareRecipe(
  t: TestContext,
  language: Language,
  dir: string,
  servers: string | readonly string[],
) {
  const [code = ""] = codeBlocks(readFileSync("docs/guides/tenants.md", "utf8"), language);
  const source = join(dir, `tenants.${language}`);
  writeFileSync(source, code.replace('"http://127.0.0.1:8400"', JSON.stringify(servers)));
  const { command, env } = await LANGUAGES[language](source);
  return (serviceUrl: string, tenants: readonly string[] = []) => {
    const [program = "", ...args] = command;
    const child = spawn(program, [...args, ...tenants], {
      env: { ...process.env, ...env, API_URL: serviceUrl, no_proxy: "127.0.0.1" },
      stdio: ["ignore", "ignore", "inherit"],
    });
    t.after(() => child.kill("SIGKILL"));
    return child;
  };
}

/** @returns the URL of a service that passes each call, with its body, to `handle` */
export async function startService(
  t: TestContext,
  handle: (body: string, response: ServerResponse) => void,
): Promise<string> {
  const server = createServer((request, response) => {
    text(request).then(
      (body) => handle(body, response),
      () => response.destroy(),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

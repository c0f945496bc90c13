import { test } from "node:test";
import { runCommand } from "../../../support/child-process/server.ts";
import {
  CHECKS,
  type CheckResult,
  type ClientProgramOptions,
  runClientPrograms,
} from "./client-program.ts";

/** Client programs that are built together, and share a server. */
export interface ClientTests extends ClientProgramOptions {
  /** Makes the programs, under dist/clients, from what is cached there. */
  readonly build: () => Promise<void>;
}

/** One client program as a test. */
export interface ClientTest {
  readonly title: string;
  readonly command: readonly string[];
  /** Names that the program must print. Default: all. */
  readonly checks?: readonly string[];
}

/** Declares a test for each client program, with a subtest for each check. The first one builds and runs them all. */
export function testClients(options: ClientTests, clients: readonly ClientTest[]): void {
  const runAll = async () => {
    await options.build();
    return await runClientPrograms(
      clients.map(({ command }) => command),
      options,
    );
  };
  let running: ReturnType<typeof runAll> | undefined;
  for (const [at, { title, checks = CHECKS }] of clients.entries()) {
    test(title, async (context) => {
      running ??= runAll();
      const results = (await running)[at] ?? [];
      const expected = [...checks, "exit-code", "server"];
      // What is printed beside the expected counts too: it may say "not ok".
      for (const name of new Set([...expected, ...results.map((result) => result.name)])) {
        await context.test(name, () => judge(results.filter((result) => result.name === name)));
      }
    });
  }
}

/** @throws unless there is one result and it is good. Where in here it threw is of no interest. */
function judge(results: readonly CheckResult[]): void {
  const [first, ...others] = results;
  let failure = first?.failure;
  if (first === undefined) failure = "the program did not print it";
  else if (others.length > 0) failure = `the program printed it ${results.length} times`;
  if (failure !== undefined) throw Object.assign(new Error(failure), { stack: failure });
}

/** Runs a step of a build. @throws with all that it printed, when it does not end with 0. */
export async function runBuildStep(
  [command = "", ...args]: readonly string[],
  options: { readonly cwd?: string; readonly env?: Readonly<Record<string, string>> } = {},
): Promise<void> {
  const { code, stdout, stderr } = await runCommand(args, { command, ...options });
  if (code === 0) return;
  throw new Error(`${[command, ...args].join(" ")} ended with ${code}: ${stdout}${stderr}`);
}

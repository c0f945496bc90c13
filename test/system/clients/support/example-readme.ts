/** Lets the tests of the examples run the commands that their READMEs show. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { delimiter, dirname } from "node:path";
import { EXECUTABLE, runCommand } from "../../../support/child-process/server.ts";

/** For each directory of `examples/` with a README, a name for each of its commands, in their order. */
export const EXAMPLE_COMMANDS = {
  answers: ["enter", "makeKey", "makePublicKey", "serve", "enterAgain", "setUp", "start"],
  browser: ["serve", "install", "generate", "start"],
  fleet: ["serve", "writeProtos", "generate", "createTopic", "run"],
  jobs: ["install", "run"],
  ledger: ["install", "run"],
  "shop/python": ["install", "test", "order", "work"],
  "shop/typescript": ["install", "test", "order", "work"],
} as const;

type Example = keyof typeof EXAMPLE_COMMANDS;

const readmeOf = (example: Example) => readFileSync(`examples/${example}/README.md`, "utf8");

/** The lines of the `sh` blocks, as they are written. It fails if the README has a command that no test knows. */
export function commandsOf<Name extends Example>(example: Name) {
  const blocks = readmeOf(example).matchAll(/^```sh\n(.*?)\n```$/gms);
  const lines = [...blocks].flatMap(([, code = ""]) => code.split("\n"));
  const names = EXAMPLE_COMMANDS[example];
  assert.equal(lines.length, names.length, `The commands of examples/${example}`);
  const commands = Object.fromEntries(names.map((name, at) => [name, lines[at]]));
  return commands as Record<(typeof EXAMPLE_COMMANDS)[Name][number], string>;
}

/** The flags of a command `proglog serve`, for a harness that chooses the address and the directory. */
export function flagsOf(serve: string): string[] {
  assert.match(serve, /^proglog serve [^"'$#]+$/);
  return serve.split(" ").slice(2);
}

export interface Terminal {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

/** A reader has `proglog` on the PATH. */
export const READERS_PATH = [dirname(EXECUTABLE), process.env["PATH"]].join(delimiter);

/** Runs commands that must succeed. @returns their standard output */
export async function runInShell(commands: string, terminal: Terminal = {}): Promise<string> {
  const options = { ...terminal, env: { PATH: READERS_PATH, ...terminal.env }, command: "/bin/sh" };
  const { code, stdout, stderr } = await runCommand(["-ec", commands], options);
  assert.equal(code, 0, `${commands}\n${stdout}${stderr}`);
  return `${stdout}`;
}

/** Starts a command that keeps running. Bash replaces itself with it, so it gets the signals. */
export function startInShell(command: string, { cwd, env }: Terminal) {
  const options = { cwd, env: { ...process.env, PATH: READERS_PATH, ...env } };
  return spawn("bash", ["-c", command], options);
}

/** Runs an example that is one program in the checkout. @returns its output, and what the README shows */
export async function runProgram(example: "jobs" | "ledger", terminal?: Terminal) {
  const { install, run } = commandsOf(example);
  // The checkout has these packages already, and other tests are using them.
  assert.equal(install, "npm install");
  const shown = /```text\n(.*?)```/s.exec(readmeOf(example))?.[1];
  return { printed: await runInShell(run, terminal), shown };
}

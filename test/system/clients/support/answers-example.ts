import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { TestContext } from "node:test";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
} from "../../../support/child-process/server.ts";
import { freePort } from "../../../support/free-port.ts";
import { GROUP } from "./chat-routes.ts";
import { commandsOf, flagsOf, runInShell, startInShell } from "./example-readme.ts";

const COUNTED = Array.from({ length: 100 }, (_, at) => at + 1).join(", ");

export const answerTo = (question: string) => `You asked: ${question} I count to 100: ${COUNTED}.`;

/** Runs the commands in the README of examples/answers, but with three servers, free ports and the model of `held-model.ts`. */
export async function startExample(t: TestContext) {
  const dir = makeDirectory("answers");
  const port = await freePort();
  const origin = `http://localhost:${port}`;
  const commands = commandsOf("answers");
  // This directory stands for the root of the repository.
  symlinkSync(resolve("examples"), join(dir, "examples"));
  const firstTerminal = [commands.enter, commands.makeKey, commands.makePublicKey, "pwd"];
  const cwd = (await runInShell(firstTerminal.join("\n"), { cwd: dir })).trim();
  writeFileSync(join(dir, "secret"), execFileSync(EXECUTABLE, ["cluster", "secret"]));
  const flags = [
    ...flagsOf(commands.serve.replace(":8000", `:${port}`)).map((word) =>
      word.endsWith(".pem") ? join(cwd, word) : word,
    ),
    ...["--cluster-secret-file", join(dir, "secret")],
  ];
  const cluster = await ClusterProcesses.start({ dir, flags, isClosed: true, hasPings: false });
  t.after(async () => {
    await cluster.close();
    removeDirectory(dir);
  });
  const envOf = (servers: readonly { address: string }[]) => ({
    PORT: `${port}`,
    PROGLOG_SERVERS: servers.map(({ address }) => `http://${address}`).join(","),
  });
  // An administrator token is valid only on its own server.
  const first = await cluster.leaderOf();
  symlinkSync(first.place.dataDir, join(cwd, "data"));
  const secondTerminal = [commands.enterAgain, commands.setUp, 'printf %s "$token"'];
  const token = await runInShell(secondTerminal.join("\n"), { cwd: dir, env: envOf([first]) });
  await cluster.whenSettled();
  const leader = await cluster.leaderOf("chats");
  await leader.calls.groups.createGroup({ topic: "chats", group: GROUP });
  // The leader comes first, so that the backend and the pages are connected to the server that is killed.
  const servers = [leader, ...cluster.nodes.filter((node) => node !== leader)];
  const NODE_OPTIONS = `--import=${import.meta.resolve("./held-model.ts")}`;
  const env = { ...envOf(servers), token, NODE_OPTIONS };
  const backend = startInShell(commands.start, { cwd, env });
  backend.stderr.pipe(process.stderr, { end: false });
  t.after(() => backend.kill());
  await Promise.race([once(backend.stdout, "data"), once(backend, "exit")]);
  return { cluster, origin, releaseAnswers: () => backend.stdin.end() };
}

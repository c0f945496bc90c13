import { execFile, execFileSync, spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
} from "../../../support/child-process/server.ts";
import { freePort } from "../../../support/free-port.ts";
import { GROUP } from "./chat-routes.ts";

const COUNTED = Array.from({ length: 100 }, (_, at) => at + 1).join(", ");

export const answerTo = (question: string) => `You asked: ${question} I count to 100: ${COUNTED}.`;

/** Runs examples/answers as its README says, on three servers, with the model of `held-model.ts`. */
export async function startExample(t: TestContext) {
  const dir = makeDirectory("answers");
  const port = await freePort();
  const origin = `http://localhost:${port}`;
  const { privateKey, publicKey } = generateKeyPairSync("ed25519");
  writeFileSync(join(dir, "jwt.key"), privateKey.export({ type: "pkcs8", format: "pem" }));
  writeFileSync(join(dir, "jwt.pem"), publicKey.export({ type: "spki", format: "pem" }));
  writeFileSync(join(dir, "secret"), execFileSync(EXECUTABLE, ["cluster", "secret"]));
  const flags = [
    ...["--jwt-keys", join(dir, "jwt.pem"), "--cors-origins", origin],
    ...["--cluster-secret-file", join(dir, "secret")],
  ];
  const cluster = await ClusterProcesses.start({ dir, flags, isClosed: true, hasPings: false });
  t.after(async () => {
    await cluster.close();
    removeDirectory(dir);
  });
  const optionsOf = (servers: readonly { address: string }[], token: string) => {
    const PROGLOG_SERVERS = servers.map(({ address }) => `http://${address}`).join(",");
    const env = { ...process.env, PORT: `${port}`, PROGLOG_SERVERS, PROGLOG_TOKEN: token };
    return { cwd: dir, env };
  };
  // An administrator token is valid only on its own server.
  const first = await cluster.leaderOf();
  const { stdout: token } = await promisify(execFile)(
    process.execPath,
    [resolve("examples/answers/setup.ts")],
    optionsOf([first], first.adminToken),
  );
  await cluster.whenSettled();
  const leader = await cluster.leaderOf("chats");
  await leader.calls.groups.createGroup({ topic: "chats", group: GROUP });
  // The leader comes first, so that the backend and the pages are connected to the server that is killed.
  const servers = [leader, ...cluster.nodes.filter((node) => node !== leader)];
  const backend = spawn(
    process.execPath,
    ["--import", import.meta.resolve("./held-model.ts"), resolve("examples/answers/server.ts")],
    { ...optionsOf(servers, token.trim()), stdio: ["pipe", "pipe", "inherit"] },
  );
  t.after(() => backend.kill());
  await Promise.race([once(backend.stdout, "data"), once(backend, "exit")]);
  return { cluster, origin, releaseAnswers: () => backend.stdin.end() };
}

// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { PeerService } from "../../src/gen/proglog/internal/v1/peer_service_pb.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { RealServer } from "../support/child-process/serve.ts";
import { eventually } from "../support/eventually.ts";
import { failsWith } from "../support/in-process/api.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

let dir = "";
before(() => {
  dir = makeDirectory();
});
after(() => {
  killLeftovers();
  removeDirectory(dir);
});

const NOT_ALLOWED = 6;
const REFUSED = 4;

async function run(
  server: RealServer | LocalServer,
  args: readonly string[],
  env: Record<string, string> = {},
) {
  const { code, stdout, stderr } = await server.run(args, "", env);
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

test("a token counts on every server, its end too, and only servers speak as such", async () => {
  const secretFile = join(dir, "secret");
  await writeFile(secretFile, (await runCli(["cluster", "secret"])).stdout);
  const proof = { "cluster-secret-file": secretFile };
  const first = await LocalServer.start(join(dir, "1"), proof);
  const [second, third] = await Promise.all(
    [2, 3].map((number) =>
      LocalServer.start(join(dir, `${number}`), { ...proof, join: first.address }),
    ),
  );
  assert.ok(second && third);

  const token = await run(third, [
    "token",
    "create",
    "t",
    "--may",
    "produce,consume",
    "--topic",
    "*",
  ]);
  const env = { PROGLOG_TOKEN: token };
  for (const server of [first, second, third]) {
    assert.match(await run(server, ["whoami"], env), /^name +t$/m);
    const { code, stderr } = await server.run(["produce", "default"], "x\n", env);
    assert.equal(code, 0, stderr);
  }
  // The administrator of one server is that of the cluster.
  const [, own = ""] = (await readFile(join(dir, "1", "admin-token"), "utf8")).split("\n");
  await eventually(
    "the command to succeed",
    async () => (await second.run(["whoami"], "", { PROGLOG_TOKEN: own })).code,
    { is: 0 },
  );
  assert.match(await run(second, ["whoami"], { PROGLOG_TOKEN: own }), /^name +administrator$/m);

  const tail = new CliProcess(["consume", "default", "--follow"], {
    ...env,
    PROGLOG_SERVER: second.address,
  });
  await tail.until(() => tail.stdout === "x\nx\nx\n");
  await run(third, ["token", "revoke", "t"]);
  const ended = await tail.ended;
  assert.equal(ended.code, NOT_ALLOWED, ended.stderr);
  assert.match(ended.stderr, /token is not recognized/);
  assert.equal((await first.run(["produce", "default"], "x\n", env)).code, NOT_ALLOWED);

  // Also an administrator is no server.
  const transport = createGrpcTransport({
    baseUrl: `http://${first.address}`,
    interceptors: [
      (next) => (request) => {
        request.header.set("authorization", `Bearer ${own}`);
        request.header.set("proglog-forwarded-by", "somebody");
        return next(request);
      },
    ],
  });
  const peer = createClient(PeerService, transport);
  await failsWith(peer.propose({ command: new Uint8Array(3) }), "SERVER_UNPROVEN");
  await failsWith(peer.join({ serverId: "evil", address: "127.0.0.1:1" }), "SERVER_UNPROVEN");
  const stranger = new CliProcess([
    ...["serve", "--listen", "127.0.0.1:0", "--data-dir", join(dir, "4")],
    ...["--join", first.address],
  ]);
  await stranger.until(() => /has not authenticated as a server/.test(stranger.stderr));
  stranger.child.kill("SIGTERM");
  await stranger.ended;
  for (const server of [third, second, first]) await server.stop();
});

/** Reason of the error with which a server answers a caller; empty when it takes it. */
async function refusalOf(server: RealServer, token: string): Promise<string> {
  const response = await fetch(`http://${server.address}/proglog.v1.AccessService/WhoAmI`, {
    method: "POST",
    body: "{}",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
  });
  const { details = [] } = (await response.json()) as {
    readonly details?: { readonly debug?: { readonly reason?: string } }[];
  };
  return response.ok ? "" : (details.find(({ debug }) => debug?.reason)?.debug?.reason ?? "?");
}

test("a server that is cut off refuses tokens until it is back, also when it starts anew", async () => {
  const secretFile = join(dir, "secret-cut");
  await writeFile(secretFile, (await runCli(["cluster", "secret"])).stdout);
  const proof = ["--cluster-secret-file", secretFile];
  const first = await RealServer.start(join(dir, "cut1"), proof);
  const flags = ["--join", first.address, ...proof];
  const second = await RealServer.start(join(dir, "cut2"), flags);
  const third = await RealServer.start(join(dir, "cut3"), flags);
  const [, own = ""] = (await readFile(join(dir, "cut3", "admin-token"), "utf8")).split("\n");
  const kindOf = async () => await run(first, ["whoami"], { PROGLOG_TOKEN: own });
  await eventually("the token to count as the administrator's", async () =>
    /administrator/.test(await kindOf()),
  );
  // The last entry of the log: a server that starts does not know by itself that it is committed.
  const token = (
    await run(first, ["token", "create", "t", "--may", "produce,consume", "--topic", "*"])
  ).trim();
  await eventually("the token to be accepted", () => refusalOf(third, token), { is: "" });

  // They run on, and neither hear nor say anything.
  const others = [first.process.child, second.process.child];
  for (const child of others) child.kill("SIGSTOP");
  await eventually("the token to be refused", async () => (await refusalOf(third, token)) !== "");
  assert.equal(await refusalOf(third, token), "ACCESS_UNKNOWN");
  assert.equal(await refusalOf(third, own), "", "the administrator must be able to look");

  await third.kill();
  const again = await RealServer.start(join(dir, "cut3"), flags);
  assert.equal(await refusalOf(again, token), "ACCESS_UNKNOWN");
  assert.equal((await fetch(`http://${again.address}/metrics`)).status, 401);

  for (const child of others) child.kill("SIGCONT");
  await eventually("the token to be accepted", () => refusalOf(again, token), { is: "" });
  const { code, stderr } = await again.run(["produce", "default"], "x\n", { PROGLOG_TOKEN: token });
  assert.equal(code, 0, stderr);
  await again.kill();
  const last = await RealServer.start(join(dir, "cut3"), flags);
  assert.equal((await fetch(`http://${last.address}/metrics`)).status, 401);
  // The first calls wait for a majority, but not as long as an election may take.
  await eventually(
    "the server to learn the access rules",
    async () => (await refusalOf(last, token)) !== "ACCESS_UNKNOWN",
  );
  assert.equal(await refusalOf(last, token), "");
  for (const server of [last, second, first]) assert.equal((await server.stop()).code, 0);
});

test("without a secret of the cluster nobody is told that it is guarded", async () => {
  const first = await LocalServer.start(join(dir, "open1"));
  const second = await LocalServer.start(join(dir, "open2"), { join: first.address });
  const refused = await first.run(["token", "create", "t", "--may", "produce", "--topic", "*"]);
  assert.equal(refused.code, REFUSED);
  assert.match(refused.stderr, /set --cluster-secret-file on all servers first/);
  for (const server of [second, first]) await server.stop();
});

test("a guarded server that is alone takes nobody in who cannot show a secret", async () => {
  const first = await LocalServer.start(join(dir, "alone"));
  await run(first, ["token", "create", "t", "--may", "produce", "--topic", "*"]);
  const stranger = new CliProcess([
    ...["serve", "--listen", "127.0.0.1:0", "--data-dir", join(dir, "stranger")],
    ...["--join", first.address],
  ]);
  await stranger.until(() =>
    /peers cannot authenticate without a cluster secret/.test(stranger.stderr),
  );
  stranger.child.kill("SIGTERM");
  await stranger.ended;
  await first.stop();
});

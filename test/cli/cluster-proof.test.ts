// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { PeerService } from "../../src/gen/proglog/internal/v1/peer_service_pb.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { failsWith, MemoryLogger } from "../support/in-process/api.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

let dir = "";
before(() => {
  dir = makeDirectory();
});
after(() => removeDirectory(dir));

async function run(server: LocalServer, args: readonly string[], input = "") {
  const { code, stdout, stderr } = await server.run(args, input);
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

/** Until then the end of one server could be that of a topic. */
async function whenSettled(server: LocalServer): Promise<void> {
  const isWell = /^servers +3\n(?:.*\n)*topics +\d+\n/m;
  await eventually("a healthy cluster", async () =>
    isWell.test((await server.run(["cluster", "status"])).stdout.toString()),
  );
}

test("servers know each other by their certificates, and a client's is none of a server", async () => {
  const certs = join(dir, "certs");
  assert.equal((await runCli(["cert", certs, "--client", "billing"])).code, 0);
  const file = (name: string) => join(certs, name);
  const settings = {
    "tls-cert": file("server.pem"),
    "tls-key": file("server.key"),
    "tls-client-ca": file("ca.pem"),
    "cluster-ca": file("ca.pem"),
  };
  const env = {
    PROGLOG_TLS_CA: file("ca.pem"),
    PROGLOG_CLIENT_CERT: file("billing.pem"),
    PROGLOG_CLIENT_KEY: file("billing.key"),
  };
  const first = await LocalServer.start(join(dir, "tls1"), settings);
  const second = await LocalServer.start(join(dir, "tls2"), { ...settings, join: first.address });
  for (const server of [first, second]) {
    const { code, stderr } = await server.run(["produce", "default"], "x\n", env);
    assert.equal(code, 0, stderr);
  }
  const callerWith = (name: string) =>
    createClient(
      PeerService,
      createGrpcTransport({
        baseUrl: `https://${first.address}`,
        nodeOptions: {
          ca: readFileSync(file("ca.pem")),
          cert: readFileSync(file(`${name}.pem`)),
          key: readFileSync(file(`${name}.key`)),
        },
      }),
    );
  const invitation = { clusterId: "other", addresses: [first.address] };
  await failsWith(callerWith("billing").invite(invitation), "SERVER_UNPROVEN");
  // What is wrong with that is something else.
  await assert.rejects(callerWith("server").invite(invitation), (error: Error) => {
    assert.doesNotMatch(error.message, /has not authenticated/);
    return true;
  });
  // It is one for 127.0.0.1, and nobody speaks for another host with it.
  const elsewhere = { serverId: "stranger", address: "192.0.2.1:1" };
  await failsWith(callerWith("server").join(elsewhere), "SERVER_UNPROVEN");
  for (const server of [second, first]) await server.stop();
});

test("a running cluster gets a secret server by server, and serves all the time", async () => {
  const secret = join(dir, "secret");
  await writeFile(secret, (await runCli(["cluster", "secret"])).stdout);
  const proof = { "cluster-secret-file": secret };
  const servers: LocalServer[] = [];
  const logger = new MemoryLogger();
  for (const number of [1, 2, 3]) {
    const seed = servers[0] === undefined ? undefined : { join: servers[0].address };
    const settings = { listen: `127.0.0.1:${await freePort()}`, ...seed };
    servers.push(await LocalServer.start(join(dir, `rolling${number}`), settings, logger));
  }
  const isWarned = () =>
    logger.lines.some(({ message }) =>
      /any client that reaches.*--cluster-secret-file/.test(message),
    );
  await eventually("the log entry", isWarned);
  let records = 0;
  for (const settings of [{ ...proof, "cluster-auth": "optional" }, proof]) {
    for (const [index, server] of servers.entries()) {
      await whenSettled(server);
      await server.stop();
      const rest = servers.filter((other) => other !== server);
      for (const other of rest) {
        await run(other, ["produce", "default"], "x\n");
        records += 1;
      }
      const listen = server.address;
      const data = join(dir, `rolling${index + 1}`);
      servers[index] = await LocalServer.start(data, { listen, ...settings });
    }
  }
  const [first, second] = servers;
  assert.ok(first && second);
  await run(first, ["token", "create", "t", "--may", "consume", "--topic", "*"]);
  assert.equal(await run(second, ["consume", "default"]), "x\n".repeat(records));
  for (const server of servers) await server.stop();
});

// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

// Goal: a server of the previous release does nothing for the current CLI and library, which say why, except for the commands of a
// rolling upgrade. Method: a cluster of that release's executable, whose servers are then replaced.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "proglog";
import { EXIT } from "../../../src/base/command-errors.ts";
import { addresseeOf, SERVER_ID_HEADER } from "../../../src/base/routing-headers.ts";
import { SERVER_IS_OLDER } from "../../../src/client-core/servers.ts";
import { decodeError } from "../../../src/sdk/log-error.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { PREVIOUS_RELEASE } from "../released/releases.ts";
import { releasedExecutable } from "./released-executable.ts";

const { version, revision } = PREVIOUS_RELEASE;

test(`the current clients and a cluster of ${version}`, { timeout: 600_000 }, async (t) => {
  const executable = releasedExecutable(revision);
  const dir = makeDirectory("older-servers");
  const cluster = await ClusterProcesses.start({ dir, executable, hasPings: false });
  t.after(async () => {
    await cluster.close();
    removeDirectory(dir);
  });
  const [first, second, third] = cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const all = cluster.nodes.map(({ address }) => address).join();
  const run = (line: string, servers: string, input = "", command = EXECUTABLE) =>
    runCommand([...line.split(" "), "--server", servers], { input, command });
  const succeed = (line: string, servers = all) =>
    eventually(line, async () => {
      const { code, stderr } = await run(line, servers);
      return code === 0 || new Error(stderr);
    });
  const stored = async (what: string) => `${(await run(what, all, "", executable)).stdout}`;

  await t.test("other commands and the library are refused without an effect", async () => {
    const lines = [
      "produce default",
      "produce default --message one",
      "consume default --follow",
      "consume default --group workers",
      "topic create new",
      "topic delete default --yes",
      `backup ${join(dir, "archive")}`,
    ];
    for (const servers of [first.address, all]) {
      for (const line of lines) {
        const { code, stderr } = await run(line, servers, "line\n");
        assert.deepEqual(
          [code, stderr.includes(SERVER_IS_OLDER)],
          [EXIT.refused, true],
          `${line}: ${stderr}`,
        );
      }
    }
    const log = connect(cluster.nodes.map(({ url }) => url));
    await assert.rejects(
      log
        .topic("default")
        .append("value")
        .finally(() => log.close()),
      {
        reason: "SERVER_TOO_OLD",
        message: SERVER_IS_OLDER,
        isRetryable: false,
        mayBeDone: false,
      },
    );
    assert.equal(await stored("consume default"), "");
    assert.deepEqual((await stored("topic list")).match(/^(?:default|new)\b/gm), ["default"]);
  });

  await t.test("the commands of a rolling upgrade work", async () => {
    await succeed("cluster status");
    await succeed(`cluster status --check --restart ${first.id}`);
    await succeed("cluster servers");
    await succeed(`cluster drain ${third.id}`);
    await succeed(`cluster undrain ${third.id}`);
    await succeed(`cluster transfer default ${second.id}`);
    await succeed("cluster upgrade --yes");
  });

  await t.test("an upgraded server forwards calls to a leader that is not", async () => {
    await first.stop();
    first.executable = EXECUTABLE;
    await cluster.restart(first);
    await cluster.whenSettled();
    await succeed(`cluster transfer default ${second.id}`);
    // After a few calls, clients try to call the leader directly.
    const log = connect(first.url);
    t.after(() => log.close());
    for (let count = 0; count < 50; count += 1) await log.topic("default").append("library");
    const input = `${"command".padEnd(1_000)}\n`.repeat(50_000);
    const { code, stderr } = await run("produce default", first.address, input);
    assert.equal(code, 0, stderr);
    assert.equal((await log.topic("default").append("last")).offset, 50_050);
  });
});

test(`a page of another origin can read the refusal of ${version}`, async (t) => {
  const origin = "https://app.example";
  const dir = makeDirectory("older-server");
  const options = { executable: releasedExecutable(revision), flags: ["--cors-origins", origin] };
  const server = await ServerProcess.start(dir, options);
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  const url = `http://${server.address}/proglog.v1.TopicService/ListTopics`;
  const preflight = await fetch(url, {
    method: "OPTIONS",
    headers: {
      origin,
      "access-control-request-method": "POST",
      "access-control-request-headers": SERVER_ID_HEADER,
    },
  });
  assert.equal(preflight.headers.get("access-control-allow-headers"), SERVER_ID_HEADER);
  const response = await fetch(url, {
    method: "POST",
    headers: { origin, "content-type": "application/json", [SERVER_ID_HEADER]: addresseeOf() },
    body: "{}",
  });
  assert.equal(response.headers.get("access-control-allow-origin"), origin);
  assert.equal(decodeError(await response.json())?.reason, "SERVER_TOO_OLD");
});

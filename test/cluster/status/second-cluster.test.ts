// @tiers ci
// @runtimes node
// @schedule real-timers

// Goal: a first server that loses its data and creates a second cluster is reported, refuses requests, and can be replaced.
// Method: three real servers, of which the first has no --join, and the CLI with all their addresses.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/free-port.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

/** Repeats a command until it has this exit code and output. */
function expectOutput(servers: string, line: string, code: number, output: RegExp) {
  return eventually(`${line} to print ${output}`, async () => {
    const result = await runCli(line.split(" "), { env: { PROGLOG_SERVER: servers } });
    const text = `${result.stdout}${result.stderr}`;
    return (result.code === code && output.test(text)) || new Error(`${result.code}: ${text}`);
  });
}

test("a second cluster at a member's address refuses requests, and is reported", async (t) => {
  const dir = makeDirectory();
  const running = new Map<string, LocalServer>();
  t.after(async () => {
    await Promise.all([...running.values()].map((server) => server.stop()));
    removeDirectory(dir);
  });
  const errors: string[] = [];
  const logger = { ...SILENT_LOGGER, error: (message: string) => void errors.push(message) };
  const start = async (listen: string, name: string, more = {}) => {
    await running.get(listen)?.stop();
    const flags = { listen, sync: "none", "cors-origins": "https://app.example", ...more };
    running.set(listen, await LocalServer.start(join(dir, name), flags, logger));
  };
  const address = async () => `127.0.0.1:${await freePort()}`;
  const [a, b, c] = [await address(), await address(), await address()];
  const all = `${a},${b},${c}`;
  const CHECK = "cluster status --check";
  await start(a, "a");
  assert.doesNotMatch(`${(await runCli(["cluster", "status", "--server", a])).stdout}`, /--join/);
  await start(b, "b", { join: a });
  await start(c, "c", { join: a });
  await expectOutput(b, CHECK, 0, new RegExp(`restarted\n.*${a} would create a second cluster`));
  const { headers } = await fetch(`http://${a}/grpc.health.v1.Health/Check`, {
    method: "POST",
    headers: { "content-type": "application/proto", origin: "https://app.example" },
  });
  assert.match(`${headers.get("access-control-expose-headers")}`, /Proglog-Cluster-Id/);

  // The other servers call only the member's address, so this record stands for one that arrived before their call.
  const elsewhere = await address();
  await start(elsewhere, "emptied");
  assert.equal(
    (await runCli(["produce", "default", "--server", elsewhere], { input: "own\n" })).code,
    0,
  );
  await running.get(elsewhere)?.stop();
  running.delete(elsewhere);
  await start(a, "emptied");
  await expectOutput(all, CHECK, 4, new RegExp(`has taken the address of server \\w+ at ${a}`));
  await expectOutput(all, `doctor ${all}`, 1, /has taken the address/);
  await expectOutput(`${a},${b}`, CHECK, 4, /the addresses lead to different clusters/);
  const produced = await runCli(["produce", "default", "--server", all], { input: "job\n" });
  assert.match(produced.stderr, new RegExp(`Warning: cannot use http://${a}: it belongs to`));
  await expectOutput(b, "consume default", 0, /^job\n/);

  const REFUSAL = /another cluster expects a member at its address.*start it with --join/s;
  const expectRefusal = async () => {
    const page = await fetch(`http://${a}/readyz`);
    assert.equal(page.status, 503);
    assert.match(await page.text(), REFUSAL);
    for (const line of ["queue create jobs worker", "produce default", "consume default"]) {
      const args = [...line.split(" "), "--server", a, "--timeout", "300ms"];
      const { code, stderr } = await runCli(args, { input: "lost\n" });
      assert.notEqual(code, 0);
      assert.match(stderr, REFUSAL);
    }
  };
  await expectRefusal();
  assert.match(errors.join(), /This server refuses requests/);
  await start(a, "emptied");
  await expectRefusal();

  await start(a, "replaced", { join: all, "bootstrap-expect": "3" });
  const oldId = headers.get("proglog-server-id");
  await expectOutput(all, `cluster remove ${oldId} --force --yes`, 0, /Removed/);
  await expectOutput(all, CHECK, 0, /^The next server may be restarted\n$/);
  await expectOutput(all, `backup ${dir}/rescue --from-dir ${dir}/emptied`, 0, /default/);
  await expectOutput(all, `restore ${dir}/rescue default --as rescued`, 0, /rescued/);
  await expectOutput(all, "consume rescued", 0, /^own\n/);
});

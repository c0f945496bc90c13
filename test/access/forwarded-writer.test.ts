// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { Node } from "../../src/cluster/node.ts";
import { findAdministratorToken } from "../../src/server/access-files.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("servers that do not know each other's administrator tokens yet forward stamped appends", async (t) => {
  // This prolongs the first second after a start, in which only the server itself knows its token.
  t.mock.method(Node.prototype, "announceAdministrator", async () => {});
  const dir = makeDirectory();
  const leader = await LocalServer.start(join(dir, "leader"));
  await leader.run("topic create t --stamp-writer on --replication-factor 1".split(" "));
  const other = await LocalServer.start(join(dir, "other"), { join: leader.address });
  t.after(async () => {
    await Promise.all([leader.stop(), other.stop()]);
    removeDirectory(dir);
  });
  const post = async ({ address }: LocalServer, path: string, body: object, more: object) => {
    const headers = { "content-type": "application/json", ...more };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    return await (await fetch(`http://${address}/${path}`, init)).text();
  };
  const produce = (server: LocalServer, headers: object) =>
    post(server, "proglog.v1.LogService/Produce", { topic: "t", records: [{}] }, headers);

  for (const owner of ["leader", "other"]) {
    const token = (await findAdministratorToken(join(dir, owner), () => true)) ?? assert.fail();
    for (const server of [leader, other]) {
      const streamed = await server.run(["produce", "t", "-m", "x"], "", { PROGLOG_TOKEN: token });
      assert.equal(streamed.code, 0, streamed.stderr);
      assert.match(await produce(server, { authorization: `Bearer ${token}` }), /appendTime/);
    }
  }
  const { stdout } = await leader.run(["consume", "t", "--format", "%h\\n"]);
  const stamps = stdout.toString().trim().split("\n");
  assert.equal(stamps.length, 8);
  for (const stamp of stamps) assert.match(stamp, /^proglog-writer=(administrator|anonymous)$/);

  // The leader cannot see the certificate of a forwarded caller.
  const claim = { "proglog-forwarded-by": "a-server", "proglog-writer": "certificate%3Aann" };
  const refusals = [await produce(leader, claim), await produce(other, claim)];
  // Placement may have moved the topic. Whichever server does not lead it must not forward again.
  const reasons = refusals.map((body) => JSON.parse(body).details?.[0].debug.reason);
  assert.deepEqual(reasons.sort(), ["NOT_LEADER", "WRITER_UNKNOWN"]);
});

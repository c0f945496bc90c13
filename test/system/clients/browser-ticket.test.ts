// @tiers ci
// @runtimes node
// @needs chromium

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ownKeys, Provider, writeIssuers } from "../../access/issuers.ts";
import { killLeftovers } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { eventually } from "../../support/eventually.ts";
import { lastingAddress } from "../../support/free-port.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { withChromium } from "./browser/chromium.ts";
import { servePages } from "./browser/page-server.ts";

// Goal: a ticket works on every server, also when the server that signed it is gone. Method: a page gets a ticket from
// the topic's leader, and opens an EventSource on each other server. Then the leader is killed.

interface Following {
  readonly seen: string[];
}

test("EventSource follows a stream with a ticket through the death of the leader that signed it", {
  timeout: 120_000,
}, async (t) => {
  const dir = makeDirectory();
  const pages = await servePages({ "/": "test/system/clients/browser/page.html" });
  const servers: RealServer[] = [];
  t.after(async () => {
    killLeftovers();
    await Promise.all([pages.close(), ...servers.map((server) => server.kill())]);
    removeDirectory(dir);
  });
  const auth0 = new Provider("auth0");
  writeFileSync(join(dir, "secret"), "the secret of the servers in this test");
  const flags = [
    ...["--cluster-secret-file", join(dir, "secret"), "--cors-origins", pages.localhost],
    ...["--jwt-issuers", writeIssuers(dir, auth0.table(auth0.writeKeys(dir)))["jwt-issuers"]],
    ...["--log-level", "debug"],
  ];
  for (const name of ["0", "1", "2"]) {
    const joining = servers[0] === undefined ? [] : ["--join", servers[0].address];
    const listen = await lastingAddress();
    servers.push(await RealServer.start(join(dir, name), [...flags, ...listen, ...joining]));
  }
  const [, secret] = readFileSync(join(dir, "0", "admin-token"), "utf8").split("\n");
  const call = async (method: string, request: object) => {
    const response = await fetch(`http://${servers[0]?.address}/proglog.v1.${method}`, {
      method: "POST",
      body: JSON.stringify(request),
      headers: { "content-type": "application/json", authorization: `Bearer ${secret}` },
    });
    return await response.text();
  };
  await call("AccessService/GrantAccess", ownKeys("jwt@auth0:*"));
  // The topic and the cluster metadata must both survive the loss of a server.
  const voterCount = async (topic: string) =>
    (await call("ClusterService/ListReplicas", { topic })).match(/_(?:LEADER|VOTER)"/g)?.length;
  await eventually(
    "all voters",
    async () => (await voterCount("default")) === 3 && (await voterCount("_cluster")) === 3,
  );
  const { status } = JSON.parse(await call("TopicService/GetTopic", { topic: "default" }));
  const leader = servers.find(({ address }) => address === status.leader.address) ?? assert.fail();
  const others = servers.filter((server) => server !== leader).map(({ address }) => address);
  const ann = await auth0.user("ann");
  const write = async (method: string, body: string, seq: string) => {
    const headers = { ...ann, "content-type": "text/plain", "stream-seq": seq };
    await eventually("a server to accept the write", async () => {
      const url = `http://${others[0]}/streams/default/ann/1`;
      const { status: code } = await fetch(url, { method, headers, body });
      return code < 500;
    });
  };
  await write("PUT", "before ", "1");

  await withChromium(async (browser) => {
    const page = await browser.newPage();
    await page.goto(pages.localhost);
    const ticket = await page.evaluate(
      async ([address, user]) => {
        const response = await fetch(`http://${address}/proglog.v1.AccessService/CreateTicket`, {
          method: "POST",
          headers: { ...user, "content-type": "application/json" },
          body: JSON.stringify({ topic: "default", key: "ann/1" }),
        });
        return ((await response.json()) as { ticket: string }).ticket;
      },
      [leader.address, ann] as const,
    );
    const follow = (address: string) =>
      page.evaluate((url) => {
        const all = globalThis as unknown as Partial<Following>;
        const seen = all.seen ?? [];
        Object.assign(all, { seen });
        const at = seen.push("") - 1;
        new EventSource(url).addEventListener("data", (event) => {
          seen[at] += (event as MessageEvent).data;
        });
      }, `http://${address}/streams/default/ann/1?offset=-1&live=sse&ticket=${ticket}`);
    const untilAllHave = (text: string) =>
      page.waitForFunction(
        (wanted) => (globalThis as unknown as Following).seen.every((one) => one === wanted),
        text,
        { polling: 50, timeout: 60_000 },
      );
    for (const { address } of servers) await follow(address);
    await untilAllHave("before ");
    const { stderr } = await leader.kill();
    await write("POST", "after", "2");
    // The EventSource of the killed server reconnects by itself.
    const name = `${servers.indexOf(leader)}`;
    const again = [...flags, "--listen", leader.address, "--join", others.join()];
    await follow(others[1] ?? "");
    servers.push(await RealServer.start(join(dir, name), again));
    await untilAllHave("before after");
    const logs = stderr + servers.map((server) => server.process.stderr).join();
    assert.doesNotMatch(logs, /proglog-ticket-/);
  });
});

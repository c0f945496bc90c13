// @tiers fast ci

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { LEVELS } from "../../src/base/features.ts";
import { LocalServer } from "../../src/cluster/local-server.ts";
import { type HeaderFields, startServer } from "../support/in-process/start-server.ts";
import { CASBIN_MODEL, Issuer } from "./matrix/callers.ts";

// Goal: raising the feature level separates `delete` from `produce`, and changes the meaning of no stored grant.

const topic = "default";
const TOMBSTONE = { topic, records: [{ key: btoa("k"), deletion: true }] };
const grantsOf = (...names: readonly string[]) => [
  { actions: names.map((name) => `ACTION_${name}`), topic },
];

/** Starts a server at the level before `delete`. */
async function startOlder(t: TestContext, flags?: Parameters<typeof startServer>[1]) {
  const { info } = LocalServer.prototype;
  const restore = () => Object.assign(LocalServer.prototype, { info });
  LocalServer.prototype.info = function (this: LocalServer) {
    return { ...info.call(this), featureLevel: LEVELS.deleteAction - 1 };
  };
  const started = await startServer(t, flags).finally(restore);
  const upgrade = async () =>
    assert.equal((await started.call("ClusterService/RaiseFeatureLevel", {})).outcome, "ok");
  return { ...started, upgrade };
}

async function deletions(
  { call }: Pick<Awaited<ReturnType<typeof startServer>>, "call">,
  callers: Readonly<Record<string, HeaderFields>>,
): Promise<string[]> {
  const allowed: string[] = [];
  for (const [name, headers] of Object.entries(callers)) {
    const { outcome } = await call("LogService/Produce", TOMBSTONE, headers);
    if (outcome === "ok") allowed.push(name);
    else assert.equal(outcome, "ACCESS_DENIED");
  }
  return allowed;
}

test("stored grants gain delete in the upgrade, and claims and policies must name it", async (t) => {
  const issuer = await Issuer.create();
  const rules = ["policy, *, produce", "both, *, produce", "both, *, delete", "alone, *, delete"];
  const server = await startOlder(t, async (dir) => {
    const files = {
      "jwt-keys": issuer.publicKey,
      "acl-model": CASBIN_MODEL,
      "acl-policy": rules.map((rule) => `p, ${rule}\n`).join(""),
    };
    for (const [name, text] of Object.entries(files)) await writeFile(join(dir, name), text);
    return Object.fromEntries(Object.keys(files).map((name) => [name, join(dir, name)]));
  });
  const { call, token, upgrade } = server;
  const jwt = async (...args: Parameters<Issuer["jwt"]>) => ({
    authorization: `Bearer ${await issuer.jwt(...args)}`,
  });
  await call("AccessService/GrantAccess", { name: "granted", grants: grantsOf("PRODUCE") });
  const callers = {
    token: await token("token", { grants: grantsOf("PRODUCE") }),
    prepared: await token("prepared", { grants: grantsOf("PRODUCE", "DELETE") }),
    granted: await jwt("granted", []),
    claims: await jwt("claims", [{ may: ["produce", "delete"], topic }]),
    both: await jwt("both", []),
    claim: await jwt("claim", [{ may: ["produce"], topic }]),
    policy: await jwt("policy", []),
    alone: await jwt("alone", []),
    appender: await token("appender", { grants: grantsOf("APPEND") }),
  };
  const kept = ["token", "prepared", "granted", "claims", "both"];
  assert.deepEqual(await deletions(server, callers), [...kept, "claim", "policy"]);
  const early = await call("AccessService/CreateToken", { name: "e", grants: grantsOf("DELETE") });
  assert.equal(early.outcome, "FEATURE_LEVEL_LOW");

  await upgrade();
  const later = await token("later", { grants: grantsOf("PRODUCE") });
  assert.deepEqual(await deletions(server, { ...callers, later }), kept);

  // A script from before the upgrade leaves nothing behind.
  await call("AccessService/RevokeAccess", { name: "granted", grants: grantsOf("PRODUCE") });
  assert.deepEqual((await call("AccessService/ListAccess", {})).body["names"], []);
});

test("a restore adds delete only to grants from before the upgrade", async (t) => {
  const [source, older] = [await startOlder(t), await startOlder(t)];
  const capture = async () => (await source.call("AccessService/CaptureAccess", {})).body;
  const first = await source.token("first", { grants: grantsOf("PRODUCE") });
  const before = await capture();
  await source.upgrade();
  const second = await source.token("second", { grants: grantsOf("PRODUCE") });
  const after = await capture();
  assert.equal(
    (await older.call("AccessService/RestoreAccess", after)).outcome,
    "FEATURE_LEVEL_LOW",
  );

  const target = await startServer(t);
  for (const state of [before, after])
    assert.equal((await target.call("AccessService/RestoreAccess", state)).outcome, "ok");
  assert.deepEqual(await deletions(target, { first, second }), ["first"]);
});

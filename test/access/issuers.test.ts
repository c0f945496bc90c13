// @runtimes bun

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { NO_LIMITS } from "../../src/access/access-state.ts";
import { actionsOf } from "../../src/access/grants.ts";
import { findSharedKeys } from "../../src/access/issuer-names.ts";
import { parseIssuers } from "../../src/server/jwt-issuers.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { type HeaderFields, startServer } from "../support/in-process/start-server.ts";
import { ownKeys, Provider, writeIssuers } from "./issuers.ts";

const [own, auth0, keycloak] = ["own", "auth0", "keycloak"].map((name) => new Provider(name)) as [
  Provider,
  Provider,
  Provider,
];

const threeIssuers = (dir: string) => ({
  "jwt-keys": own.writeKeys(dir),
  ...writeIssuers(
    dir,
    auth0.table(auth0.writeKeys(dir), 'groups-claim = "https://app.example/roles"'),
    keycloak.table(
      keycloak.writeKeys(dir),
      'groups-claim = "realm_access.roles"\ngrants-claim = "app.may"\naudience = "account"\nlifetime-max = "1h"',
    ),
  ),
});

test("each issuer has its own keys, audience, claims and names", async (t) => {
  const { call } = await startServer(t, threeIssuers);
  const names = ["ann", "group:staff", "jwt:*"].concat(
    ["auth0", "keycloak"].flatMap((one) =>
      ["ann", "group:staff", "*"].map((end) => `jwt@${one}:${end}`),
    ),
  );
  // The topic of each grant tells whose it is.
  for (const [at, name] of names.entries()) {
    const grants = [{ actions: ["ACTION_CONSUME"], topic: `t${at}` }];
    await call("AccessService/GrantAccess", { name, grants, limits: { streams: 1 + at } });
  }
  const seen = async (user: Promise<HeaderFields>) => {
    const { body, outcome } = await call("AccessService/WhoAmI", {}, await user);
    if (outcome !== "ok") return outcome;
    const { grants = [], limits } = body as {
      grants?: { topic: string }[];
      limits: { streams: string };
    };
    return `${body["name"]} ${grants.map(({ topic }) => topic)} ${limits.streams}`;
  };
  const claims = {
    groups: ["staff"],
    "https://app.example/roles": ["staff"],
    realm_access: { roles: ["staff"] },
    proglog: [{ may: ["read"], topic: "claimed" }],
    app: { may: [{ may: ["read"], topic: "nested" }] },
  };
  assert.equal(await seen(own.user("ann", claims)), "ann claimed,t0,t1,t2 1");
  assert.equal(await seen(auth0.user("ann", claims)), "jwt@auth0:ann t3,t4,t5 4");
  const account = { ...claims, aud: "account" };
  assert.equal(await seen(keycloak.user("ann", account)), "jwt@keycloak:ann nested,t6,t7,t8 7");

  assert.equal(await seen(keycloak.user("ann")), "CREDENTIALS_INVALID");
  for (const signer of [own, keycloak]) {
    const borrowed = signer.user("ann", { iss: "https://auth0.example" });
    assert.equal(await seen(borrowed), "CREDENTIALS_INVALID");
  }
  assert.equal(await seen(auth0.user("ann", { iss: "other" })), "CREDENTIALS_INVALID");
  assert.equal(await seen(own.user("jwt@auth0:ann")), "jwt@auth0:ann t2 3");
  assert.equal(await seen(auth0.user("group:staff")), "jwt@auth0:group:staff t5 6");

  const now = Math.floor(Date.now() / 1_000);
  const lasting = (times: object) => seen(keycloak.user("bob", { aud: "account", ...times }));
  assert.equal(await lasting({ iat: now, exp: now + 3_600 }), "jwt@keycloak:bob t8 9");
  for (const times of [
    { iat: now, exp: now + 3_601 },
    { iat: now - 86_400, exp: now + 60 },
    { iat: now + 86_400, exp: now + 86_460 },
    { iat: undefined },
  ]) {
    assert.equal(await lasting(times), "CREDENTIALS_INVALID", JSON.stringify(times));
  }
});

test("the same subject of two issuers has different keys, producers and writer stamps", async (t) => {
  const { call } = await startServer(t, threeIssuers);
  const grant = async (request: object) =>
    (await call("AccessService/GrantAccess", request)).outcome;
  assert.equal(await grant(ownKeys("jwt:*")), "ok");
  assert.equal(await grant(ownKeys("jwt@auth0:*")), "FIELD_INVALID");
  assert.equal(await grant(ownKeys("jwt@auth0:*", "/auth0/{sub}/*")), "ok");
  await call("TopicService/UpdateTopic", { topic: "default", settings: { stampWriter: true } });
  const [first, second] = [await own.user("ann"), await auth0.user("ann")];
  const append = async (key: string, user: HeaderFields) => {
    const records = [{ key: btoa(key), value: btoa("x") }];
    return (await call("LogService/Produce", { topic: "default", records }, user)).outcome;
  };
  assert.equal(await append("ann/1", second), "ACCESS_DENIED");
  assert.equal(await append("/auth0/ann/1", first), "ACCESS_DENIED");
  assert.equal(await append("ann/1", first), "ok");
  assert.equal(await append("/auth0/ann/1", second), "ok");
  const { body } = await call("LogService/Consume", { topic: "default" });
  const records = body["records"] as { record: { headers: { value: string }[] } }[];
  const writers = records.map(({ record }) => atob(record.headers[0]?.value ?? ""));
  assert.deepEqual(writers, ["jwt:ann", "jwt@auth0:ann"]);

  const open = async (user: HeaderFields) =>
    (await call("LogService/OpenProducer", { topic: "default", producerId: "p" }, user)).body;
  const producer = { id: "p", epoch: (await open(first))["epoch"], sequence: 0 };
  await open(second);
  const batch = { topic: "default", producer, records: [{ key: btoa("ann/1"), value: btoa("x") }] };
  assert.equal((await call("LogService/Produce", batch, first)).outcome, "ok");
  await open(first);
  assert.equal((await call("LogService/Produce", batch, first)).outcome, "PRODUCER_FENCED");
});

test("placeholders of different issuers are refused where their keys could meet", () => {
  const holder = (name: string, topic: string, key: string) => ({
    name,
    limits: NO_LIMITS,
    grants: [{ actions: actionsOf(["read"]), topic, key }],
  });
  const meets = (name: string, topic: string, key: string, stored = "u/{sub}/*") =>
    findSharedKeys(holder(name, topic, key), [holder("jwt@a:*", "chat*", stored)]) !== undefined;
  assert.ok(meets("jwt@b:*", "chats", "u/{email}/*"));
  assert.ok(meets("group:staff", "*", "{sub}/*"));
  assert.ok(meets("jwt@b:ann", "ch*", "u/b/{sub}"));
  assert.ok(!meets("jwt@a:group:staff", "chats", "u/{sub}/*"));
  assert.ok(!meets("jwt@b:*", "orders", "u/{sub}/*"));
  assert.ok(!meets("jwt@b:*", "chats", "v/{sub}/*"));
  assert.ok(!meets("jwt@b:*", "chats", "/b/{sub}/*", "{sub}/*"));
});

test("an issuer whose keys do not arrive delays no other", async (t) => {
  const provider = createServer().listen(0, "127.0.0.1");
  await once(provider, "listening");
  t.after(() => void provider.close().closeAllConnections());
  const url = `http://127.0.0.1:${(provider.address() as AddressInfo).port}/keys`;
  const { call } = await startServer(t, (dir) =>
    writeIssuers(dir, auth0.table(url), keycloak.table(keycloak.writeKeys(dir))),
  );
  const asked = once(provider, "request");
  const waiting = call("AccessService/WhoAmI", {}, await auth0.user("ann"));
  const [, response] = await asked;
  const other = call("AccessService/WhoAmI", {}, await keycloak.user("ann"));
  assert.equal((await Promise.race([waiting, other])).body["name"], "jwt@keycloak:ann");
  response.writeHead(500).end();
  assert.equal((await waiting).outcome, "ACCESS_UNKNOWN");
});

test("a mistake in the file of issuers is named", () => {
  const { settings } = resolveSettings({ flags: { "jwt-issuer": "taken" }, env: {} });
  const usable = '[a]\nissuer = "a"\nkeys = "a.pem"\n';
  for (const [text, message] of [
    ['issuer = "a"', /"issuer" is not a table/],
    ["[A]", /\[A\] is not a valid name/],
    ['[a]\nkeys = "a.pem"', /\[a\] has no "issuer"/],
    ['[a]\nissuer = ""', /"issuer" in \[a\] is empty/],
    ['[a]\nkeys = "http://keys.example"', /not a secure URL/],
    [`${usable}audiense = "x"`, /"audiense" in \[a\] is unknown.*audience/],
    [`${usable}lifetime-max = 5`, /has no unit/],
    [usable + usable.replace("[a]", "[b]"), /\[b\] has the same issuer as \[a\]/],
    [usable.replace('"a"', '"taken"'), /same issuer as --jwt-issuer/],
    ["[a", /at 1:/],
  ] as const) {
    assert.throws(() => parseIssuers(text, settings), { name: "RangeError", message });
  }
});

// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { createClient } from "@connectrpc/connect";
import { type AccessCommand, AccessState, NO_LIMITS } from "../../src/access/access-state.ts";
import { ACTIONS } from "../../src/access/grants.ts";
import { ByteWriter, concat } from "../../src/base/bytes.ts";
import { DAY_MS } from "../../src/base/units.ts";
import {
  AccessService,
  Action,
  CallerLimitsSchema,
  GrantSchema,
} from "../../src/gen/proglog/v1/access_service_pb.ts";
import { findAdministratorToken } from "../../src/server/access-files.ts";
import { failsWith, GRPC, WAYS } from "../support/in-process/api.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const USAGE = 2;
const DAY_US = DAY_MS * 1_000;
const GRANT = { actions: [Action.CONSUME], topic: "orders" };

/** A server, and the options with which its administrator calls it. */
async function start(t: TestContext) {
  const dir = makeDirectory();
  const server = await LocalServer.start(dir);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const port = Number(server.address.split(":")[1]);
  const headers = { authorization: `Bearer ${await findAdministratorToken(dir, () => true)}` };
  return { server, port, access: createClient(AccessService, GRPC.open(port)), admin: { headers } };
}

/** What CaptureAccess returns after these commands, which were applied ten days ago. */
function captured(...commands: readonly AccessCommand[]): Uint8Array {
  const state = new AccessState();
  for (const command of commands) state.apply(command, Date.now() * 1_000 - 10 * DAY_US);
  const writer = new ByteWriter();
  state.write(writer);
  return writer.finish();
}

function createToken(
  name: string,
  expireTimeUs = 0,
  actions: number = ACTIONS.consume,
): AccessCommand {
  const [grants, hash] = [[{ actions, topic: "orders" }], new Uint8Array(32)];
  return { kind: "createToken", name, grants, limits: NO_LIMITS, hash, expireTimeUs };
}

test("a request is refused if a grant has an unknown field or no topic, in JSON and in binary", async (t) => {
  const { server, port, access, admin } = await start(t);
  const actions = ["ACTION_CONSUME"];
  const refused: readonly (readonly [object, RegExp])[] = [
    [{ grants: [{ actions, topic: "orders", key: "user-17" }] }, /limited to keys, not consume/],
    [{ grants: [{ actions, topic: "orders", keys: null }] }, /field "grants\[0\].keys"/],
    [{ grants: [{ actions, topics: "orders" }] }, /field "grants\[0\].topics"/],
    [{ grant: [{ actions, topic: "orders" }] }, /field "grant"/],
    [{ grants: [{ actions }] }, /topic: a value is required/],
    [{ grants: [{ actions, topic: null }] }, /topic: a value is required/],
    [{ grants: [{ actions, topic: "" }] }, /topic: a value is required/],
    [
      { grants: [{ actions: ["ACTION_ADMIN"], topic: "orders" }] },
      /expected "\*" for the action admin/,
    ],
  ];
  for (const method of ["CreateToken", "GrantAccess", "RevokeAccess"]) {
    for (const [fields, expected] of refused) {
      const response = await fetch(`http://${server.address}/${AccessService.typeName}/${method}`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ name: "ann", ...fields }),
      });
      assert.match(((await response.json()) as { message: string }).message, expected);
      assert.equal(response.status, 400);
    }
  }
  const $unknown = [{ no: 9, wireType: WireType.Varint, data: Uint8Array.of(1) }];
  const grants = [Object.assign(create(GrantSchema, GRANT), { $unknown })];
  const limits = Object.assign(create(CallerLimitsSchema), { $unknown });
  for (const way of WAYS.filter(({ isBinary }) => isBinary)) {
    const client = createClient(AccessService, way.open(port));
    await failsWith(client.createToken({ name: "ann", grants }), "FIELD_UNKNOWN");
    await failsWith(client.grantAccess({ name: "ann", grants }), "FIELD_UNKNOWN");
    await failsWith(client.revokeAccess({ name: "ann", grants }), "FIELD_UNKNOWN");
    await failsWith(client.createToken({ name: "ann", grants: [GRANT], limits }), "FIELD_UNKNOWN");
  }
  assert.equal((await access.whoAmI({}, admin)).unguarded, true, "something was granted");
});

test("the command line does not widen a grant whose --topic is empty or cannot apply", async (t) => {
  const { server, access, admin } = await start(t);
  const refused: readonly (readonly [readonly string[], RegExp])[] = [
    [["token", "create", "ann", "--may", "consume", "--topic", ""], /--topic: "" is an empty list/],
    [["access", "grant", "ann", "--may", "consume", "--topic", " ,"], /is an empty list/],
    [
      ["token", "create", "ann", "--may", "consume,admin", "--topic", "a"],
      /Cannot limit admin to --topic a/,
    ],
    [["access", "grant", "ann", "--may", "monitor", "--topic", "a"], /Cannot limit monitor/],
    [["access", "revoke", "ann", "--may", ""], /--may: "" is an empty list/],
  ];
  for (const [args, message] of refused) {
    const { code, stderr } = await server.run(args);
    assert.match(stderr, message);
    assert.equal(code, USAGE);
  }
  assert.equal((await access.whoAmI({}, admin)).unguarded, true, "something was granted");
});

test("a grant covers all topics only if it says so, and can then be revoked without a topic", async (t) => {
  const { server, access, admin } = await start(t);
  for (const command of ["token create ann", "access grant anonymous"]) {
    for (const may of [
      "consume",
      "monitor,read",
      "read:a,produce",
      "read --key a",
      "work --group g",
    ]) {
      const { code, stderr } = await server.run(`${command} --may ${may}`.split(" "));
      assert.match(stderr, /Cannot grant \w+ without a topic: add --topic NAME, or --topic '\*'/);
      assert.equal(code, USAGE);
    }
  }
  const grants = [{ ...GRANT, topic: "" }];
  await failsWith(access.createToken({ name: "ann", grants }, admin), "FIELD_INVALID");
  await failsWith(access.grantAccess({ name: "ann", grants }, admin), "FIELD_INVALID");
  assert.equal((await access.whoAmI({}, admin)).unguarded, true, "something was granted");

  const run = async (line: string) => (await server.run(line.split(" "))).stderr;
  assert.match(await run("token create ops --may admin"), /Created token ops: admin\n/);
  assert.match(await run("token create mon --may monitor,read:a"), /mon: monitor; read on a\n/);
  assert.match(await run("access grant bob --may consume --topic *"), /consume on all topics\n/);
  assert.match(await run("access revoke bob --may consume"), /bob may: nothing\n/);
});

test("a replaced token keeps its grants, its limits and its expiry, unless it gets a new one", async (t) => {
  const { access, admin } = await start(t);
  const request = {
    name: "ci",
    grants: [GRANT],
    limits: { streams: 3n },
    ttl: { seconds: 86_400n },
  };
  const { token: created } = await access.createToken(request, admin);
  assert.ok(created?.expireTime);
  const { token, secret } = await access.replaceToken({ name: "ci" }, admin);
  assert.deepEqual(token?.expireTime, created.expireTime);
  const self = await access.whoAmI({}, { headers: { authorization: `Bearer ${secret}` } });
  assert.deepEqual(
    [self.grants, self.limits, self.expireTime],
    [created.grants, created.limits, created.expireTime],
  );

  // In either order of the two calls, the new expiry is the result.
  const [{ token: shortened }] = await Promise.all([
    access.replaceToken({ name: "ci", ttl: { seconds: 600n } }, admin),
    access.replaceToken({ name: "ci" }, admin),
  ]);
  assert.ok(shortened?.expireTime && shortened.expireTime.seconds < created.expireTime.seconds);
  assert.deepEqual(
    (await access.listTokens({}, admin)).tokens[0]?.expireTime,
    shortened.expireTime,
  );

  await access.createToken({ name: "permanent", grants: [GRANT] }, admin);
  const { token: permanent } = await access.replaceToken({ name: "permanent" }, admin);
  assert.deepEqual([permanent?.name, permanent?.expireTime], ["permanent", undefined]);
  await failsWith(access.replaceToken({ name: "missing" }, admin), "TOKEN_NOT_FOUND");
});

test("an expired token is replaced only with a new expiry", async (t) => {
  const { access, admin } = await start(t);
  const state = captured(createToken("ci", Date.now() * 1_000 - DAY_US / 2));
  await access.restoreAccess({ state }, admin);
  await assert.rejects(access.replaceToken({ name: "ci" }, admin), /token "ci" expired at 20/);
  const { secret } = await access.replaceToken({ name: "ci", ttl: { seconds: 600n } }, admin);
  assert.equal(
    (await access.whoAmI({}, { headers: { authorization: `Bearer ${secret}` } })).name,
    "ci",
  );
});

test("archived access is refused if it has unknown parts or a grant that no request could create", async (t) => {
  const { access, admin } = await start(t);
  const valid = captured(createToken("ci"));
  const ofNewerPart = Buffer.from(valid);
  // The byte before the topic's length says which part of the topic a grant covers.
  ofNewerPart[ofNewerPart.indexOf("orders") - 2] = 3;
  const refused: readonly (readonly [Uint8Array, RegExp])[] = [
    [ofNewerPart, /unknown part 3/],
    [concat([valid, Uint8Array.of(1, 2)]), /2 unexpected trailing bytes/],
    [
      captured(createToken("ci", 0, ACTIONS.admin)),
      /of "ci" is invalid: expected "\*" for the action admin/,
    ],
  ];
  for (const [state, message] of refused) {
    await assert.rejects(access.restoreAccess({ state }, admin), message);
  }
  assert.equal((await access.restoreAccess({ state: valid }, admin)).tokens, 1);
});

test("a token that was replaced days before the restore comes back", async (t) => {
  const { access, admin } = await start(t);
  const oldExpireTimeUs = Date.now() * 1_000 - 9 * DAY_US;
  const hash = new Uint8Array(32).fill(1);
  const state = captured(createToken("ci"), {
    kind: "replaceToken",
    name: "ci",
    hash,
    expireTimeUs: 0,
    oldExpireTimeUs,
  });
  await access.restoreAccess({ state }, admin);
  const { tokens } = await access.listTokens({}, admin);
  assert.deepEqual(
    tokens.map(({ name, expireTime }) => [name, expireTime]),
    [["ci", undefined]],
  );
});

test("access stays restricted after the restore of a cluster whose last token was revoked", async (t) => {
  const { access, admin } = await start(t);
  const state = captured(createToken("ci"), { kind: "revokeToken", name: "ci" });
  await access.restoreAccess({ state }, admin);
  await failsWith(access.listTokens({}), "CREDENTIALS_MISSING");
  assert.deepEqual((await access.listAccess({}, admin)).names, []);
});

test("the command line escapes controls in names and in the server's messages, also in a pipe", async (t) => {
  const { server, access, admin } = await start(t);
  const name = "ann\u202e\u2028";
  await access.grantAccess({ name, grants: [GRANT] }, admin);
  const listed = await server.run(["access", "list"]);
  assert.match(listed.stdout.toString(), /^"ann\\u202e\\u2028" +consume on orders$/m);
  const json = (await server.run(["access", "list", "-o", "json"])).stdout.toString();
  assert.match(json, /^[ -~]+\n$/);
  assert.equal(JSON.parse(json).name, name);
  const { stderr } = await server.run(["access", "revoke", name, "--may", "produce"]);
  assert.match(stderr, /Cannot revoke grants from "ann\\u202e\\u2028"/);
});

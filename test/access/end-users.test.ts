import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "proglog";
import { startServer } from "../support/in-process/start-server.ts";
import { Issuer } from "./matrix/callers.ts";

test("one stored grant gives every user of an issuer their own keys", async (t) => {
  const issuer = await Issuer.create();
  const { call, server, url } = await startServer(t, async (dir) => {
    await writeFile(join(dir, "jwt.pem"), issuer.publicKey);
    return { "jwt-keys": join(dir, "jwt.pem") };
  });
  const grant = ["jwt:*", "--may", "read,append", "--topic", "default", "--key", "{sub}/*"];
  const { stderr } = await server.run(["access", "grant", ...grant]);
  assert.match(stderr, /jwt:\* may: read, append on default, key \{sub\}\/\*/);
  const topicOf = async (name: string) => {
    const log = connect(url, { token: await issuer.jwt(name, []) });
    t.after(() => log.close());
    return log.topic("default");
  };
  const [ann, bob, nested] = [await topicOf("ann"), await topicOf("bob"), await topicOf("ann/x")];

  const followed = ann.read({ key: "ann/1", follow: true });
  await bob.append({ key: "bob/1", value: "b" });
  await ann.append({ key: "ann/1", value: "a" });
  await ann.transact(["ann/1"], ([last]) => [{ key: "ann/1", value: `${last?.text()}+` }]);
  assert.equal((await ann.latest(["ann/1"]))[0]?.text(), "a+");
  for (const text of ["a", "a+"]) assert.equal((await followed.next()).value?.text(), text);
  await followed.return?.();

  const denied = { reason: "ACCESS_DENIED" };
  await assert.rejects(bob.latest(["ann/1"]), { ...denied, message: /read key "ann\/1"/ });
  await assert.rejects(bob.append({ key: "ann/1", value: "x" }), denied);
  await assert.rejects(bob.read({ key: "ann/1", follow: true }).next(), denied);
  await assert.rejects(bob.read().next(), { ...denied, message: /only on some keys/ });
  await assert.rejects(nested.latest(["ann/x/1"]), denied);
  const self = await server.run(["whoami"], "", { PROGLOG_TOKEN: await issuer.jwt("ann", []) });
  assert.match(self.stdout.toString(), /may +read, append on default, key ann\/\*\n/);

  // A backup of access keeps the key.
  const { body } = await call("AccessService/CaptureAccess", {});
  await server.run(["access", "revoke", ...grant]);
  await assert.rejects(ann.latest(["ann/1"]), denied);
  await call("AccessService/RestoreAccess", body);
  await ann.latest(["ann/1"]);
  await assert.rejects(ann.latest(["bob/1"]), denied);
});

test("the CLI refuses a key or a group that would not limit the grant", async (t) => {
  const { server } = await startServer(t);
  const create = (...flags: string[]) => server.run(["token", "create", "t", ...flags]);
  for (const [flags, error] of [
    [["--may", "read,consume", "--key", "a"], /Cannot limit consume to --key/],
    [["--may", "work,consume", "--group", "g"], /Cannot limit consume to --group/],
    [["--may", "read", "--key", ""], /--key/],
    [["--may", "work"], /add --group/],
    [["--may", "produce", "--group", "g"], /Cannot limit produce to --group/],
    [["--may", "read:"], /empty topic/],
    [["--may", "admin:a"], /whole cluster/],
    [["--may", "read:a", "--topic", "b"], /already names its topic/],
    [["--may", "read:a", "--key", "{sub}/*"], /a token has no claims/],
  ] as const) {
    const { code, stderr } = await create(...flags);
    assert.equal(code, 2, stderr);
    assert.match(stderr, error);
  }
  const { stderr } = await create("--may", "append,work", "--topic", "jobs", "--group", "a,b*");
  assert.match(stderr, /append on jobs; work on jobs, group a; work on jobs, group b\*/);
});

test("the token of a transactional worker has each action on its own topic", async (t) => {
  const { server } = await startServer(t);
  const flags = ["--may", "work,read:out,produce:out", "--topic", "in", "--group", "g"];
  const { stderr } = await server.run(["token", "create", "t", ...flags]);
  assert.match(stderr, /: work on in, group g; read, produce on out\n/);
});

test("a caller that can only append learns that a transaction needs produce", async (t) => {
  const { server, url } = await startServer(t);
  const { stdout } = await server.run(["token", "create", "t", "--may", "append:default"]);
  const log = connect(url, { token: stdout.toString().trim() });
  t.after(() => log.close());
  const committing = log.transaction((one) => one.append(log.topic("default"), "a"));
  await assert.rejects(committing, /does not have the "produce" permission/);
});

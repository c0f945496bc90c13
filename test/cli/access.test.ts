// @runtimes bun

import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { chmod, cp, readFile, stat, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { request } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { SignJWT } from "jose";
import { CliProcess, type CliResult, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { MemoryLogger } from "../support/in-process/api.ts";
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

function done({ code, stdout, stderr }: CliResult): string {
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

function hasSaid({ lines }: MemoryLogger, words: RegExp): boolean {
  return lines.some(({ message, cause }) => words.test(`${message} ${cause}`));
}

const NOT_ALLOWED = 6;
const UNAVAILABLE = 5;

/** That of the book's proglog. */
const MODEL = [
  "[request_definition]\nr = sub, obj, act\n[policy_definition]\np = sub, obj, act",
  "[policy_effect]\ne = some(where (p.eft == allow))",
  "[matchers]\nm = r.sub == p.sub && r.obj == p.obj && r.act == p.act\n",
].join("\n");

test("the first token keeps others out, and never the one who has the data directory", async () => {
  const dataDir = join(dir, "tokens");
  const server = await LocalServer.start(dataDir);
  const stranger = { PROGLOG_DATA_DIR: join(dir, "nothing") };
  assert.match(
    done(await server.run(["whoami"], "", stranger)),
    /^name +anonymous\n.*\nmay +everything: access control is off/m,
  );

  const made = await server.run(
    ["token", "create", "billing", "--may", "consume,monitor", "--topic", "def*"],
    "",
    stranger,
  );
  const token = done(made);
  assert.match(token, /^proglog_[\w-]{48}\n$/);
  assert.match(made.stderr, /Created token billing: consume on def\*; monitor\n/);
  assert.match(made.stderr, /Access control is now on: clients can do only what/);
  const tokenFile = join(dir, "token");
  await writeFile(tokenFile, `# For billing.\r\n${token}`);

  const refused = await server.run(["topic", "list"], "", stranger);
  assert.equal(refused.code, NOT_ALLOWED);
  assert.match(refused.stderr, /authentication is required/);
  for (const shown of [
    { args: ["--token-file", tokenFile], env: stranger },
    { args: [], env: { ...stranger, PROGLOG_TOKEN: token } },
    { args: [], env: { ...stranger, PROGLOG_TOKEN: `# For billing.\r\n${token}` } },
    { args: [], env: { ...stranger, PROGLOG_TOKEN_FILE: tokenFile } },
  ]) {
    assert.match(
      done(await server.run(["topic", "list", ...shown.args], "", shown.env)),
      /default/,
    );
    const denied = await server.run(["produce", "default", ...shown.args], "x\n", shown.env);
    assert.equal(denied.code, NOT_ALLOWED);
    assert.match(denied.stderr, /token "billing" does not have the "append" permission/);
  }

  assert.equal((await stat(join(dataDir, "admin-token"))).mode & 0o777, 0o600);
  assert.match(done(await server.run(["whoami"])), /^name +administrator$/m);
  assert.match(
    done(await server.run(["token", "list"])),
    /^billing +never +consume on def\*; monitor$/m,
  );

  const again = done(await server.run(["token", "replace", "billing", "--keep-old", "0s"]));
  const old = await server.run(["topic", "list", "--token-file", tokenFile], "", stranger);
  assert.equal(old.code, NOT_ALLOWED);
  assert.match(
    done(await server.run(["whoami"], "", { ...stranger, PROGLOG_TOKEN: again })),
    /billing/,
  );
  await server.stop();

  const restarted = await LocalServer.start(dataDir);
  assert.match(
    done(await restarted.run(["whoami"], "", { ...stranger, PROGLOG_TOKEN: again })),
    /billing/,
  );
  assert.equal((await restarted.run(["topic", "list"], "", stranger)).code, NOT_ALLOWED);
  done(await restarted.run(["token", "revoke", "billing"]));
  assert.equal(
    (await restarted.run(["whoami"], "", { ...stranger, PROGLOG_TOKEN: again })).code,
    NOT_ALLOWED,
  );
  // Nobody is let in again since there is no token left.
  assert.equal((await restarted.run(["topic", "list"], "", stranger)).code, NOT_ALLOWED);
  await restarted.stop();
});

test("certificates are known by their names, next to tokens, and a policy file counts at once", async () => {
  const certs = join(dir, "certs");
  done(await runCli(["cert", certs, "--client", "root,guest"]));
  assert.equal((await stat(join(certs, "ca.key"))).mode & 0o777, 0o600);
  const policyFile = join(dir, "policy.csv");
  const modelFile = join(dir, "model.conf");
  await writeFile(policyFile, "p, root, *, produce\np, root, *, consume\n");
  await writeFile(modelFile, MODEL);
  const probeAddress = `127.0.0.1:${await freePort()}`;
  const settings = {
    "tls-cert": join(certs, "server.pem"),
    "tls-key": join(certs, "server.key"),
    "tls-client-ca": join(certs, "ca.pem"),
    "tls-client-auth": "request",
    "acl-model": modelFile,
    "acl-policy": policyFile,
    "probe-listen": probeAddress,
  };
  const logger = new MemoryLogger();
  const server = await LocalServer.start(join(dir, "certified"), settings, logger);
  // Who asks how the server is has no certificate and no token, and gets nothing else.
  const probe = (path: string) => fetch(`http://${probeAddress}${path}`);
  assert.equal(await (await probe("/readyz")).text(), "ready\n");
  for (const path of ["/metrics", "/proglog.v1.TopicService/ListTopics"]) {
    assert.equal((await probe(path)).status, 404, path);
  }
  const trust = ["--tls-ca", join(certs, "ca.pem")];
  const as = (name: string) => [
    ...trust,
    ...["--client-cert", join(certs, `${name}.pem`), "--client-key", join(certs, `${name}.key`)],
  ];
  done(await server.run(["produce", "default", ...as("root")], "one\n"));
  const guest = await server.run(["produce", "default", ...as("guest")], "two\n");
  assert.equal(guest.code, NOT_ALLOWED);
  assert.match(
    guest.stderr,
    /Cannot view topic "default": caller "guest" has no permissions on it/,
  );

  // Without a certificate: the token in the data directory, and one of the first name that it can give.
  done(
    await server.run([
      "access",
      "grant",
      "guest",
      "--may",
      "produce",
      "--topic",
      "default",
      ...trust,
    ]),
  );
  done(await server.run(["produce", "default", ...as("guest")], "two\n"));

  await writeFile(policyFile, "p, root, *\n");
  await eventually("the log entry", () => hasSaid(logger, /Cannot load a changed file/));
  assert.ok(hasSaid(logger, /line 1 of the policy is invalid: expected 3 values, got 2/));
  done(await server.run(["produce", "default", ...as("root")], "three\n"));
  await writeFile(policyFile, "p, root, *, consume\n");
  await eventually("the log entry", () =>
    hasSaid(logger, /Reloaded the TLS and access control files because/),
  );
  assert.equal(
    (await server.run(["produce", "default", ...as("root")], "four\n")).code,
    NOT_ALLOWED,
  );
  await server.stop();
});

test("renewed certificates count at once, beside a policy with a slip too, and streams go on", async () => {
  const [old, next] = [join(dir, "old"), join(dir, "next")];
  for (const certs of [old, next]) done(await runCli(["cert", certs, "--client", "root"]));
  const files = join(dir, "renewed");
  await cp(old, files, { recursive: true });
  const [modelFile, policyFile] = [join(files, "model.conf"), join(files, "policy.csv")];
  await writeFile(modelFile, MODEL);
  await writeFile(policyFile, "p, root, *, produce\np, root, *, consume\n");
  const settings = {
    "tls-cert": join(files, "server.pem"),
    "tls-key": join(files, "server.key"),
    "tls-client-ca": join(files, "ca.pem"),
    "tls-client-auth": "request",
    "acl-model": modelFile,
    "acl-policy": policyFile,
  };
  const logger = new MemoryLogger();
  const server = await LocalServer.start(join(dir, "renewing"), settings, logger);
  const by = (certs: string) => [
    ...["--tls-ca", join(certs, "ca.pem"), "--client-cert", join(certs, "root.pem")],
    ...["--client-key", join(certs, "root.key")],
  ];
  done(await server.run(["produce", "default", ...by(old)], "one\n"));
  const tail = new CliProcess(["consume", "default", "--follow", ...by(old)], {
    PROGLOG_SERVER: server.address,
  });
  await tail.until(() => tail.stdout === "one\n");

  // What a certificate's holder is called is nobody's to say.
  const claimed = await get(`https://${server.address}/metrics`, join(old, "ca.pem"), {
    authorization: "certificate root",
  });
  assert.equal(claimed, 401);

  await writeFile(policyFile, "p, root, *\n");
  for (const name of ["ca.pem", "server.key", "server.pem"]) {
    await cp(join(next, name), join(files, name));
  }
  const isNew = async () =>
    (await server.run(["produce", "default", ...by(next)], "two\n")).code === 0;
  await eventually("the new file to be loaded", isNew);
  assert.ok(hasSaid(logger, /line 1 of the policy is invalid/));
  await tail.until(() => tail.stdout === "one\ntwo\n");
  const trust = ["--tls-ca", join(next, "ca.pem")];
  const late = await server.run(["produce", "default", ...by(old), ...trust], "three\n");
  assert.equal(late.code, NOT_ALLOWED);
  assert.match(late.stderr, /The client certificate was rejected/);
  tail.child.kill("SIGTERM");
  await tail.ended;
  await server.stop();
});

test("JWTs are checked with the keys that an identity provider publishes, as soon as it does", async (t) => {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  let keys: object | undefined;
  const provider = createServer((_request, response) => {
    response.writeHead(keys === undefined ? 503 : 200).end(JSON.stringify(keys));
  }).listen(0, "127.0.0.1");
  t.after(() => provider.close());
  await once(provider, "listening");
  const address = `http://127.0.0.1:${(provider.address() as AddressInfo).port}/keys`;
  const logger = new MemoryLogger();
  const server = await LocalServer.start(join(dir, "provided"), { "jwt-keys": address }, logger);
  const token = await new SignJWT({ proglog: { may: "produce", topic: "default" } })
    .setProtectedHeader({ alg: "EdDSA", kid: "1" })
    .setSubject('Doe, "JD"')
    .setAudience("proglog")
    .setExpirationTime("1m")
    .sign(privateKey);
  const whoAmI = () => server.run(["whoami"], "", { PROGLOG_TOKEN: token });
  const refused = await whoAmI();
  assert.equal(refused.code, UNAVAILABLE);
  assert.match(
    refused.stderr,
    /the issuer's signing keys cannot be fetched: expected HTTP status 200, got 503/,
  );
  await eventually("the log entry", () => hasSaid(logger, /Cannot fetch the JWT signing keys/));
  keys = { keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1" }] };
  await eventually("the command to succeed", async () => (await whoAmI()).code, { is: 0 });
  assert.match(done(await whoAmI()), /^name +Doe, "JD"\nknown +by a JWT/m);
  await server.stop();
});

/** Status of a page that is asked for without a certificate. */
async function get(url: string, caFile: string, headers: Record<string, string>): Promise<number> {
  const ca = await readFile(caFile);
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  const asked = request(url, { ca, headers, servername: "localhost", agent: false }, (response) => {
    response.resume();
    resolve(response.statusCode ?? 0);
  });
  asked.on("error", reject).end();
  return await promise;
}

test("a token is read out of the files that people make, and a wrong one is said to be so", async () => {
  const file = join(dir, "odd-token");
  const run = () => runCli(["whoami", "--server", "127.0.0.1:1", "--token-file", file]);
  await writeFile(file, "two words\n");
  assert.match(
    (await run()).stderr,
    /odd-token for --token-file: the file does not contain a token/,
  );
  await writeFile(file, "# nothing\n\n");
  assert.match((await run()).stderr, /the file does not contain a token/);
  await chmod(file, 0o600);
  assert.equal((await readFile(file)).length, 11);
});

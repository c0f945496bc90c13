// @tiers ci
// @runtimes bun node deno

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { type LogFields, SILENT_LOGGER } from "../../src/base/environment.ts";
import { DAY_MS } from "../../src/base/units.ts";
import { makeAuthority, makeCertificate, validFor } from "../../src/cli/commands/cert.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { Server } from "../../src/server/server.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: a mistake in the settings of a secured cluster gets a message that names the setting. Method: real certificates
// and servers, with one mistake at a time.

type Flags = Readonly<Record<string, string>>;

const pair = (name: string): Flags => ({ "tls-cert": `${name}.pem`, "tls-key": `${name}.key` });
const CA = { "cluster-ca": "ca.pem" };
const SECRET = { "cluster-secret-file": "one.secret" };
const CORRECT = { ...pair("server"), ...CA };

/** Writes the files that the cases name, and returns their directory. */
async function writeFiles(t: TestContext): Promise<string> {
  const dir = makeDirectory();
  t.after(() => removeDirectory(dir));
  const valid = validFor(Date.now(), 100 * DAY_MS);
  // Both CAs have the same name, as after running the same command twice.
  const [ca, otherCa] = [await makeAuthority("CA", valid), await makeAuthority("CA", valid)];
  const hosts = ["127.0.0.1"];
  const issuer = await makeCertificate("intermediate", [], ca, valid);
  const leaf = await makeCertificate("server", hosts, issuer, valid);
  const pairs = {
    chained: { cert: leaf.cert + issuer.cert, key: leaf.key },
    ca,
    "other-ca": otherCa,
    server: await makeCertificate("server", hosts, ca, valid),
    foreign: await makeCertificate("server", hosts, otherCa, valid),
    misnamed: await makeCertificate("server", ["db9.example.com"], ca, valid),
    expired: await makeCertificate("server", hosts, ca, validFor(Date.now() - 2 * DAY_MS, DAY_MS)),
  };
  for (const [name, { cert, key }] of Object.entries(pairs)) {
    writeFileSync(join(dir, `${name}.pem`), cert);
    writeFileSync(join(dir, `${name}.key`), key);
  }
  for (const name of ["one", "two"])
    writeFileSync(join(dir, `${name}.secret`), `${name.repeat(10)}\n`);
  return dir;
}

function withPaths(dir: string, flags: Flags): Flags {
  const pathOf = (value: string) => (/\.(pem|key|secret)$/.test(value) ? join(dir, value) : value);
  return Object.fromEntries(Object.entries(flags).map(([name, value]) => [name, pathOf(value)]));
}

function writeConfig(dir: string, flags: Flags): void {
  const settings = Object.entries({ join: "127.0.0.1:1", ...withPaths(dir, flags) });
  writeFileSync(
    join(dir, "proglog.toml"),
    settings.map(([name, value]) => `${name} = "${value}"\n`).join(""),
  );
}

async function checkConfig(dir: string): Promise<string> {
  return (await runCli(["serve", "--check-config", "--config", join(dir, "proglog.toml")])).stderr;
}

const VALID = /^proglog: The configuration is valid\n$/;

test("--check-config names the setting of each mistake that one server can detect", async (t) => {
  const dir = await writeFiles(t);
  const forPages = { ...CORRECT, ...MUTUAL_TLS, "cors-origins": "https://app.example.com" };
  const cases: readonly (readonly [Flags, RegExp])[] = [
    [CORRECT, VALID],
    [{ ...pair("server"), ...SECRET, "tls-client-ca": "ca.pem" }, VALID],
    [{ ...CORRECT, ...pair("misnamed"), advertise: "DB9.example.com.:8400" }, VALID],
    [{ ...pair("server"), ...SECRET }, /a public CA.*set --cluster-ca/],
    [
      { ...CORRECT, "cluster-ca": "other-ca.pem" },
      /--tls-cert is not signed by the CA of --cluster-ca/,
    ],
    [{ ...CORRECT, "cluster-ca": "ca.key" }, /--cluster-ca: it contains no certificate/],
    [{ ...CORRECT, "cluster-ca": "expired.pem" }, /The CA of --cluster-ca expired/],
    [{ ...CA, ...pair("chained") }, /--cluster-ca .* add the intermediate CA/],
    [CA, /set --tls-cert and --tls-key/],
    [forPages, /in Firefox.* set --tls-client-auth request/],
    [{ ...forPages, "tls-client-auth": "request" }, VALID],
    [{ ...CORRECT, "cors-origins": "https://app.example.com" }, VALID],
    [{ ...CORRECT, ...pair("misnamed") }, /127.0.0.1 \(DNS:db9.example.com\): correct --advertise/],
    [{ ...CORRECT, "kafka-advertise": "kafka.example.com:9092" }, /correct --kafka-advertise/],
    [{ ...CORRECT, "tls-key": "foreign.key" }, /--tls-key: the key does not match/],
    [{ ...CORRECT, "tls-key": "missing.key" }, /Cannot read .* for --tls-key/],
    [{ ...CORRECT, join: "db2.example.com:8400" }, /set --listen 0.0.0.0:8400/],
    [{ ...CORRECT, listen: "0.0.0.0:8400" }, /--access closed/],
    [{ ...CORRECT, listen: "0.0.0.0:8400", access: "closed" }, /set --advertise/],
    [{ ...CORRECT, advertise: ":8400" }, /Cannot read "advertise"/],
    [{ ...CORRECT, advertise: "$NAME:8400" }, /host \$NAME .* correct --advertise/],
    [{ ...CORRECT, "bootstrap-expect": "3" }, /--join: list all 3 servers/],
  ];
  for (const [flags, expected] of cases) {
    writeConfig(dir, flags);
    assert.match(await checkConfig(dir), expected);
  }
});

test("files that were saved on Windows are accepted", async (t) => {
  for (const encoding of ["utf8", "utf16le"] as const) {
    const dir = await writeFiles(t);
    const flags = { ...CORRECT, ...SECRET };
    writeConfig(dir, flags);
    for (const name of ["proglog.toml", ...Object.values(flags)]) {
      const text = readFileSync(join(dir, name), "utf8").replaceAll("\n", "\r\n");
      writeFileSync(join(dir, name), `\uFEFF${text}`, encoding);
    }
    assert.match(await checkConfig(dir), VALID);
  }
});

const MUTUAL_TLS = { "tls-client-ca": "ca.pem" };

const DISAGREEMENTS: Record<string, readonly [member: Flags, joiner: Flags, expected: RegExp]> = {
  "no CA": [CORRECT, pair("server"), /set --cluster-ca/],
  "another CA": [CORRECT, { ...pair("foreign"), "cluster-ca": "other-ca.pem" }, /set --cluster-ca/],
  "a certificate from another CA": [CORRECT, { ...CA, ...pair("foreign") }, /--cluster-ca/],
  "a certificate that the handshake rejects": [
    { ...pair("server"), ...MUTUAL_TLS },
    { ...pair("foreign"), ...MUTUAL_TLS },
    /--tls-client-ca/,
  ],
  "a certificate for another host": [
    CORRECT,
    { ...CA, ...pair("misnamed") },
    /--advertise or --tls-cert/,
  ],
  "a peer's certificate for another host": [
    { ...CA, ...pair("misnamed") },
    CORRECT,
    /Add this host to its --tls-cert/,
  ],
  "a peer's expired certificate": [{ ...CA, ...pair("expired") }, CORRECT, /renew its --tls-cert/],
  "an advertised name that the certificate lacks": [
    CORRECT,
    { ...CORRECT, advertise: "localhost:1" },
    /not valid for localhost:1. Correct its --advertise/,
  ],
  "no TLS": [CORRECT, {}, /--tls-cert/],
  "a peer without TLS": [{}, CORRECT, /--tls-cert/],
  "another secret": [
    SECRET,
    { "cluster-secret-file": "two.secret" },
    /different.*--cluster-secret-file/,
  ],
  "no secret": [SECRET, {}, /--cluster-secret-file/],
  "a peer without a secret": [{}, SECRET, /no cluster secret.*--cluster-secret-file/],
  "a wrong advertised port": [CORRECT, { ...CORRECT, advertise: "UNUSED" }, /Set --advertise/],
  "a wrong port to join": [CORRECT, { ...CORRECT, join: "UNUSED" }, /--listen .* --join/],
};

for (const [mistake, [memberFlags, joinerFlags, expected]] of Object.entries(DISAGREEMENTS)) {
  test(`a server that cannot join names the setting: ${mistake}`, async (t) => {
    const dir = await writeFiles(t);
    const member = await LocalServer.start(join(dir, "member"), withPaths(dir, memberFlags));
    const flags: Record<string, string> = {
      "data-dir": join(dir, "joiner"),
      listen: "127.0.0.1:0",
      join: member.address,
    };
    for (const [name, value] of Object.entries(withPaths(dir, joinerFlags))) {
      flags[name] = value === "UNUSED" ? `127.0.0.1:${await freePort()}` : value;
    }
    let why = "";
    const note = (message: string, fields?: LogFields) => {
      if (message === "Waiting to join the cluster") why = String(fields?.["why"]);
    };
    const logger = { ...SILENT_LOGGER, info: note, warn: note };
    const stopping = new AbortController();
    const { settings } = resolveSettings({ flags, env: {} });
    const opening = Server.open(settings, logger, stopping.signal, assert.ifError);
    try {
      await eventually(`${expected}`, () => expected.test(why) || new Error(why));
    } finally {
      stopping.abort();
      await assert.rejects(opening, { reason: "DRAINING" });
      await member.stop();
    }
  });
}

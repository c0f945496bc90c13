import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { TOPIC_SETTINGS } from "../../src/base/setting-definitions.ts";
import { decodeTextFile } from "../../src/base/text.ts";
import {
  isLoopback,
  loadSettings,
  parseConfig,
  resolveSettings,
  SettingError,
} from "../../src/server/load-settings.ts";
import { envNameOf, SETTING_NAMES, settingOf } from "../../src/server/settings.ts";
import type { TopicSettingName } from "../../src/topics/definitions/settings.ts";
import { TOPIC_SETTING_TABLE } from "../../src/topics/definitions/settings.ts";

function failure(run: () => unknown): string {
  try {
    run();
  } catch (thrown) {
    assert.ok(thrown instanceof SettingError, String(thrown));
    return thrown.message;
  }
  assert.fail("nothing was thrown");
}

const NONE = { flags: {}, env: {} };

test("a misspelt key of the file is an error that suggests the right one", () => {
  const file = { path: "p.toml", values: { "data-dirr": "x" } };
  const message = failure(() => resolveSettings({ ...NONE, file }));
  assert.equal(
    message,
    'Cannot read p.toml: "data-dirr" is not a setting. Did you mean "data-dir"?',
  );
});

test("a value that does not fit says where it came from and what to write", () => {
  const flag = (name: string, value: string) =>
    failure(() => resolveSettings({ ...NONE, flags: { [name]: value } }));
  assert.equal(
    flag("request-bytes-max", "64MB"),
    'Cannot read --request-bytes-max: "64MB" is ambiguous: it could mean MB or MiB; use 64MiB or a number of bytes',
  );
  assert.equal(
    flag("request-bytes-max", "much"),
    'Cannot read --request-bytes-max: "much" is not a size; use a value such as 1048576, 64MiB or 1GiB',
  );
  assert.equal(
    flag("request-bytes-max", "1"),
    'Cannot read --request-bytes-max: "1" is out of range; expected 64KiB to 1GiB',
  );
  assert.equal(
    flag("drain-timeout", "1.5s"),
    'Cannot read --drain-timeout: "1.5s" is not a duration; use a value such as 500ms, 30s, 5m, 1h or 7d',
  );
  assert.equal(
    flag("sync", "sometimes"),
    'Cannot read --sync: "sometimes" is not a valid choice; expected always or none',
  );
  assert.equal(
    flag("listen", "8400"),
    'Cannot read --listen: "8400" is not an address; use a value such as 127.0.0.1:8400, localhost:0 or [::1]:8400',
  );
  assert.match(
    failure(() => resolveSettings({ flags: {}, env: { PROGLOG_SYNC: "x" } })),
    /^Cannot read PROGLOG_SYNC: /,
  );
  const file = { path: "p.toml", values: { sync: "x" } };
  assert.match(
    failure(() => resolveSettings({ ...NONE, file })),
    /^Cannot read "sync" in p.toml: /,
  );
});

test("TLS files that only make sense together are asked for together", () => {
  const flags = (given: Record<string, string>) =>
    failure(() => resolveSettings({ flags: given, env: {} }));
  assert.match(flags({ "tls-cert": "c" }), /set --tls-key too$/);
  assert.match(flags({ "tls-key": "c" }), /set --tls-cert too$/);
  assert.match(flags({ "tls-client-ca": "c" }), /set --tls-cert and --tls-key too$/);
});

test("a guarded server of a cluster has something by which others know it", () => {
  const joining = (given: Record<string, string>) =>
    resolveSettings({ flags: { join: "127.0.0.1:1", ...given }, env: {} });
  for (const guard of [{ access: "closed" }, { "jwt-keys": "k" }]) {
    assert.match(
      failure(() => joining(guard)),
      /in a cluster without --cluster-secret-file or --cluster-ca/,
    );
    joining({ ...guard, "cluster-secret-file": "s" });
    joining({ ...guard, "cluster-ca": "c" });
  }
});

test("an address that other machines reach needs client certificates or a word from the operator", () => {
  const listen = (address: string, more: Record<string, string> = {}) =>
    resolveSettings({ flags: { listen: address, ...more }, env: {} });
  const tls = { "tls-cert": "c", "tls-key": "k" };
  assert.match(
    failure(() => listen("0.0.0.0:1")),
    /--allow-insecure-public$/,
  );
  assert.match(
    failure(() => listen("[::]:1")),
    /--allow-insecure-public$/,
  );
  assert.match(
    failure(() => listen("0.0.0.0:1", tls)),
    /--allow-insecure-public$/,
  );
  listen("0.0.0.0:1", { ...tls, "tls-client-ca": "a" });
  listen("0.0.0.0:1", { "allow-insecure-public": "on" });
  listen("127.8.9.1:1");
});

test("seeds are addresses with ports, or names of SRV records, each once", () => {
  const join = (value: string) => resolveSettings({ flags: { join: value }, env: {} });
  assert.deepEqual(join("10.0.0.7:8400, a.example.com:1,[fd00::7]:8400,").settings.join, [
    { kind: "address", host: "10.0.0.7", port: 8400 },
    { kind: "address", host: "a.example.com", port: 1 },
    { kind: "address", host: "fd00::7", port: 8400 },
  ]);
  assert.deepEqual(join("srv:_proglog._tcp.example.com").settings.join, [
    { kind: "srv", name: "_proglog._tcp.example.com" },
  ]);
  for (const [bad, message] of [
    ["a.example.com", /"a.example.com" is not an address; use a value such as/],
    ["a:0", /"a:0" has no usable port; use a value such as HOST:8400$/],
    ["a:1,A:1", /"a:1" is listed more than once$/],
    ["srv:", /"srv:" is not an SRV name; use a value such as srv:_proglog._tcp.example.com$/],
    ["srv:example", /is not an SRV name/],
    ["srv:a.example.com", /is not an SRV name/],
    ["srv:_a._b..c", /is not an SRV name/],
    ["srv:_a._b.".padEnd(300, "b.c"), /is not an SRV name/],
    [
      Array.from({ length: 65 }, (_, port) => `a:${port + 1}`).join(),
      /expected at most 64 servers, got 65$/,
    ],
  ] as const) {
    assert.match(
      failure(() => join(bad)),
      message,
      bad,
    );
  }
});

test("an address to advertise is one that others can call", () => {
  const advertise = (value: string) => resolveSettings({ flags: { advertise: value }, env: {} });
  assert.equal(advertise("").settings.advertise, undefined);
  assert.deepEqual(advertise("a:1").settings.advertise, { host: "a", port: 1 });
  for (const bad of ["0.0.0.0:1", "[::]:1", "[0:0::0]:1", "[0:0:0:0:0:0:0:0]:1", "0:1", "a:0"]) {
    assert.match(
      failure(() => advertise(bad)),
      /has a wildcard host or port 0; use an address that other machines can connect to, such as 10\.0\.0\.7:8400$/,
      bad,
    );
  }
  advertise("[::1]:1");
  advertise("[fd00::]:1");
});

test("a server that joins from an address of all interfaces must say where it can be called", () => {
  const serve = (flags: Record<string, string>) =>
    resolveSettings({ flags: { "allow-insecure-public": "on", ...flags }, env: {} });
  const message =
    "Cannot use --join while listening on 0.0.0.0:8400: other servers cannot connect to a wildcard address; set --advertise HOST:PORT";
  assert.equal(
    failure(() => serve({ listen: "0.0.0.0:8400", join: "a:1" })),
    message,
  );
  assert.equal(
    failure(() => serve({ listen: "0.0.0.0:8400", join: "a:1", "bootstrap-expect": "1" })),
    message,
  );
  serve({ listen: "0.0.0.0:8400", join: "a:1", advertise: "b:1" });
  serve({ listen: "0.0.0.0:8400" });
  serve({ listen: "10.0.0.7:8400", join: "a:1" });
});

test("servers that found a cluster together name each other", () => {
  const serve = (expected: string, join?: string) =>
    resolveSettings({
      flags: { "bootstrap-expect": expected, ...(join !== undefined && { join }) },
      env: {},
    });
  for (const bad of ["2", "4", "9", "-1", "many"]) {
    assert.equal(
      failure(() => serve(bad, "a:1")),
      `Cannot read --bootstrap-expect: "${bad}" is not a valid number of voters; expected 1, 3, 5 or 7`,
    );
  }
  assert.equal(
    failure(() => serve("3")),
    "Cannot use --bootstrap-expect 3 with 0 servers in --join: list all 3 servers, including this one",
  );
  assert.equal(
    failure(() => serve("3", "a:1,b:1,c:1,d:1")),
    "Cannot use --bootstrap-expect 3 with 4 servers in --join: list all 3 servers, including this one",
  );
  assert.equal(
    failure(() => serve("3", "srv:_p._tcp.example.com")),
    "Cannot use --bootstrap-expect 3 with SRV records: list every server in --join",
  );
  assert.equal(serve("3", "a:1,b:1,c:1").settings["bootstrap-expect"], 3);
  assert.equal(serve("1", "a:1").settings["bootstrap-expect"], 1);
  assert.equal(serve("0").settings["bootstrap-expect"], 0);
});

test("a zone is a short name", () => {
  const zone = (value: string) => resolveSettings({ flags: { zone: value }, env: {} });
  assert.equal(zone("eu-west-1a").settings.zone, "eu-west-1a");
  for (const bad of ["a b", "-a", "ä", "a".repeat(65)]) {
    assert.match(
      failure(() => zone(bad)),
      /is not a valid name; use up to 64 characters from A-Z a-z 0-9 \. _ -$/,
    );
  }
});

test("isLoopback() is true only for this machine", () => {
  for (const host of [
    "127.0.0.1",
    "127.255.0.1",
    "::1",
    "0:0:0:0:0:0:0:1",
    "localhost",
    "LOCALHOST",
    "localhost.",
    "::FFFF:127.0.0.1",
  ]) {
    assert.equal(isLoopback(host), true, host);
  }
  for (const host of [
    "0.0.0.0",
    "::",
    "128.0.0.1",
    "::2",
    "127.example.com",
    "fe80::1",
    "1::1",
    "::ffff:10.0.0.1",
    "localhost.example.com",
  ]) {
    assert.equal(isLoopback(host), false, host);
  }
});

test("an origin that is none is refused, and the message says how to write one", () => {
  const origins = (value: string) => resolveSettings({ flags: { "cors-origins": value }, env: {} });
  for (const bad of [
    "example.com",
    "localhost:5173",
    "//example.com",
    "https://",
    "https://example.com/",
    "https://example.com/app",
    "https://example.com?page",
    "https://example.com#top",
    "https://me@example.com",
    "https://*.example.com",
    "https://example.com:",
    "https://example.com:99999",
    "https://exa mple.com",
    "https://[::1",
    "ftp://example.com",
    "null",
    "**",
  ]) {
    assert.equal(
      failure(() => origins(`https://good.example.com, ${bad}`)),
      `Cannot read --cors-origins: "${bad.replace(/(?<=\?)page|me(?=@)/, "***")}" is not an origin; use a value such as https://example.com, http://localhost:5173 or *`,
    );
  }
  const env = { PROGLOG_CORS_ORIGINS: "example.com" };
  const file = { path: "p.toml", values: { "cors-origins": "example.com" } };
  assert.match(
    failure(() => resolveSettings({ flags: {}, env })),
    /^Cannot read PROGLOG_CORS_ORIGINS: "example.com" is not an origin/,
  );
  assert.match(
    failure(() => resolveSettings({ ...NONE, file })),
    /^Cannot read "cors-origins" in p.toml: "example.com" is not an origin/,
  );
});

test("origins are all, or schemes with hosts and ports", () => {
  for (const good of [
    "*",
    "https://example.com",
    "HTTPS://Example.com:8443",
    "http://localhost:5173",
    "http://127.0.0.1:80",
    "http://[::1]:8000",
    "https://zürich.example",
  ]) {
    const { settings } = resolveSettings({ flags: { "cors-origins": `${good},` }, env: {} });
    assert.deepEqual(settings["cors-origins"], [good]);
  }
});

test("a flag wins over the environment, that over the file, that over the default", () => {
  const file = { path: "p.toml", values: { "data-dir": "file", "log-level": "warn" } };
  const env = { PROGLOG_DATA_DIR: "env", PROGLOG_LOG_LEVEL: "" };
  const from = (sources: Parameters<typeof resolveSettings>[0]) => {
    const { settings, origins } = resolveSettings(sources);
    return [settings["data-dir"], origins["data-dir"]];
  };
  assert.deepEqual(from({ flags: { "data-dir": "flag" }, env, file }), ["flag", "flag"]);
  assert.deepEqual(from({ flags: {}, env, file }), ["env", "environment"]);
  assert.deepEqual(from({ flags: {}, env: {}, file }), ["file", "file"]);
  assert.deepEqual(from(NONE), ["./data", "default"]);
  const { settings } = resolveSettings({ flags: {}, env, file });
  assert.equal(settings["log-level"], "warn", "an empty variable counts as not set");
});

test("a misspelt variable is a warning, one of Kubernetes is nothing", () => {
  const env = {
    PROGLOG_LISTN: "x",
    PROGLOG_PORT: "tcp://10.0.0.1:8400",
    PROGLOG_PORT_8400_TCP_ADDR: "10.0.0.1",
    PROGLOG_SERVICE_HOST: "10.0.0.1",
    PROGLOG_HEADLESS_SERVICE_PORT_GRPC: "8400",
    PROGLOG_SERVER: "127.0.0.1:8400",
  };
  const { warnings } = resolveSettings({ flags: {}, env });
  assert.deepEqual(warnings, [
    'PROGLOG_LISTN is not a setting and is ignored. Did you mean "PROGLOG_LISTEN"?',
  ]);
});

test("the default of every setting is printed as text that parses to itself", () => {
  for (const name of SETTING_NAMES) {
    const { type, fallback } = settingOf(name);
    assert.deepEqual(type.parse(type.print(fallback)), fallback, name);
    assert.match(envNameOf(name), /^PROGLOG_[A-Z_]+$/);
  }
});

test("a file holds texts, numbers, switches and lists", () => {
  const values = parseConfig(
    "p.toml",
    'listen = "localhost:1"\ntopics-max = 7\nreflection = false\ncors-origins = ["https://a", "https://b"]\n',
  );
  const { settings } = resolveSettings({ ...NONE, file: { path: "p.toml", values } });
  assert.deepEqual(settings.listen, { host: "localhost", port: 1 });
  assert.equal(settings["topics-max"], 7);
  assert.equal(settings.reflection, false);
  assert.deepEqual(settings["cors-origins"], ["https://a", "https://b"]);
});

test("a file with a fault says where it is", () => {
  assert.match(
    failure(() => parseConfig("p.toml", "a = 1\nb = = 2\n")),
    /^Cannot read p.toml: .* at 2:/,
  );
  assert.match(
    failure(() => parseConfig("p.toml", "data-dir = ./data")),
    /invalid value at 1:12; put strings in straight quotes, "like this"$/,
  );
  assert.match(
    failure(() => parseConfig("p.toml", "[listen]\nx = 1\n")),
    /^Cannot read "listen" in p/,
  );
  for (const [key, value] of [
    ["log-level", "info"],
    ["topic-retention-age", "7d"],
    ["batch-bytes-max", "8MiB"],
    ["listen", "127.0.0.1:8400"],
    ["zone", "\u201Ca\u201D"],
  ]) {
    assert.match(
      failure(() => parseConfig("p.toml", `topics-max = 5\n${key} = ${value}\n`)),
      / at 2:\d+; put strings in straight quotes, "like this"$/,
    );
  }
});

test("an invisible character in a file or a value is named, and concatenated files are read", () => {
  const errorOf = (line: string) => failure(() => parseConfig("p.toml", `a = 1\n${line}\n`));
  assert.match(errorOf("topics-max =\u00A050"), / at 2:13; the character U\+00A0 only looks like/);
  assert.match(errorOf("topics\u200B-max = 50"), /; remove the invisible character U\+200B$/);
  assert.match(errorOf("zone = a # one\u00A0two"), /straight quotes/);
  const file = { path: "p.toml", values: { "topics-max": "50\u200E" } };
  assert.match(
    failure(() => resolveSettings({ ...NONE, file })),
    /; remove the invisible character U\+200E$/,
  );
  const joined = decodeTextFile(Buffer.from("\uFEFFa = 1\r\n\uFEFFb = 2\r\n"));
  assert.deepEqual(parseConfig("p.toml", joined), { a: "1", b: "2" });
});

test("a number or date of the file is never taken for another", () => {
  const read = (key: string, value: string) => parseConfig("p.toml", `${key} = ${value} # so`)[key];
  for (const [key, value, fault] of [
    ["topics-max", "500.000", "500.000 is not a whole number; use 500000"],
    ["topics-max", "1.000", "1.000 is not a whole number; use 1000"],
    ["topic-max-segment-records", "1.048.576", undefined],
    ["topics-max", "1.5", "1.5 is not a whole number"],
    ["topics-max", "inf", "inf is not a whole number"],
    ["zone", "1.10", '1.10 is not a string; put it in quotes: "1.10"'],
    ["zone", "0x10", '0x10 is not a string; put it in quotes: "0x10"'],
    ["zone", "2026-12-23", '2026-12-23 is not a string; put it in quotes: "2026-12-23"'],
    ["drain-timeout", "07:32:00", '07:32:00 is not a string; put it in quotes: "07:32:00"'],
    ["data-dir", "1_000", '1_000 is not a string; put it in quotes: "1_000"'],
  ] as const) {
    const message = failure(() => read(key, value));
    if (fault !== undefined) assert.equal(message, `Cannot read "${key}" in p.toml: ${fault}`);
  }
  assert.equal(read("topics-max", "1_000"), "1000");
  assert.equal(read("topics-max", "1e3"), "1000");
  assert.equal(read("topics-max", "1000.0"), "1000");
  assert.equal(read("topic-max-segment-records", "1.048576e+06"), "1048576");
  assert.equal(read("batch-bytes-max", "0x10000"), "65536");
  assert.equal(read("zone", "7"), "7");
  assert.equal(read("topic-retention-bytes", "9007199254740993"), "9007199254740993");
});

test("a file that was named must exist", async () => {
  const dir = await mkdtemp(join(tmpdir(), "proglog-settings-"));
  try {
    const missing = join(dir, "none.toml");
    await assert.rejects(loadSettings({ config: missing }, {}), /none.toml: no such file/);
    const present = join(dir, "p.toml");
    await writeFile(present, 'data-dir = "elsewhere"\n');
    const loaded = await loadSettings({}, { PROGLOG_CONFIG: present });
    assert.equal(loaded.settings["data-dir"], "elsewhere");
    assert.equal(loaded.file, present);
  } finally {
    await rm(dir, { recursive: true });
  }
});

test("a data directory without a name is refused, from wherever it comes", () => {
  const asFlag = { flags: { "data-dir": "" }, env: {} };
  assert.throws(() => resolveSettings(asFlag), /Cannot read --data-dir: the path is empty; use/);
  const file = { path: "p.toml", values: { "data-dir": "" } };
  assert.throws(() => resolveSettings({ flags: {}, env: {}, file }), /the path is empty/);
  const env = { PROGLOG_DATA_DIR: "" };
  assert.equal(resolveSettings({ flags: {}, env }).settings["data-dir"], "./data");
});

test("values are read as people write them", () => {
  const env = {
    PROGLOG_LOG_LEVEL: "INFO\r",
    PROGLOG_REFLECTION: "False",
    PROGLOG_LISTEN: "127.0.0.1:9 ",
    PROGLOG_TOPICS_MAX: " 7",
    PROGLOG_DRAIN_TIMEOUT: "1m 30s",
    PROGLOG_JOIN: "a:1,\nb:2,\r",
    PROGLOG_ZONE: "\r",
  };
  const { settings, origins } = resolveSettings({ flags: {}, env });
  assert.equal(settings["log-level"], "info");
  assert.equal(settings.reflection, false);
  assert.deepEqual(settings.listen, { host: "127.0.0.1", port: 9 });
  assert.equal(settings["topics-max"], 7);
  assert.equal(settings["drain-timeout"], 90_000);
  assert.equal(settings.join.length, 2);
  assert.equal(origins.zone, "default", "a blank variable counts as not set");
  assert.match(
    failure(() => resolveSettings({ flags: {}, env: { PROGLOG_SYNC: '"none"' } })),
    /expected always or none; remove the quotes$/,
  );
});

test("a path that is hardly meant makes no other data directory", async () => {
  const dir = await mkdtemp(join(tmpdir(), "proglog-paths-"));
  try {
    for (const [name, fault] of [
      ["data\r", "ends with a carriage return"],
      ["data ", "begins or ends with a space"],
      ["data\u200b", "an invisible character"],
      ["da\nta", "contains a control character"],
      ["Donn\uFFFDes", "contains bytes that are not valid UTF-8"],
      ["data'", "begins or ends with a quote"],
      ["$HOME", "contains a variable"],
      ["$(pwd)", "contains a variable"],
      ["{{ .Values.data }}", "contains a variable"],
      ["s # the main log", "contains a comment"],
      ["s\t#log", "contains a comment"],
      ["data;", "ends with a comma or semicolon"],
      ["a\\data", "is a Windows path"],
    ] as const) {
      const path = join(dir, name);
      const env = { PROGLOG_DATA_DIR: path };
      const message = failure(() => resolveSettings({ flags: {}, env }));
      assert.ok(message.startsWith("Cannot use PROGLOG_DATA_DIR: "), message);
      assert.ok(message.includes(fault), message);
      // One that is there already may hold a log.
      await writeFile(path, "");
      const { settings, warnings } = resolveSettings({ flags: {}, env });
      assert.equal(settings["data-dir"], path);
      assert.equal(warnings.length, 1);
      assert.match(
        warnings[0] ?? "",
        /^PROGLOG_DATA_DIR: .* The path exists, so it is used as given$/,
      );
    }
  } finally {
    await rm(dir, { recursive: true });
  }
  for (const path of [
    "~/data",
    '"./data"',
    "file:///srv/data",
    "file:/srv/data",
    "file:data",
    ".\\data",
    "C:\\proglog\\data",
    "C:/proglog/data",
    "# none",
  ]) {
    const file = { path: "p.toml", values: { "data-dir": path } };
    assert.match(
      failure(() => resolveSettings({ ...NONE, file })),
      /^Cannot use "data-dir" in p.toml/,
    );
  }
  assert.match(
    failure(() => resolveSettings({ flags: { "tls-cert": "~/c.pem" }, env: {} })),
    /^Cannot use --tls-cert: "~\/c.pem" begins with ~, which only a shell expands/,
  );
});

test("a comment behind a value is never part of the setting", () => {
  for (const name of SETTING_NAMES) {
    const { type, fallback } = settingOf(name);
    const value = type.print(fallback) || "a:1";
    const env = { [envNameOf(name)]: `${value} # as it was` };
    assert.match(
      failure(() => resolveSettings({ flags: {}, env })),
      /^Cannot (?:read|use) PROGLOG_\w+: .*(?:; remove the comment$|contains a comment)/,
      name,
    );
  }
});

test("paths that only look odd are taken", () => {
  for (const path of ["/srv/c#/data", "data#1", "/srv/a b/data", "a;b/data", "data:1", "./x,y/z"]) {
    const { settings, warnings } = resolveSettings({ flags: { "data-dir": path }, env: {} });
    assert.equal(settings["data-dir"], path);
    assert.deepEqual(warnings, []);
  }
});

test("a public address without TLS is reported, also under access control", () => {
  const warningsOf = (flags: Record<string, string>) =>
    resolveSettings({ flags: { "allow-insecure-public": "on", ...flags }, env: {} }).warnings;
  assert.match(
    `${warningsOf({ listen: "0.0.0.0:8400", access: "closed" })}`,
    /can reach 0\.0\.0\.0:8400, .* not encrypted: set --tls-cert/,
  );
  assert.deepEqual(warningsOf({ listen: "127.0.0.1:8400" }), []);
  assert.deepEqual(warningsOf({ listen: "0.0.0.0:8400", "tls-cert": "c", "tls-key": "k" }), []);
});

test("a file without a setting is used, with a warning", () => {
  const { warnings } = resolveSettings({ ...NONE, file: { path: "p.toml", values: {} } });
  assert.deepEqual(warnings, ["p.toml contains no settings"]);
});

test("a value of the file has the form that its setting has", () => {
  const fault = (text: string) => failure(() => parseConfig("p.toml", text));
  assert.equal(
    fault('data-dir = ["a", "b"]'),
    'Cannot read "data-dir" in p.toml: expected a string or a number',
  );
  assert.equal(
    fault("data-dir = true"),
    'Cannot read "data-dir" in p.toml: expected a string or a number',
  );
  assert.equal(
    fault("reflection = []"),
    'Cannot read "reflection" in p.toml: expected true or false',
  );
  assert.equal(fault("join = [1]"), 'Cannot read "join" in p.toml: expected a list of strings');
  assert.match(
    fault("[server]\nzone = 'a'"),
    /"server" in p.toml: it is a TOML table, but settings must be top-level/,
  );
});

test("a file is read in the encoding that it names, and refused in another", async () => {
  const dir = await mkdtemp(join(tmpdir(), "proglog-settings-"));
  const path = join(dir, "p.toml");
  try {
    await writeFile(path, Buffer.from('\uFEFFzone = "a"\r\n', "utf16le"));
    assert.equal((await loadSettings({ config: path }, {})).settings.zone, "a");
    for (const text of ['data-dir = "Donn\u00e9es"\n', "# f\u00fcr uns\nzone = 'b'\n"]) {
      await writeFile(path, Buffer.from(text, "latin1"));
      await assert.rejects(
        loadSettings({}, { PROGLOG_CONFIG: path }),
        new SettingError(
          `Cannot read ${path}: it is neither UTF-8 nor UTF-16 with a byte-order mark; save it as UTF-8`,
        ),
      );
    }
  } finally {
    await rm(dir, { recursive: true });
  }
});

test("the defaults for topics take what a topic takes, and nothing else", () => {
  // Outcomes depend on the window, so no server has its own default for it; and compaction is for single topics.
  type Configurable = Exclude<
    TopicSettingName,
    | "conflictWindowRecords"
    | "deletionRetentionMs"
    | "deduplicationWindowMs"
    | "stampWriter"
    | "compression"
    | "transactions"
    | "keyIndex"
    | "prefixDelimiter"
    | "eraseDeletedKeys"
    | "maxDelayMs"
    | `compaction${string}`
    | `partition${string}`
    | "keyTtlMs"
  >;
  const flags: Readonly<Record<Configurable, readonly [flag: string, unit: string]>> = {
    maxRecordBytes: ["topic-max-record-bytes", ""],
    maxSegmentBytes: ["topic-max-segment-bytes", ""],
    maxSegmentRecords: ["topic-max-segment-records", ""],
    retentionAgeMs: ["topic-retention-age", "ms"],
    retentionBytes: ["topic-retention-bytes", ""],
    replicationFactor: ["topic-replication-factor", ""],
  };
  const takes = (run: () => unknown): boolean => {
    try {
      run();
      return true;
    } catch {
      return false;
    }
  };
  for (const [name, [flag, unit]] of Object.entries(flags)) {
    const { min, max } = TOPIC_SETTINGS[name as TopicSettingName];
    for (const value of [0, 1, min - 1, min, max, max + 1].filter((one) => one >= 0)) {
      assert.equal(
        takes(() => resolveSettings({ flags: { [flag]: `${value}${unit}` }, env: {} })),
        takes(() => TOPIC_SETTING_TABLE.check({ [name]: value })),
        `${name} ${value}`,
      );
    }
  }
  assert.equal(
    failure(() => resolveSettings({ flags: { "topic-retention-age": "1ms" }, env: {} })),
    'Cannot read --topic-retention-age: "1ms" is out of range; expected 0 or 1s to 100000d',
  );
});

test("a number without a unit is answered with values that the setting takes", () => {
  const fault = (name: string, value: string) =>
    failure(() => resolveSettings({ flags: { [name]: value }, env: {} }));
  assert.match(fault("topic-retention-age", "90"), /"90" has no unit; use 90s or 90d$/);
  assert.match(fault("drain-timeout", "90"), /"90" has no unit; use 90s or 90ms$/);
  assert.match(fault("drain-timeout", "99999999"), /has no unit; use 0 to 1h$/);
});

test("the external listener needs its own port, a usable address, and protection if it is public", () => {
  const refusal = (flags: Record<string, string>) =>
    failure(() => resolveSettings({ ...NONE, flags }));
  const [listen, advertise] = [
    { "external-listen": "0.0.0.0:9400" },
    { "external-advertise": "a.test:1" },
  ];
  assert.match(refusal(advertise), /set --external-listen too/);
  assert.match(refusal({ "external-listen": "127.0.0.1:8400" }), /choose another port/);
  assert.match(refusal({ ...listen, ...advertise }), /0.0.0.0:9400: other machines can reach/);
  assert.match(refusal({ ...listen, ...advertise, access: "closed" }), /not be encrypted/);
  assert.match(refusal({ ...listen, "allow-insecure-public": "on" }), /set --external-advertise/);
});

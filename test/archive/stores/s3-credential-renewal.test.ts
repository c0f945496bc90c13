// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { makeClient } from "../../../src/archive/stores/s3-client.ts";
import {
  BucketCredentials,
  RENEWAL_PAUSE_MS,
  SOURCE_MS_MAX,
} from "../../../src/archive/stores/s3-credentials.ts";
import { S3Store } from "../../../src/archive/stores/s3-store.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { eventually } from "../../support/eventually.ts";
import { FakeBucket, type Fault, LOST_ANSWER, refusal } from "../../support/fake-bucket.ts";
import { text } from "../../support/suites/archive-store-suite.ts";

const SECRET = "hidden/secret+key";
const ROLE = "arn:aws:iam::123456789012:role/proglog";
const LATER = "2136-01-01T00:00:00Z";

type Variables = Readonly<Record<string, string>>;

const keyOf = (authorization = "") => /Credential=([^/]+)/.exec(authorization)?.[1] ?? "";
const keys = (id: string) => `aws_access_key_id = ${id}\naws_secret_access_key = ${SECRET}\n`;

/** A bucket that accepts one key, and a second mock as STS, a container's endpoint and the instance metadata service. */
async function start(t: TestContext) {
  const [bucket, issuer] = [await FakeBucket.start(), await FakeBucket.start()];
  const dir = mkdtempSync(join(tmpdir(), "proglog-aws-"));
  t.after(async () => {
    await Promise.all([bucket.stop(), issuer.stop()]);
    rmSync(dir, { recursive: true });
  });
  const world = {
    bucket,
    issuer,
    clock: new SimClock(),
    accepted: "KEY1",
    refusal: refusal(400, "ExpiredToken"),
    /** What the issuer returns to a caller that presents no key of its own. */
    issued: "KEY1",
    expiration: LATER,
    path: (name: string) => join(dir, name),
    write: (name: string, content: string) => writeFileSync(join(dir, name), content),
    variables: (variables: Variables): Variables => ({
      AWS_ENDPOINT_URL_S3: bucket.address,
      AWS_ENDPOINT_URL_STS: issuer.address,
      AWS_EC2_METADATA_SERVICE_ENDPOINT: issuer.address,
      AWS_SHARED_CREDENTIALS_FILE: world.path("credentials"),
      AWS_CONFIG_FILE: world.path("config"),
      AWS_MAX_ATTEMPTS: "2",
      ...variables,
    }),
    async open(variables: Variables = {}) {
      setAwsVariables(world.variables(variables));
      const store = await S3Store.open("backups", "", undefined, world.clock);
      t.after(() => store.close());
      return store;
    },
  };
  world.write("credentials", "");
  world.write("config", "");
  bucket.always = (request, response, serve) =>
    keyOf(request.headers.authorization) === world.accepted
      ? serve()
      : world.refusal(request, response, serve);
  // It returns the key that the caller presents, so a stale file yields a stale key.
  issuer.always = async (request, response) => {
    const form = new URLSearchParams(await readText(request));
    const presented = `${form.get("WebIdentityToken")} ${request.headers.authorization}`;
    const fields = {
      AccessKeyId: /KEY\d/.exec(presented)?.[0] ?? world.issued,
      SecretAccessKey: SECRET,
      Token: "hidden-token",
      SessionToken: "hidden-token",
      Expiration: world.expiration,
    };
    const action = form.get("Action");
    if (action === null)
      return void response.end(/(token|\/)$/.test(`${request.url}`) ? "a" : JSON.stringify(fields));
    const xml = Object.entries(fields).map(([name, value]) => `<${name}>${value}</${name}>`);
    const result = `<${action}Result><Credentials>${xml.join("")}</Credentials></${action}Result>`;
    response.end(`<${action}Response>${result}</${action}Response>`);
  };
  return world;
}

type World = Awaited<ReturnType<typeof start>>;

const stsRefusal =
  (code: string, message: string): Fault =>
  (request, response) => {
    const error = `<Error><Code>${code}</Code><Message>${message}</Message></Error>`;
    request.resume();
    response.writeHead(403).end(`<ErrorResponse>${error}</ErrorResponse>`);
  };

const container = (world: World) => ({
  AWS_CONTAINER_CREDENTIALS_FULL_URI: `${world.issuer.address}/role`,
  AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: world.path("token"),
});
const webIdentity = (world: World) => ({
  AWS_WEB_IDENTITY_TOKEN_FILE: world.path("token"),
  AWS_ROLE_ARN: ROLE,
});
const INSTANCE = { AWS_EC2_METADATA_DISABLED: "false" };

const writeToken = (world: World, id: string) => world.write("token", `hidden-${id}`);
const writeProfile = (world: World, lines: string) =>
  world.write("config", `[default]\n${lines}\n`);
const removeToken = (world: World) => rmSync(world.path("token"));

function writeProgram(world: World, id: string, profile = "default"): void {
  world.write("printed", JSON.stringify({ Version: 1, AccessKeyId: id, SecretAccessKey: SECRET }));
  world.write("credentials", `[${profile}]\ncredential_process = cat "${world.path("printed")}"\n`);
}

interface Source {
  variables?(world: World): Variables;
  /** Makes the source yield this key. */
  provide(world: World, id: string): void;
  fail(world: World): void;
}

const SOURCES: Readonly<Record<string, Source>> = {
  "the credentials file": {
    provide(world, id) {
      rmSync(world.path("credentials"), { recursive: true });
      world.write("credentials", `[default]\n${keys(id)}`);
    },
    fail(world) {
      rmSync(world.path("credentials"));
      mkdirSync(world.path("credentials"));
    },
  },
  "a named profile": {
    variables: () => ({ AWS_PROFILE: "other" }),
    provide: (world, id) => world.write("config", `[profile other]\n${keys(id)}`),
    fail: (world) => world.write("config", ""),
  },
  "a credential_process": {
    provide: writeProgram,
    fail: (world) => world.write("printed", "hidden"),
  },
  "a web identity": {
    variables: webIdentity,
    provide: writeToken,
    fail: (world) => world.issuer.faults.push(stsRefusal("InvalidIdentityToken", "No hidden-KEY2")),
  },
  "a profile's web identity": {
    provide(world, id) {
      writeToken(world, id);
      writeProfile(world, `role_arn = ${ROLE}\nweb_identity_token_file = ${world.path("token")}`);
    },
    fail: removeToken,
  },
  "a container's endpoint": {
    variables: container,
    provide: writeToken,
    fail(world) {
      world.issuer.faults.push(...Array(4).fill(refusal(401, "hidden")), refusal(500, "Other"));
    },
  },
  "a role with a source profile": {
    provide(world, id) {
      writeProfile(world, `role_arn = ${ROLE}\nsource_profile = base`);
      world.write("credentials", `[base]\n${keys(id)}`);
    },
    fail: (world) => world.issuer.faults.push(stsRefusal("SignatureDoesNotMatch", "hidden")),
  },
  "a role with a credential_process": {
    provide(world, id) {
      writeProfile(world, `role_arn = ${ROLE}\nsource_profile = base`);
      writeProgram(world, id, "base");
    },
    fail: (world) => world.write("credentials", "[base]\ncredential_process = echo hidden; exit 3"),
  },
  "instance metadata": {
    variables: () => INSTANCE,
    provide(world, id) {
      world.issued = id;
    },
    fail: (world) => world.issuer.faults.push(undefined, refusal(404, "hidden")),
  },
};

async function assertRefused(request: Promise<unknown>, message: RegExp): Promise<void> {
  await assert.rejects(request, (error: Error) => {
    assert.ok(hasReason(error, "ARCHIVE_REFUSED"), `${error}`);
    assert.match(error.message, message);
    assert.doesNotMatch(inspect(error), /hidden/);
    return true;
  });
}

for (const [name, { variables, provide, fail }] of Object.entries(SOURCES)) {
  test(`${name} can be replaced, reports its failure, and recovers`, async (t) => {
    const world = await start(t);
    provide(world, "KEY1");
    const store = await world.open(variables?.(world));
    assert.ok(await store.putIfAbsent("a", text("x")));

    world.accepted = "KEY2";
    provide(world, "KEY2");
    assert.ok(await store.putIfAbsent("b", text("x")));

    world.accepted = "KEY3";
    fail(world);
    await world.clock.advance(RENEWAL_PAUSE_MS);
    await assertRefused(store.get("a"), /No new credentials were found.* \(\w+\)/);

    provide(world, "KEY3");
    await world.clock.advance(RENEWAL_PAUSE_MS);
    assert.ok(await store.get("a"));
  });
}

const FAILURES: readonly (readonly [string, string, ((world: World) => Variables)?])[] = [
  ["a missing program", "credential_process = /nowhere/hidden"],
  ["a program without keys", `credential_process = echo '{"Version":1}'`],
  ["an incomplete profile", "aws_access_key_id = hidden"],
  ["a cycle of profiles", `role_arn = ${ROLE}\nsource_profile = default`],
  ["a missing profile", `role_arn = ${ROLE}\nsource_profile = base`],
  ["an unknown source", `role_arn = ${ROLE}\ncredential_source = hidden`],
  [
    "a missing token",
    `role_arn = ${ROLE}\ncredential_source = EcsContainer`,
    (world) => ({ ...container(world), AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://127.0.0.1:1" }),
  ],
  [
    "a missing SSO session",
    "sso_start_url = http://127.0.0.1:1\nsso_region = a\nsso_account_id = 1\nsso_role_name = a",
  ],
  ["an incomplete pair of variables", "", () => ({ AWS_ACCESS_KEY_ID: "hidden" })],
  [
    "an unreachable STS",
    "",
    (world) => {
      writeToken(world, "KEY1");
      return { ...webIdentity(world), AWS_ENDPOINT_URL_STS: "http://127.0.0.1:1" };
    },
  ],
  [
    "a failed program and unreachable metadata",
    "credential_process = echo hidden >&2; exit 1",
    () => ({ ...INSTANCE, AWS_EC2_METADATA_SERVICE_ENDPOINT: "http://127.0.0.1:1" }),
  ],
  [
    "metadata that is not JSON",
    "",
    (world) => {
      world.issuer.always = (_, response) => void response.end("hidden");
      return INSTANCE;
    },
  ],
];

for (const [name, profile, variables] of FAILURES) {
  test(`a first search fails without secrets: ${name}`, async (t) => {
    const world = await start(t);
    writeProfile(world, profile);
    await assertRefused(
      (await world.open(variables?.(world))).get("a"),
      /no valid credentials were found \(\w+\)/,
    );
    assert.deepEqual(world.bucket.requests, []);
  });
}

test("a role that needs MFA is refused without a call or an unhandled rejection, whatever its source does", async (t) => {
  const world = await start(t);
  const unhandled: unknown[] = [];
  const onUnhandled = (error: unknown) => unhandled.push(error);
  process.on("unhandledRejection", onUnhandled);
  t.after(() => process.off("unhandledRejection", onUnhandled));
  writeProfile(world, `role_arn = ${ROLE}\nsource_profile = base\nmfa_serial = hidden`);
  world.write("credentials", "[base]\ncredential_process = echo hidden >&2; exit 1");
  await assertRefused((await world.open()).get("a"), /no valid credentials were found/);
  writeProgram(world, "KEY1", "base");
  await assertRefused((await world.open()).get("a"), /\(MfaNotSupported\)/);
  assert.deepEqual([unhandled, world.issuer.requests, world.bucket.requests], [[], [], []]);
});

test("a source may appear later, and change its kind, whatever the service's code", async (t) => {
  const world = await start(t);
  const store = await world.open();
  await assertRefused(store.get("a"), /no valid credentials/);
  for (const [at, refused] of [
    refusal(400, "InvalidToken"),
    refusal(403, "InvalidAccessKeyId"),
    refusal(403, "AccessDenied"),
    refusal(401, "Unauthorized"),
    refusal(400, "InvalidToken"),
  ].entries()) {
    Object.assign(world, { accepted: `KEY${at}`, refusal: refused });
    if (at % 2 === 0) writeProgram(world, world.accepted);
    else world.write("credentials", `[default]\n${keys(world.accepted)}`);
    await store.get("a");
    await world.clock.advance(RENEWAL_PAUSE_MS);
  }
});

test("credentials from a pipe are read once, and kept for later searches", async (t) => {
  const world = await start(t);
  execFileSync("mkfifo", [world.path("pipe")]);
  const written = writeFile(world.path("pipe"), `[default]\n${keys("KEY1")}`);
  const store = await world.open({ AWS_SHARED_CREDENTIALS_FILE: world.path("pipe") });
  await Promise.all([store.get("a"), written]);
  world.accepted = "KEY2";
  await world.clock.advance(RENEWAL_PAUSE_MS);
  await assertRefused(store.get("a"), /has expired/);
  world.accepted = "KEY1";
  await store.get("a");
});

test("the keys of a removed file stay in use", async (t) => {
  const world = await start(t);
  world.write("credentials", `[default]\n${keys("KEY1")}`);
  const store = await world.open();
  await store.get("a");
  rmSync(world.path("credentials"));
  world.accepted = "KEY2";
  await assertRefused(store.get("a"), /No new credentials were found/);
  world.accepted = "KEY1";
  await store.get("a");
});

for (const [name, profile] of [
  ["a role", `role_arn = ${ROLE}\nsource_profile = base`],
  ["a credential_process", undefined],
] as const) {
  test(`a failed renewal of ${name} does not switch to another identity`, async (t) => {
    const world = await start(t);
    const Expiration = new Date(Date.now() + 3_600_000).toISOString();
    const print = (AccessKeyId: string) =>
      world.write(
        "printed",
        JSON.stringify({ Version: 1, AccessKeyId, SecretAccessKey: SECRET, Expiration }),
      );
    writeProgram(world, "KEY1", profile === undefined ? "default" : "base");
    writeProfile(world, profile ?? "");
    print("KEY1");
    world.expiration = Expiration;
    writeToken(world, "KEY9");
    setAwsVariables(world.variables(container(world)));
    const { config } = await makeClient();
    const credentials = new BucketCredentials(world.clock);
    const key = async () => (await credentials.get(config))?.accessKeyId;
    assert.equal(await key(), "KEY1");

    rmSync(world.path("printed"));
    await world.clock.advance(Date.parse(Expiration) - world.clock.wallUs() / 1_000 - 60_000);
    await eventually(
      "the renewal",
      async () => (await key()) !== "KEY1" || credentials.describe() !== "",
    );
    assert.equal(await key(), "KEY1");
    assert.ok(world.issuer.requests.some((request) => request.includes("/role")));

    print("KEY2");
    await world.clock.advance(RENEWAL_PAUSE_MS);
    await eventually("the next renewal", async () => (await key()) === "KEY2");
  });
}

test("without credentials, a failed source is followed by the next one", async (t) => {
  const world = await start(t);
  writeProfile(world, "credential_process = exit 1");
  assert.ok(await (await world.open(INSTANCE)).putIfAbsent("a", text("x")));
});

test("refusals share one search in each pause, and a denied deletion causes none", async (t) => {
  const world = await start(t);
  writeToken(world, "KEY1");
  const store = await world.open(webIdentity(world));
  Object.assign(world, { accepted: "KEY2", refusal: refusal(403, "AccessDenied") });
  await assertRefused(store.delete("a"), /access denied/);
  assert.equal(world.issuer.requests.length, 1);
  for (const _ of [1, 2])
    await Promise.all(["a", "b", "c"].map((key) => assertRefused(store.get(key), /denied/)));
  assert.equal(world.issuer.requests.length, 2);
});

test("credentials are replaced before they expire, and kept while their source fails", async (t) => {
  const world = await start(t);
  world.expiration = new Date(world.clock.wallUs() / 1_000 + 3_600_000).toISOString();
  const store = await world.open(INSTANCE);
  await store.get("a");
  await world.clock.advance(44 * 60_000);
  await store.get("a");
  assert.equal(world.issuer.requests.length, 3);
  await world.clock.advance(2 * 60_000);
  await store.get("a");
  await eventually("a second search", () => world.issuer.requests.length === 6);
  world.issuer.always = refusal(500, "InternalError");
  await world.clock.advance(15 * 60_000);
  await store.get("a");
});

test("a source that hangs is given up", async (t) => {
  const world = await start(t);
  writeToken(world, "KEY1");
  world.issuer.faults.push(() => {});
  const store = await world.open(webIdentity(world));
  const refused = assertRefused(store.get("a"), /no result after 5 minutes/);
  await eventually("the request to STS", () => world.issuer.requests.length === 1);
  await world.clock.advance(SOURCE_MS_MAX);
  await refused;
  await store.get("a");
});

test("a write whose response was lost just before a rotation is recognized", async (t) => {
  const world = await start(t);
  const store = await world.open(INSTANCE);
  await store.get("a");
  world.bucket.faults.push(undefined, LOST_ANSWER);
  world.bucket.faults.push((request, response, serve) => {
    Object.assign(world, { accepted: "KEY2", issued: "KEY2" });
    return world.refusal(request, response, serve);
  });
  assert.equal(await store.putIfAbsent("a", text("x")), true);
});

test("a replaced config file does not move the archive", async (t) => {
  const world = await start(t);
  writeProfile(world, `${keys("KEY1")}endpoint_url = ${world.bucket.address}`);
  const store = await world.open({ AWS_ENDPOINT_URL: "", AWS_ENDPOINT_URL_S3: "" });
  await store.get("a");
  writeProfile(world, `${keys("KEY2")}endpoint_url = ${world.issuer.address}`);
  world.accepted = "KEY2";
  // The request for another region makes a new client.
  const moved = refusal(400, "AuthorizationHeaderMalformed", "", "<Region>eu-south-9</Region>");
  world.bucket.faults.push(undefined, moved);
  await store.get("a");
  assert.deepEqual(world.issuer.requests, []);
});

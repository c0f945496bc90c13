import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, test } from "node:test";
import { retryAfterMs } from "../../src/cli/consume/webhook.ts";
import { Rejections } from "../../src/cli/consume/webhook-rejections.ts";
import { signatureHeaders } from "../../src/cli/consume/webhook-signature.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { eventually } from "../support/eventually.ts";
import { freePort } from "../support/free-port.ts";
import { sharedServer } from "./support/shared-server.ts";

const { run, file, address } = sharedServer();
const closers: (() => void)[] = [killLeftovers];
after(() => {
  for (const close of closers) close();
});

interface Posted {
  readonly headers: IncomingHttpHeaders;
  /** In Latin-1. */
  readonly body: string;
  readonly response: ServerResponse;
}

/** Starts a receiver that keeps its requests. */
async function receiver(respond: (posted: Posted) => void, port = 0) {
  const requests: Posted[] = [];
  const server = createServer(async (request, response) => {
    const body = (await buffer(request).catch(() => Buffer.alloc(0))).toString("latin1");
    const posted = { headers: request.headers, body, response };
    requests.push(posted);
    respond(posted);
  }).listen(port, "127.0.0.1");
  await once(server, "listening");
  closers.push(() => server.close().closeAllConnections());
  return {
    requests,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/secret-path`,
  };
}

/** Creates a topic with these records, and the group g. */
async function fill(topic: string, records: object[], flags = "--max-attempts 1", partitions = 1) {
  await run(`topic create ${topic} --partitions ${partitions}`);
  await run(`group create ${topic} g ${flags}`);
  await run(
    `produce ${topic} --input json`,
    0,
    records.map((one) => JSON.stringify(one)).join("\n"),
  );
}

const values = (...texts: string[]) => texts.map((value) => ({ value }));

async function list(command: string) {
  const { stdout } = await run(`${command} -o json`);
  return (stdout.match(/.+/g) ?? []).map((line) => JSON.parse(line));
}

test("a request describes its record, whose content can never set a header", async () => {
  const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  const injected = "k\r\nX-Admin: 1";
  const forged = [
    { name: "x-admin", value: "1" },
    { name: "traceparent", value: injected },
  ];
  const records = [
    { key: "a b", value: "{}", headers: [{ name: "traceparent", value: traceparent }] },
    { key: injected, valueBase64: "/wA=", headers: forged },
    { key: " a", deletion: true },
    { key: "k".repeat(1_025) },
  ];
  await fill("content", records, "--order total");
  const { url, requests } = await receiver(({ response }) => response.writeHead(204).end());
  const { stderr } = await run(`consume content --group g --post ${url}`);
  assert.match(stderr, /^proglog: Job 0-3: posting without the key.*\n$/);
  const sent = (name: string) => requests.map(({ headers }) => headers[name] ?? "");
  assert.deepEqual(
    requests.map(({ body }) => body),
    ["{}", "\xff\0", "", ""],
  );
  assert.deepEqual(sent("proglog-key"), ["a b", "", "", ""]);
  assert.deepEqual(sent("proglog-key-base64"), ["", btoa(injected), btoa(" a"), ""]);
  assert.deepEqual(sent("proglog-deletion"), ["", "", "1", ""]);
  assert.deepEqual(sent("traceparent"), [traceparent, "", "", ""]);
  assert.deepEqual(sent("x-admin"), ["", "", "", ""]);
  assert.match(sent("content-type").join(), /^application\/json,application\/octet-stream,text/);
});

for (const partitions of [1, 2]) {
  test(`keys are posted concurrently, and each in order through retries (partitions: ${partitions})`, async () => {
    const topic = `order${partitions}`;
    const records = ["a1", "a2", "b1", "c1", "b2", "c2"].map((value) => ({ key: value[0], value }));
    await fill(topic, records, "--retry-delay 0", partitions);
    // The first three requests fail, but only when all of them have arrived.
    const { url, requests } = await receiver(({ response }) => {
      if (requests.length === 3) for (const held of requests) held.response.writeHead(500).end();
      else if (requests.length > 3) response.end();
    });
    await run(`consume ${topic} --group g --post ${url} --concurrency 4 --follow --count 9`, 1);
    for (const key of "abc") {
      const own = requests.filter(({ body }) => body.startsWith(key));
      const attempts = own.map(({ body, headers }) => `${body[1]}/${headers["proglog-attempt"]}`);
      assert.deepEqual(attempts, ["1/1", "1/2", "2/1"]);
    }
    assert.equal(new Set(requests.map(({ headers }) => headers["idempotency-key"])).size, 6);
    assert.equal((await list(`group get ${topic} g`))[0].status.lagRecords, "0");
  });
}

test("failures become dead letters without secrets, and redirects are not followed", async () => {
  await fill("dead", values("307", "200", "404", "reset"));
  const { url, requests } = await receiver(({ body, headers, response }) => {
    if (body === "reset") return void response.destroy();
    response.writeHead(Number(body), { location: "/other" });
    response.end(`No /secret-path\nfor ${headers.authorization?.slice(7)}`);
  });
  const headers = file("headers", "\uFEFF# Comment\r\nAuthorization: Bearer secret-token\r\n");
  const post = `--post @${file("url", `${url}\n`)} --post-headers ${headers}`;
  assert.doesNotMatch((await run(`consume dead --group g ${post}`, 1)).stderr, /secret/);
  assert.equal(requests.filter(({ body }) => body === "307").length, 1);
  const [redirected, missing, reset] = await list("queue dead-letters dead g");
  assert.match(redirected.reason, /^HTTP 307 .*not followed/);
  assert.equal(missing.reason, "HTTP 404 Not Found\nNo [redacted] for [redacted]");
  assert.match(reset.reason, /^no response from /);
});

test("a wrong URL fails only one record, and ends only a worker without --follow", async () => {
  await fill("wrong", values(..."x".repeat(25)));
  const { url, requests } = await receiver(({ response }) => response.writeHead(404).end());
  const command = `consume wrong --group g --post ${url}`;
  assert.match((await run(command, 1)).stderr, /20 records in a row. Check the URL.*\n$/);
  assert.equal((await list("queue dead-letters wrong g")).length, 1);
  requests.length = 0;
  await run(`${command} --follow --count 24`, 1);
  assert.equal(requests.length, 24);
  assert.equal((await list("queue dead-letters wrong g")).length, 2);
  await run("group retry wrong g --include-retrying");
  await run(`${command} --dead-letter-on 400,404`, 1);
  assert.equal((await list("queue dead-letters wrong g")).length, 25);
});

test("a 404 for the first record delays only its key", async () => {
  const records = ["a1", "a2", "b1", "b2"].map((value) => ({ key: value[0], value }));
  await fill("unknown", records, "--retry-delay 10m");
  const { url, requests } = await receiver(({ body, response }) =>
    response.writeHead(body === "a1" ? 404 : 200).end(),
  );
  await run(`consume unknown --group g --post ${url} --follow --count 3`, 1);
  assert.equal(requests.map(({ body }) => body).join(), "a1,b1,b2");
});

test("a rejection counts if it is the only one, or is repeated after another record's success", () => {
  const rejections = new Rejections();
  const reject = (keys: string) =>
    [...keys].map((key) => rejections.noteRejection(key) ?? "counts").join(" ");
  assert.equal(reject("aabcba"), "counts counts 1000 1000 2000 4000");
  rejections.noteSuccess("z");
  assert.equal(reject("abcdb"), "counts counts counts 1000 8000");
});

test("selected headers of a record are passed on, but no protected, invalid or oversized one", async () => {
  const forged =
    "Authorization Host Cookie Content-Length Transfer-Encoding Content-Encoding Expect Webhook-Signature Idempotency-Key Proglog_Key X-Forwarded-For X-Tenant x_tenant traceparent";
  const headers = [
    ...[...forged.split(" "), "a b", "é", ":path", "__proto__", "event"].map((name) => ({
      name,
      value: "forged",
    })),
    ...["forged\r\nA: 1", "forged\0", "forged€", "forged".repeat(700)].map((value, at) => ({
      name: `bad${at}`,
      value,
    })),
    { name: "Event", value: "paid" },
    { name: "ce-id", value: "7" },
    { name: "constructor", value: "c" },
    { name: "content-type", value: "text/csv" },
  ];
  await fill("passed", [
    { value: "1", headers },
    { value: "2", headers },
  ]);
  const { url, requests } = await receiver(({ response }) => response.end());
  const command = `consume passed --group g --count 1 --post ${url} --post-headers ${file("tenant", "X-Tenant: shop")}`;
  assert.match((await run(`${command} --post-record-headers *`)).stderr, /without 8 headers/);
  assert.equal((await run(`${command} --post-record-headers EVENT,ce-*`)).stderr, "");
  assert.doesNotMatch(JSON.stringify(requests.map((one) => one.headers)), /forged/);
  const names = ["event", "ce-id", "x-tenant", "content-type"];
  assert.deepEqual(
    requests.map((one) => names.map((name) => one.headers[name]).join()),
    ["paid,7,shop,text/csv", "paid,7,shop,application/json"],
  );
});

test("each attempt is signed with every secret, under an ID that stays the same", async () => {
  const keys = [Buffer.alloc(24, "a"), Buffer.alloc(64, "b")];
  const body = Buffer.from('{"name":"Zoë"}');
  // The npm package standardwebhooks 1.4.2 computed these signatures.
  assert.deepEqual(
    signatureHeaders(keys, "shop.orders~2:17:1798365000123456", body, 1_798_365_001_999),
    {
      "webhook-id": "msg_4edad44c3aff23faa63bfd5744c046ff",
      "webhook-timestamp": "1798365001",
      "webhook-signature":
        "v1,btQQ4Xkj56uTkjpzI8gVnXvVePIQnIB6O4N4KSFWmj8= v1,mHpNdFcaFGqq01L128V4ABXxeFF5FYbrwHmBGyiVG00=",
    },
  );

  await fill("signed", values(`${body}`), "--retry-delay 0 --max-attempts 2");
  const { url, requests } = await receiver(({ response }) => response.writeHead(500).end());
  const secrets = keys.map((key) => `whsec_${key.toString("base64")}\r\n`).join("");
  const startMs = Date.now() - 1_000;
  await run(
    `consume signed --group g --follow --count 2 --post ${url} --post-secret-file ${file("keys", secrets)}`,
    1,
  );
  assert.equal(requests.length, 2);
  const key = `${requests[0]?.headers["idempotency-key"]}`;
  for (const { headers } of requests) {
    const sentMs = Number(headers["webhook-timestamp"]) * 1_000;
    assert.ok(sentMs >= startMs && sentMs <= Date.now());
    assert.deepEqual({ ...headers }, { ...headers, ...signatureHeaders(keys, key, body, sentMs) });
  }
});

for (const partitions of [1, 2]) {
  test(`a worker explains a pause, a blocked key and a full group, and outlasts them (partitions: ${partitions})`, async () => {
    const topic = `held${partitions}`;
    const records = ["bad", "good"].map((value) => ({ key: "a\nb", value }));
    await fill(topic, records, "--max-attempts 1 --max-dead-letters 1 --paused on", partitions);
    const { url, requests } = await receiver(({ body, response }) =>
      response.writeHead(body === "bad" ? 500 : 200).end(),
    );
    const command = `consume ${topic} --group g --post ${url}`;
    assert.match((await run(command)).stderr, /g is paused/);
    const worker = new CliProcess(`${command} --follow --count 2`.split(" "), {
      PROGLOG_SERVER: address(),
    });
    const suggested = (pattern: RegExp) => pattern.exec(worker.stderr)?.[0] ?? "";
    await worker.until(() => worker.stderr.includes("is paused"));
    await run(suggested(/queue resume .*/));
    await worker.until(() => worker.stderr.includes("Waiting until the group continues"));
    assert.match(worker.stderr, /blocks? its key until/);
    await run(`${suggested(/job cancel .*/)} --yes`);
    await worker.ended;
    assert.equal(requests.map(({ body }) => body).join(), "bad,good");
  });
}

test("canceling a running job ends its request, without a failure", async () => {
  await fill("stopped", values("endless"), "--lease 1h");
  const { url, requests } = await receiver(() => {});
  const working = run(`consume stopped --group g --post ${url} --follow --concurrency 2 --count 2`);
  const { response } = await eventually("the request arrives", () => requests[0]);
  const closed = once(response, "close");
  await run("job cancel stopped g 0 --include-running --yes");
  await closed;
  await run("job add stopped next");
  (await eventually("the next request arrives", () => requests[1])).response.end();
  assert.match(
    (await working).stderr,
    /Job 0-0: stopped the request because the job was canceled$/m,
  );
});

test("a receiver that never responds fails the record, and an endless body does not", async () => {
  await fill("slow", values("silent", "endless"));
  const { url } = await receiver(({ body, response }) => body === "endless" && response.write("."));
  await run(`consume slow --group g --post ${url} --time-limit 20ms --count 1`, 1);
  await run(`consume slow --group g --post ${url}`);
  const reasons = (await list("queue dead-letters slow g")).map(({ reason }) => reason);
  assert.deepEqual(reasons, ["exceeded the time limit of 20ms"]);
});

test("Retry-After lengthens the group's delay but never shortens it, and holds off other records", async () => {
  await fill("busy", values("1", "3600", "unsent"), "--retry-delay 10m");
  const { url } = await receiver(({ body, response }) => {
    response.writeHead(body === "1" ? 500 : 429, { "retry-after": body }).end();
  });
  assert.match((await run(`consume busy --group g --post ${url}`, 1)).stderr, /add --follow/);
  const jobs = await list("queue retrying busy g");
  const minutes = jobs.map((job) => Math.round((job.dueTimeUnixUs - job.failTimeUnixUs) / 60e6));
  assert.deepEqual(minutes, [10, 60]);

  const date = (ms: number) => new Date(ms).toUTCString();
  const texts = [date(9_000), date(0), "9".repeat(400), "-5", "soon 2099"];
  const delays = texts.map((text) => retryAfterMs({ "retry-after": text }, 1_000));
  assert.deepEqual(delays, [8_000, 0, 86_400_000, 0, 0]);
  assert.equal(retryAfterMs({ "retry-after": date(9_000), date: date(7_000) }, 0), 2_000);
});

test("neither a receiver that is down nor SIGINT uses an attempt", async () => {
  await fill("down", values("a"));
  const port = await freePort();
  const command = `consume down --group g --post http://127.0.0.1:${port}`;
  assert.match((await run(command, 1)).stderr, /cannot connect to .*ECONNREFUSED/);
  const env = { PROGLOG_SERVER: address(), PROGLOG_POST_HEADERS: "X-A: 1\nContent-Type: a/b" };
  const worker = new CliProcess([...command.split(" "), "--follow"], env);
  await worker.until(() => worker.stderr.includes("cannot connect"));
  const { requests } = await receiver(() => {}, port);
  const { headers } = await eventually("the request", () => requests[0]);
  assert.deepEqual([headers["x-a"], headers["content-type"]], ["1", "a/b"]);
  assert.match((await run("group get down g")).stdout, /^HOST +PID.*\n\S+ +\d+ +1 /m);
  worker.child.kill("SIGINT");
  assert.equal((await worker.ended).code, 130);
  assert.equal((await run("consume down --group g")).stdout, "a\n");
});

test("credentials go to another machine in plain text only with --post-insecure", async () => {
  // The topic stays empty, so the command sends nothing.
  await run("queue create unsent g");
  const command = (headers: string, scheme = "http") =>
    `consume unsent --group g --post ${scheme}://receiver.invalid --post-headers ${file("sent", headers)}`;
  for (const name of ["Authorization", "X-Api-Key"]) {
    const { stderr } = await run(command(`Content-Type: a/b\n${name}: secret`), 2);
    assert.match(stderr, new RegExp(`header ${name} to .* in plain text`, "i"));
    assert.doesNotMatch(stderr, /secret/);
  }
  await run(command("Content-Type: a/b"));
  await run(command("Authorization: secret", "https"));
  await run(`${command("Authorization: secret")} --post-insecure`);
});

test("invalid flags are refused without showing secrets", async () => {
  const { url } = await receiver(() => {});
  const withHeaders = (name: string, text: string) =>
    `--post ${url} --post-headers ${file(name, text)}`;
  for (const [flags, why] of [
    ["--post=", /expected one URL/],
    [`--post ${url.replace("http://", "")}`, /expected one URL/],
    [`--post ${url.replace("//", "//me:secret@")}`, /credentials in the URL/],
    [`--post ${url} --exec cat`, /--post with --exec/],
    [`--post ${url} --dead-letter-on 200`, /--dead-letter-on/],
    ["--time-limit 1s", /without --exec or --post/],
    ["--exec cat --post-record-headers a", /without --post/],
    [`--post ${url} --post-record-headers Authorization`, /must not set/],
    [`--post ${url} --post-record-headers a*b`, /expected a header name/],
    [`--post ${url} --post-secret-file ${file("short", "whsec_secret")}`, /24 to 64 bytes/],
    [`--post ${url} --post-secret-file ${file("none", "")}`, /expected whsec_/],
    [withHeaders("bare", "secret"), /header 1 of .*"Name: value"/],
    [withHeaders("reserved", "Idempotency-Key: secret"), /reserved/],
    [withHeaders("empty", ""), /contains no header/],
  ] as const) {
    const { stderr } = await run(`consume default --group g ${flags}`, 2);
    assert.match(stderr, why);
    assert.doesNotMatch(stderr, /secret/);
  }
});

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import type { TestContext } from "node:test";
import { test } from "node:test";
import { GetObjectCommand } from "@aws-sdk/client-s3";
import { makeClient, requestFailed } from "../../../src/archive/stores/s3-client.ts";
import { OBJECT_BYTES_MAX } from "../../../src/archive/stores/store.ts";
import { openStore } from "../../../src/archive/stores/target.ts";
import { encodeText } from "../../../src/base/bytes.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { collect } from "../../support/collect.ts";
import { FakeBucket, refusal } from "../../support/fake-bucket.ts";

const BODY = encodeText("body");

async function start(t: TestContext, attempts = 1) {
  const bucket = await FakeBucket.start();
  setAwsVariables({
    AWS_ENDPOINT_URL_S3: bucket.address,
    AWS_ACCESS_KEY_ID: "id",
    AWS_SECRET_ACCESS_KEY: "secret",
    AWS_DEFAULT_REGION: "eu-west-3",
    AWS_MAX_ATTEMPTS: `${attempts}`,
  });
  const store = await openStore("s3://backups");
  t.after(() => Promise.all([store.close(), bucket.stop()]));
  const takeMethods = () =>
    bucket.requests
      .splice(0)
      .map((line) => line.split(" ")[0])
      .join(" ");
  return { bucket, store, takeMethods };
}

test("a write takes one request once the service has shown that it honours conditions", async (t) => {
  const { bucket, store, takeMethods } = await start(t);
  const put = async (key: string) => [await store.putIfAbsent(key, BODY), takeMethods()];
  assert.deepEqual(await put("a"), [true, "GET PUT GET"]);
  assert.deepEqual(await put("a"), [false, "GET"]);
  bucket.faults.push(refusal(404, "NoSuchKey"));
  assert.deepEqual(await put("a"), [false, "GET PUT"]);
  assert.deepEqual(await put("b"), [true, "PUT"]);
});

test("a service that rejects conditions gets none again, and a stream is not read back", async (t) => {
  const { bucket, store, takeMethods } = await start(t);
  bucket.always = (request, response, serve) =>
    request.headers["if-none-match"]
      ? refusal(501, "NotImplemented")(request, response, serve)
      : serve();
  for (const [key, methods] of [
    ["a", "GET PUT PUT"],
    ["b", "GET PUT"],
  ] as const) {
    assert.equal(await store.putIfAbsent(key, Readable.from([BODY, BODY])), true);
    assert.deepEqual([takeMethods(), `${bucket.objects.get(key)?.bytes}`], [methods, "bodybody"]);
  }
});

test("a range beyond the end is empty, and an object beyond the limit is refused", async (t) => {
  const { bucket, store } = await start(t);
  bucket.faults.push(refusal(416, "InvalidRange"), (_, response) => {
    response.writeHead(200, { "content-length": OBJECT_BYTES_MAX + 1 }).write("x");
  });
  assert.deepEqual(await store.get("a", { start: 9, end: 10 }), new Uint8Array());
  await assert.rejects(store.get("a"), {
    reason: "ARCHIVE_REFUSED",
    message: /exceeds the maximum size/,
  });
});

test("a shallow listing has only the directories whose names are valid keys", async (t) => {
  const { bucket, store } = await start(t);
  const prefixes = ["ours/", "Not Ours/"].map(
    (name) => `<CommonPrefixes><Prefix>${name}</Prefix></CommonPrefixes>`,
  );
  bucket.always = (_, response) =>
    void response.end(
      `<ListBucketResult><IsTruncated>false</IsTruncated>${prefixes.join("")}</ListBucketResult>`,
    );
  assert.deepEqual(
    (await collect(store.list("", { isShallow: true }))).map(({ key }) => key),
    ["ours/"],
  );
});

const READ = { Bucket: "backups", Key: "a" };

test("a silent service gets two attempts, however many are allowed", async (t) => {
  await start(t, 3);
  const client = await makeClient();
  const timeout = () => Promise.reject(Object.assign(new Error(), { name: "TimeoutError" }));
  const requests = t.mock.method(client.config.requestHandler, "handle", timeout);
  await assert.rejects(client.send(new GetObjectCommand(READ)), { name: "Silence" });
  assert.equal(requests.mock.callCount(), 2);
});

test("a body that ends early without an error is not accepted", async (t) => {
  await start(t);
  const client = await makeClient();
  const response = {
    statusCode: 200,
    headers: { "content-length": "5" },
    body: Readable.from([BODY]),
  };
  t.mock.method(client.config.requestHandler, "handle", async () => ({ response }));
  await assert.rejects(client.send(new GetObjectCommand(READ)), { name: "DamagedBody" });
});

test("the region may come from AWS_DEFAULT_REGION", async (t) => {
  await start(t);
  assert.equal(await (await makeClient()).config.region(), "eu-west-3");
});

const FAILURES: [fields: object, reason: string, text: string][] = [
  [{ name: "Silence" }, "ARCHIVE_UNAVAILABLE", "the service does not respond"],
  [{ name: "DamagedBody" }, "ARCHIVE_UNAVAILABLE", "the data was truncated or altered"],
  [{ message: "odd secret" }, "ARCHIVE_UNAVAILABLE", "odd ***"],
  [{ code: "ECONNRESET" }, "ARCHIVE_UNAVAILABLE", "the service cannot be reached"],
  [
    { $metadata: { httpStatusCode: 404 } },
    "ARCHIVE_UNAVAILABLE",
    "the service did not return a valid S3 response",
  ],
  [{ code: "EPROTO" }, "ARCHIVE_REFUSED", "the service does not support TLS"],
  [
    { code: "CERT_HAS_EXPIRED" },
    "ARCHIVE_REFUSED",
    "the certificate of the service is not trusted",
  ],
  [{ name: "InvalidToken" }, "ARCHIVE_REFUSED", "the session token is not valid"],
];

for (const [fields, reason, text] of FAILURES)
  test(`a failure with ${JSON.stringify(fields)} is explained`, () => {
    const place = {
      action: "read",
      object: "a",
      bucket: "b",
      host: "",
      region: "r",
      credentials: ["secret"],
    } as const;
    const error = requestFailed(place, Object.assign(new Error(), fields));
    assert.equal(error.reason, reason);
    assert.ok(error.message.startsWith(`Cannot read a: ${text}`), error.message);
  });

test("a missing key is not requested again because the service's clock differs", async (t) => {
  const { bucket, store, takeMethods } = await start(t, 2);
  bucket.always = (_, response, serve) => {
    response.setHeader("date", "Sat, 01 Jan 2000 00:00:00 GMT");
    return serve();
  };
  assert.deepEqual([await store.get("a"), takeMethods()], [undefined, "GET"]);
});

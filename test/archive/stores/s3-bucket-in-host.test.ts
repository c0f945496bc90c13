import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { NodeHttpHandler } from "@smithy/node-http-handler";
import { openStore } from "../../../src/archive/stores/target.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { FakeBucket, type Fault, refusal } from "../../support/fake-bucket.ts";
import { keysOf, text } from "../../support/suites/archive-store-suite.ts";

const NO_BUCKET = refusal(404, "NoSuchBucket");

/** The bucket "backups" at `host`. Every request goes to the mock, whatever its host. */
async function start(t: TestContext, target: string, host = "backups.example.test") {
  const bucket = await FakeBucket.start();
  const { handle } = NodeHttpHandler.prototype;
  const toMock: typeof handle = function (this: NodeHttpHandler, request, options) {
    return handle.call(this, Object.assign(request, { hostname: "127.0.0.1" }), options);
  };
  t.mock.method(NodeHttpHandler.prototype, "handle", toMock);
  setAwsVariables({
    AWS_ENDPOINT_URL_S3: bucket.address.replace("127.0.0.1", host),
    AWS_ACCESS_KEY_ID: "id",
    AWS_SECRET_ACCESS_KEY: "secret",
  });
  const store = await openStore(target);
  t.after(() => Promise.all([store.close(), bucket.stop()]));
  return { bucket, store };
}

const IN_HOST: Fault = (request, response, serve) => {
  // Below the root, a GET is for an object.
  if (/^\/[^?]+\?.*list-type/.test(request.url ?? ""))
    return refusal(404, "NoSuchKey")(request, response, serve);
  request.url = `/backups${request.url}`;
  return serve();
};

const IN_PATH: Fault = (request, response, serve) => {
  if (request.url?.startsWith("/?")) return void response.end("<ListAllMyBucketsResult/>");
  return request.url?.startsWith("/backups/") ? serve() : NO_BUCKET(request, response, serve);
};

for (const [place, service] of [
  ["host", IN_HOST],
  ["path", IN_PATH],
] as const) {
  // With the prefix "backups", a write succeeds with either reading.
  for (const prefix of ["x", "backups"]) {
    test(`a bucket named like its host is found in the ${place}, with the prefix ${prefix}`, async (t) => {
      const { bucket, store } = await start(t, `s3://backups/${prefix}`);
      bucket.always = NO_BUCKET;
      await assert.rejects(store.get("a"), {
        reason: "ARCHIVE_REFUSED",
        message: /does not exist.* bucket's own address\. With the bucket in the path: .*not exist/,
      });
      bucket.always = service;
      await Promise.all(["a", "b"].map((key) => store.putIfAbsent(key, text("x"))));
      assert.deepEqual([...bucket.objects.keys()].sort(), [`${prefix}/a`, `${prefix}/b`]);
      bucket.requests.length = 0;
      assert.deepEqual(await keysOf(store), ["a", "b"]);
      assert.equal(bucket.requests.length, 1);
    });
  }
}

test("a bucket's own address works with credentials that may not list", async (t) => {
  const { bucket, store } = await start(t, "s3://backups/x");
  bucket.always = (request, response, serve) =>
    (request.url?.includes("list-type") ? refusal(403, "AccessDenied") : IN_HOST)(
      request,
      response,
      serve,
    );
  await store.putIfAbsent("a", text("x"));
  assert.deepEqual([...bucket.objects.keys()], ["x/a"]);
});

test("an IP address is never a bucket's own", async (t) => {
  const { bucket, store } = await start(t, "s3://127", "127.0.0.1");
  await store.get("a");
  assert.deepEqual(bucket.requests, ["GET /127/a?x-id=GetObject"]);
});

// @tiers ci

import assert from "node:assert/strict";
import { after, beforeEach, describe, test } from "node:test";
import { inspect } from "node:util";
import { readObject } from "../../../src/archive/format/damaged-objects.ts";
import { Heads } from "../../../src/archive/format/heads.ts";
import type { ArchiveStore } from "../../../src/archive/stores/store.ts";
import { openStore } from "../../../src/archive/stores/target.ts";
import { hasReason } from "../../../src/base/errors.ts";
import type { Reason } from "../../../src/base/reasons.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import {
  CUT_BODY,
  CUT_REQUEST,
  FakeBucket,
  type Fault,
  LOST_ANSWER,
  MODIFIED,
  refusal,
} from "../../support/fake-bucket.ts";
import { keysOf, text, textOf } from "../../support/suites/archive-store-suite.ts";

const SECRET = "hidden/secret+key";
const TOKEN = "hidden-session-token";
const PART_BYTES = 16 * 2 ** 20;

describe("a bucket with faults", () => {
  let bucket: FakeBucket;
  let store: ArchiveStore;
  const open: FakeBucket[] = [];
  beforeEach(async () => {
    bucket = await FakeBucket.start();
    open.push(bucket);
    setVariables({});
    store = await openStore("s3://backups/x");
  });
  after(async () => {
    for (const one of open) await one.stop();
  });

  function setVariables(more: Readonly<Record<string, string>>): void {
    setAwsVariables({
      AWS_ENDPOINT_URL_S3: bucket.address,
      AWS_ACCESS_KEY_ID: "HIDDENKEYID",
      AWS_SECRET_ACCESS_KEY: SECRET,
      AWS_SESSION_TOKEN: TOKEN,
      ...more,
    });
  }

  const countOf = (method: string) =>
    bucket.requests.filter((one) => one.startsWith(method)).length;

  const repeated: readonly (readonly [string, Fault])[] = [
    ["500", refusal(500, "InternalError")],
    ["503", refusal(503, "ServiceUnavailable")],
    ["SlowDown", refusal(503, "SlowDown", "Please reduce your request rate.")],
    ["a request that was too slow", refusal(400, "RequestTimeout")],
    ["a body that arrived damaged", refusal(400, "BadDigest")],
    ["a connection that is closed", CUT_REQUEST],
    ["a lost answer", LOST_ANSWER],
  ];
  for (const [name, fault] of repeated) {
    test(`repeats a request after ${name}`, async () => {
      // The first request of a write looks whether the key exists.
      bucket.faults.push(undefined, fault);
      await store.putIfAbsent("a", text("kept"));
      assert.equal(countOf("PUT"), 2);
      bucket.requests.length = 0;
      bucket.faults.push(fault);
      assert.equal(textOf(await store.get("a")), "kept");
      assert.equal(countOf("GET"), 2);
    });
  }

  test("repeats a read whose body is cut off", async () => {
    await store.putIfAbsent("a", text("whole"));
    bucket.requests.length = 0;
    bucket.faults.push(CUT_BODY, CUT_BODY);
    assert.equal(textOf(await store.get("a")), "whole");
    assert.equal(countOf("GET"), 3);
  });

  test("repeats a large body that was cut off on its way", async () => {
    const body = Uint8Array.from({ length: 3_000_000 }, (_, at) => at % 251);
    const cut: Fault = (request) => void request.once("data", () => request.socket.destroy());
    bucket.faults.push(undefined, cut, CUT_REQUEST, refusal(500, "InternalError"));
    await store.putIfAbsent("a", body);
    assert.equal(countOf("PUT"), 4);
    assert.ok(bucket.objects.get("x/a")?.bytes.equals(body));
  });

  test("lists all pages, also when the service fails between them", async () => {
    const keys = ["a", "b/1", "b/2", "b/3", "b/4", "b/5", "c"];
    for (const key of keys) await store.putIfAbsent(key, text("x"));
    assert.deepEqual(await keysOf(store), keys);
    bucket.faults.push(undefined, refusal(500, "InternalError"));
    assert.deepEqual(await keysOf(store, "b/"), keys.slice(1, 6));
  });

  test("gives up after as many attempts as AWS_MAX_ATTEMPTS says", async () => {
    setVariables({ AWS_MAX_ATTEMPTS: "2" });
    store = await openStore("s3://backups/x");
    bucket.always = CUT_BODY;
    await fails(
      store.get("a"),
      "ARCHIVE_UNAVAILABLE",
      /truncated or altered in transit .* on every attempt$/,
    );
    assert.equal(bucket.requests.length, 2);
    bucket.always = refusal(503, "SlowDown", "Please reduce your request rate.");
    await fails(store.get("a"), "ARCHIVE_UNAVAILABLE", /returned HTTP 503 SlowDown: Please reduce/);
  });

  test("knows a write that has succeeded although its answer was lost", async () => {
    bucket.faults.push(undefined, LOST_ANSWER);
    assert.equal(await store.putIfAbsent("head", text("ours")), true);
    bucket.faults.push(refusal(500, "InternalError"));
    assert.equal(await store.putIfAbsent("head", text("others")), false);
    assert.equal(textOf(await store.get("head")), "ours");
  });

  test("repeats a conditional write that another one was in the way of", async () => {
    bucket.faults.push(undefined, refusal(409, "ConditionalRequestConflict"));
    assert.equal(await store.putIfAbsent("head", text("ours")), true);
  });

  for (const [name, fault] of [
    ["ignores", undefined],
    ["refuses", refusal(501, "NotImplemented")],
  ] as const) {
    test(`looks first where a service ${name} conditions`, async () => {
      bucket.knowsConditions = false;
      bucket.faults.push(undefined, fault);
      assert.equal(await store.putIfAbsent("head", text("first")), true);
      assert.equal(await store.putIfAbsent("head", text("second")), false);
      assert.equal(await store.putIfAbsent("other", text("third")), true);
      assert.equal(textOf(await store.get("head")), "first");
      assert.equal(countOf("PUT"), fault === undefined ? 2 : 3, "no object is written twice");
    });
  }

  test("takes a locked bucket's refusal of a repeated write for an existing key", async () => {
    bucket.faults.push(undefined, LOST_ANSWER, refusal(403, "RetentionPolicyNotMet"));
    assert.equal(await store.putIfAbsent("head", text("ours")), true);
  });

  test("after writing a head, lists only the later ones", async () => {
    const heads = new Heads(store, "heads/");
    for (let count = 0; count < 3; count += 1) assert.ok(await heads.commit({}));
    assert.match(bucket.requests.at(-1) ?? "", /start-after=x%2Fheads%2F0{15}2/);
  });

  test("reports the storage classes that cannot be read directly", async () => {
    const contents = ["STANDARD", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"].map(
      (name, at) =>
        `<Contents><Key>x/${at}</Key><StorageClass>${name}</StorageClass>${MODIFIED}</Contents>`,
    );
    const page = `<ListBucketResult>${contents.join("")}<IsTruncated>false</IsTruncated></ListBucketResult>`;
    bucket.faults.push(
      (_, response) => void response.end(page),
      refusal(403, "InvalidObjectState"),
    );
    const cold: string[] = [];
    for await (const { key, hasColdClass } of store.list("")) if (hasColdClass) cold.push(key);
    assert.deepEqual(cold, ["2", "3"]);
    await fails(readObject(store, "2"), "ARCHIVE_REFUSED", /Retrieve it/);
  });

  /** Ignores `If-None-Match`, and refuses a mixture of Amazon's headers and its own. */
  function actAsGoogle(onCondition: Fault): void {
    bucket.knowsConditions = false;
    bucket.always = (request, response, serve) => {
      response.setHeader("x-guploader-uploadid", "1");
      const { headers } = request;
      if (headers["x-goog-if-generation-match"] !== "0") return serve();
      const isValid =
        headers.authorization?.startsWith("GOOG4-") &&
        !Object.keys(headers).some((name) => name.startsWith("x-amz-"));
      return (isValid ? onCondition : refusal(400, "ExcessHeaderValues"))(request, response, serve);
    };
  }

  test("does not replace the head of a faster writer on Google Cloud Storage", async () => {
    actAsGoogle(refusal(412, "PreconditionFailed"));
    assert.equal(await store.putIfAbsent("head", text("ours")), false);
    assert.equal(bucket.objects.size, 0);
  });

  test("continues without a condition if Google Cloud Storage refuses its signature", async () => {
    actAsGoogle(refusal(403, "SignatureDoesNotMatch"));
    assert.equal(await store.putIfAbsent("head", text("first")), true);
    assert.equal(await store.putIfAbsent("head", text("second")), false);
    assert.equal(countOf("PUT"), 2);
  });

  test("uploads large objects in parts, each of which is repeated by itself", async () => {
    const piece = new Uint8Array(PART_BYTES + 5).fill(1);
    async function* pieces(): AsyncGenerator<Uint8Array> {
      yield piece;
    }
    bucket.faults.push(
      undefined,
      undefined,
      undefined,
      refusal(500, "InternalError"),
      undefined,
      LOST_ANSWER,
    );
    await store.putIfAbsent("large", pieces());
    assert.deepEqual(
      bucket.requests.map((request) => request.replace(/&?uploadId=[^&]+|&x-id=\w+/g, "")),
      [
        "GET /backups/x/large?x-id=GetObject",
        "POST /backups/x/large?uploads=",
        "PUT /backups/x/large?partNumber=1",
        "PUT /backups/x/large?partNumber=2",
        "PUT /backups/x/large?partNumber=2",
        // Its answer was lost: then there is no such upload, but an object that it has written.
        "POST /backups/x/large?",
        "POST /backups/x/large?",
        "GET /backups/x/large?x-id=GetObject",
      ],
    );
    assert.equal(bucket.objects.get("x/large")?.bytes.length, piece.length);
  });

  test("gives up an upload that fails, so that its parts cost nothing", async () => {
    async function* pieces(): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(PART_BYTES + 5);
    }
    const wrongTag: Fault = (request, response) => {
      request.resume().on("end", () => response.writeHead(200, { etag: '"00"' }).end());
    };
    bucket.faults.push(undefined, undefined, wrongTag);
    await fails(
      store.putIfAbsent("large", pieces()),
      "ARCHIVE_REFUSED",
      /returned HTTP 400 InvalidPart/,
    );
    assert.equal(bucket.uploads.size, 0);
    assert.equal(bucket.objects.size, 0);
  });

  test("an aborted store ends its requests, and gives up its upload", async () => {
    const abort = new AbortController();
    store = await openStore("s3://backups/x", abort.signal);
    async function* pieces(): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(PART_BYTES);
      abort.abort(new Error("stopped"));
      yield new Uint8Array(PART_BYTES);
    }
    await assert.rejects(store.putIfAbsent("large", pieces()), /stopped/);
    assert.equal(bucket.uploads.size, 0);
    await assert.rejects(store.get("large"), /stopped/);
  });

  test("goes to the region where the bucket is", async () => {
    const wrong = refusal(400, "AuthorizationHeaderMalformed", "", "<Region>eu-south-9</Region>");
    const regions: (string | undefined)[] = [];
    bucket.always = async (request, response, serve) => {
      const region = /\d{8}\/([^/]+)\/s3/.exec(`${request.headers.authorization}`)?.[1];
      regions.push(region);
      await (region === "eu-south-9" ? serve() : wrong(request, response, serve));
    };
    await store.putIfAbsent("a", text("x"));
    assert.equal(textOf(await store.get("a")), "x");
    assert.deepEqual(regions, ["us-east-1", ...Array(4).fill("eu-south-9")]);
  });

  test("signs with the time of the service when the clock here is wrong", async () => {
    const serviceMs = () => Date.now() + 3_600_000;
    const wrong = refusal(403, "RequestTimeTooSkewed");
    bucket.always = async (request, response, serve) => {
      response.setHeader("date", new Date(serviceMs()).toUTCString());
      const signed = `${request.headers["x-amz-date"]}`.replace(
        /(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\dZ)/,
        "$1-$2-$3:$4:$5",
      );
      const isWrong = Math.abs(Date.parse(signed) - serviceMs()) > 900_000;
      await (isWrong ? wrong(request, response, serve) : serve());
    };
    await store.putIfAbsent("a", text("x"));
    assert.equal(textOf(await store.get("a")), "x");
    assert.equal(bucket.requests.length, 5);
  });

  const explained: readonly (readonly [Fault, Reason, RegExp])[] = [
    [refusal(404, "NoSuchBucket"), "ARCHIVE_REFUSED", /"backups" does not exist at 127.*Create it/],
    [
      refusal(403, "AccessDenied", "No policy"),
      "ARCHIVE_REFUSED",
      /Grant the credentials s3:PutObject .*No policy/,
    ],
    [refusal(403, "InvalidAccessKeyId"), "ARCHIVE_REFUSED", /Check AWS_ACCESS_KEY_ID/],
    [refusal(403, "SignatureDoesNotMatch"), "ARCHIVE_REFUSED", /secret access key does not match/],
    [refusal(400, "ExpiredToken"), "ARCHIVE_REFUSED", /has expired. Get new credentials/],
    [refusal(403, "RequestTimeTooSkewed"), "ARCHIVE_REFUSED", /Synchronize the clock with NTP/],
    [refusal(301, "PermanentRedirect"), "ARCHIVE_REFUSED", /not in the region .*Set AWS_REGION/],
    [
      refusal(400, "Odd", `line\n\u001b[31m ${SECRET} ${TOKEN} HIDDENKEYID`),
      "ARCHIVE_REFUSED",
      /returned HTTP 400 Odd: line \[31m \*\*\* \*\*\* \*\*\*$/,
    ],
  ];
  for (const [fault, reason, message] of explained) {
    test(`says what to do: ${message.source}`, async () => {
      bucket.faults.push(undefined);
      bucket.always = fault;
      await fails(store.putIfAbsent("a", text("x")), reason, message);
    });
  }

  test("takes no other server for a bucket, whatever it answers", async () => {
    setVariables({ AWS_MAX_ATTEMPTS: "1" });
    store = await openStore("s3://backups/x");
    const pages = ["", "ok", "<!doctype html><p>Please log in</p>", "<p>Please <b>log in</p>"];
    for (const [status, page] of [200, 302, 404].flatMap((code) => pages.map((p) => [code, p]))) {
      bucket.always = (request, response) => {
        request.resume().on("end", () => response.writeHead(Number(status)).end(page));
      };
      const strange =
        /127\.0\.0\.1:\d+ did not return a valid S3 response\. Check AWS_ENDPOINT_URL_S3$/;
      for (const ask of [
        () => store.putIfAbsent("a", text("x")),
        () => store.get("a"),
        () => keysOf(store),
      ]) {
        await fails(ask(), "ARCHIVE_UNAVAILABLE", strange);
      }
    }
    bucket.always = (_, response) => void response.writeHead(502).end("<html>nginx");
    await fails(store.get("a"), "ARCHIVE_UNAVAILABLE", /:\d+ returned HTTP 502$/);
  });

  test("says what to do when nothing listens, and when an address cannot be meant", async () => {
    const refused = async (address: string, reason: Reason, message: RegExp): Promise<void> => {
      setVariables({ AWS_MAX_ATTEMPTS: "1", AWS_ENDPOINT_URL_S3: address });
      const writing = async () => (await openStore("s3://backups/x")).putIfAbsent("a", text("x"));
      await fails(writing(), reason, message);
    };
    await refused("http://127.0.0.1:1", "ARCHIVE_UNAVAILABLE", /127\.0\.0\.1:1 cannot be reached/);
    await refused("127.0.0.1:9000", "ARCHIVE_REFUSED", /AWS_ENDPOINT_URL_S3 is not a valid URL/);
    await refused(bucket.address.replace("http", "https"), "ARCHIVE_REFUSED", /Use http:\/\//);
  });

  async function fails(request: Promise<unknown>, reason: Reason, message: RegExp): Promise<void> {
    await assert.rejects(request, (error: Error) => {
      assert.ok(hasReason(error, reason), inspect(error));
      assert.match(error.message, message);
      // As a logger would show it, with all causes.
      const shown = inspect(error, { depth: 10, showHidden: true });
      assert.doesNotMatch(shown, /hidden|HIDDENKEYID/);
      return true;
    });
  }
});

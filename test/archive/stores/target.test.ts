import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTarget } from "../../../src/archive/stores/target.ts";

test("the place of an archive is a bucket, a URL of a file or a path", () => {
  const bucket = (name: string, prefix: string) => ({ kind: "bucket", bucket: name, prefix });
  assert.deepEqual(parseTarget("s3://backups"), bucket("backups", ""));
  assert.deepEqual(parseTarget("s3://backups/"), bucket("backups", ""));
  assert.deepEqual(parseTarget("s3://backups//eu/proglog/"), bucket("backups", "eu/proglog/"));
  assert.deepEqual(parseTarget("S3://my.bucket/Größe 1"), bucket("my.bucket", "Größe 1/"));
  assert.deepEqual(parseTarget("/var/backups"), { kind: "directory", dir: "/var/backups" });
  assert.deepEqual(parseTarget("backups"), { kind: "directory", dir: "backups" });
  assert.deepEqual(parseTarget("file:///var/my%20backups"), {
    kind: "directory",
    dir: "/var/my backups",
  });
});

test("what names no place is refused with what to write instead", () => {
  const refusals: readonly (readonly [string, RegExp])[] = [
    ["", /expected s3:\/\/BUCKET\/PREFIX or the path of a directory$/],
    ["s3://", /does not contain a valid bucket name/],
    ["s3:/backups/x", /does not contain a valid bucket name, expected s3:\/\/BUCKET\/PREFIX$/],
    ["s3:backups", /does not contain a valid bucket name/],
    ["s3://back ups/x", /does not contain a valid bucket name/],
    ["s3://backups/../x", /"\." or "\.\."/],
    ["s3://backups/a\nb", /control character/],
    ["s3://backups/x?region=eu", /AWS_REGION/],
    [`s3://backups/${"x".repeat(801)}`, /must not exceed 800 bytes/],
    ["gs://backups", /AWS_ENDPOINT_URL_S3/],
    ["https://s3.example.com/backups", /AWS_ENDPOINT_URL_S3/],
    ["file://server/backups", /file:\/\/\/DIRECTORY$/],
    ["~/backups", /use the full path/],
    ["$HOME/backups", /use the full path/],
  ];
  for (const [text, message] of refusals) {
    assert.throws(() => parseTarget(text), { name: "RangeError", message }, text);
  }
});

test("credentials in an address are refused without being repeated", () => {
  const check = (error: unknown) => {
    assert.ok(error instanceof RangeError);
    assert.match(error.message, /AWS_ACCESS_KEY_ID/);
    assert.doesNotMatch(error.message, /hidden/);
    return true;
  };
  assert.throws(() => parseTarget("s3://KEY:hidden@backups/x"), check);
});

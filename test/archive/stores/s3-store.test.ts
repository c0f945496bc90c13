// @tiers ci
// @runtimes bun node
// @needs garage

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import type { ArchiveStore } from "../../../src/archive/stores/store.ts";
import { openStore } from "../../../src/archive/stores/target.ts";
import { hasReason } from "../../../src/base/errors.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { Garage, type Key } from "../../support/garage.ts";
import {
  archiveStoreSuite,
  keysOf,
  text,
  textOf,
} from "../../support/suites/archive-store-suite.ts";

describe("a real service", () => {
  let garage: Garage;
  before(async () => {
    garage = await Garage.start();
    useKey(garage.key);
  });
  after(() => garage.stop());

  function useKey({ id, secret }: Key): void {
    setAwsVariables({
      AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${garage.port}`,
      AWS_ACCESS_KEY_ID: id,
      AWS_SECRET_ACCESS_KEY: secret,
    });
  }

  const open = (): Promise<ArchiveStore> => openStore(`s3://${garage.bucket}/test/${randomUUID()}`);
  // Garage ignores the condition for a write.
  archiveStoreSuite("bucket", open, false);

  test("a store sees nothing outside of its prefix", async () => {
    const [one, other] = [
      await openStore(`s3://${garage.bucket}/a`),
      await openStore(`s3://${garage.bucket}/a0`),
    ];
    await one.putIfAbsent("x", text("one"));
    assert.deepEqual(await keysOf(one), ["x"]);
    assert.equal(await other.get("x"), undefined);
    assert.deepEqual(await keysOf(other), []);
  });

  test("a prefix may have any characters", async () => {
    const store = await openStore(`s3://${garage.bucket}/Zürich & Söhne/1+1=%32 <'"*~#🙂/`);
    await store.putIfAbsent("a/x", text("one"));
    assert.ok(await store.putIfAbsent("a/y", text("two")));
    assert.deepEqual(await keysOf(store), ["a/x", "a/y"]);
    assert.deepEqual(await keysOf(store, "", true), ["a/"]);
    assert.equal(textOf(await store.get("a/x")), "one");
    await store.delete("a/x");
    assert.deepEqual(await keysOf(store), ["a/y"]);
  });

  test("objects of more than 64 MiB are uploaded in parts", async () => {
    const store = await open();
    const body = new Uint8Array(65 * 2 ** 20).fill(7);
    await store.putIfAbsent("large", body);
    assert.equal((await store.get("large"))?.length, body.length);
    await store.delete("large");
  });

  test("what is wrong with credentials and buckets is named, with what to do", async () => {
    const refusal = async (message: RegExp, bucket = garage.bucket): Promise<void> => {
      const store = await openStore(`s3://${bucket}/x`);
      await assert.rejects(store.putIfAbsent("a", text("x")), (error: Error) => {
        assert.ok(hasReason(error, "ARCHIVE_REFUSED"), `${error}`);
        assert.match(error.message, message);
        assert.match(error.message, /^Cannot (read|write) s3:\/\/[^ ]+\/x\/a: /);
        return true;
      });
    };
    const { id } = garage.key;
    await refusal(/the bucket "other" does not exist at 127\.0\.0\.1:\d+\. Create it/, "other");
    useKey(garage.makeReader());
    await refusal(/access denied\. Grant the credentials s3:PutObject/);
    useKey({ id: "GK000000000000000000000000", secret: "0".repeat(64) });
    await refusal(/access denied\. .* reports: Forbidden: No such key: \*\*\*\)$/);
    useKey({ id, secret: "0".repeat(64) });
    await refusal(
      /access denied\. .*AWS_SECRET_ACCESS_KEY .* reports: Forbidden: Invalid signature\)$/,
    );
    useKey(garage.key);
    assert.equal(textOf(await (await open()).get("none")), undefined);
  });
});

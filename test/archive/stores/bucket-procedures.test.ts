// @tiers ci
// @runtimes bun
// @needs garage

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import type { ArchiveStore } from "../../../src/archive/stores/store.ts";
import { openStore } from "../../../src/archive/stores/target.ts";
import { setAwsVariables } from "../../support/aws-variables.ts";
import { eventually } from "../../support/eventually.ts";
import { Garage } from "../../support/garage.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

// Goal: the procedures of the manual for verification, repair and restore work with a real S3 service.

async function keysIn(store: ArchiveStore, pattern = /./): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of store.list("")) keys.push(key);
  return keys.filter((key) => pattern.test(key)).sort();
}

async function changeLastByte(store: ArchiveStore, key: string): Promise<void> {
  const bytes = (await store.get(key)) ?? assert.fail(`${key} is missing`);
  await store.delete(key);
  await store.putIfAbsent(key, bytes.with(-1, (bytes.at(-1) ?? 0) ^ 1));
}

async function printed(server: LocalServer, args: readonly string[], input = ""): Promise<string> {
  const { code, stdout, stderr } = await server.run(args, input);
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

function contentOf(server: LocalServer, topic: string): Promise<string> {
  return printed(server, ["consume", topic, "--offset", "start", "--format", "%o %d %v\\n"]);
}

describe("an archive in a bucket", () => {
  let dir = "";
  let garage: Garage;
  before(async () => {
    dir = makeDirectory();
    garage = await Garage.start();
    setAwsVariables(garage.variables);
  });
  after(async () => {
    await garage.stop();
    removeDirectory(dir);
  });

  async function bucketFor(t: TestContext, prefix: string) {
    const archive = `s3://${garage.bucket}/${prefix}`;
    const store = await openStore(archive);
    t.after(() => store.close());
    return { archive, store };
  }

  async function serve(t: TestContext, name: string, settings = {}): Promise<LocalServer> {
    const server = await LocalServer.start(join(dir, name), settings);
    t.after(() => server.stop());
    return server;
  }

  test("whose service has a corrupt file is reported, restored with --inexact, and repaired", async (t) => {
    setAwsVariables({ ...garage.variables, AWS_MAX_ATTEMPTS: "1" });
    t.after(() => setAwsVariables(garage.variables));
    const { archive } = await bucketFor(t, "rotten");
    const server = await serve(t, "rotten");
    await printed(server, ["topic", "create", "orders"]);
    for (const word of ["intact", "rotten"]) {
      await printed(server, ["produce", "orders"], `${word.repeat(2_000)}\n`);
      await printed(server, ["backup", archive, "orders"]);
    }
    assert.equal(garage.corrupt("rottenrotten"), 1);

    const { code, stderr } = await server.run(["archive", "verify", archive]);
    assert.match(stderr, /offsets 1 to 1 is damaged: it cannot be read/);
    assert.equal(code, 1);
    await printed(server, ["restore", archive, "orders", "--as", "rest", "--inexact"]);
    assert.match(await contentOf(server, "rest"), /^0 \S+ (intact)+\n$/);

    await printed(server, ["produce", "orders"], "new\n");
    await printed(server, ["backup", archive, "orders", "--verify"]);
    await printed(server, ["archive", "verify", archive]);
    await printed(server, ["restore", archive, "orders", "--as", "whole"]);
    assert.equal(await contentOf(server, "whole"), await contentOf(server, "orders"));
  });

  test("is verified with a read-only key, repaired by a backup, and restored from a copy", async (t) => {
    const { archive, store } = await bucketFor(t, "nightly");
    const server = await serve(t, "nightly");
    await printed(server, ["topic", "create", "orders"]);
    for (const input of ["a\nb\n", "c\n", "d\n"]) {
      await printed(server, ["produce", "orders"], input);
      await printed(server, ["backup", archive]);
    }
    const [first = "", second = ""] = await keysIn(store, /\/parts\//);
    await changeLastByte(store, first);
    await store.delete(second);

    const { id, secret } = garage.makeReader();
    setAwsVariables({ ...garage.variables, AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret });
    const quick = await server.run(["archive", "verify", archive, "--quick", "-o", "json"]);
    const full = await server.run(["archive", "verify", archive, "-o", "json"]);
    setAwsVariables(garage.variables);
    const named = ({ stdout }: typeof quick) => [first, second].map((key) => stdout.includes(key));
    assert.deepEqual([quick.code, named(quick)], [1, [false, true]]);
    assert.deepEqual([full.code, named(full)], [1, [true, true]]);
    const refused = await server.run(["restore", archive, "orders", "--as", "refused"]);
    assert.match(refused.stderr, /is corrupt/);
    assert.notEqual(refused.code, 0);

    await printed(server, ["backup", archive, "orders", "--verify"]);
    await printed(server, ["archive", "verify", archive]);

    const copy = await bucketFor(t, "copy");
    for (const key of await keysIn(store)) {
      await copy.store.putIfAbsent(key, (await store.get(key)) ?? assert.fail(key));
    }
    const lines = (await contentOf(server, "orders")).split(/^/m);
    const time = lines[2]?.split(" ")[1] ?? "";
    await printed(server, ["restore", copy.archive, "orders", "--as", "early", "--until", time]);
    assert.equal(await contentOf(server, "early"), lines.slice(0, 3).join(""));
  });

  test("is uploaded again after it was emptied, and has the last record after a stop", async (t) => {
    const { archive, store } = await bucketFor(t, "continuous");
    const settings = { archive, "archive-interval": "1s" };
    const source = await LocalServer.start(join(dir, "source"), settings);
    const isUploaded = async () => (await keysIn(store, /\/parts\//)).length > 0 || undefined;
    let content = "";
    try {
      await printed(source, ["produce", "default"], "a\nb\n");
      await eventually("the first upload", isUploaded);
      for (const key of await keysIn(store)) await store.delete(key);
      await eventually("the second upload", isUploaded);
      await printed(source, ["produce", "default"], "last\n");
      content = await contentOf(source, "default");
    } finally {
      await source.stop();
    }

    const target = await serve(t, "target");
    await printed(target, ["archive", "verify", archive]);
    assert.match(await printed(target, ["restore", archive]), /3 verified/);
    assert.equal(await contentOf(target, "default"), content);
  });
});

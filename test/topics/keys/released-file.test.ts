// @runtimes node

import assert from "node:assert/strict";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { extract } from "tar";
import { concat } from "../../../src/base/bytes.ts";
import { bytesInMemory, KeyFile } from "../../../src/topics/keys/key-file.ts";
import { NO_STAMP, stampOf, toFileHash } from "../../../src/topics/keys/key-format.ts";
import { KeyMemory } from "../../../src/topics/keys/memory.ts";
import { mergeKeyFiles } from "../../../src/topics/keys/merge.ts";
import { hashOfKey } from "../../../src/topics/records/key-hash.ts";

const TOPIC_ID = 44_951_724_610;
const PATH = `data/topics/${TOPIC_ID}/00000000000000000000-0.keys`;
const ALL = { from: 0, before: 2 ** 16, max: 2 ** 16, newestFirst: false };

const open = (bytes: Uint8Array) => KeyFile.open(bytesInMemory(bytes), TOPIC_ID, new KeyMemory(0));

test("a key file of 0.19.0 is valid, and lists the same records after a merge has stamped it", async (t) => {
  const cwd = await mkdtemp(join(tmpdir(), "proglog-released-"));
  t.after(() => rm(cwd, { recursive: true, force: true }));
  const file = fileURLToPath(
    new URL("../../system/released/43390f5f/crash.tar.gz", import.meta.url),
  );
  await extract({ file, cwd }, [PATH]);
  const released = await open(await readFile(join(cwd, PATH)));
  await released.check();
  const parts: Uint8Array[] = [];
  for await (const some of mergeKeyFiles([released], TOPIC_ID, released.footer, 0))
    parts.push(...some);
  const merged = await open(concat(parts));
  await merged.check();
  assert.equal(released.footer.stamp, NO_STAMP);
  assert.equal(merged.footer.stamp, stampOf(TOPIC_ID, released.footer));
  assert.equal(merged.footer.records, released.footer.records);
  for (const key of ["early", "k0"]) {
    const hash = toFileHash(hashOfKey(Buffer.from(key)));
    const offsets = await released.find(hash, ALL);
    assert.ok(offsets.length > 0);
    assert.deepEqual(await merged.find(hash, ALL), offsets);
  }
});

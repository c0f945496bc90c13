// @runtimes bun node deno
// @schedule own-process

import assert from "node:assert/strict";
import { promises as dns } from "node:dns";
import { after, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { generateKeyPair, SignJWT } from "jose";
import { jwtVerifier } from "../../src/access/jwt.ts";
import { DirectoryStore } from "../../src/archive/stores/directory-store.ts";
import { toPosition } from "../../src/base/units.ts";
import { decompressInBackground } from "../../src/platform/codecs/decompress.ts";
import { compress } from "../../src/platform/compression.ts";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import { startRead } from "../../src/platform/file-system.ts";
import { lookup } from "../../src/platform/lookup.ts";
import { QuotaFileSystem } from "../../src/platform/quota-file-system.ts";
import { SystemClock } from "../../src/platform/runtime.ts";
import { readSettingsFile } from "../../src/platform/settings-files.ts";
import { enforceQuotas, QUOTAS } from "../../src/platform/thread-pool.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const BYTES = Buffer.from("record");
const RULES = {
  issuer: "i",
  audience: "a",
  skewMs: 0,
  groupsClaim: "groups",
  grantsClaim: undefined,
};
const START = toPosition(0);

const dir = makeDirectory();
after(() => removeDirectory(dir));
const fs = new QuotaFileSystem(diskFileSystem(dir), QUOTAS, "journal");
await fs.makeDir("journal");
await fs.makeDir("topic");
const segment = await fs.open("topic/segment", { mode: "create" });
const wal = await fs.open("journal/first", { mode: "create" });
const { privateKey, publicKey } = await generateKeyPair("ES256");
const token = await new SignJWT({ sub: "a", iss: "i", aud: "a" })
  .setProtectedHeader({ alg: "ES256" })
  .setExpirationTime("1h")
  .sign(privateKey);
const verify = jwtVerifier(() => publicKey, RULES, new SystemClock());
Object.assign(dns, { lookup: async () => [] });

const JOBS: readonly (readonly [keyof typeof QUOTAS, () => Promise<unknown>])[] = [
  ["reads", () => segment.read(new Uint8Array(1), START)],
  ["reads", () => new Promise((done) => startRead(segment, new Uint8Array(1), 0, 1, 0, done))],
  ["writes", () => segment.write([BYTES], START)],
  ["writes", () => fs.removeDir("deleted")],
  ["syncs", () => segment.sync()],
  ["syncs", () => fs.syncDir("topic")],
  ["journalReads", () => wal.read(new Uint8Array(1), START)],
  ["archives", () => new DirectoryStore(dir).get("missing")],
  ["settings", () => readSettingsFile(import.meta.filename)],
  ["lookups", () => lookup("localhost")],
  ["computation", () => compress("gzip", BYTES)],
  ["computation", () => decompressInBackground("gzip", gzipSync(BYTES), 100)],
  ["computation", () => verify(token)],
];

async function writeJournal(): Promise<void> {
  const file = await fs.open("journal/free", { mode: "create" });
  await file.write([BYTES], START);
  await file.sync();
  await fs.rename("journal/free", "journal/next");
  await fs.syncDir("journal");
  await file.close();
}

for (const stuck of new Set(JOBS.map(([kind]) => kind))) {
  test(`while the quota of ${stuck} is used up, its jobs wait and all others complete`, async () => {
    QUOTAS[stuck].setLimit(1);
    const release = await QUOTAS[stuck].take("stuck");
    const held = JOBS.filter(([kind]) => kind === stuck).map(([, job]) => job());
    for (const [kind, job] of JOBS) if (kind !== stuck) await job();
    await writeJournal();
    assert.equal(await Promise.race([...held, nextTurn("waiting")]), "waiting");
    release();
    await Promise.all(held);
  });
}

test("all quotas together leave threads for the journal", async () => {
  process.env["UV_THREADPOOL_SIZE"] = "64";
  enforceQuotas();
  const quotas = Object.values(QUOTAS);
  const jobs = quotas.flatMap((quota) =>
    Array.from({ length: 64 }, (_, owner) => quota.run(`${owner}`, async () => {})),
  );
  assert.ok(quotas.reduce((sum, { runningCount }) => sum + runningCount, 0) <= 60);
  await Promise.all(jobs);
});

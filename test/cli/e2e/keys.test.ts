// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { killLeftovers } from "../../support/child-process/cli.ts";
import { RealServer } from "../../support/child-process/serve.ts";
import { makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../support/prng.ts";

// Goal: a server that is killed while it writes key files finds the same records afterwards. Method: reads of a key that
// no record has make all key files; the server is killed meanwhile, several times, at moments from the seed.
const BATCHES = 20;
const BATCH_RECORDS = 10_000;
const KEYS = 1_000;
const KILLS = 3;

after(killLeftovers);

const topic = "default";

function keyOf(number: number): Uint8Array {
  return Buffer.from(`key-${number}`);
}

function keyFiles(data: string): string[] {
  const names = readdirSync(join(data, "topics"), { recursive: true, encoding: "utf8" });
  return names.filter((name) => name.includes(".keys"));
}

for (const seed of seedsFromEnv(1)) {
  test(`kill -9 while key files are written (SEED=${seed})`, async () => {
    const random = makeRandom(seed);
    const dir = makeDirectory();
    const data = join(dir, "data");
    let server = await RealServer.start(data);
    const open = () => {
      const baseUrl = `http://${server.address}`;
      return createClient(LogService, createGrpcTransport({ baseUrl }));
    };
    try {
      for (let batch = 0; batch < BATCHES; batch += 1) {
        const records = Array.from({ length: BATCH_RECORDS }, (_, at) => ({
          key: keyOf(at % KEYS),
        }));
        await open().produce({ topic, records });
      }
      for (let kill = 0; kill < KILLS; kill += 1) {
        const search = open().getLatest({ topic, keys: [Buffer.from("none")] });
        search.catch(() => {});
        await pause(integerFrom(random, 5, 150));
        await server.kill();
        server = await RealServer.start(data);
      }
      const wanted = integerFrom(random, 0, KEYS - 1);
      const offsets: bigint[] = [];
      // A read searches for a second at most, which may not suffice on a slow machine.
      for (let offset = 0n; offset < BATCHES * BATCH_RECORDS;) {
        const start = { case: "offset", value: offset } as const;
        const page = await open().consume({ topic, key: keyOf(wanted), start });
        offsets.push(...page.records.map((record) => record.offset));
        offset = page.resumeOffset;
      }
      const total = (BATCHES * BATCH_RECORDS) / KEYS;
      const expected = Array.from({ length: total }, (_, at) => BigInt(at * KEYS + wanted));
      assert.deepEqual(offsets, expected);
      assert.ok(keyFiles(data).length >= 3);
      assert.ok(keyFiles(data).every((name) => name.endsWith(".keys")));
      const { code, stdout } = await server.run(["log", "verify", data]);
      assert.equal(code, 0, stdout.toString());
    } finally {
      await server.kill();
      removeDirectory(dir);
    }
  });
}

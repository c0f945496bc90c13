// @tiers fast
// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { LogService } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency } from "../../../src/gen/proglog/v1/record_pb.ts";
import { keyIn, keysIn, type PartitionedClients, simulated } from "./partitioned-clients.ts";

// Goal: a read that names no consistency never reports the end while an acknowledged record is missing.
// Method: the disk of the follower that serves the reads is held up while the other two servers acknowledge an append.

const topic = "events~0";
const key = Buffer.from(keyIn(0));
const from = (offset: number) => ({ case: "offset", value: BigInt(offset) }) as const;
const offsetsOf = ({ records }: { records: readonly { offset: bigint }[] }) =>
  records.map(({ offset }) => Number(offset));

/** The follower has the offsets 0 to 2, and lacks the acknowledged offset 3 until `release` is called. */
async function followerBehind(world: PartitionedClients) {
  const { cluster } = world;
  await world.produce(Array(3).fill(keyIn(0)));
  await world.sleep(1_000);
  const leader = world.leaderOf(0);
  const follower = cluster.machines.find((one) => one !== leader) ?? assert.fail();
  const host = cluster.addHost("direct");
  const [atLeader, log] = [leader, follower].map(({ address }) =>
    createClient(
      LogService,
      host.connection(`http://${address}`, cluster.administratorToken).transport,
    ),
  );
  assert.ok(atLeader && log);
  const release = follower.disk.hold({ op: "write" });
  await atLeader.produce({ topic, records: [{ key }] });
  return { log, release, atLeader, follower };
}

test("a follower that is behind waits for the acknowledged records", () =>
  simulated(1, 3, async (world) => {
    const { log, release } = await followerBehind(world);
    const consistency = ReadConsistency.COMMITTED;
    assert.deepEqual(offsetsOf(await log.consume({ topic, consistency })), [0, 1, 2]);
    assert.deepEqual(offsetsOf(await log.consume({ topic, maxRecords: 2 })), [0, 1]);
    for await (const first of log.consumeStream({ topic })) {
      assert.deepEqual(offsetsOf(first), [0, 1, 2]);
      break;
    }

    world.cluster.clock.schedule(500, release);
    const pages = await Promise.all([
      log.consume({ topic }),
      log.consume({ topic, key }),
      log.consume({ topic, key: key.subarray(0, 2), keyIsPrefix: true }),
      log.consume({ topic, start: { case: "appendTimeUnixUs", value: 1n } }),
      log.consume({ topic, wait: { seconds: 10n } }),
      log.consume({ topic, start: from(3) }),
    ]);
    assert.deepEqual(pages.map(offsetsOf), [...Array(5).fill([0, 1, 2, 3]), [3]]);
    const full = await log.consume({ topic, maxRecords: 3 });
    assert.deepEqual([full.resumeOffset, full.highWatermark], [3n, 4n]);
  }));

test("a follower that is behind returns nothing of a key whose deletion was acknowledged", () =>
  simulated(1, 3, async (world) => {
    const { log, release, atLeader, follower } = await followerBehind(world);
    release();
    await atLeader.produce({
      topic,
      records: [{ key: Buffer.from(keysIn(0).find((one) => !one.startsWith(keyIn(0))) ?? "") }],
    });
    const { nextPageToken: pageToken } = await log.listKeys({ topic, pageSize: 1 });
    await world.sleep(1_000);
    const resume = follower.disk.hold({ op: "write" });
    await atLeader.produce({ topic, records: [{ key, deletion: true }] });

    world.cluster.clock.schedule(500, resume);
    const tail = async (keyIsPrefix: boolean) => {
      for await (const one of log.consumeStream({ topic, key, keyIsPrefix }))
        if (one.records.length > 0) return one;
      return assert.fail();
    };
    const pages = await Promise.all([
      log.consume({ topic, key, keyIsPrefix: true, maxRecords: 1 }),
      tail(false),
      tail(true),
      log.listKeys({ topic, pageToken }),
    ]);
    assert.deepEqual(pages.map(offsetsOf), [[5], [5], [5], []]);
  }));

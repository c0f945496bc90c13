// @tiers release
// @runtimes node
// @needs root
// @schedule real-timers

// A million dead letters with a key and a reason each, on the executable with `--memory-limit 256MiB`.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { encodeText } from "../../../src/base/bytes.ts";
import { KIB, MIB } from "../../../src/base/units.ts";
import { Outcome } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { LIMIT_BYTES } from "./matrix/capped-server.ts";
import { MemoryCap } from "./matrix/memory-cap.ts";

const COUNT = Number(process.env["RECORDS"] ?? 1_000_000);
/** So many of the keys have a later record. */
const LATER_COUNT = COUNT / 20;
const BATCH = 1_000;
const GROUP = { topic: "jobs", group: "g" };
const STACK = "\n    at handle (file:///app/worker.js:17:5)".repeat(4);

async function append(server: ServerProcess, count: number, prefix: string): Promise<void> {
  const { log } = server.clients();
  for (let from = 0; from < count; from += BATCH) {
    const records = Array.from({ length: BATCH }, (_, at) => ({
      key: encodeText(`${prefix}-${from + at}`),
    }));
    await log.produce({ topic: GROUP.topic, records });
  }
}

/** Settles all records that the group delivers. @returns their number */
async function work(server: ServerProcess, outcome: Outcome): Promise<number> {
  const { groups } = server.clients();
  const member = { ...GROUP, member: "worker" };
  for (let count = 0; ;) {
    const { deliveryId, records, allSettled } = await groups.receive({
      ...member,
      maxRecords: BATCH,
    });
    if (records.length === 0 && allSettled) return count;
    count += records.length;
    const offsets = records.map(({ record }) => record?.offset ?? 0n);
    const settlements =
      outcome === Outcome.DONE
        ? [{ deliveryId, outcome, offsets }]
        : offsets.map((one) => ({
            deliveryId,
            outcome,
            offsets: [one],
            reason: `Order ${one} not found${STACK}`,
          }));
    if (records.length > 0) await groups.settle({ ...member, settlements });
  }
}

async function run({ address }: ServerProcess, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCommand([...args, "--server", address]);
  assert.equal(code, 0, stderr);
  return `${stdout}${stderr}`;
}

for (const continuePastAside of [true, false]) {
  test(`a group that ${continuePastAside ? "continues" : "blocks"} keeps ${COUNT} dead letters`, async (t) => {
    const dir = makeDirectory("dead-letters");
    const cap = MemoryCap.create(LIMIT_BYTES);
    if (process.env["TEST_TIER"] !== undefined) assert.ok(cap instanceof MemoryCap, `${cap}`);
    if (typeof cap === "string") t.diagnostic(`Without a cap: ${cap}`);
    const options = {
      flags: ["--memory-limit", "256MiB", "--retention-interval", "1s"],
      ...(cap instanceof MemoryCap && { cap }),
    };
    let server = await ServerProcess.start(join(dir, "data"), options);
    t.after(async () => {
      await server.kill();
      if (cap instanceof MemoryCap) cap.remove();
      removeDirectory(dir);
    });
    let startMs = performance.now();
    const report = (step: string) => {
      const status = readFileSync(`/proc/${server.pid}/status`, "utf8");
      const peakBytes = Number(/^VmHWM:\s*(\d+)/m.exec(status)?.[1]) * KIB;
      t.diagnostic(
        `${step}: ${Math.round(performance.now() - startMs)} ms, peak RSS ${Math.round(peakBytes / MIB)} MiB`,
      );
      assert.ok(cap instanceof MemoryCap || peakBytes <= LIMIT_BYTES, step);
      startMs = performance.now();
    };
    const restart = async (name: string) => {
      await server.kill();
      server = await ServerProcess.start(join(dir, name), options);
    };

    await run(server, "queue", "create", "jobs", "g");
    await server.clients().groups.updateGroup({ ...GROUP, settings: { continuePastAside } });
    await append(server, COUNT, "bad");
    assert.equal(await work(server, Outcome.SET_ASIDE), COUNT);
    report("fail");
    await restart("data");
    assert.match(await run(server, "group", "get", "jobs", "g"), RegExp(`dead letters +${COUNT} `));
    report("restart after kill -9");
    const blockedCount = continuePastAside ? 0 : LATER_COUNT;
    await append(server, LATER_COUNT, "bad");
    await append(server, BATCH, "good");
    assert.equal(await work(server, Outcome.DONE), BATCH + LATER_COUNT - blockedCount);
    report("healthy records");
    await run(server, "topic", "update", "jobs", "--retention-age", "1s", "--yes");
    await eventually("retention has passed the dead letters", async () => {
      const { status } = await server.clients().topics.getTopic({ topic: GROUP.topic });
      return (status?.firstOffset ?? 0n) >= COUNT + LATER_COUNT + BATCH;
    });
    await run(server, "topic", "update", "jobs", "--retention-age", "0");
    report("retention");
    await run(server, "backup", join(dir, "backup"));
    report("backup");
    assert.equal((await server.clients().groups.retryAside(GROUP)).count, COUNT);
    report("retry all");
    assert.equal(await work(server, Outcome.DONE), COUNT + blockedCount);
    report("redeliver");

    await restart("restored");
    await run(server, "restore", join(dir, "backup"), "jobs");
    report("restore");
    assert.match(
      await run(server, "queue", "cancel-dead-letters", "jobs", "g", "--yes"),
      RegExp(`[Cc]anceled ${COUNT} `),
    );
    report("skip all");
    assert.equal(await work(server, Outcome.DONE), blockedCount);
    report("freed keys");
  });
}

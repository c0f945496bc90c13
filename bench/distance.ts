/**
 * How fast each library appends to one partition and reads it, through a proxy that delays the traffic.
 *
 *   npm run build && node bench/distance.ts --round-trip-ms 60 --megabytes 200 | node bench/table.ts
 */
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { connect } from "proglog";
import { startDelayingProxy } from "../test/support/delaying-proxy.ts";
import { startDriver } from "../test/system/clients/scenarios/drivers.ts";
import type { Fields } from "../test/system/clients/scenarios/scenario.ts";
import { withBench } from "./rpc/bench-directory.ts";
import { startExecutable } from "./rpc/servers.ts";
import { printBanner } from "./support/banner.ts";

const RECORD_BYTES = 4_000;
/** Single appends that are pending at once. They fit into the libraries' buffers. */
const PENDING_RECORDS = 10_000;

const { values } = parseArgs({
  options: {
    "round-trip-ms": { type: "string", default: "60" },
    megabytes: { type: "string", default: "200" },
  },
});
const count = Math.ceil((Number(values.megabytes) * 1e6) / RECORD_BYTES);
const recordsOf = (length: number) => Array(length).fill({ value: "r", size: RECORD_BYTES });

await withBench("distance", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always" });
  const { address } = await bench.start(startExecutable(bench.directory("data")));
  const proxy = await startDelayingProxy(address, Number(values["round-trip-ms"]));
  const log = connect(`http://${address}`);
  bench.onEnd(proxy.close);
  bench.onEnd(() => log.close());
  for (const library of ["typescript", "python", "go"] as const) {
    const driver = await startDriver(library);
    bench.onEnd(async () => driver.kill());
    await log.createTopic(library);
    const call = async (request: Fields) =>
      assert.ifError(
        (await driver.send({ client: "main", topic: library, ...request }).result).error,
      );
    const rateOf = async (recordCount: number, request: Fields) => {
      const startMs = performance.now();
      await call(request);
      return Math.round((recordCount * RECORD_BYTES) / (performance.now() - startMs) / 1_000);
    };
    await call({ op: "connect", urls: [proxy.url] });
    const read = { op: "read", counts: true, limit: count };
    const rates = {
      appendAll: await rateOf(count, { op: "appendAll", records: recordsOf(count) }),
      append: await rateOf(PENDING_RECORDS, {
        op: "appendEach",
        records: recordsOf(PENDING_RECORDS),
      }),
      read: await rateOf(count, read),
      follow: await rateOf(count, { ...read, follow: true }),
    };
    console.log(JSON.stringify({ what: "distance, MB/s", library, ...rates }));
  }
});

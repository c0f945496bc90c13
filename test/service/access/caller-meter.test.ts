import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { NO_LIMITS } from "../../../src/access/access-state.ts";
import { AbortSource } from "../../../src/base/abortable.ts";
import { concat } from "../../../src/base/bytes.ts";
import { ProduceStreamRequestSchema } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { countFields } from "../../../src/rpc/record-count.ts";
import { CallerMeter } from "../../../src/service/access/caller-meter.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

function meterOf(limits: Partial<typeof NO_LIMITS>) {
  const clock = new SimClock();
  const meter = new CallerMeter("a", clock);
  meter.limits = { ...NO_LIMITS, ...limits };
  return { clock, meter };
}

test("a second's worth may come at once, then calls wait for their time", async () => {
  const { clock, meter } = meterOf({ callsPerSecond: 10 });
  let taken = 0;
  for (let at = 0; at < 100; at += 1) {
    try {
      meter.begin();
      taken += 1;
    } catch (error) {
      assert.match(String(error), /has exceeded its rate limit/);
    }
  }
  assert.equal(taken, 11);
  await clock.advance(200);
  meter.begin();
  meter.begin();
  assert.throws(() => meter.begin(), { reason: "RATE_LIMITED", metadata: { retryDelayMs: "100" } });
  await clock.advance(10_000);
  assert.equal(meter.isIdle, true);
});

test("a stream that has used much waits until that has had its time, or its call ends", async () => {
  const { clock, meter } = meterOf({ bytesPerSecond: 1_000 });
  const call = new AbortSource();
  assert.equal(meter.whenFree(call), undefined);
  meter.use("bytes", 3_000);
  const free = meter.whenFree(call);
  let isFree = false;
  void free?.then(() => {
    isFree = true;
  });
  await clock.advance(1_999);
  assert.equal(isFree, false);
  await clock.advance(1);
  await free;
  assert.equal(meter.whenFree(call), undefined);
});

test("a call that would wait past its deadline is refused at once, by the name of the limit", async () => {
  const { meter } = meterOf({ callsPerSecond: 5, bytesPerSecond: 1_000 });
  meter.use("bytes", 60_000);
  const call = Object.assign(new AbortSource(), { giveUpMs: 30_000 });
  await assert.rejects(
    meter.send(100_000, call),
    /rate limit of 1000 bytes per second; retry in 59000 ms/,
  );
});

test("so many streams may be open as were allowed", () => {
  const { meter } = meterOf({ streams: 2 });
  const close = meter.openStream();
  meter.openStream();
  assert.throws(() => meter.openStream(), { reason: "RATE_LIMITED" });
  close();
  meter.openStream();
});

test("records are counted in messages as they pass", () => {
  const record = { value: new Uint8Array(3) };
  const request = create(ProduceStreamRequestSchema, {
    batches: [{ topic: "a", records: [record, record] }, { records: [record] }],
  });
  const bytes = toBinary(ProduceStreamRequestSchema, request);
  assert.equal(countFields(bytes, [1, 2]), 3);
  const group = Uint8Array.of((9 << 3) | 3, (9 << 3) | 4); // of a version that is newer
  assert.equal(countFields(concat([group, bytes]), [1, 2]), 3);
});

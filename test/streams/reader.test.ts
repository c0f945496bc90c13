import assert from "node:assert/strict";
import { test } from "node:test";
import type { RequestContext } from "../../src/service/context.ts";
import { type ReadableStream, StreamReader } from "../../src/streams/reader.ts";
import type { StreamLog } from "../../src/streams/stream-log.ts";

const LEADER_RECORDS = 5;

/** Reads a stream whose records have their offsets as values, on a follower that has the first `localRecords` of them. */
async function readOnFollower(localRecords: number, pageRecords: number) {
  const servers: string[] = [];
  const read: StreamLog["read"] = async (_place, first = 0, { consistency }) => {
    servers.push(consistency ?? "follower");
    const highWatermark = consistency === "leader" ? LEADER_RECORDS : localRecords;
    const length = Math.min(pageRecords, highWatermark - first);
    const offsets = Array.from({ length }, (_, at) => first + at);
    const records = offsets.map((offset) => ({ offset, value: Uint8Array.of(offset) }));
    return { records, resumeOffset: first + length, highWatermark };
  };
  const stream = { type: "application/octet-stream", start: 0, tail: LEADER_RECORDS };
  const { isUpToDate, values } = await new StreamReader({ read } as StreamLog).read(
    stream as ReadableStream,
    0,
    {} as RequestContext,
  );
  return { isUpToDate, servers, values: values.map(([value]) => value) };
}

test("a follower that lacks the end of a stream returns the leader's page", async () => {
  for (const localRecords of [0, 1, 4]) {
    assert.deepEqual(await readOnFollower(localRecords, 100), {
      isUpToDate: true,
      servers: ["follower", "leader"],
      values: [0, 1, 2, 3, 4],
    });
  }
});

test("a follower that has the whole page serves it alone", async () => {
  assert.deepEqual(await readOnFollower(5, 100), {
    isUpToDate: true,
    servers: ["follower"],
    values: [0, 1, 2, 3, 4],
  });
  assert.deepEqual(await readOnFollower(4, 2), {
    isUpToDate: false,
    servers: ["follower"],
    values: [0, 1],
  });
});

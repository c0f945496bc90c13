// @tiers ci
// @runtimes bun

// Goal: whatever a read returns, every append path accepts, and none stores a header of the server that it was sent.
// Method: the records of all reads go through each path, at each of three servers. Two of those forward the RPCs, and one
// has no fast path. The Python and Go libraries have this test among their own.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { connect } from "proglog";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";
import {
  ReadConsistency,
  RecordSchema,
  type Record as WireRecord,
} from "../../src/gen/proglog/v1/record_pb.ts";
import { ENVELOPE_BYTES_MAX } from "../../src/storage/frame.ts";
import { batchOf, fetchFrom, produce, type TestRecord } from "../kafka/support/batches.ts";
import { WireClient } from "../kafka/support/wire-client.ts";
import { eventually } from "../support/eventually.ts";
import { clientsOf, collect, text, WAYS } from "../support/in-process/api.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

/** A record as Kafka's clients have it, with the time only if the read has returned one. */
type Plain = Omit<TestRecord, "timeMs"> & { readonly timeMs?: number };

const RECORD_BYTES_MAX = 1_024;
/** With its key `full` and the tags and lengths of both, it fills a record. */
const FULL_VALUE = "\u0001".repeat(RECORD_BYTES_MAX - ENVELOPE_BYTES_MAX - 9);
const FORGED = ["Proglog-Writer", "PROGLOG-ID", "proglog-not-before", "proglog-wrıter"];

const decode = (bytes: Uint8Array) => Buffer.from(bytes).toString();

function fromWire(record = create(RecordSchema)): Plain {
  const { key, value, deletion, clientTimeUnixUs: timeUs } = record;
  return {
    key: key.length === 0 ? null : decode(key),
    value: deletion ? null : decode(value),
    headers: record.headers.map((one) => [one.name, one.isNull ? null : decode(one.value)]),
    ...(timeUs !== undefined && { timeMs: Number(timeUs / 1_000n) }),
  };
}

function toWire({ key, value, headers, timeMs }: Plain): WireRecord {
  return create(RecordSchema, {
    key: text(key ?? ""),
    value: text(value ?? ""),
    deletion: value === null,
    headers: headers.map(([name, one]) =>
      one === null ? { name, isNull: true } : { name, value: text(one) },
    ),
    ...(timeMs !== undefined && { clientTimeUnixUs: BigInt(timeMs) * 1_000n }),
  });
}

/** `batchOf` writes one byte for each character. */
function toKafka(record: Plain): Plain {
  const bytesOf = (name: string) => Buffer.from(name).toString("latin1");
  return { ...record, headers: record.headers.map(([name, value]) => [bytesOf(name), value]) };
}

function toJsonLine({ key, value, headers, timeMs }: Plain): string {
  return JSON.stringify({
    key,
    value: value ?? "",
    deletion: value === null,
    headers: headers.map(([name, one]) => ({ name, value: one ?? "", isNull: one === null })),
    clientTimeUnixUs: timeMs && `${timeMs}000`,
  });
}

/** What is compared of a record. @param omitted matches the names of the headers that are left out */
function contentOf({ key, value, headers }: Plain, omitted = /^$/) {
  return [key, value, ...headers.filter(([name]) => !omitted.test(name))];
}

test("every append path accepts the records of every read", async (t) => {
  const dir = makeDirectory();
  const first = await LocalServer.start(join(dir, "1"));
  const servers = [first];
  t.after(async () => {
    await Promise.all(servers.map((server) => server.stop()));
    removeDirectory(dir);
  });
  for (const path of ["on", "off"])
    servers.push(
      await LocalServer.start(join(dir, path), { join: first.address, "lean-path": path }),
    );
  const ports = servers.map(({ address }) => Number(address.split(":")[1]));
  const [port = 0] = ports;
  const run = async (line: string, input = "") => {
    const { code, stdout, stderr } = await first.run(line.split(" "), input);
    assert.equal(code, 0, stderr);
    return stdout.toString();
  };
  /** Only the leader serves Kafka's clients. */
  const atLeader = async <T extends { readonly errorCode: number }>(
    call: (client: WireClient) => Promise<T>,
  ) => {
    let results: T[] = [];
    await eventually("a response from the leader", async () => {
      results = [];
      for (const { address } of servers) {
        const client = await WireClient.connect(address);
        const result = await call(client).finally(() => client.close());
        if (result.errorCode !== 6) return results.push(result) > 0;
      }
      return false;
    });
    assert.equal(results[0]?.errorCode, 0, JSON.stringify(results));
    return results[0] ?? assert.fail();
  };
  const { log, transport } = clientsOf(port);
  const library = connect(`http://${first.address}`);
  t.after(() => library.close());
  for (const topic of ["source", "target"])
    await run(`topic create ${topic} --max-record-bytes ${RECORD_BYTES_MAX}`);

  const topic = "source";
  const full = { key: "full", value: FULL_VALUE, headers: [] };
  await assert.rejects(log.produce({ topic, records: [toWire({ ...full, key: "fuller" })] }));
  await log.produce({ topic, records: [toWire(full)] });
  await run("topic update source --stamp-writer on");
  await run("group create source workers --offset start");
  const headers = [
    ["null", null],
    ["empty", ""],
    ["Proglog-Other", "kept"],
  ] as const;
  await atLeader((client) =>
    produce(client, topic, batchOf([{ key: null, value: null, headers }])),
  );
  await run("produce source --key id --id 17 -m once");
  await run("produce source --key late --delay 1ms -m delayed");

  const reads: Plain[] = [];
  // The first server may be a follower that has not applied the last append yet.
  const consistency = ReadConsistency.LINEARIZABLE;
  for (const way of WAYS.slice(0, 2)) {
    const { records } = await clientsOf(port, way).log.consume({ topic, consistency });
    reads.push(...records.map(({ record }) => fromWire(record)));
  }
  const stored = reads.slice(0, 4);
  for await (const { records } of log.consumeStream({
    topic,
    start: { case: "offset", value: 0n },
    endOffset: 4n,
  }))
    reads.push(...records.map(({ record }) => fromWire(record)));
  const { results } = await log.getLatest({ topic, keys: ["full", "id", "late"].map(text) });
  reads.push(...results.map(({ record }) => fromWire(record?.record)));
  await eventually("the copy of the delayed record", async () => {
    const call = { topic, group: "workers", member: "one", maxRecords: 10 };
    const { records } = await createClient(GroupService, transport).receive(call);
    reads.push(...records.map(({ record }) => fromWire(record?.record)));
    return reads.some((one) => one.headers.some(([name]) => name === "proglog-original-offset"));
  });
  reads.push(...(await atLeader((client) => fetchFrom(client, topic, 0))).records);
  reads.push({
    key: "forged",
    value: "",
    headers: [...FORGED.map((name) => [name, "x"] as const), ["own", "1"]],
  });
  const serverHeaders = new RegExp(`^proglog-|^(${FORGED.join("|")})$`);

  let offset = 0n;
  /** @param kept matches the server's headers that the path sets again as options */
  const check = async (path: string, sent: readonly Plain[], kept?: RegExp) => {
    const start = { case: "offset", value: offset } as const;
    const endOffset = BigInt(await first.nextOffset("target"));
    const pages = await collect(log.consumeStream({ topic: "target", start, endOffset }));
    offset = endOffset;
    assert.deepEqual(
      pages.flatMap(({ records }) =>
        records.map(({ record }) => contentOf(fromWire(record), kept)),
      ),
      sent.map((one) => contentOf(one, serverHeaders)),
      path,
    );
  };
  const batch = { topic: "target", records: reads.map(toWire) };
  for (const way of WAYS) {
    for (const at of ports) await clientsOf(at, way).log.produce(batch);
    await check(
      `Produce with ${way.name}`,
      ports.flatMap(() => reads),
    );
  }
  for (const way of WAYS.filter(({ name }) => name.startsWith("gRPC "))) {
    const requests = async function* () {
      yield { batches: [batch] };
    };
    for (const at of ports) await collect(clientsOf(at, way).log.produceStream(requests()));
    await check(
      `ProduceStream with ${way.name}`,
      ports.flatMap(() => reads),
    );
  }
  await atLeader((client) => produce(client, "target", batchOf(reads.map(toKafka))));
  await check("Kafka's Produce", reads);

  const dueTime = /^proglog-not-before$/;
  await run("produce target --input json", reads.map(toJsonLine).join("\n"));
  await check("produce --input json", reads, dueTime);
  await run("produce target --input json", await run("consume source --format json"));
  await check("consume | produce", stored, dueTime);
  const directory = join(dir, "1", "topics", (await first.topicIds()).get(topic) ?? "");
  // Acknowledged records reach their segment a little later. The fifth is the copy of the delayed one.
  await eventually(
    "the records to reach their segment",
    async () => JSON.parse(await run(`log inspect ${directory} -o json`)).nextOffset >= 5,
  );
  await run(`log import ${directory} target`);
  await check("log import", stored, dueTime);

  const withValues = reads.filter(({ value, timeMs }) => value !== null && timeMs === undefined);
  await library.topic("target").appendAll(
    withValues.map(({ key, value, headers }) => ({
      key: key ?? "",
      value: value ?? "",
      headers: headers.map(([name, one]) => [name, one ?? ""] as [string, string]),
    })),
  );
  await check("the library, with the records of other clients", withValues);
  await library.topic("target").appendAll(await collect(library.topic(topic).read()));
  await check("the library", stored, /^proglog-(id|not-before)$/);

  // A stream has only the values of a key.
  const url = `http://${first.address}/streams`;
  const body = await (await fetch(`${url}/source/full`)).text();
  await fetch(`${url}/target/full`, { method: "POST", body });
  await check("an HTTP stream", [full]);
});

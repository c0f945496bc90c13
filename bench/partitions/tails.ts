import { type ClientHttp2Session, connect } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import { allPartitions, partitionName } from "../../src/base/partitions.ts";
import {
  ConsumeStreamRequestSchema,
  ProduceRequestSchema,
} from "../../src/gen/proglog/v1/log_service_pb.ts";
import { Partitioning } from "../../src/gen/proglog/v1/topic_service_pb.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { compare } from "../rpc/rounds.ts";
import { cpuSecondsOf, type Server, startProglog } from "../rpc/servers.ts";
import { clientsOf, type LoadOptions, metricsOf, secondsUntil } from "./cluster.ts";
import { callOf, envelopeOf, produce } from "./raw-calls.ts";

const PARTITION_COUNTS = [64, 1_024];
const VALUE = new Uint8Array(100);
/** A record has at least this size in a response. */
const RECORD_BYTES_MIN = VALUE.length + 15;
const WINDOW_BYTES = 2 ** 26;
const BACKLOG_BATCHES = 40_960;
const BACKLOG_BATCH_RECORDS = 100;
const IN_FLIGHT = 32;
const LIVE_BATCH_RECORDS = 5;
const STREAMS_PER_CONNECTION = 512;
const POLL_MS = 200;

/** Compares the CPU time of one server for a tail of a whole topic with that for one tail of each partition. */
export async function measureTails(bench: Bench, options: LoadOptions): Promise<void> {
  const { rounds, runtime, seconds } = options;
  const server = await bench.start(
    startProglog(runtime, bench.directory("tails"), ["--sync", "none"]),
  );
  const { topics } = clientsOf(server);
  const session = connect(`http://${server.address}`);
  bench.onEnd(async () => session.destroy());
  for (const partitions of PARTITION_COUNTS) {
    const topic = `of-${partitions}`;
    await topics.createTopic({
      topic,
      settings: { partitions, partitioning: Partitioning.CLIENT },
    });
    const parts = allPartitions(partitions).map((at) => partitionName(topic, at));
    const entrantsOf = (measure: (names: string[]) => Promise<Record<string, number>>) => [
      { name: "partitions", fields: { partitions }, run: () => measure(parts) },
      {
        name: "whole",
        fields: { partitions },
        run: () => measure([topic]),
        ratios: { cpuToPartitions: "partitions" },
      },
    ];

    await fill(session, batchesOf(parts, BACKLOG_BATCH_RECORDS));
    const readBacklog = async (names: string[]) => {
      const recordCount = BACKLOG_BATCHES * BACKLOG_BATCH_RECORDS;
      const targetCount = (await readCountOf(server)) + recordCount;
      const cpuSeconds = await cpuOf(server, async () => {
        using tails = openTails(server, names, false);
        // The metrics are too expensive to poll during the whole measurement.
        while (tails.byteCount() < recordCount * RECORD_BYTES_MIN) await sleep(POLL_MS);
        const isRead = async () => (await readCountOf(server)) >= targetCount;
        await secondsUntil("the backlog is read", isRead, POLL_MS);
      });
      return { cpuNs: (1e9 * cpuSeconds) / recordCount };
    };
    await compare(entrantsOf(readBacklog), { what: "backlog", rounds, rate: "cpuNs" });

    const small = batchesOf(parts, LIVE_BATCH_RECORDS);
    const readLive = async (names: string[]) => {
      using tails = openTails(server, names, true);
      await tails.begun;
      let batchCount = 0;
      const cpuSeconds = await cpuOf(server, async () => {
        // One batch at a time is the worst case: each becomes a message with a cursor.
        for (const endMs = performance.now() + 1_000 * seconds; performance.now() < endMs;) {
          await produce(session, small[batchCount % small.length]);
          batchCount += 1;
          await sleep(1);
        }
      });
      return { cpuUs: (1e6 * cpuSeconds) / batchCount };
    };
    const alone = { name: "no tail", fields: { partitions }, run: () => readLive([]) };
    await compare([alone, ...entrantsOf(readLive)], { what: "live", rounds, rate: "cpuUs" });
    await topics.deleteTopic({ topic });
  }
}

function batchesOf(names: readonly string[], recordCount: number): Buffer[] {
  const records = Array.from({ length: recordCount }, () => ({ value: VALUE }));
  return names.map((topic) =>
    envelopeOf(toBinary(ProduceRequestSchema, create(ProduceRequestSchema, { topic, records }))),
  );
}

/** Appends to the partitions in turn, so that a merge alternates between all of them. */
async function fill(session: ClientHttp2Session, batches: readonly Buffer[]): Promise<void> {
  let sentCount = 0;
  const caller = async () => {
    while (sentCount < BACKLOG_BATCHES) {
      sentCount += 1;
      await produce(session, batches[sentCount % batches.length]);
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller));
}

/** Discards the responses without decoding them, so that the reader needs less CPU than the server. */
function openTails({ address }: Server, names: readonly string[], isFromEnd: boolean) {
  const sessions: ClientHttp2Session[] = [];
  const start = isFromEnd ? ({ case: "lastRecords", value: 0n } as const) : { case: undefined };
  let byteCount = 0;
  const firsts = names.map((topic, at) => {
    const number = Math.floor(at / STREAMS_PER_CONNECTION);
    sessions[number] ??= connectWide(address);
    const request = create(ConsumeStreamRequestSchema, { topic, start });
    const stream = callOf(sessions[number], "ConsumeStream");
    stream.end(envelopeOf(toBinary(ConsumeStreamRequestSchema, request)));
    stream.on("data", ({ length }: Buffer) => {
      byteCount += length;
    });
    return new Promise((resolve) => stream.once("data", resolve));
  });
  return {
    begun: Promise.all(firsts),
    byteCount: () => byteCount,
    [Symbol.dispose]() {
      for (const session of sessions) session.destroy();
    },
  };
}

/** With the default windows, the server would end the streams as too slow. */
function connectWide(address: string): ClientHttp2Session {
  const settings = { initialWindowSize: WINDOW_BYTES, maxFrameSize: 2 ** 20 };
  const session = connect(`http://${address}`, { maxSessionMemory: 1_000, settings });
  return session.once("connect", () => session.setLocalWindowSize(WINDOW_BYTES));
}

async function readCountOf(server: Server): Promise<number> {
  return (await metricsOf(server))("proglog_log_read_records_total");
}

async function cpuOf({ pid }: Server, work: () => Promise<void>): Promise<number> {
  const before = cpuSecondsOf(pid);
  await work();
  return cpuSecondsOf(pid) - before;
}

import { type ClientHttp2Session, connect } from "node:http2";
import { create, toBinary } from "@bufbuild/protobuf";
import { partitionName, partitionOfKey } from "../../src/base/partitions.ts";
import { ProduceRequestSchema } from "../../src/gen/proglog/v1/log_service_pb.ts";
import type { Bench } from "../rpc/bench-directory.ts";
import { compare, type Entrant, sumOf } from "../rpc/rounds.ts";
import { clientsOf, type LoadOptions, startCluster, usedBy } from "./cluster.ts";
import { envelopeOf, produce } from "./raw-calls.ts";

const PARTITIONS = 16;
const IN_FLIGHT = 32;
const BATCH_RECORDS = [10, 100, 1_000];
const VALUE = new Uint8Array(100);
const WARM_SECONDS = 3;

/** One server gets the same batches of keyed records, either in one topic or each in the partition of its keys. */
export async function measureBatches(bench: Bench, options: LoadOptions): Promise<void> {
  const servers = await startCluster(bench, options.runtime, "batches", 1);
  const [server] = servers;
  const { topics } = clientsOf(server);
  const session = connect(`http://${server.address}`);
  bench.onEnd(async () => session.destroy());
  for (const batchRecords of BATCH_RECORDS) {
    const entrants: Entrant[] = [];
    for (const partitions of [1, PARTITIONS]) {
      const topic = `to-${partitions}`;
      await topics.createTopic({ topic, settings: { partitions } });
      const requests = Array.from({ length: PARTITIONS }, (_, at) =>
        requestOf(partitions === 1 ? topic : partitionName(topic, at), at, batchRecords),
      );
      await load(session, requests, WARM_SECONDS);
      const run = async () => {
        const used = await usedBy(servers, () => load(session, requests, options.seconds));
        const records = sumOf(used("records"));
        return {
          recordsPerSecond: records / options.seconds,
          cpuNs: (1e9 * sumOf(used("cpuSeconds"))) / records,
          batchesPerSync: sumOf(used("batches")) / sumOf(used("syncs")),
        };
      };
      const ratios = partitions === 1 ? {} : { cpuToOne: "to-1" };
      entrants.push({ name: topic, fields: { batchRecords }, run, ratios });
    }
    await compare(entrants, { what: "batches", rounds: options.rounds, rate: "cpuNs" });
    for (const { name } of entrants) await topics.deleteTopic({ topic: name });
  }
}

/** An encoded gRPC message with records whose keys belong to `partition`. */
function requestOf(topic: string, partition: number, recordCount: number): Buffer {
  const records: { key: Uint8Array; value: Uint8Array }[] = [];
  for (let at = 0; records.length < recordCount; at += 1) {
    const key = Buffer.from(`customer-${at}`);
    if (partitionOfKey(key, PARTITIONS) === partition) records.push({ key, value: VALUE });
  }
  const message = toBinary(ProduceRequestSchema, create(ProduceRequestSchema, { topic, records }));
  return envelopeOf(message);
}

/** Sends the requests in turn. */
async function load(session: ClientHttp2Session, requests: readonly Buffer[], seconds: number) {
  const endMs = performance.now() + 1_000 * seconds;
  let sentCount = 0;
  const caller = async () => {
    while (performance.now() < endMs) {
      sentCount += 1;
      await produce(session, requests[sentCount % requests.length]);
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller));
}

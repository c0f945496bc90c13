/** Real clients with their default settings: bursts, large records, and records that are read and forwarded. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { NewRecord, Operation, Response } from "../driver.ts";
import { plainRecord } from "../step.ts";
import { readLines } from "../tools/records.ts";
import type { Scenario, ServerUnderTest } from "./scenario.ts";

/** A client that has a full batch for each partition sends them in one request, of about 24 MB. */
const BURST = { partitionCount: 24, recordCount: 16_000, valueBytes: 2_000 };

export const CLIENT_SCENARIOS: readonly Scenario[] = [
  ...["franz-go", "kafkajs", "sarama", "kafka-go", "confluent-kafka", "java"].map((client) =>
    withClient(client, "a burst", produceBurst),
  ),
  withClient("kafkajs", "large records", produceLargeRecords),
  ...["java", "confluent-kafka", "franz-go"].map((client) =>
    withClient(client, "forwarding", forward),
  ),
];

/** A client's connection to one server. The topic has the name of the scenario. */
interface Session {
  readonly client: string;
  readonly topic: string;
  perform(operation: Operation & { readonly topic?: string }): Promise<Response>;
}

function withClient(
  client: string,
  name: string,
  run: (server: ServerUnderTest, session: Session) => Promise<void>,
): Scenario {
  const topic = `${client}-${name.replaceAll(" ", "-")}`;
  return {
    name: `${client}: ${name}`,
    client,
    run(server, driver) {
      assert.ok(driver !== undefined, `${client} has no driver`);
      const perform: Session["perform"] = (operation) =>
        driver.perform({ brokers: [server.address], clientId: topic, topic, ...operation });
      return run(server, { client, topic, perform });
    },
  };
}

/** Returns text that hardly compresses. */
function randomText(length: number): string {
  return randomBytes(length).toString("base64").slice(0, length);
}

async function produceBurst(server: ServerUnderTest, { client, perform, topic }: Session) {
  const { partitionCount, recordCount, valueBytes } = BURST;
  await server.create(topic, {}, partitionCount);
  // kafkajs puts all records of a call into one batch for each partition, which must stay below Kafka's limit.
  const count = client === "kafkajs" ? partitionCount * 480 : recordCount;
  const records = Array.from({ length: count }, (_, at) => ({
    ...plainRecord(randomText(valueBytes)),
    partition: at % partitionCount,
    key: `${at}`,
  }));
  const { error } = await perform({ operation: "produce", records });
  assert.ok(server.native !== undefined || error === undefined, `The burst failed: ${error}`);
  const byPartition = (lines: string[]) =>
    lines.sort((one, other) => Number.parseInt(one, 10) - Number.parseInt(other, 10));
  const sent = byPartition(records.map((one) => `${one.partition} ${one.key} ${one.value}`));
  const stored = byPartition(await readLines(server.address, topic, "%p %k %s"));
  const result = isDeepStrictEqual(stored, sent)
    ? "stored once and in order"
    : `${stored.length} of ${sent.length} records, or not in order`;
  server.note(`A burst of ${client} to ${partitionCount} partitions`, error ?? result);
}

/** Only a client without a limit of its own sends such records by default. */
async function produceLargeRecords(server: ServerUnderTest, { client, perform, topic }: Session) {
  const raised = await server.create(`${topic}-raised`, { "max.message.bytes": "20971520" });
  await server.create(topic);
  const cases = [
    ["2 MB", topic, 2e6],
    ["10 MB", topic, 10e6],
    ["5 MB with `max.message.bytes=20971520`", raised, 5e6],
    ["10 MB with `max.message.bytes=20971520`", raised, 10e6],
  ] as const;
  for (const [name, to, size] of cases) {
    const records = [plainRecord(randomText(size))];
    const { error, offset = 0 } = await perform({ operation: "produce", topic: to, records });
    let result = /larger than the max message size/.test(error ?? "")
      ? "`MESSAGE_TOO_LARGE`"
      : error;
    if (result === undefined) {
      const stored = (await server.read(to)).find((record) => record.offset === offset);
      result = stored?.value === records[0]?.value ? "stored" : "acknowledged, but not stored";
    }
    server.note(`${client} sends a record of ${name}`, result);
  }
}

/** The client passes on what it has read, with the headers, as Streams, Spring and MirrorMaker 2 do. */
async function forward(server: ServerUnderTest, { client, perform, topic }: Session) {
  await server.create(topic);
  const output = await server.create(`${topic}-output`);
  const trace = { name: "traceparent", value: "00-1-2-01" };
  const records: NewRecord[] = [
    { ...plainRecord("paid"), key: "invoice", headers: [trace, { name: "null", value: null }] },
    { ...plainRecord(null), key: "deleted" },
  ];
  assert.equal((await perform({ operation: "produce", records })).error, undefined);
  await appendWithServerHeaders(server, topic, trace);

  const count = records.length + 1;
  const read = (await perform({ operation: "assign", offset: 0, count })).records ?? [];
  assert.ok(
    read.at(-1)?.headers.some(({ name }) => name === "proglog-id"),
    "No ID was read",
  );
  const { error } = await perform({ operation: "produce", topic: output, records: read });
  const comparable = (all: Response["records"] = []) =>
    all.map(({ headers, ...record }) => ({
      ...record,
      headers: headers.filter(({ name }) => !name.startsWith("proglog-")),
    }));
  let result = error;
  if (result === undefined) {
    const copies = await perform({ operation: "assign", topic: output, offset: 0, count });
    result = isDeepStrictEqual(comparable(copies.records), comparable(read)) ? "same" : "changed";
  }
  server.note(`Records that ${client} forwards, apart from the server's headers`, result);
}

/** proglog adds these headers for an ID and a delay. Kafka gets them as ordinary headers. */
async function appendWithServerHeaders(
  server: ServerUnderTest,
  topic: string,
  { name, value }: { readonly name: string; readonly value: string },
): Promise<void> {
  if (server.native === undefined) {
    const headers = [
      [name, value],
      ["proglog-id", "17"],
      ["proglog-not-before", "1"],
    ] as const;
    await server.append(topic, [{ value: "reminder", headers }]);
    return;
  }
  await server.native.log.produce({
    topic,
    records: [{ value: Buffer.from("reminder"), headers: [{ name, value: Buffer.from(value) }] }],
    recordOptions: [{ id: "17", due: { case: "delay", value: { seconds: 3_600n } } }],
  });
}

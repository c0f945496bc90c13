/** What consoles and monitoring tools ask for. */
import { gzipSync } from "node:zlib";
import * as APIS from "../../../../../src/kafka/gen/messages.ts";
import { BATCH } from "../../../../../src/storage/batches/kafka-format.ts";
import { entriesOf, TOPIC_RESOURCE } from "../../../../kafka/support/admin.ts";
import { batchOf, TEST_TIME_MS } from "../../../../kafka/support/batches.ts";
import { GROUP_RESOURCE } from "../../../../kafka/support/shares.ts";
import { HIGHEST_TIME, outcome, type Scenario, type ServerUnderTest, settled } from "./scenario.ts";
import { operationsOf } from "./topic-scenarios.ts";

const TYPE = "message.timestamp.type";

export const TOOL_SCENARIOS: readonly Scenario[] = [
  { name: "log directories", run: describeLogDirs },
  { name: "config resources", run: listConfigResources },
  { name: "operations on a group", run: describeOperations },
  { name: "LogAppendTime", run: showAppendTimes },
];

async function describeLogDirs(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("measured", {}, 2);
  await server.append(topic, ["x".repeat(50_000)]);
  const describe = async (topics: APIS.DescribeLogDirsRequest["topics"]) => {
    const { results } = await server.call(APIS.DESCRIBE_LOG_DIRS, { topics }, 5);
    return results
      .map((dir) => {
        const partitions = dir.topics
          .filter(({ name }) => topics !== null || name === topic)
          .flatMap((one) => one.partitions)
          .map((one) =>
            JSON.stringify({
              ...one,
              partitionSize: one.partitionSize > 50_000 ? "large" : "small",
            }),
          );
        return [outcome(dir), dir.usableBytes > 0, dir.isCordoned, ...partitions.sort()];
      })
      .join("; ");
  };
  await settled(true, async () => (await describe(null)).includes("large"));
  server.note("DescribeLogDirs of all topics", await describe(null));
  server.note("DescribeLogDirs of no topics", await describe([]));
  server.note("DescribeLogDirs of no partitions", await describe([{ topic, partitions: [] }]));
  server.note(
    "DescribeLogDirs of some partitions",
    await describe([{ topic, partitions: [1, 1, 9] }]),
  );
  server.note(
    "DescribeLogDirs of a missing topic",
    await describe([{ topic: "none", partitions: [0] }]),
  );
}

async function listConfigResources(server: ServerUnderTest): Promise<void> {
  const name = await server.create("configured");
  await configure(server, GROUP_RESOURCE, name, { "share.auto.offset.reset": "earliest" });
  const list = async (resourceTypes: number[], version = 1) => {
    const response = await server.call(APIS.LIST_CONFIG_RESOURCES, { resourceTypes }, version);
    const found = response.configResources.filter(
      ({ resourceName, resourceType }) =>
        resourceName === name || ![TOPIC_RESOURCE, GROUP_RESOURCE].includes(resourceType),
    );
    return outcome(response, `${found.length}`);
  };
  server.note("Groups in ListConfigResources", await settled("1", () => list([GROUP_RESOURCE])));
  const types = {
    Topics: 2,
    Brokers: 4,
    "Broker loggers": 8,
    "Client metrics": 16,
    "An unknown type": 3,
  };
  for (const [title, type] of Object.entries(types))
    server.note(`${title} in ListConfigResources`, await list([type]));
  server.note("Version 0 of ListConfigResources", await list([], 0));
}

async function describeOperations(server: ServerUnderTest): Promise<void> {
  const name = await server.create("permitted");
  await server.call(APIS.OFFSET_COMMIT, { groupId: name, topics: [{ name, partitions: [{}] }] }, 9);
  const request = { groups: [name], includeAuthorizedOperations: true };
  const [group] = (await server.call(APIS.DESCRIBE_GROUPS, request, 6)).groups;
  server.note(
    "Authorized operations on a group",
    outcome(group, operationsOf(group?.authorizedOperations ?? 0)),
  );
}

async function showAppendTimes(server: ServerUnderTest): Promise<void> {
  const name = await server.create("append-times", {
    [TYPE]: "LogAppendTime",
    "retention.ms": "-1",
  });
  const produce = async (records: Uint8Array) => {
    const request = {
      acks: -1,
      timeoutMs: 30_000,
      topicData: [{ name, partitionData: [{ records }] }],
    };
    return (await server.call(APIS.PRODUCE, request, 12)).responses[0]?.partitionResponses[0];
  };
  const batches = {
    "a small batch": batchOf(["a", "b"]),
    "a compressed batch": batchOf(["a", "b".repeat(9_000)], {
      attributes: 1,
      compress: (bytes) => gzipSync(bytes),
    }),
    "a negative timestamp": batchOf([{ timeMs: -5 }]),
    "a timestamp in microseconds": batchOf([{ timeMs: TEST_TIME_MS * 1_000 }]),
  };
  for (const [title, batch] of Object.entries(batches)) {
    const note = (what: string, result: string | number) =>
      server.note(`${what} of ${title} with \`LogAppendTime\``, result);
    const produced = await produce(batch);
    const { baseOffset = 0, logAppendTimeMs: timeMs = 0 } = produced ?? {};
    note("Produce", outcome(produced, `${timeMs > TEST_TIME_MS}`));
    const { records } = await server.fetch(name, baseOffset);
    note("The flags", Buffer.from(records ?? []).readInt16BE(BATCH.attributesAt) >> 3);
    note(
      "The records with the time",
      (await server.read(name)).filter((one) => one.timeMs === timeMs).length,
    );
    const offsets = [timeMs, timeMs + 1, HIGHEST_TIME].map((time) => server.offsetAt(name, time));
    note("ListOffsets", (await Promise.all(offsets)).join());
    await settled(true, async () => Date.now() > timeMs + 1);
  }
  await configure(server, TOPIC_RESOURCE, name, { [TYPE]: "CreateTime" });
  await settled(-1, async () => (await produce(batchOf(["c"])))?.logAppendTimeMs);
  const [first] = await server.read(name);
  server.note(
    `A change of \`${TYPE}\` applies to existing records`,
    first?.timeMs === TEST_TIME_MS,
  );
}

function configure(
  server: ServerUnderTest,
  resourceType: number,
  resourceName: string,
  configs: Record<string, string>,
) {
  const resources = [{ resourceType, resourceName, configs: entriesOf(configs) }];
  return server.call(APIS.INCREMENTAL_ALTER_CONFIGS, { resources }, 1);
}

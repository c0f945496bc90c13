/** Topics, their settings and the effects of those, and what a server says about itself. */
import { randomBytes } from "node:crypto";
import { DAY_MS } from "../../../../../src/base/units.ts";
import * as messages from "../../../../../src/kafka/gen/messages.ts";
import type { Init } from "../../../../../src/kafka/wire/schema.ts";
import {
  EARLIEST,
  LATEST,
  outcome,
  recentBatch,
  type Scenario,
  type ServerUnderTest,
  settled,
} from "./scenario.ts";

const { ALTER_CONFIGS, API_VERSIONS, CREATE_PARTITIONS, CREATE_TOPICS, DELETE_TOPICS } = messages;
const { DESCRIBE_CLUSTER, DESCRIBE_CONFIGS, INCREMENTAL_ALTER_CONFIGS } = messages;

type Settings = Readonly<Record<string, string>>;

const TOPIC_RESOURCE = 2;
const BROKER_RESOURCE = 4;
const TOPIC_SOURCE = 1;
const OPERATIONS = { set: 0, delete: 1, append: 2, subtract: 3 } as const;
/** The value of a field with authorized operations that the server has not filled in. */
const NO_OPERATIONS = -(2 ** 31);
/** Kafka applies an accepted change of a topic a moment later. */
const CHANGE_MS_MAX = 15_000;

export const TOPIC_SCENARIOS: readonly Scenario[] = [
  { name: "the server", run: describeServer },
  { name: "creating and deleting topics", run: createAndDelete },
  { name: "creation on first use", run: createOnFirstUse },
  { name: "default settings", run: describeDefaults },
  { name: "settings of a new topic", run: createWithSettings },
  { name: "changing settings", run: changeSettings },
  { name: "max.message.bytes", run: limitRecordSize },
  { name: "retention by age", run: expireByAge },
  { name: "retention by timestamp", run: expireByTimestamp },
  { name: "retention by size", run: expireBySize },
  ...compactionScenarios(),
];

async function describeServer(server: ServerUnderTest): Promise<void> {
  const { apiKeys } = await server.call(API_VERSIONS, {}, 0);
  server.note("The number of APIs in ApiVersions", apiKeys.length);
  for (const spec of Object.values(messages)) {
    const api = apiKeys.find(({ apiKey }) => apiKey === spec.key);
    server.note(`The versions of ${spec.name}`, `${api?.minVersion}–${api?.maxVersion}`);
  }
  const fields = { includeClusterAuthorizedOperations: true, endpointType: 1 };
  const cluster = await server.call(DESCRIBE_CLUSTER, fields, 1);
  server.note(
    "Authorized operations on the cluster",
    operationsOf(cluster.clusterAuthorizedOperations),
  );
  const topic = await server.describe(await server.create("authorized"));
  server.note("Authorized operations on a topic", operationsOf(topic.topicAuthorizedOperations));
  const acls = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
  server.note("DescribeAcls", outcome(await server.call(messages.DESCRIBE_ACLS, acls, 3)));

  const configs = [{ name: "log.cleaner.threads", value: "1" }];
  const resources = [{ resourceType: BROKER_RESOURCE, resourceName: "", configs }];
  const changed = await server.call(
    INCREMENTAL_ALTER_CONFIGS,
    { resources, validateOnly: true },
    1,
  );
  server.note("Changing a setting of the brokers", outcome(changed.responses[0]));
}

export function operationsOf(bits: number): string {
  const names = [
    ...["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "CLUSTER_ACTION"],
    ...["DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE"],
  ];
  if (bits === NO_OPERATIONS) return "not reported";
  return names.filter((_, at) => (bits & (8 << at)) !== 0).join(", ");
}

async function tryCreate(
  server: ServerUnderTest,
  topic: Init<messages.CreateTopicsRequest["topics"][number]>,
  validateOnly = false,
): Promise<string> {
  const topics = [{ numPartitions: -1, replicationFactor: -1, ...topic }];
  const response = await server.call(CREATE_TOPICS, { topics, timeoutMs: 30_000, validateOnly }, 7);
  return outcome(response.topics[0]);
}

async function createAndDelete(server: ServerUnderTest): Promise<void> {
  const name = await server.create("life.cycle");
  const brokerIds = (await server.describe(name)).partitions[0]?.replicaNodes ?? [];
  const cases = {
    "that exists": { name },
    "whose name differs from another only in `.` and `_`": { name: "life_cycle" },
    "whose name differs from another only in case": { name: "LIFE.CYCLE" },
    "with a space in its name": { name: "a b" },
    "with a name of 249 characters": { name: "n".repeat(249) },
    "with a name of 250 characters": { name: "n".repeat(250) },
    "named `..`": { name: ".." },
    "named `_cluster`": { name: "_cluster" },
    "with 0 partitions": { name: "no-partitions", numPartitions: 0 },
    "with 2,000 partitions": { name: "many-partitions", numPartitions: 2_000 },
    "with the replication factor 0": { name: "no-replicas", replicationFactor: 0 },
    "with more replicas than servers": { name: "three-replicas", replicationFactor: 3 },
    "with chosen replicas": { name: "assigned", assignments: [{ partitionIndex: 0, brokerIds }] },
  };
  for (const [what, topic] of Object.entries(cases)) {
    server.note(`Creating a topic ${what}`, await tryCreate(server, topic, true));
  }
  server.note(
    "Metadata of a topic that was only validated",
    outcome(await server.describe("LIFE.CYCLE")),
  );
  server.note("Metadata of an invalid name", outcome(await server.describe("a b")));
  const grow = async (fields: object, validateOnly = false) => {
    const topics = [{ name, count: 3, assignments: null, ...fields }];
    const request = { topics, timeoutMs: 30_000, validateOnly };
    return outcome((await server.call(CREATE_PARTITIONS, request, 3)).results[0]);
  };
  const growths = {
    "Validating more partitions": {},
    "Adding no partitions": { count: 1 },
    "Removing partitions": { count: 0 },
    "Adding partitions to a missing topic": { name: "missing" },
    "Growing a topic to 2,000 partitions": { count: 2_000 },
    "Adding partitions with chosen replicas": { count: 2, assignments: [{ brokerIds }] },
  };
  for (const [what, fields] of Object.entries(growths)) server.note(what, await grow(fields, true));
  server.note("Adding partitions", await grow({}));
  server.note("Adding the same partitions again", await grow({}));

  const remove = async () => {
    const response = await server.call(DELETE_TOPICS, { topicNames: [name], timeoutMs: 30_000 }, 5);
    return outcome(response.responses[0]);
  };
  await server.append(name, ["old"]);
  const { topicId } = await server.describe(name);
  server.note("Deleting a topic", await remove());
  server.note("Deleting a missing topic", await remove());
  await server.create(name);
  server.note(
    "A topic that is created again has its old ID",
    (await server.describe(name)).topicId === topicId,
  );
}

async function createOnFirstUse(server: ServerUnderTest): Promise<void> {
  const exists = async () => (await server.describe("first-use", true)).errorCode === 0;
  server.note(
    "By default, a topic is created on first use",
    await settled(true, exists, CHANGE_MS_MAX),
  );
}

async function describeSettings(server: ServerUnderTest, resourceName: string) {
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configurationKeys: null }];
  const { results } = await server.call(DESCRIBE_CONFIGS, { resources }, 4);
  return results[0]?.configs ?? [];
}

/** Returns the settings that the topic has of its own, as `name=value`. */
async function ownSettings(server: ServerUnderTest, topic: string): Promise<string> {
  const own = (await describeSettings(server, topic)).filter(
    (one) => one.configSource === TOPIC_SOURCE,
  );
  return printSettings(Object.fromEntries(own.map(({ name, value }) => [name, `${value}`])));
}

function printSettings(settings: Settings): string {
  const pairs = Object.entries(settings).map(([name, value]) => `\`${name}=${value}\``);
  return pairs.sort().join(", ") || "none";
}

async function describeDefaults(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("defaults");
  for (const { name, value } of await describeSettings(server, topic)) {
    server.note(`The default of \`${name}\``, value === "" ? "empty" : `${value}`);
  }
  server.note(
    "The own settings of a topic that was created without any",
    await ownSettings(server, topic),
  );
}

async function createWithSettings(server: ServerUnderTest): Promise<void> {
  const cases = [
    ...["cleanup.policy=compact", "cleanup.policy=compact,delete", "cleanup.policy=delete,compact"],
    ...["cleanup.policy=compact retention.ms=86400000", "cleanup.policy=never", "cleanup.policy="],
    ...["retention.ms=86400000", "retention.ms=-1", "retention.ms=500", "retention.ms=soon"],
    ...["retention.bytes=1073741824", "retention.bytes=0", "delete.retention.ms=0"],
    ...["segment.bytes=52428800", "segment.bytes=2147483647", "segment.ms=600000", "segment.ms=0"],
    ...["min.cleanable.dirty.ratio=0.01", "min.cleanable.dirty.ratio=2"],
    ...["min.compaction.lag.ms=60000", "max.compaction.lag.ms=60000"],
    "min.compaction.lag.ms=60000 max.compaction.lag.ms=1000",
    ...["max.message.bytes=20971520", "max.message.bytes=512"],
    ...["compression.type=zstd", "compression.type=zip", "flush.messages=1", "preallocate=true"],
    ...["min.insync.replicas=2", "unclean.leader.election.enable=true"],
    ...["message.timestamp.type=LogAppendTime", "message.timestamp.after.max.ms=3600000"],
    ...["message.timestamp.before.max.ms=3600000", "no.such.setting=1"],
  ];
  for (const [at, text] of cases.entries()) {
    const settings = Object.fromEntries(text.split(" ").map((pair) => pair.split("=")));
    const configs = Object.entries<string>(settings).map(([name, value]) => ({ name, value }));
    const name = `settings-${at}`;
    let result = await tryCreate(server, { name, configs });
    if (result === "accepted") {
      await settled("0", () => server.offsetAt(name, LATEST));
      const own = await ownSettings(server, name);
      result = own === printSettings(settings) ? "reads back" : `reads back as ${own}`;
    }
    server.note(`A new topic with ${printSettings(settings)}`, result);
  }
}

async function change(
  server: ServerUnderTest,
  resourceName: string,
  operation: keyof typeof OPERATIONS,
  settings: Settings,
): Promise<string> {
  const configOperation = OPERATIONS[operation];
  const configs = Object.entries(settings).map(([name, value]) => ({
    name,
    value,
    configOperation,
  }));
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configs }];
  return outcome((await server.call(INCREMENTAL_ALTER_CONFIGS, { resources }, 1)).responses[0]);
}

async function changeSettings(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("changed", { "retention.ms": "86400000" });
  const noteChange = async (name: string, changing: () => Promise<string>) => {
    const before = await ownSettings(server, topic);
    const result = await changing();
    const hasChanged = async () => (await ownSettings(server, topic)) !== before;
    if (result === "accepted") await settled(true, hasChanged, CHANGE_MS_MAX);
    server.note(name, result === "accepted" ? await ownSettings(server, topic) : result);
  };
  const steps = [
    ["set", "cleanup.policy", "compact"],
    ["set", "retention.ms", "172800000"],
    ["append", "cleanup.policy", "delete"],
    ["set", "max.compaction.lag.ms", "60000"],
    ["subtract", "cleanup.policy", "compact"],
    ["set", "segment.ms", "600000"],
    ["append", "retention.ms", "1"],
    ["delete", "retention.ms", "172800000"],
  ] as const;
  for (const [operation, name, value] of steps) {
    await noteChange(`The settings after the operation ${operation} \`${name}=${value}\``, () =>
      change(server, topic, operation, { [name]: value }),
    );
  }
  await noteChange("The settings after AlterConfigs with one setting", async () => {
    const configs = [{ name: "retention.bytes", value: "1000000" }];
    const resources = [{ resourceType: TOPIC_RESOURCE, resourceName: topic, configs }];
    return outcome((await server.call(ALTER_CONFIGS, { resources }, 2)).responses[0]);
  });
  const missing = await change(server, "changed-missing", "set", { "retention.ms": "1000" });
  server.note("Changing a setting of a missing topic", missing);
}

async function limitRecordSize(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("limited", { "max.message.bytes": "2000" });
  const produce = (size: number) => server.tryProduce(topic, recentBatch(["x".repeat(size)]));
  server.note("A record below a lowered `max.message.bytes`", await produce(1_500));
  server.note("A record above a lowered `max.message.bytes`", await produce(2_500));
  await change(server, topic, "set", { "max.message.bytes": "4000000" });
  const raised = await settled("accepted", () => produce(3e6), CHANGE_MS_MAX);
  server.note("A record of 3 MB after `max.message.bytes` was raised", raised);
}

async function expireByAge(server: ServerUnderTest): Promise<void> {
  const policies = ["compact", "compact,delete", "delete"];
  for (const [at, policy] of policies.entries()) {
    const topic = await server.create(`aged-${at}`, { "cleanup.policy": policy });
    await server.append(topic, [{ key: "a" }, { key: "b" }]);
    await change(server, topic, "set", { "retention.ms": "1000" });
  }
  // The topic that should keep its records is the oldest, and is examined when the others have lost theirs.
  for (const [at, policy] of [...policies.entries()].reverse()) {
    const start = await settled(at === 0 ? "0" : "2", () =>
      server.offsetAt(`aged-${at}`, EARLIEST),
    );
    server.note(
      `The start offset after \`retention.ms=1000\` with the policy \`${policy}\``,
      start,
    );
  }
}

async function expireByTimestamp(server: ServerUnderTest): Promise<void> {
  const topic = await server.create("backdated", { "retention.ms": `${DAY_MS}` });
  await server.append(topic, [{ timeMs: Date.now() - 2 * DAY_MS }]);
  const start = await settled("1", () => server.offsetAt(topic, EARLIEST));
  server.note(
    "A new record whose timestamp is older than `retention.ms`",
    start === "1" ? "removed" : "kept",
  );
}

async function expireBySize(server: ServerUnderTest): Promise<void> {
  const settings = { "retention.bytes": "2097152", "segment.bytes": "1048576" };
  const topic = await server.create("bounded", settings);
  // proglog may compress a closed segment before retention measures it.
  for (let count = 0; count < 60; count += 1)
    await server.append(topic, [randomBytes(100_000).toString("latin1")]);
  // The servers cut at different places within a segment.
  const isBounded = async () => {
    const start = Number(await server.offsetAt(topic, EARLIEST));
    return start >= 25 && start <= 45;
  };
  server.note(
    "`retention.bytes` of 2 MiB leaves 1.5 to 3.5 MB of 6 MB",
    await settled(true, isBounded),
  );
}

function compactionScenarios(): Scenario[] {
  const compact = { "cleanup.policy": "compact", "delete.retention.ms": "1000" };
  const bySegment = { ...compact, "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01" };
  const byLag = { ...compact, "max.compaction.lag.ms": "1000" };
  const cases = [
    ["created with `segment.ms`", bySegment, {}],
    ["created with `max.compaction.lag.ms`", byLag, {}],
    ["given `segment.ms` later", {}, bySegment],
    ["given `max.compaction.lag.ms` later", {}, byLag],
  ] as const;
  return cases.map(([how, first, later], at) => ({
    name: `compaction of a topic ${how.replaceAll("`", "")}`,
    async run(server) {
      const topic = await server.create(`compacted-${at}`, first);
      await server.append(topic, [
        { key: "deleted", value: "secret" },
        { key: "changed", value: "old" },
        { key: "changed", value: "new" },
        { key: "deleted", value: null },
      ]);
      const result = await change(server, topic, "set", later);
      const remaining = async () => {
        // Kafka compacts no segment that it still writes to, and starts a new one only for a new record.
        await server.append(topic, [{ key: "filler" }]);
        const records = (await server.read(topic)).filter(({ key }) => key !== "filler");
        return records.map(({ offset }) => offset).join(", ");
      };
      const offsets = result === "accepted" ? await settled("2", remaining) : result;
      server.note(`The offsets that compaction leaves in a topic ${how}`, offsets);
    },
  }));
}

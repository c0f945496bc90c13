/** Kafka's ClientCompatibilityTest and its command-line tools, in one JVM. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Tool, ToolRunner } from "../../../../../bench/kafka/tool-runner.ts";
import { eventually } from "../../../../support/eventually.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { installTools } from "./java.ts";
import { openTransaction } from "./requests.ts";

/** Runs a tool. @param args separated by spaces. @returns its output */
type Run = (tool: Tool, args: string) => Promise<string>;

interface Context {
  readonly run: Run;
  readonly size: number;
  readonly dir: string;
  readonly bootstrap: string;
}

const CHECKS: Readonly<Record<string, (context: Context) => Promise<void>>> = {
  async ClientCompatibilityTest({ run, size }) {
    const features = {
      "offsets-for-times-supported": true,
      "cluster-id-supported": true,
      "expect-record-too-large-exception": false,
      "create-topics-supported": true,
      "describe-configs-supported": true,
      "idempotent-producer-supported": true,
      "describe-acls-supported": true,
      "num-cluster-nodes": size,
    };
    const flags = Object.entries(features).map(([name, value]) => `--${name} ${value}`);
    await run("kafka-topics", "--create --topic compatibility");
    const output = await run("ClientCompatibilityTest", `--topic compatibility ${flags.join(" ")}`);
    assert.match(output, /^SUCCESS\.$/m);
  },

  async "kafka-topics"({ run, size }) {
    await run("kafka-topics", "--create --topic listed --partitions 2 --config retention.ms=60000");
    await assert.rejects(run("kafka-topics", "--create --topic listed"), /TopicExistsException/);
    assert.match(await run("kafka-topics", "--list"), /^listed$/m);
    const description = await run("kafka-topics", "--describe --topic listed");
    assert.match(description, new RegExp(`PartitionCount: 2\\s+ReplicationFactor: ${size}\\s`));
    assert.match(description, /retention\.ms=60000/);
    assert.match(description, /Partition: 1\s+Leader: \d+/);
    await run("kafka-topics", "--alter --topic listed --partitions 3");
    assert.match(await run("kafka-topics", "--describe --topic listed"), /PartitionCount: 3\s/);
    await run("kafka-topics", "--delete --topic listed");
    await assert.rejects(run("kafka-topics", "--describe --topic listed"), /does not exist/);
  },

  async "kafka-configs"({ run }) {
    await run("kafka-topics", "--create --topic configured");
    const configs = (args: string) => run("kafka-configs", `--topic configured ${args}`);
    await configs("--alter --add-config retention.ms=86400000,retention.bytes=1073741824");
    assert.match(await configs("--describe"), /^\s*retention\.ms=86400000 /m);
    await configs("--alter --delete-config retention.ms");
    const description = await configs("--describe");
    assert.doesNotMatch(description, /^\s*retention\.ms=/m);
    assert.match(description, /^\s*retention\.bytes=1073741824 /m);
    await assert.rejects(
      configs("--alter --add-config no.such=1"),
      /InvalidConfigurationException/,
    );
  },

  async "kafka-configs for a group that has only configs"({ run }) {
    await run("kafka-configs", "--group planned --alter --add-config proglog.order=none");
    const describe = () => run("kafka-configs", "--entity-type groups --describe");
    await eventually("the group's config", async () =>
      /planned.*proglog\.order=none/s.test(await describe()),
    );
  },

  async "kafka-log-dirs"({ run, size }) {
    await createWithRecords(run, "measured");
    const describe = () => run("kafka-log-dirs", "--describe --topic-list measured");
    await eventually(
      "the size of each replica",
      async () => (await describe()).match(/"size":[1-9]/g)?.length,
      { is: size },
    );
  },

  async "kafka-consumer-groups"({ run }) {
    await createWithRecords(run, "grouped");
    const groups = (args: string) => run("kafka-consumer-groups", `--timeout 60000 ${args}`);
    const assertPosition = async (offset: number, lag: number) => {
      const row = new RegExp(`^billing +grouped +0 +${offset} +10 +${lag} `, "m");
      assert.match(await groups("--group billing --describe"), row);
    };
    const consume = "--topic grouped --group billing --from-beginning --timeout-ms 60000";
    assert.match(
      await run("kafka-console-consumer", `${consume} --max-messages 4`),
      /^0\n1\n2\n3$/m,
    );
    assert.match(await groups("--list"), /^billing$/m);
    await assertPosition(4, 6);
    await groups("--group billing --topic grouped --reset-offsets --to-offset 7 --execute");
    await assertPosition(7, 3);
    assert.match(await run("kafka-console-consumer", `${consume} --max-messages 3`), /^7\n8\n9$/m);
    await groups("--group billing --topic grouped --reset-offsets --to-earliest --execute");
    await assertPosition(0, 10);
    assert.match(await groups("--group billing --delete"), /was successful/);
    assert.doesNotMatch(await groups("--list"), /^billing$/m);
  },

  async "kafka-share-groups"({ run }) {
    await createWithRecords(run, "shared");
    const configs = (args: string) => run("kafka-configs", `--entity-type groups ${args}`);
    const groups = (args: string) => run("kafka-share-groups", `--timeout 60000 ${args}`);
    const consume = (count: number) =>
      run(
        "kafka-console-share-consumer",
        `--topic shared --group Mailer --timeout-ms 60000 --max-messages ${count}`,
      );
    await configs("--entity-name Mailer --alter --add-config share.auto.offset.reset=earliest");
    assert.match(
      await configs("--entity-name Mailer --describe"),
      /^\s*share\.auto\.offset\.reset=earliest /m,
    );
    assert.match(await consume(4), /^0\n1\n2\n3$/m);
    assert.match(await configs("--describe"), /share\.auto\.offset\.reset=earliest /);
    assert.match(await groups("--list"), /^Mailer$/m);
    assert.match(await groups("--group Mailer --describe"), /^Mailer +shared +0 +4 +6\b/m);
    assert.match(await groups("--group Mailer --describe --state"), /\bEmpty +0\b/);
    assert.match(await consume(6), /^4\n5\n6\n7\n8\n9$/m);
    await groups("--group Mailer --topic shared --reset-offsets --to-earliest --execute");
    assert.match(await groups("--group Mailer --describe"), /^Mailer +shared +0 +0 +10\b/m);
    assert.match(await groups("--group Mailer --topic shared --delete-offsets"), /Successful/);
    assert.match(await consume(1), /^0$/m);
    assert.match(await groups("--group Mailer --delete"), /was successful/);
    assert.doesNotMatch(await groups("--list"), /^Mailer$/m);
  },

  async "kafka-transactions"({ run, bootstrap }) {
    await createWithRecords(run, "held");
    const transactions = (args: string) => run("kafka-transactions", args);
    const describe = () => transactions("describe --transactional-id holder");
    const partition = "--topic held --partition 0";
    const producerId = await openTransaction(bootstrap, "holder", "held");
    assert.match(
      await transactions("list"),
      new RegExp(`^holder\\s+\\d+\\s+${producerId}\\s+Ongoing`, "m"),
    );
    assert.match(await describe(), /\sOngoing\s.*\sheld-0/);
    assert.match(
      await transactions(`describe-producers ${partition}`),
      new RegExp(`^${producerId}\\s.*\\s10\\s*$`, "m"),
    );
    // It prints only its header, because a transaction that the coordinator knows does not hang.
    assert.match(
      await transactions(`find-hanging ${partition} --max-transaction-timeout 0`),
      /^Topic\s.*$/,
    );
    await transactions(`abort ${partition} --start-offset 10`);
    assert.match(await describe(), /\sCompleteAbort\s/);

    await openTransaction(bootstrap, "holder", "held");
    await transactions("forceTerminateTransaction --transactionalId holder");
    const records = "--num-records 1 --payload-monotonic --throughput -1 --transactional-id other";
    await run("kafka-producer-perf-test", `--topic held ${records}`);
    const read = "--isolation-level read_committed --offset 9 --max-messages 2 --timeout-ms 60000";
    assert.match(await run("kafka-console-consumer", `${partition} ${read}`), /^9\n0$/m);
  },

  async "kafka-delete-records"({ run, dir }) {
    await createWithRecords(run, "trimmed");
    const file = join(dir, "offsets.json");
    const partitions = [{ topic: "trimmed", partition: 0, offset: 6 }];
    writeFileSync(file, JSON.stringify({ version: 1, partitions }));
    assert.match(
      await run("kafka-delete-records", `--offset-json-file ${file}`),
      /low_watermark: 6/,
    );
    assert.match(
      await run("kafka-get-offsets", "--topic trimmed --time earliest"),
      /^trimmed:0:6$/m,
    );
    assert.match(
      await run("kafka-get-offsets", "--topic trimmed --time latest"),
      /^trimmed:0:10$/m,
    );
  },
};

/** Creates a topic with the values 0 to 9. */
async function createWithRecords(run: Run, topic: string): Promise<void> {
  await run("kafka-topics", `--create --topic ${topic}`);
  const records = "--num-records 10 --payload-monotonic --throughput -1";
  await run("kafka-producer-perf-test", `--topic ${topic} ${records}`);
}

export const COMMANDS_SUITE: Suite = {
  sizes: [1, 3],
  async run(suite) {
    const { command } = await installTools();
    const { size } = suite;
    await withServers("commands", { size }, async ({ dir }, bootstrap) => {
      const tools = new ToolRunner(command);
      const run: Run = (tool, args) => tools.run(tool, bootstrap, args.split(" "));
      for (const [name, check] of Object.entries(CHECKS)) {
        await suite.check(name, () => check({ run, size, dir, bootstrap }));
      }
      tools.close();
    });
  },
};

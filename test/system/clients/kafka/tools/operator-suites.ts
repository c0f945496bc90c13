/** The guide's recipes for programs that must be on the PATH. The README says what each command must start. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { freePort } from "../../../../support/free-port.ts";
import { JVM_FLAGS } from "../install.ts";
import { type RecipeRun, recipeSuite } from "./recipe-suite.ts";
import { environmentOf, recipe, runShell } from "./recipes.ts";
import { kcat, numbered, produceLines } from "./records.ts";
import { committedOffsets, createTopic, findLeaders } from "./requests.ts";

const REQUEST_MS_MAX = 120_000;

export const KAFKACTL_SUITE = recipeSuite("kafkactl", async (run) => {
  const env = { KAFKA_CTL_CONFIG: join(run.dir, "kafkactl.yml"), HOME: run.dir };
  assert.match(await runShell(recipe("kafkactl.sh", run), env), /^ada#\/pricing$/m);
  const offsets = await committedOffsets(run.proglog, "reports", "clicks", 2);
  assert.equal(Math.max(...offsets), 1);

  const kafkactl = (args: string) => runShell(`kafkactl ${args}`, { ...env, BROKERS: run.proglog });
  const brokers = JSON.parse(await kafkactl("get brokers -o json"));
  assert.equal(brokers.length, 3);
  assert.match(await kafkactl(`describe broker ${brokers[0].ID}`), /num\.partitions/);
  await kafkactl("alter topic clicks --partitions 3");
  await kafkactl("clone topic clicks copy");
  assert.match(await kafkactl("describe topic copy"), /retention\.ms +86400000/);
  await kafkactl("clone consumer-group reports audit");
  await kafkactl("delete consumer-group reports");
  assert.equal(await kafkactl("get consumer-groups -o compact"), "audit\n");
  await kafkactl("delete consumer-group-offset audit --topic clicks");
  await kafkactl(`delete records clicks --offset ${offsets.indexOf(1)}=1`);
  assert.equal(await kafkactl("consume clicks --from-beginning --exit"), "");
  await kafkactl("delete topic copy");
  assert.match(await kafkactl("get topics"), /^clicks +3 +3/m);
});

export const KMINION_SUITE = recipeSuite("kminion", async (run) => {
  await createLag(run);
  const { send } = await startService(run, "kminion", ["EXPORTER_PORT"]);
  await run.programs.eventually("the metrics", async () => {
    const metrics = await send("/metrics");
    assert.match(metrics, /^kminion_exporter_up\S* 1$/m);
    assert.match(metrics, /^kminion_kafka_consumer_group_topic_lag\S*"billing"\S*"orders"} 6$/m);
    assert.match(metrics, /^kminion_kafka_topic_log_dir_size_total_bytes\S*"orders"} [1-9]/m);
    assert.equal(
      metrics.match(/^kminion_kafka_broker_log_dir_size_total_bytes\S* [1-9]/gm)?.length,
      3,
    );
  });
});

export const KAFDROP_SUITE = recipeSuite("kafdrop", async (run) => {
  await createLag(run);
  const { send } = await startService(run, "kafdrop", ["SERVER_PORT", "MANAGEMENT_SERVER_PORT"]);
  const page = (path: string, init: RequestInit = {}) =>
    send(path, { headers: { accept: "text/html" }, ...init });
  const json = async (path: string) =>
    JSON.parse(await send(path, { headers: { accept: "application/json" } }));
  await run.programs.eventually("the overview", async () =>
    assert.match(await page("/"), /orders/),
  );
  const brokers = await json("/broker");
  assert.equal(brokers.length, 3);
  assert.match(await page(`/broker/${brokers[0].id}`), /Broker Overview/);
  assert.match(await page("/topic/orders"), /retention\.ms.*billing/s);
  assert.equal((await json("/consumer/billing")).topics[0].lag, 6);
  await run.programs.eventually("the records", async () => {
    assert.match(
      await page("/topic/orders/messages?partition=0&offset=0&count=10"),
      /order 0.*order 9/s,
    );
  });
  assert.deepEqual(await json("/acl"), []);

  const expectPartitions = (count: number) =>
    run.programs.eventually(`${count} partitions`, async () => {
      assert.equal((await findLeaders(run.proglog, ["created"])).partitions.length, count);
    });
  const body = new URLSearchParams({
    name: "created",
    partitionsNumber: "2",
    replicationFactor: "3",
  });
  await send("/topic", { method: "POST", body });
  await expectPartitions(2);
  await page("/topic/created/delete", { method: "POST" });
  await expectPartitions(0);
});

export const KARAPACE_SUITE = recipeSuite("karapace", async (run) => {
  const { send, service, url } = await startService(run, "karapace", ["KARAPACE_PORT"]);
  const versions = "/subjects/orders-value/versions";
  const register = (type: string) => {
    const schema = JSON.stringify({
      type: "record",
      name: "Order",
      fields: [{ name: "id", type }],
    });
    const headers = { "content-type": "application/vnd.schemaregistry.v1+json" };
    return send(versions, { method: "POST", headers, body: JSON.stringify({ schema }) });
  };
  await run.programs.eventually("the first schema", () => register("int"));
  await assert.rejects(register("string"), /status 409/);

  // Karapace has no files, so it must read the first schema from the topic.
  await service.kill("SIGTERM");
  service.launch();
  await run.programs.eventually("the second schema", () => register("long"));
  assert.deepEqual(JSON.parse(await send(versions)), [1, 2]);

  // The registry's framing for schema 2, and the number 21 in Avro.
  await produceLines(run.proglog, "default", ["\0\0\0\0\x02*"]);
  await run.programs.eventually("the decoded record", async () => {
    const { text } = await run.cluster.command("consume", "default", "--schema-registry", url);
    assert.match(text, /"id": ?21/);
  });
});

/** Creates the topic `orders` with ten records, of which the group `billing` has read four. */
async function createLag({ proglog }: RecipeRun): Promise<void> {
  await createTopic(proglog, "orders", 1, { "retention.ms": "86400000" });
  const orders = numbered(10, (index) => `order ${index}`);
  await produceLines(proglog, "orders", orders.slice(0, 4));
  await kcat(proglog, ["-G", "billing", "-X", "auto.offset.reset=earliest", "-e", "orders"]);
  await produceLines(proglog, "orders", orders.slice(4));
}

/** Starts a program with the recipe `NAME.env`. @param portVariables get a free port for its HTTP server */
async function startService(run: RecipeRun, name: string, portVariables: readonly string[]) {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const env = {
    ...environmentOf(`${name}.env`, run),
    ...Object.fromEntries(portVariables.map((variable) => [variable, `${port}`])),
    JDK_JAVA_OPTIONS: JVM_FLAGS.join(" "),
  };
  const send = async (path: string, init: RequestInit = {}) => {
    const signal = AbortSignal.timeout(REQUEST_MS_MAX);
    const response = await fetch(url + path, { ...init, signal });
    const text = await response.text();
    assert.ok(response.ok, `${path} has the status ${response.status}: ${text}`);
    return text;
  };
  return {
    send,
    url,
    service: run.programs.start(name, { command: [name], env, version: "" }, []),
  };
}

/** Consumers must start at the offsets of a transaction, even if their coordinator or assignment changes while they wait. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { FIND_COORDINATOR } from "../../../../src/kafka/gen/messages.ts";
import { WireProducer } from "../../../kafka/support/transactions.ts";
import type { WireClient } from "../../../kafka/support/wire-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { CLIENTS, confluentPackages } from "./clients.ts";
import { RESPONSE_MS_MAX } from "./driver.ts";
import { withRelays } from "./servers.ts";
import { Session } from "./step.ts";
import { Servers } from "./steps.ts";
import type { Suite } from "./suite.ts";
import { GROUP_COORDINATOR, request, TRANSACTION_COORDINATOR } from "./tools/requests.ts";

const TOPIC = "orders";
const CATALOGUE = "_cluster";

/** The consumers that wait for the offsets of open transactions by default. */
const CASES = [
  { name: "confluent-kafka", protocol: "classic" },
  { name: "confluent-kafka", protocol: "consumer" },
  { name: "kcat", protocol: "classic" },
  { name: "java", protocol: "classic" },
] as const;

type Case = (typeof CASES)[number];

export const PENDING_OFFSETS_SUITE: Suite = {
  sizes: [3],
  run: (run) =>
    withRelays("pending-offsets", { size: run.size }, async (cluster, relays) => {
      const servers = new Servers(cluster, relays);
      await servers.create(TOPIC);
      await servers.append(TOPIC, [{ value: Buffer.from("old") }, { value: Buffer.from("new") }]);
      for (const one of CASES)
        await run.check(`${one.name} with the ${one.protocol} protocol`, () =>
          checkMove(servers, one),
        );
      await run.check("confluent-kafka with a growing assignment", () => checkGrowth(servers));
    }),
};

async function checkMove(servers: Servers, { name, protocol }: Case): Promise<void> {
  const client = CLIENTS.find((one) => one.name === name) ?? assert.fail(name);
  const driver = await client.prepare();
  try {
    const session = new Session(client, driver, protocol, servers.relays.addresses);
    const group = session.name;
    const commit = await stageOffset(servers, group, 1);
    const [{ records }] = await Promise.all([
      session.perform({ operation: "group", topic: TOPIC, group, protocol, count: 1 }),
      moveCoordinator(servers, session).then(commit),
    ]);
    assert.deepEqual(
      records?.map(({ value }) => value),
      ["new"],
    );
  } finally {
    driver.close();
  }
}

/** Moves the coordinator between two of the consumer's requests for its offsets. */
async function moveCoordinator(servers: Servers, { name }: Session): Promise<void> {
  await whenAsked(servers, name);
  const { code, text } = await servers.cluster.command("cluster", "transfer", CATALOGUE);
  assert.equal(code, 0, text);
  await whenAsked(servers, name);
}

async function checkGrowth(servers: Servers): Promise<void> {
  const name = "growing";
  const commit = await stageOffset(servers, name, 1);
  const program = join(import.meta.dirname, "python/growing_assignment.py");
  const args = [program, servers.relays.addresses.join(), name, TOPIC];
  const env = { ...process.env, ...(await confluentPackages()) };
  const running = promisify(execFile)("python3", args, { env, timeout: RESPONSE_MS_MAX });
  const grow = async () => {
    await whenAsked(servers, name);
    running.child.stdin?.end("\n");
    const namesSecondTopic = () =>
      servers.relays.requests(name, "OffsetFetch").some(({ bytes }) => bytes.includes("default"));
    await eventually("the larger assignment", namesSecondTopic, { deadlineMs: RESPONSE_MS_MAX });
    await commit();
  };
  const [{ stdout }] = await Promise.all([running, grow()]);
  assert.equal(stdout, "new\n");
}

/** Waits for the next OffsetFetch of a client. */
async function whenAsked({ relays }: Servers, clientId: string): Promise<void> {
  const count = () => relays.requests(clientId, "OffsetFetch").length;
  const before = count();
  await eventually("an OffsetFetch", () => count() > before, { deadlineMs: RESPONSE_MS_MAX });
}

/** Leaves an offset of the group in an open transaction. @returns a function that commits the transaction */
async function stageOffset(servers: Servers, groupId: string, offset: number) {
  const transactions = coordinatorClient(servers, groupId, TRANSACTION_COORDINATOR);
  const groups = coordinatorClient(servers, groupId, GROUP_COORDINATOR);
  const producer = new WireProducer(transactions, groupId);
  await eventually("a producer ID", () => producer.init(), { is: "NONE" });
  const outsider = { groupId, memberId: "", generationId: -1 };
  const stage = () => producer.copy(groups).commitOffset(outsider, TOPIC, offset);
  await eventually("the pending offset", stage, { is: "NONE" });
  return () => eventually("the commit", () => producer.end(true), { is: "NONE" });
}

/** Sends each request to the current coordinator. */
function coordinatorClient(
  { node }: Servers,
  key: string,
  keyType: number,
): Pick<WireClient, "call"> {
  return {
    async call(spec, fields, version = spec.last) {
      const { host, port } = await eventually("a coordinator", async () => {
        const found = await request(node.address, FIND_COORDINATOR, { key, keyType }, 3);
        return found.errorCode === 0 && found;
      });
      return await request(`${host}:${port}`, spec, fields, version);
    },
  };
}

/** Consumers with their default settings follow one partition while its leader is moved, and then killed. */
import assert from "node:assert/strict";
import { FETCH, type FetchRequest } from "../../../../src/kafka/gen/messages.ts";
import { MessageReader } from "../../../../src/kafka/wire/decode.ts";
import { eventually } from "../../../support/eventually.ts";
import { CLIENTS } from "./clients.ts";
import { RESPONSE_MS_MAX } from "./driver.ts";
import type { SeenRequest } from "./relay.ts";
import { withRelays } from "./servers.ts";
import { Session } from "./step.ts";
import { Servers } from "./steps.ts";
import type { Suite } from "./suite.ts";

const TOPIC = "followed";

/** By the name of the client. */
const USES_SESSIONS: Readonly<Record<string, boolean>> = {
  java: true,
  "franz-go": true,
  "confluent-kafka": false,
};

export const FETCH_SESSIONS_SUITE: Suite = {
  sizes: [3],
  async run(run) {
    const clients = CLIENTS.filter(({ name }) => name in USES_SESSIONS);
    const prepared = await Promise.all(
      clients.map(async (client) => ({ client, driver: await client.prepare() })),
    );
    await withRelays("fetch-sessions", { size: run.size }, async (cluster, relays) => {
      const consumers = prepared.map(({ client, driver }) => ({
        session: new Session(client, driver, "follows", relays.addresses),
        usesSessions: USES_SESSIONS[client.name] === true,
      }));
      await run.check("consumers follow through a fail-over", () =>
        follow(new Servers(cluster, relays), consumers),
      );
    }).finally(() => {
      for (const { driver } of prepared) driver.close();
    });
  },
};

interface Consumer {
  readonly session: Session;
  readonly usesSessions: boolean;
}

async function follow(servers: Servers, consumers: readonly Consumer[]): Promise<void> {
  const { cluster } = servers;
  await servers.create(TOPIC);
  const changes = [
    async () => {},
    async () => (await cluster.leaderOf(TOPIC)).calls.cluster.transferLeadership({ topic: TOPIC }),
    async () => (await cluster.leaderOf(TOPIC)).kill(),
    async () => {},
  ];
  const append = async () => {
    for (const [offset, change] of changes.entries()) {
      for (const consumer of consumers) await whenIdleAt(servers, consumer, offset);
      await change();
      const { calls } = await cluster.leaderOf(TOPIC);
      await calls.log.produce({ topic: TOPIC, records: [{ value: Buffer.from(`${offset}`) }] });
    }
  };
  const read = async ({ session }: Consumer) => {
    const count = changes.length;
    const { records } = await session.perform({
      operation: "assign",
      topic: TOPIC,
      offset: 0,
      count,
    });
    assert.deepEqual(
      records?.map(({ value }) => Number(value)),
      [...changes.keys()],
    );
  };
  await Promise.all([append(), ...consumers.map(read)]);
}

/** Waits until the consumer has reached the offset, and repeats its Fetch in the expected form. */
async function whenIdleAt(
  { relays }: Servers,
  { session, usesSessions }: Consumer,
  offset: number,
) {
  const isIdle = () => {
    const requests = relays.requests(session.name, "Fetch").map(decode);
    const at = requests.findIndex(({ topics }) => topics[0]?.partitions[0]?.fetchOffset === offset);
    const isRepeat = ({ sessionEpoch, topics }: FetchRequest) =>
      usesSessions ? sessionEpoch > 0 && topics.length === 0 : sessionEpoch === -1;
    return at >= 0 && requests.slice(at + 1).some(isRepeat);
  };
  await eventually(`${session.name} to wait at ${offset}`, isIdle, { deadlineMs: RESPONSE_MS_MAX });
}

function decode({ bytes, version }: SeenRequest): FetchRequest {
  // The client ID follows the API's key, its version and the correlation ID.
  const reader = new MessageReader(bytes.subarray(8), Number.POSITIVE_INFINITY);
  const isFlexible = version >= FETCH.flexibleFrom;
  reader.clientId();
  if (isFlexible) reader.skipTaggedFields();
  return reader.struct(FETCH.request, version, isFlexible) as FetchRequest;
}

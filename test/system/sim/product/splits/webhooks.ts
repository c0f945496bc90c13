import assert from "node:assert/strict";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import { WRITER_HEADER } from "../../../../../src/topics/records/server-headers.ts";
import { inEachSplitTopic, insistOn } from "./topics.ts";

const PREFIX = "webhooks/";
const KEYS = Array.from({ length: 8 }, (_, at) => `${PREFIX}${at}`);

const COUNTS = {
  duplicate: "split: ID from before a split repeated",
  compared: "split: events and their writers compared",
  ended: "split: inherited ID ended by a deletion",
};

interface Event {
  /** Empty if its ID selects the partition. */
  readonly key: string;
  readonly id: string;
  /** The splits that had been requested when it was first sent. */
  readonly splitCount: number;
}

/** One attempt to append an event. Each has a value of its own, so the topic shows which one was appended. */
interface Delivery {
  readonly event: Event;
  readonly writer: string;
  outcome: "unknown" | "refused" | "appended" | "duplicate";
  offset?: bigint | undefined;
}

interface Sender {
  readonly services: ServerConnection;
  readonly writer: string;
}

/** Two callers without producers repeat events with IDs, with and without keys. Each is stored once, with the stamp of its caller. */
export const SPLIT_WEBHOOKS = inEachSplitTopic(
  Object.values(COUNTS),
  (world, { name: topic, timesMs }) => {
    const { cluster } = world;
    const admin = cluster.addHost(`webhook-1-of-${topic}`).services(cluster.administratorToken);
    const administrator = { services: admin, writer: "administrator" };
    const senders: Sender[] = [administrator];
    const events: Event[] = [];
    const deliveries = new Map<string, Delivery>();

    const newEvent = (key = world.chance(0.3) ? "" : world.pick(KEYS)): Event => {
      // Each key has the same IDs.
      const id = `evt-${events.filter((one) => one.key === key).length}`;
      const event = { key, id, splitCount: timesMs.size };
      events.push(event);
      return event;
    };

    const send = async ({ services, writer }: Sender, batch: readonly Event[]) => {
      const own = batch.map((event): Delivery => ({ event, writer, outcome: "unknown" }));
      const records = own.map((delivery) => {
        const value = `${PREFIX}${deliveries.size}`;
        deliveries.set(value, delivery);
        return { key: Buffer.from(delivery.event.key), value: Buffer.from(value) };
      });
      const recordOptions = batch.map(({ id }, index) => ({ index, id }));
      const { value, failure } = await world.attempt(() =>
        services.log.produce({ topic, records, recordOptions }),
      );
      if (failure !== undefined) {
        assert.doesNotMatch(`${failure.reason}`, /PARTITION|TOPIC_/, failure.message);
        if (!failure.mayBeDone) for (const delivery of own) delivery.outcome = "refused";
        return own;
      }
      let next = value.firstOffset;
      for (const [index, delivery] of own.entries()) {
        const duplicate = value.duplicateRecords.find((one) => one.index === index);
        delivery.outcome = duplicate ? "duplicate" : "appended";
        delivery.offset = duplicate?.offset ?? value.records[index]?.offset ?? next++;
        if (duplicate && delivery.event.splitCount < timesMs.size) world.count(COUNTS.duplicate);
      }
      return own;
    };
    const sendAny = async (sender: Sender) => {
      const pick = () => (world.chance(0.6) ? world.pick(events) : newEvent());
      await send(sender, Array.from({ length: world.integer(1, 3) }, pick));
    };

    const compare = async () => {
      const stored = new Map<Event, { delivery: Delivery; offset: bigint }>();
      for (let [cursor, atEnd] = ["", false]; !atEnd;) {
        const page = await admin.log.consume({ topic, cursor, maxRecords: 10_000 });
        ({ cursor, atEnd } = page);
        for (const { offset, record } of page.records) {
          const delivery = deliveries.get(`${Buffer.from(record?.value ?? [])}`);
          if (delivery === undefined) continue;
          const what = `The event ${JSON.stringify(delivery.event)} of ${topic}`;
          assert.ok(!stored.has(delivery.event), `${what} is stored twice`);
          assert.notEqual(delivery.outcome, "refused", `${what} is stored by a refused call`);
          const stamps = record?.headers.filter(({ name }) => name === WRITER_HEADER) ?? [];
          const writers = stamps.map(({ value }) => `${Buffer.from(value)}`);
          assert.deepEqual(writers, [delivery.writer], `${what} has the writers [${writers}]`);
          stored.set(delivery.event, { delivery, offset });
        }
      }
      for (const delivery of deliveries.values()) {
        if (delivery.offset === undefined) continue;
        const what = `The event ${JSON.stringify(delivery.event)} of ${topic}`;
        const found = stored.get(delivery.event);
        assert.equal(found?.offset, delivery.offset, `${what} is not at offset ${delivery.offset}`);
        if (delivery.outcome === "appended")
          assert.equal(found?.delivery, delivery, `${what} was appended by another call`);
      }
      world.count(COUNTS.compared);
    };

    return {
      async prepare() {
        await insistOn(world, `update ${topic}`, () =>
          admin.topics.updateTopic({ topic, settings: { stampWriter: true } }),
        );
        const name = `webhook-2-of-${topic}`;
        const grants = [{ topic, actions: [Action.PRODUCE] }];
        const { secret } = await admin.access.createToken({ name, grants });
        senders.push({ services: cluster.addHost(name).services(secret), writer: `token:${name}` });
        await send(administrator, [...KEYS, "", "", "", ""].map(newEvent));
      },
      async run() {
        await Promise.all(senders.map((one) => world.repeat(300, 2_000, () => sendAny(one))));
      },
      async finish() {
        await insistOn(world, `read ${topic}`, compare);
        await insistOn(world, `delete the keys of ${topic}`, () =>
          admin.log.deleteKeys({ topic, keyPrefix: Buffer.from(PREFIX) }),
        );
        const first = events.slice(0, KEYS.length);
        for (const { event, outcome } of await send(administrator, first)) {
          assert.notEqual(outcome, "duplicate", `An ID of ${event.key} outlasts its deletion`);
          if (outcome === "appended") world.count(COUNTS.ended);
        }
      },
    };
  },
);

import { DESCRIBE_CONFIGS } from "../../../../src/kafka/gen/messages.ts";
import { send } from "../kafka-producer.ts";
import type { Checks } from "../session.ts";

/*
 * Release 0.7.0, revision 68f01d7e, wrote these fixtures at feature level 11. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz`
 * has a backup after each half. The topic `orders` was deleted and restored under its own name between them. In the second
 * half, 2,500 producers appended to `idle`, and the server forgot them because its memory was short.
 */

const TOPIC_RESOURCE = 2;
const SET_FOR_THE_TOPIC = 1;

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"Kafka's settings as they were given"(session) {
    const resource = { resourceType: TOPIC_RESOURCE, resourceName: "events" };
    const resources = [{ ...resource, configurationKeys: null }];
    const { results } = await (await session.kafka()).call(DESCRIBE_CONFIGS, { resources });
    yield results
      .flatMap(({ configs }) => configs)
      .filter(({ configSource }) => configSource === SET_FOR_THE_TOPIC)
      .map(({ name, value }) => `${name}=${value}`)
      .sort();
  },
  async *"a producer that was forgotten is new"(session) {
    yield send(session, "idle", { id: 100, sequence: 0 }, "again");
  },
  async *"records and their IDs"(session) {
    await session.cli("produce", "jobs", "-m", "repeated", "--id", "one");
    await session.cli("produce", "jobs", "-m", "repeated", "--id", "two");
    yield session.cli("consume", "jobs", "--group", "workers");
    yield session.cli("consume", "orders", "--offset", "start");
  },
};

export const OPENED_CHECKS: Checks = {
  async *"a producer repeats its batch and continues in the restored topic"(session) {
    yield send(session, "orders", { id: 7, sequence: 2 }, "c");
    yield send(session, "orders", { id: 7, sequence: 3 }, "d");
  },
};

export const RESTORED_CHECKS: Checks = {};

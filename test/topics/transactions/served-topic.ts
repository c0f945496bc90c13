import type { TestContext } from "node:test";
import { createClient } from "@connectrpc/connect";
import { encodeText } from "../../../src/base/bytes.ts";
import { Sweeper } from "../../../src/cluster/transactions/sweeper.ts";
import { GroupService } from "../../../src/gen/proglog/v1/group_service_pb.ts";
import { SystemRandom } from "../../../src/platform/runtime.ts";
import type { TopicSettings } from "../../../src/topics/definitions/settings.ts";
import { encodeRecords } from "../../../src/topics/records/record.ts";
import type { ProduceBatch } from "../../../src/topics/topics.ts";
import { WireClient } from "../../kafka/support/wire-client.ts";
import { type ApiOptions, clientsOf } from "../../support/in-process/api.ts";
import { startNodeApi } from "../../support/in-process/node-api.ts";

export const OPENING = { owner: "", producer: undefined, seenEndedCount: 0 };

const KAFKA_OPENING = { ...OPENING, producer: { name: "sink", producerId: 1, epoch: 0 } };

/** One record for each letter, which is its key and its value. */
export function lettered(letters: string) {
  return encodeRecords([...letters].map(encodeText).map((key) => ({ key, value: key })));
}

export const offsetsOf = ({
  records,
}: {
  readonly records: readonly { readonly offset: number | bigint }[];
}) => records.map(({ offset }) => Number(offset));

/** A server with all front ends, whose transactions have no coordinator and stay open until the test ends them. */
export async function serveTopics(
  t: TestContext,
  options: ApiOptions = {},
  settings: Parameters<typeof startNodeApi>[2] = {},
) {
  t.mock.method(Sweeper.prototype, "sweep", () => {});
  const node = await startNodeApi(
    t,
    { kafka: { random: new SystemRandom() }, ...options },
    settings,
  );
  const address = `127.0.0.1:${node.port}`;
  const kafka = await WireClient.connect(address);
  t.after(() => kafka.close());
  const clients = clientsOf(node.port);
  const open = (topic: string) => {
    const handle = node.topics.topic(topic);
    const keyOf = (number: number) => ({ coordinatorId: handle.info.id, number });
    const end = (number: number, isCommitted: boolean) =>
      node.cluster.transactions.call(handle.info.id, "end", { key: keyOf(number), isCommitted });
    return {
      topic,
      handle,
      /** @param number of the transaction, which by default is that of a Kafka producer; 0 for none */
      append: (
        records: string | ProduceBatch["records"],
        number = 0,
        kind: "kafka" | "native" = "kafka",
      ) =>
        handle.produce({
          records: typeof records === "string" ? lettered(records) : records,
          transaction:
            number === 0
              ? undefined
              : { key: keyOf(number), opening: kind === "native" ? OPENING : KAFKA_OPENING },
        }),
      commit: (number: number) => end(number, true),
      abort: (number: number) => end(number, false),
    };
  };
  const create = async (topic: string, topicSettings: TopicSettings = {}) => {
    await node.topics.create(topic, topicSettings);
    return open(topic);
  };
  return {
    ...clients,
    groups: createClient(GroupService, clients.transport),
    address,
    create,
    kafka,
    node,
    open,
  };
}

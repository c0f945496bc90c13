import type { Log } from "proglog";
import { createAdmin } from "proglog/admin";
import { partitionName } from "../../../../../src/base/partitions.ts";
import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { FETCH, PRODUCE } from "../../../../../src/kafka/gen/messages.ts";
import { batchOf } from "../../../../kafka/support/batches.ts";
import type { ActorContext } from "../actor-context.ts";
import { atKafkaLeader, failureOf } from "../actors/tokens.ts";
import type { Host } from "../cluster.ts";
import { collect } from "../collect.ts";
import { codeOf, type KafkaClient } from "../kafka/client.ts";
import { knownCountOf, partitionOf } from "./histories.ts";

/** The holder of a token that may read, append to and delete only the keys with its prefix. */
export interface User {
  readonly name: string;
  readonly prefix: string;
  readonly secret: string;
  readonly host: Host;
  readonly log: Log;
  readonly services: ServerConnection;
  readonly kafka: KafkaClient;
  /** A ticket from before the first split, for the key with the same index. */
  readonly tickets: readonly string[];
  isRevoking: boolean;
  /** From this time on every server must refuse the token. */
  refusedFromUs: number;
}

export interface Call {
  readonly world: ActorContext;
  readonly user: User;
  readonly topic: string;
  /** The prefix of the user to whom the key belongs. */
  readonly prefix: string;
  /** The key is the prefix and this number. */
  readonly index: number;
  readonly key: string;
  /** Registers a value that the call appends. */
  newValue(): string;
}

/** @returns as in the tokens of the other runs */
type Operation = (call: Call) => Promise<unknown>;

const indexOf = ({ world, topic, key }: Call) => partitionOf(key, knownCountOf(world, topic));

/** Names the partition of the key. */
const addressOf = (call: Call) =>
  knownCountOf(call.world, call.topic) === 1
    ? call.topic
    : partitionName(call.topic, indexOf(call));

const recordsOf = ({ key, newValue }: Call) => [
  { key: Buffer.from(key), value: Buffer.from(newValue()) },
];

async function getStream({ world, user, topic, key }: Call, secret: string, query = "") {
  const url = `${world.pick(user.host.urls)}/streams/${topic}/${key}${query}`;
  return failureOf(await user.host.request(url, secret));
}

/** A user may do these with its own keys, and with no others. */
export const KEYED_OPERATIONS: Readonly<Record<string, Operation>> = {
  // The library uses a producer, which a narrow caller owns.
  append: ({ user, topic, key, newValue }) =>
    user.log.topic(topic).append({ key, value: newValue() }),
  "append to a partition": (call) =>
    call.user.services.log.produce({ topic: addressOf(call), records: recordsOf(call) }),
  "produce with Kafka's protocol"(call) {
    const { user, topic: name, key, newValue } = call;
    const partitionData = [
      { index: indexOf(call), records: batchOf([{ key, value: newValue() }]) },
    ];
    const request = { acks: -1, timeoutMs: 3_000, topicData: [{ name, partitionData }] };
    return atKafkaLeader(user, async (address) => {
      const response = await user.kafka.call(address, PRODUCE, request, { version: 9 });
      const result = response?.responses[0]?.partitionResponses[0];
      return result && codeOf(result);
    });
  },
  "look up": ({ user, topic, key }) => user.log.topic(topic).latest([key]),
  "read a partition by key": (call) =>
    call.user.services.log.consume({ topic: addressOf(call), key: Buffer.from(call.key) }),
  "read by prefix": ({ user, topic, prefix }) =>
    user.services.log.consume({ topic, key: Buffer.from(prefix), keyIsPrefix: true }),
  "list keys": ({ user, topic, prefix }) =>
    user.services.log.listKeys({ topic, keyPrefix: Buffer.from(prefix) }),
  "read over HTTP": (call) => getStream(call, call.user.secret),
  "read with a ticket": (call) => getStream(call, "", `?ticket=${call.user.tickets[call.index]}`),
  // No key has this prefix, so the histories stay whole.
  "delete by prefix": ({ user, topic, key }) =>
    user.services.log.deleteKeys({ topic, keyPrefix: Buffer.from(`${key}/`) }),
};

/** No user may do these, because they need a grant on the whole topic. */
export const WHOLE_OPERATIONS: Readonly<Record<string, Operation>> = {
  read: ({ user, topic }) => collect(user.log.topic(topic).read()),
  "read a partition": (call) => call.user.services.log.consume({ topic: addressOf(call) }),
  "fetch with Kafka's protocol"(call) {
    const partitions = [{ partition: indexOf(call), fetchOffset: 0, partitionMaxBytes: 1 }];
    const request = { topics: [{ topic: call.topic, partitions }] };
    return atKafkaLeader(call.user, async (address) => {
      const response = await call.user.kafka.call(address, FETCH, request, { version: 12 });
      const result = response?.responses[0]?.partitions[0];
      return result && codeOf(result);
    });
  },
  "receive from a group": (call) =>
    call.user.services.groups.receive({ topic: addressOf(call), group: "jobs", member: "user" }),
  split: ({ user, topic }) => createAdmin(user.log).addPartitions(topic, 12),
};

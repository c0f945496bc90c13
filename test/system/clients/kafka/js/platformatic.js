/** The driver for @platformatic/kafka. */
import { Admin, Consumer, Producer } from "@platformatic/kafka";
import { events, startApplication } from "./application.js";
import { batchesOf, serve, tlsOptions, toBytes, toText } from "./serve.js";

/** By default the client claims producer ID 0, with which it cannot take over an existing transactional ID. */
const NO_PRODUCER = { producerId: -1n, producerEpoch: -1 };

/** Creates a client of this class for the duration of `use`. */
async function using(Client, { brokers, clientId, security }, options, use) {
  const sasl = {
    PLAIN: { mechanism: "PLAIN", username: "token", password: security?.token },
    OAUTHBEARER: { mechanism: "OAUTHBEARER", token: security?.token },
  }[security?.mechanism];
  const client = new Client({
    bootstrapBrokers: brokers,
    clientId,
    // This limits requests and transactions. The default of five seconds is too short for a busy machine.
    timeout: 60_000,
    ...(security && { tls: tlsOptions(security) }),
    ...(sasl && { sasl }),
    ...options,
  });
  try {
    return await use(client);
  } finally {
    await (client instanceof Consumer ? client.close(true) : client.close());
  }
}

function create(request) {
  return using(Admin, request, {}, async (admin) => {
    await admin.createTopics({ topics: [request.topic], partitions: request.partitions });
    return {};
  });
}

function produce(request) {
  const { topic, compression, idempotent } = request;
  const options = { ...(compression && { compression }), ...(idempotent && { idempotent }) };
  return using(Producer, request, options, async (producer) => {
    const offsets = [];
    for (const records of batchesOf(request)) {
      const messages = records.map(({ partition, key, value, headers, timestamp }) => ({
        topic,
        partition,
        key: toBytes(key),
        value: toBytes(value),
        headers: new Map(headers.map((header) => [toBytes(header.name), toBytes(header.value)])),
        ...(timestamp && { timestamp: BigInt(timestamp) }),
      }));
      offsets.push(...(await producer.send({ messages })).offsets);
    }
    const first = offsets.find(({ partition }) => partition === request.records[0].partition);
    return { offset: Number(first.offset) };
  });
}

/** The client reads only in a group, so the driver joins a group of its own. */
function assign(request) {
  const { topic, clientId, offset } = request;
  const offsets = [{ topic, partition: 0, offset: BigInt(offset) }];
  return consume(request, { groupId: clientId }, { mode: "manual", offsets });
}

function group(request) {
  const protocol = request.protocol === "consumer" && { groupProtocol: "consumer" };
  const start = { mode: "committed", fallbackMode: "earliest" };
  return consume(request, { groupId: request.group, ...protocol }, start);
}

function consume(request, options, start) {
  return using(Consumer, request, options, async (consumer) => {
    const stream = await consumer.consume({ topics: [request.topic], autocommit: false, ...start });
    const records = [];
    const lastOfPartition = new Map();
    for await (const message of stream) {
      lastOfPartition.set(message.partition, message);
      if (records.push(recordOf(message)) < request.count) continue;
      for (const last of lastOfPartition.values()) await last.commit();
      break;
    }
    return { records };
  });
}

function recordOf({ partition, offset, key, value, headerEntries, timestamp }) {
  return {
    partition,
    offset: Number(offset),
    key: toText(key),
    value: toText(value),
    headers: headerEntries.map(([name, value]) => ({ name: toText(name), value: toText(value) })),
    timestamp: Number(timestamp),
  };
}

function time(request) {
  const { topic, clientId, timestamp } = request;
  return using(Consumer, request, { groupId: clientId }, async (consumer) => {
    const offsets = await consumer.listOffsets({ topics: [topic], timestamp: BigInt(timestamp) });
    return { offset: Number(offsets.get(topic)[0]) };
  });
}

function transaction(request) {
  const options = { idempotent: true, transactionalId: request.clientId };
  return using(Producer, request, options, async (producer) => {
    for (const ending of request.endings) {
      const open = await producer.beginTransaction();
      await open.send({ messages: [{ topic: request.topic, value: toBytes(ending) }] });
      if (ending === "fence")
        await using(Producer, request, options, (successor) =>
          successor.beginTransaction(request.withoutWorkaround ? {} : NO_PRODUCER),
        );
      await (ending === "abort" ? open.abort() : open.commit());
    }
    return {};
  });
}

async function start(request) {
  const { brokers, clientId, group, topic } = request;
  const options = { bootstrapBrokers: brokers, clientId };
  const producer = new Producer(options);
  const send = (partition, value) => producer.send({ messages: [{ topic, partition, value }] });
  return startApplication(request, send, async (onValue) => {
    const consumer = new Consumer({ ...options, groupId: group });
    const read = async () => {
      const position = { mode: "committed", fallbackMode: "earliest" };
      // By default it commits a record when it has fetched it, and drops it if another fetch then fails.
      const commits = request.withoutWorkaround ? {} : { autocommit: false };
      for await (const message of await consumer.consume({
        topics: [topic],
        ...position,
        ...commits,
      })) {
        onValue(message.value);
        await message.commit();
      }
    };
    try {
      await new Promise((resolve, reject) => {
        consumer.on("error", reject);
        read().then(resolve, reject);
      });
    } finally {
      // The error that has ended the consumer is the one to report.
      consumer.close(true).catch(() => {});
    }
  });
}

await serve({ start, events, create, produce, assign, group, time, transaction });

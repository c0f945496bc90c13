/** The driver for kafkajs. */
import kafkajs from "kafkajs";
import { events, startApplication } from "./application.js";
import { batchesOf, serve, tlsOptions, toText } from "./serve.js";

function connect({ brokers, clientId, security }) {
  const sasl = {
    PLAIN: { mechanism: "plain", username: "token", password: security?.token },
    OAUTHBEARER: {
      mechanism: "oauthbearer",
      oauthBearerProvider: async () => ({ value: security.token }),
    },
  }[security?.mechanism];
  // The default logger writes to standard output.
  const logCreator = () => (entry) => console.error(JSON.stringify(entry.log));
  const ssl = security && tlsOptions(security);
  // The default of one second includes the TLS handshake, and is too short for a busy machine.
  const connectionTimeout = 30_000;
  return new kafkajs.Kafka({ brokers, clientId, ssl, sasl, logCreator, connectionTimeout });
}

/** Connects a producer, consumer or admin client for the duration of `use`. */
async function using(client, use) {
  try {
    await client.connect();
    return await use(client);
  } finally {
    await client.disconnect();
  }
}

function create(request) {
  return using(connect(request).admin(), async (admin) => {
    const topics = [{ topic: request.topic, numPartitions: request.partitions }];
    return (await admin.createTopics({ topics })) ? {} : { error: "The topic exists" };
  });
}

function produce(request) {
  const { topic, idempotent } = request;
  const compression = kafkajs.CompressionTypes[request.compression?.toUpperCase()];
  return using(connect(request).producer({ idempotent }), async (producer) => {
    const results = [];
    for (const records of batchesOf(request)) {
      const messages = records.map(({ headers, ...record }) => {
        const byName = {};
        for (const { name, value } of headers) byName[name] = [...(byName[name] ?? []), value];
        return { ...record, headers: byName };
      });
      results.push(...(await producer.send({ topic, compression, messages })));
    }
    const first = results.find(({ partition }) => partition === request.records[0].partition);
    return { offset: Number(first.baseOffset) };
  });
}

/** kafkajs reads only in a group. For "assign", the driver joins a group of its own and seeks. */
function consume(request) {
  const { topic, group, clientId, offset, count } = request;
  return using(connect(request).consumer({ groupId: group ?? clientId }), async (consumer) => {
    const records = [];
    const done = Promise.withResolvers();
    consumer.on(consumer.events.CRASH, ({ payload }) => {
      if (!payload.restart) done.reject(payload.error);
    });
    await consumer.subscribe({ topic, fromBeginning: true });
    const eachMessage = async ({ partition, message }) => {
      if (records.push(recordOf(partition, message)) >= count) done.resolve();
    };
    const running = consumer.run({ eachMessage });
    if (offset !== undefined) consumer.seek({ topic, partition: 0, offset: `${offset}` });
    await Promise.all([running, done.promise]);
    return { records };
  });
}

function recordOf(partition, { offset, key, value, headers, timestamp }) {
  return {
    partition,
    offset: Number(offset),
    key: toText(key),
    value: toText(value),
    headers: Object.entries(headers).flatMap(([name, values]) =>
      [values].flat().map((value) => ({ name, value: toText(value) })),
    ),
    timestamp: Number(timestamp),
  };
}

function time(request) {
  return using(connect(request).admin(), async (admin) => {
    const [{ offset }] = await admin.fetchTopicOffsetsByTimestamp(request.topic, request.timestamp);
    return { offset: Number(offset) };
  });
}

function transaction(request) {
  const options = { idempotent: true, transactionalId: request.clientId };
  const withProducer = (use) => using(connect(request).producer(options), use);
  return withProducer(async (producer) => {
    for (const ending of request.endings) {
      const open = await producer.transaction();
      await open.send({ topic: request.topic, messages: [{ value: ending }] });
      if (ending === "fence") await withProducer((successor) => successor.transaction());
      await (ending === "abort" ? open.abort() : open.commit());
    }
    return {};
  });
}

async function start(request) {
  const { topic, group } = request;
  const producer = connect(request).producer();
  let isConnected = false;
  const send = async (partition, value) => {
    if (!isConnected) await producer.connect();
    isConnected = true;
    await producer.send({ topic, messages: [{ partition, value }] });
  };
  // As the guide advises. Its own restart keeps an address for as long as that accepts connections.
  const workaround = request.withoutWorkaround
    ? {}
    : { retry: { restartOnFailure: async () => false } };
  return startApplication(request, send, (onValue) =>
    using(connect(request).consumer({ groupId: group, ...workaround }), async (consumer) => {
      await consumer.subscribe({ topic, fromBeginning: true });
      const eachMessage = async ({ message }) => onValue(message.value);
      await new Promise((_, reject) => {
        consumer.on(consumer.events.CRASH, ({ payload }) => {
          if (!payload.restart) reject(payload.error);
        });
        consumer.run({ eachMessage }).catch(reject);
      });
    }),
  );
}

await serve({ start, events, create, produce, assign: consume, group: consume, time, transaction });

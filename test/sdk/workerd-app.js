// The application that workerd.test.ts runs. Its client and topics are created at module scope.
import { connect, listKeys, readPage } from "proglog";
import { createAdmin } from "proglog/admin";
import { resumeStream, writeStream } from "proglog/streams";

const log = connect(process.env.SERVER, { timeoutMs: 20_000 });
const admin = createAdmin(log);
const topic = log.topic("t");

const events = log.topic("events");

const ROUTES = {
  partition: async () => (await admin.createTopic("events", { partitions: 3 })).name,
  async spread(key) {
    await events.append({ key, value: 1 });
    await events.appendAll([{ key, value: 2 }, "without a key"]);
    await events.transact([key], ([last]) => [{ key, value: last.json() + 1 }]);
    const values = [];
    for await (const record of events.read({ follow: true })) {
      if (new TextDecoder().decode(record.key) === key && values.push(record.json()) === 3) break;
    }
    return values;
  },
  setup: async () => (await admin.createGroup((await log.createTopic("t")).name, "g")).name,
  append: async (key) => (await topic.append({ key, value: key }, { id: key })).offset,
  /** Ends while its append is in flight, which workerd then drops. */
  abandon: async (key) => {
    topic.append({ key, value: key });
    await scheduler.wait(1);
  },
  async ordered(key) {
    const appends = [];
    for (let value = 0; value < 20; value += 1) {
      appends.push(topic.append({ key, value }));
      await scheduler.wait(0);
    }
    await Promise.all(appends);
    const values = [];
    for await (const record of topic.read({ key })) values.push(record.json());
    return values;
  },
  follow: async (key) => {
    for await (const record of topic.read({ key, follow: true })) return record.text();
    return undefined;
  },
  count: (key) => topic.transact([key], ([last]) => [{ key, value: (last?.json() ?? 0) + 1 }]),
  latest: async (key) => (await topic.latest([key]))[0]?.json(),
  async newest(key) {
    const { records } = await readPage(topic, { key, limit: 1 });
    for await (const listed of await listKeys(topic, { keyPrefix: key }))
      return [records[0].json(), listed.json()];
    return undefined;
  },
  async work() {
    await topic.appendAll(["a"]);
    const stop = new AbortController();
    await topic.group("g").run(() => stop.abort(), { signal: stop.signal });
    return "done";
  },
  async write(key, context) {
    const { finished } = await writeStream(topic, key, new Blob(["streamed"]).stream());
    context.waitUntil(finished);
  },
  resume: async (key) => (await resumeStream(topic, key)).text(),
  /** A client of one request, whose `close` waits for its appends. */
  async closing(key) {
    const own = connect(process.env.SERVER);
    own.topic("t").append({ key, value: 7 });
    await own.close();
  },
  /** The client is closed while a handler runs. */
  async draining(key) {
    const own = connect(process.env.SERVER);
    const queue = await own.createQueue("draining", "g");
    await queue.append("a");
    let closing;
    await queue.group("g").run(async () => {
      closing = own.close();
      await own.topic("t").append({ key, value: 9 });
    });
    await closing;
  },
  /** The client is closed when its commit asks for the token. */
  async committing(key) {
    const sent = Promise.withResolvers();
    const own = connect(process.env.SERVER, {
      async token() {
        sent.resolve();
        await scheduler.wait(50);
        return "any";
      },
    });
    own.transaction((transaction) => transaction.append(own.topic("t"), { key, value: 8 }));
    await sent.promise;
    await own.close();
  },
};

export default {
  async fetch(request, _, context) {
    const [, route, key] = new URL(request.url).pathname.split("/");
    try {
      return Response.json((await ROUTES[route](key, context)) ?? null);
    } catch (error) {
      return Response.json(`${error.stack}`, { status: 500 });
    }
  },
};

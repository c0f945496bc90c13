/** What an application does with a library, in the protocol of ../../clients/scenarios/README.md. */
import { eventually } from "../../../support/eventually.ts";
import type { DriverProcess } from "../../clients/scenarios/driver-process.ts";
import type { Fields, Language } from "../../clients/scenarios/scenario.ts";
import { GROUP, PREFIX, type Role } from "./access.ts";
import type { Options } from "./transcript.ts";
import type { Visit } from "./visit.ts";

/** Only a read from the end is sure to see the caller's own writes on a follower. */
const ALL_RECORDS = { last: 100 };

interface CallOptions extends Options {
  /** The answer to each callback. */
  readonly reply?: (event: Fields) => Fields;
  /** Brings the events into the form that is compared. */
  // biome-ignore lint/suspicious/noExplicitAny: an event is any JSON.
  readonly arrange?: (events: any[]) => unknown;
}

/** One application, which has a client for each role. */
class Application {
  readonly visit: Visit;
  readonly language: Language;
  readonly #driver: DriverProcess;
  #stepCount = 0;

  constructor(visit: Visit, language: Language, driver: DriverProcess) {
    this.visit = visit;
    this.language = language;
    this.#driver = driver;
  }

  topic(name: string): string {
    return `${PREFIX}${this.language}-${name}`;
  }

  /** Makes a request, and observes its events and its result. */
  start(role: Role, op: string, fields: Fields, options: CallOptions = {}) {
    const { reply, arrange = (events) => events } = options;
    this.#stepCount += 1;
    const step = `${this.language}, call ${this.#stepCount}: ${op} ${fields["topic"] ?? ""} as ${role}`;
    const events: Fields[] = [];
    const { id, result } = this.#driver.send({ op, client: role, ...fields }, (event) => {
      events.push(event);
      if (reply) this.#driver.send({ op: "reply", call: event["call"], ...reply(event) });
    });
    return {
      cancel: () => this.#driver.send({ op: "cancel", target: id }),
      finish: async () => {
        const { ok, error } = await eventually(step, () => result);
        // Some libraries end a worker that was stopped with an error.
        const hasFailed = error !== undefined && error["kind"] !== "canceled";
        this.visit.observe(step, hasFailed, { error, ok, events: arrange(events) }, options);
      },
    };
  }

  call(...args: Parameters<Application["start"]>): Promise<void> {
    return this.start(...args).finish();
  }
}

export async function useLibrary(visit: Visit, language: Language, driver: DriverProcess) {
  const app = new Application(visit, language, driver);
  const roles = ["writer", "reader", "worker", "operator", "owner", "stranger"] as const;
  for (const role of roles)
    await app.call(role, "connect", { urls: [visit.url], ...visit.credentials[role] });
  await useRecords(app);
  await usePartitions(app);
  await useQueue(app);
  for (const role of roles) await app.call(role, "close", {});
}

async function useRecords(app: Application): Promise<void> {
  const topic = app.topic("events");
  const { server, isOpen } = app.visit;
  const record = { key: "ann", value: `a${server}`, id: `id-${server}`, headers: [["via", "app"]] };
  await app.call("owner", "createTopic", { topic, ifExists: "keep", settings: {} });
  await app.call("writer", "append", { topic, record });
  await app.call("writer", "append", { topic, record });
  await app.call("writer", "appendAll", { topic, records: [{ value: "b" }, { value: "c" }] });
  await app.call("reader", "read", { topic, follow: true, from: "start", limit: 3 * server + 3 });
  await app.call("reader", "read", { topic, key: "ann", from: ALL_RECORDS });
  await app.call("reader", "latest", { topic, keys: ["ann", "nobody"] });
  await app.call("reader", "getTopic", { topic });

  const refused = { topic, record: { value: "refused" } };
  const fails = true;
  await app.call("writer", "append", { ...refused, ifNextOffset: 0 }, { fails });
  await app.call("writer", "append", { ...refused, topic: app.topic("missing") }, { fails });
  await app.call("owner", "createTopic", { topic, ifExists: "fail", settings: {} }, { fails });
  if (isOpen) return;
  await app.call("reader", "append", refused, { fails });
  await app.call("writer", "append", { ...refused, topic: "default" }, { fails });
  await app.call("writer", "read", { topic }, { fails });
  await app.call("operator", "deleteTopic", { topic }, { fails });
  await app.call("stranger", "latest", { topic, keys: ["ann"] }, { fails });
}

/** With two partitions, at least one of the three servers leads none. */
async function usePartitions(app: Application): Promise<void> {
  const [keyed, bulk] = [app.topic("keyed"), app.topic("bulk")];
  for (const topic of [keyed, bulk])
    await app.call("owner", "createTopic", {
      topic,
      ifExists: "keep",
      settings: { partitions: 2 },
    });
  const records = ["ann", "di", "bob", "gus", "ann"].map((key, at) => ({ key, value: `${at}` }));
  await app.call("writer", "appendEach", { topic: keyed, records });
  const stage = records.map((record) => ({ topic: keyed, record }));
  await app.call(
    "writer",
    "transaction",
    { topic: keyed },
    { reply: () => ({ stage }), arrange: () => [] },
  );
  await app.call(
    "reader",
    "read",
    { topic: keyed, follow: true, from: "start", limit: 10 * app.visit.server + 10 },
    {
      arrange: (events) => events.toSorted((a, b) => a.record.partition - b.record.partition),
    },
  );

  // The library chooses any partition for records without keys.
  const digits = [..."0123456789"].map((value) => ({ value }));
  await app.call(
    "writer",
    "appendAll",
    { topic: bulk, records: digits },
    {
      varying: ["partition", "firstOffset", "lastOffset"],
    },
  );
  await app.call(
    "reader",
    "read",
    { topic: bulk, from: { last: digits.length } },
    {
      arrange(events) {
        const values = events.map(({ record }) => record.value);
        // The other libraries begin to send while they take records, so timing divides the bulk into batches.
        return (app.language === "typescript" ? values : values.sort()).join("");
      },
    },
  );
}

async function useQueue(app: Application): Promise<void> {
  const topic = app.topic("jobs");
  const queue = { topic, group: GROUP };
  const job = (at: number) => ({ ...queue, job: `0-${3 * app.visit.server + at}` });
  await app.call("owner", "createQueue", queue);
  const records = [
    { key: "ann", value: "first" },
    { key: "bob", value: "bad" },
    { key: "ann", value: "second" },
  ];
  await app.call("writer", "appendEach", { topic, records });
  const worker = app.start("worker", "work", queue, {
    reply: ({ record }) =>
      (record as Fields)["value"] === "bad" ? { fail: "It is bad", isPermanent: true } : {},
    // Only the jobs of one key have an order.
    arrange: (events) => Object.groupBy(events, ({ record }) => record.key),
  });
  // A library's reason for a failure can have a stack trace.
  for (const at of records.keys())
    await app.call("operator", "waitForJob", job(at), { varying: ["reason"] });
  worker.cancel();
  await worker.finish();
  // The upgrade notes announce a new default number of attempts.
  await app.call("operator", "getGroup", queue, { varying: ["maxAttempts"] });
  if (!app.visit.isOpen) await app.call("writer", "cancelJob", job(1), { fails: true });
  await app.call("operator", "cancelJob", job(1));
  await app.call("worker", "jobStatus", job(1));
}

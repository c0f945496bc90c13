import { type Checks, type Json, listOf, objectOf, pick, type Session } from "../session.ts";

/*
 * Release 0.5.0, revision e9e6049c, wrote these fixtures at feature level 9. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz`
 * has a backup after each half. Both contain `made/`, with the tokens, the expired ticket and the delivery IDs that the
 * server issued; the tokens are valid only for this data. Delays and deduplication windows end after the year 2200.
 */

const ROUTED = "_Routed.EU";
const WIDE = "Wide_".padEnd(249, "x");
/** The number of partitions of each topic. */
const TOPICS: Readonly<Record<string, number>> = {
  events: 4,
  [ROUTED]: 3,
  late: 2,
  [WIDE]: 1,
  jobs: 1,
  chats: 2,
};

const WHOLE = { includePartitions: true };
const TEXT = { "content-type": "text/plain" };

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"topics, their settings and their partitions"(session) {
    for (const topic of [...Object.keys(TOPICS), "deleted"]) {
      yield session.call("TopicService/GetTopic", { topic, ...WHOLE }, (response) => [
        {
          ...pick(response["topic"], "name"),
          ...pick(
            objectOf(response["topic"])["settings"],
            ...["partitions", "partitioning", "maxDelay", "deduplicationWindow", "stampWriter"],
          ),
          ...pick(response["status"], "nextOffset"),
          ends: listOf(response["partitions"]).map(({ status }) => objectOf(status)["nextOffset"]),
        },
      ]);
    }
  },
  async *"records with their IDs, due times and writers"(session) {
    for (const topic of ["events", ROUTED, "late", WIDE, "jobs"]) {
      for (const log of logsOf(topic)) yield records(session, { topic: log });
    }
  },
  async *"a key selects its partition"(session) {
    yield records(session, { topic: "events", key: btoa("a") });
    yield records(session, { topic: ROUTED, key: btoa("a"), offset: 0 });
    yield session
      .cli("consume", ROUTED, "--key=a", "--format=%p %o %v\\n")
      .then((lines) => lines.sort());
    for (const topic of ["events~3", `${ROUTED}~1`]) yield produce(session, topic, "a");
  },
  async *"record IDs are remembered for each key"(session) {
    for (const topic of ["events", "jobs"]) {
      for (const id of ["first", "second"]) yield produce(session, topic, "a", { id });
    }
    yield produce(session, "events", "", { id: "keyless" });
    yield produce(session, "events", "b", { id: "first" });
  },
  async *"more than 100 consumer groups"(session) {
    yield session.call(
      "GroupService/ListGroups",
      { topic: WIDE, pageSize: 1_000 },
      ({ groups }) => [listOf(groups).length],
    );
  },
  async *"progress of consumer groups"(session) {
    yield group(session, "events", "workers");
    yield group(session, ROUTED, "routers");
    yield group(session, "late", "workers");
    yield group(session, "jobs", "mailers");
  },
  async *"dead letters"(session) {
    for (const topic of logsOf("events")) {
      yield session.call("GroupService/ListAside", { topic, group: "workers" }, ({ records }) => [
        listOf(records).map(({ offset = "0", reason }) => ({ offset, reason })),
      ]);
    }
  },
  // Records in flight stay with their members, and records that are not due are held back.
  async *"what consumer groups can deliver"(session) {
    yield drain(session, "events", "workers");
    yield drain(session, ROUTED, "routers");
    yield drain(session, "late", "workers");
    yield drain(session, "jobs", "mailers", "mailer");
  },
  async *"narrow grants"(session) {
    yield session.call("AccessService/ListTokens", {}, ({ tokens }) => listOf(tokens).map(access));
    yield session.call("AccessService/ListAccess", {}, ({ names }) => listOf(names).map(access));
  },
  async *"what narrow tokens may do"(session) {
    for (const name of ["user-17/a", "user-18/a"]) {
      yield session.stream(name, {}, undefined, "user-17");
    }
    yield records(session, { topic: "jobs" }, "mailer");
    yield drain(session, "jobs", "others", "mailer");
  },
  async *"a caller with a narrow grant has its own producers"(session) {
    const producer = { ...TEXT, "producer-id": "w", "producer-epoch": "0", "producer-seq": "0" };
    for (const caller of ["user-17", "administrator"]) {
      yield (await session.stream("user-17/a", producer, `,${caller}`, caller)).slice(0, 3);
    }
  },
  async *"new records are stamped"(session) {
    yield session.stream("user-17/a", TEXT, ",new", "user-17");
    yield records(session, { topic: "chats", key: btoa("user-17/a") });
  },
  async *"a new ticket"(session) {
    const request = { topic: "chats", key: "user-17/a" };
    const select = ({ ticket }: Json) => [ticket];
    const [line = ""] = await session.call(
      "AccessService/CreateTicket",
      request,
      select,
      "user-17",
    );
    yield session.stream(`user-17/a?ticket=${JSON.parse(line)}`, {}, undefined, "nobody");
  },
};

/** Follow the common checks on the opened data directory. */
export const OPENED_CHECKS: Checks = {
  async *"topic IDs"(session) {
    yield session.call("TopicService/ListTopics", {}, ({ topics }) =>
      listOf(topics).map((topic) => pick(topic, "name", "id", "createTime")),
    );
  },
  // Only a ticket whose signature is valid is reported as expired.
  async *"the key of the server's tickets is known"(session) {
    yield oldTicket(session);
  },
  async *"a member settles its delivery in a partition"(session) {
    const settlements = [
      { deliveryId: session.issued("delivery"), offsets: [1], outcome: "OUTCOME_DONE" },
    ];
    const request = { topic: "events~0", group: "workers", member: "m1", settlements };
    yield session.call("GroupService/Settle", request, ({ lostCount = 0 }) => [{ lostCount }]);
    yield drain(session, "events", "workers");
  },
};

/** Follow the common checks on the restored archive. */
export const RESTORED_CHECKS: Checks = {
  async *"tickets of the old cluster are invalid"(session) {
    yield oldTicket(session);
  },
};

/** Returns the names by which the partitions of a topic are addressed. */
function logsOf(topic: string): string[] {
  const length = TOPICS[topic] ?? 1;
  return length === 1 ? [topic] : Array.from({ length }, (_, at) => `${topic}~${at}`);
}

const text = (base64: unknown) => atob(`${base64 ?? ""}`);

function describe({ offset = "0", record }: Json): string {
  const { key, value, headers } = objectOf(record);
  const pairs = listOf(headers).map((header) => `${header["name"]}=${text(header["value"])}`);
  return [offset, text(key), text(value), ...pairs].join(" ");
}

function records(session: Session, request: Json, caller?: string) {
  const select = (response: Json) => [listOf(response["records"]).map(describe)];
  return session.call("LogService/Consume", request, select, caller);
}

function produce(session: Session, topic: string, key: string, options?: Json) {
  const record = { ...(key !== "" && { key: btoa(key) }), value: btoa("again") };
  const request = { topic, records: [record], recordOptions: options && [options] };
  return session.call("LogService/Produce", request, (response) => [
    { firstOffset: "0", ...pickPresent(response, "firstOffset", "partition", "duplicate") },
  ]);
}

function pickPresent(value: unknown, ...fields: string[]): Json {
  return pick(value, ...fields.filter((field) => field in objectOf(value)));
}

function group(session: Session, topic: string, name: string) {
  return session.call("GroupService/GetGroup", { topic, group: name, ...WHOLE }, ({ group }) => [
    {
      ...pick(group, "name", "createTime"),
      ...pick(objectOf(group)["settings"], "order", "lease"),
      ...pick(
        objectOf(group)["status"],
        ...["lagRecords", "inFlightRecords", "asideRecords", "delayedRecords"],
      ),
    },
  ]);
}

/** Receives what each partition can deliver at once. @returns a line for each partition */
async function drain(session: Session, topic: string, group: string, caller?: string) {
  const select = ({ records }: Json) => [
    listOf(records).map(({ record }) => describe(objectOf(record))),
  ];
  const lines: string[] = [];
  for (const log of logsOf(topic)) {
    const request = { topic: log, group, member: "new", maxRecords: 100, wait: "0s" };
    lines.push(...(await session.call("GroupService/Receive", request, select, caller)));
  }
  return lines;
}

function oldTicket(session: Session) {
  return session.stream(`user-17/a?ticket=${session.issued("ticket")}`, {}, undefined, "nobody");
}

/** The name and grants of a token or a principal. */
function access({ name, grants }: Json): Json {
  return {
    name,
    grants: listOf(grants).map((grant) => pick(grant, "actions", "topic", "key", "group")),
  };
}

import { createHash } from "node:crypto";
import { type Checks, type Json, listOf, objectOf, pick, print, type Session } from "../session.ts";

/*
 * Release 0.2.0, revision ed8a2095, wrote these fixtures at feature level 7. `crash.tar.gz` is a data directory after
 * SIGKILL: the first half of its history is in checkpoints, and the second half only in the journal. `archive.tar.gz`
 * has a backup after each half. Both contain `made/`, with the tokens, producer epochs and delivery IDs that the server
 * issued; the tokens are valid only for this data.
 */

const TOPICS = [
  ...["orders", "orders-before", "wide", "positions", "forgotten"],
  ...["jobs", "backlog", "once", "chats"],
];
const TEXT = { "content-type": "text/plain" };

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"topics and their settings"(session) {
    for (const name of TOPICS) yield topic(session, name);
  },
  async *"records with keys, headers and binary values"(session) {
    yield records(session, "orders");
  },
  async *"a topic that a restore created"(session) {
    yield sha256(await records(session, "orders-before"));
    yield sha256(await records(session, "orders", "-n", "8"));
  },
  async *"records by key"(session) {
    yield session.cli("consume", "orders", "--key=o-1", "--newest-first", "--format=%o %v\\n");
    yield session.cli("consume", "orders", "--key-base64=/wD+", "--format=%o %V\\n");
  },
  async *"the latest record of each key"(session) {
    const keys = ["--key=o-2", "--key=o-3", "--key=none"];
    yield session.cli("latest", "orders", ...keys, "--format=%o %k %v\\n");
  },
  async *"a topic with a key file"(session) {
    yield (await session.cli("consume", "wide", "--key=rare", "--format=%o %v\\n")).join(",");
    yield sha256(await session.cli("consume", "wide", "--format=%o %d %k %v\\n"));
  },
  async *"a compacted topic with tombstones"(session) {
    yield records(session, "positions");
  },
  async *"a compacted topic whose tombstones were removed"(session) {
    yield session.cli("consume", "forgotten", "--format=%o %k %v %D\\n");
  },
  // Release 0.2.0 itself fails this check after a restore.
  async *"a reader that has missed tombstones is refused"(session) {
    yield session.call("LogService/Consume", { topic: "forgotten", offset: 100 }, recordCount);
  },
  async *"the names of consumer groups"(session) {
    yield session.call("GroupService/ListGroups", { topic: "jobs" }, ({ groups }) => [
      listOf(groups).map(({ name }) => name),
    ]);
  },
  async *"settings and progress of consumer groups"(session) {
    for (const name of ["billing", "leader", "moved"]) yield group(session, "jobs", name);
    yield group(session, "backlog", "g");
  },
  async *"dead letters"(session) {
    yield deadLetters(session, "jobs", "billing");
    yield deadLetters(session, "backlog", "g");
  },
  async *"HTTP streams"(session) {
    for (const name of ["closed", "open", "events", "plain", "deleted", "again"]) {
      yield session.stream(name);
    }
  },
  async *tokens(session) {
    yield session.call("AccessService/ListTokens", {}, ({ tokens }) =>
      listOf(tokens).map((token) => ({ ...pick(token, "expireTime"), ...access(token) })),
    );
  },
  async *grants(session) {
    yield session.call("AccessService/ListAccess", {}, (response) =>
      Object.values(response).filter(Array.isArray).flat().map(access),
    );
  },
  async *"valid, replaced and revoked tokens"(session) {
    for (const caller of ["reader", "replaced-new", "replaced-old", "revoked"] as const) {
      yield session.call("AccessService/WhoAmI", {}, ({ name }) => [{ name }], caller);
    }
  },
  async *"what a token may read"(session) {
    for (const topic of ["orders", "jobs"]) {
      yield session.call("LogService/Consume", { topic }, recordCount, "reader");
    }
  },
  async *"what anonymous callers may read"(session) {
    for (const topic of ["positions", "orders"]) {
      yield session.call("LogService/Consume", { topic }, recordCount, "nobody");
    }
  },
  async *"repeated batches of producers"(session) {
    yield batch(session, "p1", 1);
    yield batch(session, "p1", 2);
    yield batch(session, "p2", 0);
  },
  async *"fencing tokens by scope"(session) {
    yield fenced(session, "a", 6);
    yield fenced(session, "b", 2);
    yield fenced(session, "b", 3);
  },
  // Records in flight stay with their members. Keys wait behind those, and behind delayed records and dead letters.
  async *"what consumer groups can deliver"(session) {
    for (const name of ["billing", "leader", "moved"]) yield drain(session, "jobs", name);
    yield drain(session, "backlog", "g");
  },
  async *"dead letters are retried"(session) {
    yield session.cli("group", "retry", "jobs", "billing");
    yield drain(session, "jobs", "billing");
  },
  async *"a dead letter is skipped"(session) {
    yield session.cli("job", "cancel", "backlog", "g", "0-0", "--yes");
    yield drain(session, "backlog", "g");
  },
  async *"a closed stream stays closed"(session) {
    yield session.stream("closed", TEXT, "more");
  },
  async *"the producer of a stream"(session) {
    for (const sequence of ["1", "2"]) {
      const producer = { "producer-id": "w", "producer-epoch": "1", "producer-seq": sequence };
      yield (await session.stream("open", { ...TEXT, ...producer }, "three")).slice(0, 3);
    }
    yield session.stream("open");
  },
  async *"the sequence of a stream"(session) {
    for (const sequence of ["004", "006"]) {
      const headers = { "content-type": "application/json", "stream-seq": sequence };
      yield (await session.stream("events", headers, '{"n":4}')).slice(0, 3);
    }
    yield session.stream("events");
  },
};

/** Follow the common checks on the opened data directory. */
export const OPENED_CHECKS: Checks = {
  async *"topic IDs"(session) {
    yield session.call("TopicService/ListTopics", {}, ({ topics }) =>
      listOf(topics).map((topic) => pick(topic, "name", "id", "createTime")),
    );
  },
  async *"members settle their deliveries"(session) {
    yield settle(session, "billing", "m1", [2]);
    yield settle(session, "billing", "m2", [8]);
    yield drain(session, "jobs", "billing");
    yield group(session, "jobs", "billing");
  },
  async *"a member of a group with total order settles its delivery"(session) {
    yield settle(session, "leader", "first", [0, 1]);
    yield drain(session, "jobs", "leader");
  },
  async *"producers continue"(session) {
    yield batch(session, "p1", 3);
    yield batch(session, "p2", 2);
    yield batch(session, "p1", 0, "1");
  },
  async *"conditions over keys look back"(session) {
    for (const [value, since] of Object.entries({ late: 8, fine: 9 })) {
      const flags = ["--key=o-1", "-m", value, `--unchanged-since=${since}`];
      yield `exit ${(await session.tryCli("produce", "orders", ...flags)).code}`;
    }
  },
};

/** Follow the common checks on the restored archive. */
export const RESTORED_CHECKS: Checks = {
  async *"producers are unknown"(session) {
    yield batch(session, "p1", 3);
  },
  async *"a producer is opened again"(session) {
    const request = { topic: "once", producerId: "p1" };
    const [line = ""] = await session.call("LogService/OpenProducer", request, ({ epoch }) => [
      epoch,
    ]);
    yield batch(session, "p1", 0, JSON.parse(line));
  },
};

const recordCount = ({ records }: Json) => [listOf(records).length];

function sha256(lines: readonly string[]): string {
  return createHash("sha256")
    .update(`${lines.join("\n")}\n`)
    .digest("hex");
}

function topic(session: Session, name: string) {
  return session.call("TopicService/GetTopic", { topic: name }, ({ topic, status }) => [
    {
      ...pick(topic, "name"),
      first: objectOf(status)["firstOffset"] ?? "0",
      next: objectOf(status)["nextOffset"],
      ...pick(
        objectOf(topic)["settings"],
        ...["maxSegmentRecords", "conflictWindowRecords"],
        ...["compaction", "compactionMaxLag", "deletionRetention"],
      ),
    },
  ]);
}

async function records(session: Session, ...args: string[]): Promise<string[]> {
  const lines = await session.cli("consume", ...args, "--format=json");
  return lines.map((line) => {
    const record = JSON.parse(line) as Json & { headers?: Json[] };
    return print({
      ...pick(record, "offset", "time", "key", "keyBase64", "value", "valueBase64"),
      ...pick(record, "clientTimeUnixUs", "deletion"),
      headers: record.headers?.map((header) => pick(header, "name", "value")),
    });
  });
}

function group(session: Session, topic: string, name: string) {
  return session.call("GroupService/GetGroup", { topic, group: name }, ({ group }) => {
    const { settings, status } = objectOf(group);
    const counts = [
      "position",
      "oldestOpenOffset",
      "inFlightRecords",
      "asideRecords",
      "activeMembers",
    ];
    return [
      {
        ...pick(group, "name", "createTime"),
        ...pick(settings, "order", "lease", "maxAttempts", "retryDelay", "maxOpenRecords"),
        ...pick(settings, "continuePastAside", "holdsRetention"),
        ...Object.fromEntries(counts.map((field) => [field, Number(objectOf(status)[field] ?? 0)])),
      },
    ];
  });
}

function deadLetters(session: Session, topic: string, group: string) {
  return session.call("GroupService/ListAside", { topic, group }, ({ records }) => [
    listOf(records).map(({ offset = "0", attempts, reason }) => ({ offset, attempts, reason })),
  ]);
}

/** Receives and settles all records that can be delivered. @returns their offsets in ascending order */
async function drain(session: Session, topic: string, group: string): Promise<string> {
  const offsets = await session.cli("consume", topic, "--group", group, "--format=%o\\n");
  return offsets.sort((a, b) => Number(a) - Number(b)).join(" ");
}

function settle(session: Session, group: string, member: string, offsets: number[]) {
  const deliveryId = session.issued(`delivery-${member}`);
  const settlements = [{ deliveryId, offsets, outcome: "OUTCOME_DONE" }];
  const request = { topic: "jobs", group, member, settlements };
  return session.call("GroupService/Settle", request, ({ lostCount = 0 }) => [{ lost: lostCount }]);
}

function batch(
  session: Session,
  id: string,
  sequence: number,
  epoch = session.issued(`epoch-${id}`),
) {
  const records = [{ value: btoa(`${id} batch ${sequence}`) }];
  const request = { topic: "once", records, producer: { id, epoch, sequence } };
  return session.call("LogService/Produce", request, ({ firstOffset = "0", duplicate = false }) => [
    { offset: firstOffset, duplicate },
  ]);
}

function fenced(session: Session, fencingScope: string, fencingToken: number) {
  const request = { topic: "orders", records: [{ value: "" }], fencingScope, fencingToken };
  return session.call("LogService/Produce", request, ({ firstOffset }) => [
    { offset: firstOffset },
  ]);
}

/** The name, grants and limits of a token or a principal. */
function access({ name, grants, limits }: Json): Json {
  const rates = pick(limits, "callsPerSecond", "recordsPerSecond", "bytesPerSecond");
  return {
    name,
    grants: listOf(grants)
      .flatMap(({ topic, actions }) => (actions as string[]).map((action) => `${action} ${topic}`))
      .sort(),
    limits: Object.fromEntries(Object.entries(rates).filter(([, rate]) => rate !== "0")),
  };
}

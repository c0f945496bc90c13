/**
 * What erasures cost one server, in bytes that its process has written and read. Linux only.
 *
 *   node bench/erasure.ts [--rows user,many,daily,appends,list] [--topic-mb 1000] [--value-kb 1] [--keys 1000000] [--seconds 120]
 *
 * | row | work |
 * | --- | --- |
 * | `user` | Erases one user from `--topic-mb` of records of `--value-kb`. Each user has 20, which are spread over the topic. |
 * | `daily` | Erases 0.1% of those users, one call each, and lets their tombstones leave. That stands for a day. It adds a 30th of the renewal of all key files, which it causes by deleting 4%. |
 * | `many` | Erases `--keys` keys of 40 bytes, which are every second one of their topic. |
 * | `appends` | Appends `--rate-mb` per second to 30 partitions for `--seconds`: `--beside` nothing, deleted topics, deleted keys, and callers waiting for erasures. |
 * | `list` | Lists 20 keys in both orders, after `--keys` others under their prefix have expired and left. It compares the server's CPU time with that for a topic that never had those. |
 *
 * The counts are `wchar` and `rchar` of /proc/PID/io, so they include the page cache. Only `appends` includes the
 * journal. The other rows subtract its flushes, and the files that its purges have created. Prints JSON lines.
 * Needs `npm run build`, or another executable in PROGLOG_BIN.
 */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { encodeText } from "../src/base/bytes.ts";
import { partitionName } from "../src/base/partitions.ts";
import { DAY_MS } from "../src/base/units.ts";
import { type ConsumeRequestSchema, KeyOrder } from "../src/gen/proglog/v1/log_service_pb.ts";
import type { RecordSchema } from "../src/gen/proglog/v1/record_pb.ts";
import { KeyIndexMode, type TopicSettingsSchema } from "../src/gen/proglog/v1/topic_service_pb.ts";
import { DEAD_KEY_MS_MAX } from "../src/topics/keys/dead-entries.ts";
import { removeDirectory, ServerProcess } from "../test/support/child-process/server.ts";
import { readBytesOf, writtenBytesOf } from "./keys/turns.ts";
import { type Bench, withBench } from "./rpc/bench-directory.ts";
import { printBanner } from "./support/banner.ts";

type NewRecord = MessageInitShape<typeof RecordSchema>;
type Settings = MessageInitShape<typeof TopicSettingsSchema>;

const { values } = parseArgs({
  options: {
    rows: { type: "string", default: "user,many,daily,appends,list" },
    "topic-mb": { type: "string", default: "1000" },
    "value-kb": { type: "string", default: "1" },
    keys: { type: "string", default: "1000000" },
    seconds: { type: "string", default: "120" },
    beside: { type: "string", default: "nothing,topics,keys,waiting" },
    "rate-mb": { type: "string", default: "7.5" },
    "memory-limit": { type: "string", default: "256MiB" },
  },
});
const rows = values.rows.split(",");
const keyCount = Number(values.keys);

const TOPIC = "t";
const PLAIN_TOPIC = "plain";
const RECORDS_PER_USER = 20;
const BATCH_RECORDS = 1_000;
const BATCH_BYTES = 1_000_000;
const LIVE_KEYS = 20;
const LISTS = 50;
const LIST_TURNS = 7;
const PARTITIONS = 30;
const LOAD_RECORDS = 100;
const WAIT_SECONDS_MAX = 1_800;
/** A server that reads and writes less in a second has no work left. */
const QUIET_BYTES = 50_000;
/** So many checks in a row, because the background tasks begin a second after each other. */
const QUIET_CHECKS = 2;
const SECOND = { seconds: 1n };
const KILOBYTE = new Uint8Array(1_000).fill(120);
const SMALL_VALUE = KILOBYTE.subarray(0, 100);
const INDEXED = { keyIndex: KeyIndexMode.ON };
const WITH_SMALL_JOURNAL = ["--sync=none", "--journal-file-bytes=1MiB", "--retention-interval=1s"];

const print = (fields: object) => process.stdout.write(`${JSON.stringify(fields)}\n`);
const rounded = (value: number) => Number(value.toPrecision(3));
const longKey = (prefix: string, at: number) => encodeText(prefix + `${at}`.padStart(38, "0"));

class Subject {
  readonly server: ServerProcess;
  readonly clients: ReturnType<ServerProcess["clients"]>;

  readonly #journalDir: string;

  constructor(server: ServerProcess, dir: string) {
    this.#journalDir = join(dir, "journal");
    this.server = server;
    this.clients = server.clients();
  }

  async create(topic: string, settings: Settings = {}): Promise<void> {
    await this.clients.topics.createTopic({ topic, settings });
  }

  async fill(count: number, recordAt: (at: number) => NewRecord, topic = TOPIC): Promise<void> {
    const step = Math.min(BATCH_RECORDS, Math.ceil(BATCH_BYTES / (recordAt(0).value?.length ?? 1)));
    for (let first = 0; first < count; first += step) {
      const length = Math.min(step, count - first);
      const records = Array.from({ length }, (_, at) => recordAt(first + at));
      await this.clients.log.produce({ topic, records });
    }
  }

  async status() {
    const { status } = await this.clients.topics.getTopic({ topic: TOPIC });
    if (status === undefined) throw new Error("The topic has no status");
    return status;
  }

  /** @returns undefined if tombstones have left during the read */
  read(request: MessageInitShape<typeof ConsumeRequestSchema>) {
    return this.clients.log.consume({ ...request, topic: TOPIC }).then(
      ({ records }) => records,
      (error) => (/missed deletions/.test(`${error}`) ? undefined : Promise.reject(error)),
    );
  }

  /** Repeats a call that has run out of time. */
  async erase(): Promise<void> {
    await until("the erasure", () =>
      this.clients.topics.eraseDeletedKeys({ topic: TOPIC }).then(
        () => true,
        (error) => (/has not finished/.test(`${error}`) ? false : Promise.reject(error)),
      ),
    );
  }

  /** The CPU time of the server's threads. Unlike the time of a call, it does not include waiting for a core. */
  cpuUs(): number {
    const dir = `/proc/${this.server.pid}/task`;
    const nsOf = (task: string) =>
      Number.parseInt(readFileSync(join(dir, task, "schedstat"), "utf8"), 10);
    return readdirSync(dir).reduce((sum, task) => sum + nsOf(task), 0) / 1_000;
  }

  async settle(): Promise<void> {
    const total = () => readBytesOf(this.server.pid) + writtenBytesOf(this.server.pid);
    let quietCount = 0;
    await until("an idle server", async () => {
      const before = total();
      await pause(2_000);
      quietCount = total() - before < 2 * QUIET_BYTES ? quietCount + 1 : 0;
      return quietCount === QUIET_CHECKS;
    });
  }

  /** Lets the tombstones leave, of which the topic's last record must be one. */
  async removeTombstones(): Promise<void> {
    const { topics } = this.clients;
    const retain = (deletionRetention: Settings["deletionRetention"]) =>
      topics.updateTopic({ topic: TOPIC, settings: { deletionRetention } });
    await retain(SECOND);
    await until("the tombstones to leave", async () => {
      const start = { case: "lastRecords", value: 1n } as const;
      return (await this.read({ start }))?.some(({ record }) => record?.deletion) === false;
    });
    await retain({ seconds: BigInt(DAY_MS / 1_000) });
  }

  /** The bytes of `work` and of the background work, without those of the journal. */
  async measure(work: () => Promise<unknown>) {
    const { pid } = this.server;
    await this.settle();
    const journalBytes = await this.#journalBytes();
    const lastFile = this.#newestJournalFile();
    const [read, written] = [readBytesOf(pid), writtenBytesOf(pid)];
    await work();
    await this.settle();
    const [readBytes, allBytes] = [readBytesOf(pid) - read, writtenBytesOf(pid) - written];
    const flushedBytes = (await this.#journalBytes()) - journalBytes;
    const { sequence, bytes } = this.#newestJournalFile();
    const filledBytes = (sequence - lastFile.sequence) * bytes;
    return { readBytes, writtenBytes: allBytes - flushedBytes - filledBytes };
  }

  #newestJournalFile() {
    const name = readdirSync(this.#journalDir).sort().at(-1) ?? "";
    const { size } = statSync(join(this.#journalDir, name));
    return { sequence: Number.parseInt(name, 10), bytes: size };
  }

  async #journalBytes(): Promise<number> {
    const text = await (await fetch(`http://${this.server.address}/metrics`)).text();
    return Number(/^proglog_journal_written_bytes_total\S* (\S+)/m.exec(text)?.[1]);
  }
}

async function until(what: string, isDone: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + WAIT_SECONDS_MAX * 1_000;
  while (!(await isDone())) {
    if (performance.now() > endMs) throw new Error(`Waited ${WAIT_SECONDS_MAX} s for ${what}`);
    await pause(200);
  }
}

async function withServer(
  bench: Bench,
  name: string,
  flags: readonly string[],
  work: (subject: Subject) => Promise<void>,
): Promise<void> {
  const dir = bench.directory(name);
  const server = await ServerProcess.start(dir, {
    flags: [...flags, `--memory-limit=${values["memory-limit"]}`],
  });
  bench.onEnd(() => server.kill());
  await work(new Subject(server, dir));
  await server.kill();
  removeDirectory(dir);
}

async function eraseUsers(subject: Subject): Promise<void> {
  const value = new Uint8Array(1_000 * Number(values["value-kb"])).fill(120);
  const userCount = Math.ceil((Number(values["topic-mb"]) * 1e6) / value.length / RECORDS_PER_USER);
  const prefixOf = (user: number) => `u${user}/`;
  await subject.create(TOPIC, INDEXED);
  await subject.fill(userCount * RECORDS_PER_USER, (at) => ({
    key: encodeText(`${prefixOf(at % userCount)}chat`),
    value,
  }));
  const topicBytes = Number((await subject.status()).diskBytes);
  const erase = (users: readonly number[]) =>
    subject.measure(async () => {
      for (const user of users) {
        const keyPrefix = encodeText(prefixOf(user));
        await subject.clients.log.deleteKeys({ topic: TOPIC, keyPrefix });
        // The users of a day do not share an erasure.
        await until("the erasure to begin", async () => {
          const { keyErasure, nextOffset } = await subject.status();
          return keyErasure?.erasedOffset === nextOffset;
        });
      }
      await subject.erase();
    });
  // The first erasure also saves what the fill has left in the journal and in memory.
  const first = await erase([0]);
  if (rows.includes("user"))
    print({
      what: "user",
      topicBytes,
      valueBytes: value.length,
      ...(await erase([1])),
      firstWrittenBytes: first.writtenBytes,
    });
  if (!rows.includes("daily")) return;
  const users = Array.from({ length: Math.ceil(userCount / 1_000) }, (_, at) => 2 + 997 * at);
  await subject.removeTombstones();
  const day = await erase(users);
  const removal = await subject.measure(() => subject.removeTombstones());
  await subject.fill(userCount / 25, (at) => ({
    key: encodeText(`${prefixOf(25 * at + 24)}chat`),
    deletion: true,
  }));
  await subject.erase();
  const renewal = await subject.measure(() => subject.removeTombstones());
  const renewedBytes = (renewal.writtenBytes * DAY_MS) / DEAD_KEY_MS_MAX;
  const writtenBytes = day.writtenBytes + removal.writtenBytes + renewedBytes;
  const writtenPerStored = rounded(writtenBytes / topicBytes);
  print({
    what: "daily",
    topicBytes,
    users: users.length,
    day,
    removal,
    renewal,
    writtenPerStored,
  });
}

async function eraseMany(subject: Subject): Promise<void> {
  await subject.create(TOPIC, INDEXED);
  await subject.fill(2 * keyCount, (at) => ({ key: longKey("k/", at), value: SMALL_VALUE }));
  await subject.fill(keyCount, (at) => ({ key: longKey("k/", 2 * at), deletion: true }));
  const topicBytes = Number((await subject.status()).diskBytes);
  const { readBytes, writtenBytes } = await subject.measure(() => subject.erase());
  const erasure = {
    readPerStored: rounded(readBytes / topicBytes),
    writtenPerStored: rounded(writtenBytes / topicBytes),
  };
  print({ what: "many", keys: keyCount, topicBytes, erasure });
}

async function listAfterExpiry(subject: Subject): Promise<void> {
  const { log } = subject.clients;
  const keyOf = (at: number) => longKey("k/", at);
  const spacing = Math.ceil(keyCount / LIVE_KEYS) + 1;
  for (const topic of [PLAIN_TOPIC, TOPIC]) {
    const settings = { ...INDEXED, compactionMaxLag: { seconds: 2n }, deletionRetention: SECOND };
    await subject.create(topic, settings);
    await subject.fill(
      LIVE_KEYS,
      (at) => ({ key: keyOf(at * spacing), value: SMALL_VALUE }),
      topic,
    );
  }
  await subject.fill(keyCount, (at) => ({
    key: keyOf(at + 1 + Math.floor(at / (spacing - 1))),
    value: SMALL_VALUE,
    ttl: SECOND,
  }));
  await until("the keys to expire and leave", async () => {
    if (Number((await subject.status()).nextOffset) < LIVE_KEYS + 2 * keyCount) return false;
    return (await subject.read({ maxRecords: LIVE_KEYS + 1 }))?.length === LIVE_KEYS;
  });
  await subject.settle();
  const cpuUsOf = async (topic: string, order: KeyOrder) => {
    const before = subject.cpuUs();
    for (let count = 0; count < LISTS; count += 1) {
      const { records } = await log.listKeys({ topic, keyPrefix: encodeText("k/"), order });
      if (records.length !== LIVE_KEYS) throw new Error(`Listed ${records.length} keys`);
    }
    return (subject.cpuUs() - before) / LISTS;
  };
  const medianOf = (all: number[]) =>
    rounded(all.slice(-LIST_TURNS).sort((one, other) => one - other)[LIST_TURNS >> 1] ?? 0);
  for (const order of ["NEWEST_FIRST", "ASCENDING"] as const) {
    const [alone, after] = [[] as number[], [] as number[]];
    // The first half warms the code up.
    for (let turn = 0; turn < 2 * LIST_TURNS; turn += 1) {
      alone.push(await cpuUsOf(PLAIN_TOPIC, KeyOrder[order]));
      after.push(await cpuUsOf(TOPIC, KeyOrder[order]));
    }
    const [aloneUs, afterUs] = [medianOf(alone), medianOf(after)];
    const ratio = rounded(afterUs / aloneUs);
    print({ what: "list", keys: keyCount, order, aloneUs, afterUs, ratio });
  }
}

/** What runs beside the appends, and the pause after each call. */
const DELETIONS: Record<string, [pauseMs: number, call: (subject: Subject) => Promise<unknown>]> = {
  nothing: [1_000, async () => {}],
  topics: [
    5_000,
    async (subject) => {
      await subject.create("other");
      await subject.clients.topics.deleteTopic({ topic: "other" });
    },
  ],
  keys: [200, (subject) => deleteKey(subject, false)],
  waiting: [0, (subject) => deleteKey(subject, true)],
};

async function deleteKey(subject: Subject, erase: boolean): Promise<void> {
  const key = encodeText("user");
  await subject.fill(1, () => ({ key, value: SMALL_VALUE }));
  await subject.clients.log.deleteKeys({ topic: TOPIC, key, erase });
}

/** A first turn is not measured, so that the journal has its usual size. */
async function appendBeside(subject: Subject): Promise<void> {
  await subject.create(TOPIC);
  await subject.create("load", { partitions: PARTITIONS, retentionAge: { seconds: 60n } });
  const batchBytes = LOAD_RECORDS * KILOBYTE.length;
  const batchMs = batchBytes / Number(values["rate-mb"]) / 1e3;
  const batchCount = Math.ceil((Number(values.seconds) * 1_000) / batchMs);
  const records = Array.from({ length: LOAD_RECORDS }, () => ({ value: KILOBYTE }));
  const append = async () => {
    const startMs = performance.now();
    for (let at = 0; at < batchCount; at += 1) {
      await subject.clients.log.produce({ topic: partitionName("load", at % PARTITIONS), records });
      await pause(Math.max(0, startMs + at * batchMs - performance.now()));
    }
  };
  await append();
  for (const [beside, [pauseMs, call]] of Object.entries(DELETIONS)) {
    if (!values.beside.split(",").includes(beside)) continue;
    const before = writtenBytesOf(subject.server.pid);
    let [isDone, calls] = [false, 0];
    const deleting = async () => {
      for (; !isDone; calls += 1) await call(subject).then(() => pause(pauseMs));
    };
    const appending = append().finally(() => {
      isDone = true;
    });
    await Promise.all([appending, deleting()]);
    const writtenBytes = writtenBytesOf(subject.server.pid) - before;
    const appendedBytes = batchCount * batchBytes;
    const writtenPerAppended = rounded(writtenBytes / appendedBytes);
    print({ what: "appends", beside, calls, appendedBytes, writtenPerAppended });
  }
}

await withBench("erasure", async (bench) => {
  printBanner({ disk: bench.dir, sync: "always for appends, otherwise none" });
  if (rows.includes("user") || rows.includes("daily"))
    await withServer(bench, "users", WITH_SMALL_JOURNAL, eraseUsers);
  if (rows.includes("many")) await withServer(bench, "many", WITH_SMALL_JOURNAL, eraseMany);
  if (rows.includes("appends")) await withServer(bench, "appends", [], appendBeside);
  if (rows.includes("list")) await withServer(bench, "list", WITH_SMALL_JOURNAL, listAfterExpiry);
});

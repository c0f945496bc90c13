/** The program of whole-topic.test.ts, with gRPC-Web in a page. */
import { Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { GroupService, Outcome } from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { KeyOrder, LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { type ConsumedRecord, ReadDirection } from "../../../../src/gen/proglog/v1/record_pb.ts";

const encode = (text: string) => new TextEncoder().encode(text);
const decode = (bytes?: Uint8Array) => new TextDecoder().decode(bytes);
const shown = (one?: ConsumedRecord) => `${decode(one?.record?.key)}=${decode(one?.record?.value)}`;
const clientsOf = (transport: Transport) => ({
  log: createClient(LogService, transport),
  groups: createClient(GroupService, transport),
});

/** @param report resolves when the next step may begin */
async function run(topic: string, urls: string[], report: (line: string) => Promise<void>) {
  const servers = urls.map((baseUrl) =>
    clientsOf(createGrpcWebTransport({ baseUrl, defaultTimeoutMs: 10_000 })),
  );
  type Server = (typeof servers)[number];
  async function onAny<T>(call: (server: Server) => Promise<T>): Promise<T> {
    for (let tries = 0; ; tries += 1) {
      try {
        return await call(servers[tries % servers.length] as Server);
      } catch (error) {
        const { code, details } = ConnectError.from(error);
        const mayPass =
          details.length === 0 || [Code.Unavailable, Code.DeadlineExceeded].includes(code);
        if (!mayPass || tries === 200) throw error;
        await new Promise((done) => setTimeout(done, 200));
      }
    }
  }
  const append = (id: string) => {
    const keys = [..."ab"].flatMap((tenant) => [..."0123456789"].map((one) => `${tenant}/${one}`));
    const records = keys.map((key) => ({ key: encode(key), value: encode(id) }));
    const recordOptions = keys.map((_, index) => ({ index, id }));
    return onAny(({ log }) => log.produce({ topic, records, recordOptions }));
  };
  const lock = (id: string) => {
    const key = encode("lock");
    const records = [{ key, value: encode("held") }];
    const batch = { topic, records, recordOptions: [{ id }], expectedKeys: [{ key }] };
    return onAny(({ log }) => log.produce(batch)).then(
      () => "ok",
      (error) => (error.code === Code.FailedPrecondition ? "failed_precondition" : `${error}`),
    );
  };
  const list = async (prefix: string) => {
    const request = { topic, keyPrefix: encode(prefix), order: KeyOrder.ASCENDING, pageSize: 3 };
    const listed: string[] = [];
    for (let pageToken = ""; ;) {
      const page = await onAny(({ log }) => log.listKeys({ ...request, pageToken }));
      listed.push(...page.records.map(shown));
      pageToken = page.nextPageToken;
      if (pageToken === "") return { listed: listed.join(" "), cursor: page.cursor };
    }
  };
  const backwards = async (key: string) => {
    const request = {
      topic,
      key: encode(key),
      direction: ReadDirection.NEWEST_FIRST,
      maxRecords: 7,
    };
    const values: string[] = [];
    for (let cursor = ""; ;) {
      const page = await onAny(({ log }) => log.consume({ ...request, cursor }));
      values.push(...page.records.map(({ record }) => decode(record?.value)));
      if (page.atEnd) return values;
      cursor = page.cursor;
    }
  };

  await append("1");
  await append("2");
  await report("appended");

  await report([await lock("first"), await lock("first"), await lock("second")].join(" "));

  let { listed, cursor } = await list("a/");
  await report(listed);

  await append("3");
  const changes: string[] = [];
  await onAny(async ({ log }) => {
    const request = { topic, key: encode("a/"), keyIsPrefix: true, cursor };
    for await (const message of log.consumeStream(request)) {
      changes.push(...message.records.map(shown));
      cursor = message.cursor;
      if (changes.length >= 10) return;
    }
  });
  await report(changes.sort().join(" "));

  const keys = ["b/7", "none", "lock"].map(encode);
  const { results } = await onAny(({ log }) => log.getLatest({ topic, keys }));
  const latest = results.map(({ record }) => (record ? decode(record.record?.value) : "-"));
  const runs = `${(await backwards("")).join(" ")} `.replaceAll(
    /(\w+ )\1*/g,
    (all, one) => `${all.length / one.length} ${one}`,
  );
  await report([...latest, "/", ...(await backwards("b/3")), "/", runs.trim()].join(" "));

  const done = new Set<string>();
  const member = { topic, group: "workers", member: "page", wait: { seconds: 1n } };
  let settlements: { deliveryId: bigint; offsets: bigint[]; outcome: Outcome }[] = [];
  for (let sequence = 1n; ; sequence += 1n) {
    const { records, deliveryId, allSettled } = await onAny(({ groups }) =>
      groups.receive({ ...member, sequence, settlements }),
    );
    if (allSettled) break;
    for (const { record } of records) done.add(shown(record));
    const offsets = records.map(({ record }) => record?.offset ?? 0n);
    settlements = offsets.length > 0 ? [{ deliveryId, offsets, outcome: Outcome.DONE }] : [];
  }
  await report(`${done.size} jobs`);

  const prefix = { topic, keyPrefix: encode("a/") };
  const { keyCount } = await onAny(({ log }) => log.deleteKeys({ ...prefix, validateOnly: true }));
  await onAny(({ log }) => log.deleteKeys(prefix));
  await report(`${keyCount} deleted: ${(await list("")).listed}`);
}

Object.assign(globalThis, { run });

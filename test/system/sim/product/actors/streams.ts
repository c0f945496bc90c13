import type { Feature } from "../actor-context.ts";
import type { PlainRequest, PlainResponse } from "../cluster.ts";
import { describe, ID_HEADER, RECORD_IDS, type TopicHistory } from "../history.ts";
import { STREAM_TOPIC } from "../topics.ts";

/** Begins the keys of the records in which servers keep the state of streams. */
export const STATE_PREFIX = "$stream/";

const NAMES = ["one", "two", "three"];
/** Only transactions append to this stream. */
export const TRANSACTION_STREAM = "four";
/** Nobody deletes this stream, and its records have no IDs. It expires. */
const EXPIRING = "five";
const TTL_S = 1;
const TEXT = { "content-type": "text/plain" };
const ATTEMPTS_MAX = 4;

interface Producer {
  epoch: number;
  seq: number;
}

/** Creates, appends to, closes, deletes and reads HTTP streams, and lets one expire. */
export const STREAMS: Feature = {
  counts: [
    ...["stream created", "stream append acknowledged", "stream append retried"],
    ...["stream closed", "stream deleted", "stream read", "stream read from a partition"],
    "stream append by an old producer to a copy",
    ...["stream deleted by a tombstone", "stream expired"],
  ],
  create(world) {
    const host = world.cluster.addHost("browser");
    const request = (path: string, init?: PlainRequest, token = world.applicationToken) =>
      host.request(`${world.pick(host.urls)}/streams/${path}`, token, init);
    const { log } = host.services(world.cluster.administratorToken);
    /** The producer of each stream. It begins a new epoch after each failure. */
    const producers = new Map(NAMES.map((name) => [name, { epoch: 0, seq: 0 }]));

    const change = async (name: string, what: string, init: PlainRequest) => {
      if (isSuccess(await request(`${STREAM_TOPIC}/${name}`, init))) world.count(what);
    };

    const appendTombstone = async (name: string) => {
      const sent = world.ledger.add(STREAM_TOPIC, name, true);
      const headers = [{ name: ID_HEADER, value: Buffer.from(sent.id) }];
      const records = [{ key: Buffer.from(name), deletion: true, headers }];
      const { failure } = await world.attempt(() => log.produce({ topic: STREAM_TOPIC, records }));
      if (failure !== undefined) return;
      world.ledger.acknowledge(sent);
      world.count("stream deleted by a tombstone");
    };

    /** Servers delete no stream before its time, and no state of a stream that exists. */
    const checkTombstones = (topic: TopicHistory) => {
      const all = topic.between(topic.now.firstOffset, topic.now.nextOffset);
      if (world.ledger.imported.has(topic.whole.name) || topic.isRestored) return;
      for (const [at, entry] of all.entries()) {
        if (!entry.isDeletion) continue;
        const name = entry.key.replace(STATE_PREFIX, "");
        const state = all
          .slice(0, at)
          .findLast((one) => one.key === STATE_PREFIX + name && !one.isDeletion);
        if (state === undefined) continue;
        const isDeleted = topic
          .between(state.offset, entry.offset + 2)
          .some((one) => one.key === name && one.isDeletion);
        const isEarly =
          name === EXPIRING &&
          !world.cluster.hasHadWrongClock &&
          entry.timeUs < state.timeUs + TTL_S * 1_000_000;
        if (!isDeleted || isEarly)
          world.report(
            `${topic} has ${describe(entry)}, although the stream of ${describe(state)} was alive`,
          );
        else if (entry.key === EXPIRING) world.count("stream expired");
      }
    };

    /** Only a request with a producer is repeated. @returns whether it was acknowledged */
    const append = async (topic: string, name: string, producer: Producer | undefined) => {
      const sent = world.ledger.add(topic, name);
      const stamp = producer && {
        "producer-id": "browser",
        "producer-epoch": `${producer.epoch}`,
        "producer-seq": `${producer.seq}`,
      };
      const init = { method: "POST", headers: { ...TEXT, ...stamp }, body: sent.id };
      for (let attempt = 1; attempt <= (producer ? ATTEMPTS_MAX : 1); attempt += 1) {
        const response = await request(`${topic}/${name}`, init);
        world.trace(
          `append ${sent.id} to stream ${name} ${JSON.stringify(stamp)}: ${response?.status} ${response?.text}`,
        );
        if (isSuccess(response)) {
          world.ledger.acknowledge(sent);
          world.count(attempt === 1 ? "stream append acknowledged" : "stream append retried");
          if (producer) producer.seq += 1;
          return true;
        }
        if (response !== undefined && response.status < 500 && response.status !== 499) {
          if (attempt === 1 && !response.text.includes('"unknown"')) world.ledger.refuse(sent);
          break;
        }
        await world.sleep(100, 500);
      }
      if (producer) Object.assign(producer, { epoch: producer.epoch + 1, seq: 0 });
      return false;
    };

    /** Reads a stream up to its end. @returns undefined when a request fails */
    const download = async (path: string): Promise<string | undefined> => {
      let [text, offset] = ["", "-1"];
      for (;;) {
        const response = await request(
          `${path}?offset=${offset}`,
          {},
          world.cluster.administratorToken,
        );
        if (response?.text.includes("STREAM_NOT_FOUND") === true) return "";
        if (response === undefined || !isSuccess(response)) return undefined;
        const { headers } = response;
        text += response.text;
        offset = headers.get("stream-next-offset") ?? "";
        if (headers.get("stream-up-to-date") !== "true") continue;
        return printStream(text.match(RECORD_IDS) ?? [], headers.get("stream-closed") === "true");
      }
    };

    /** @returns why the read could not be judged */
    const read = async (topic: TopicHistory, name: string): Promise<string | undefined> => {
      const [{ firstOffset }, nextOffset] = [topic.now, topic.committedEnd([name])];
      const address = world.pick([topic.name, topic.whole.name]);
      const got = await world.whileStable([topic], () => download(`${address}/${name}`));
      if (got === undefined) return "a request fails, or the topic has changed";
      // Any replica may serve the data. While faults last, it may not have applied the latest trims.
      const moments = world.isEnding ? [] : topic.moments;
      const starts = [...new Set([firstOffset, ...moments.map((moment) => moment.firstOffset)])];
      for (let end = nextOffset; end <= topic.now.nextOffset; end += 1) {
        if (starts.every((start) => got !== streamIn(topic, name, start, end))) continue;
        if (got !== "") world.count("stream read");
        if (got !== "" && topic.partition !== undefined)
          world.count("stream read from a partition");
        return undefined;
      }
      const expected = streamIn(topic, name, firstOffset, nextOffset);
      world.report(`Stream ${name} of ${topic} has "${got}", expected "${expected}"`);
      return undefined;
    };

    const step = async () => {
      const dice = world.integer(1, 105);
      const name = dice > 100 ? TRANSACTION_STREAM : world.pick(NAMES);
      const topic = world.witness.usableNamed(STREAM_TOPIC).find((one) => one.mayHold(name));
      if (dice <= 20) await change(name, "stream created", { method: "PUT", headers: TEXT });
      else if (dice <= 23)
        await change(name, "stream closed", {
          method: "POST",
          headers: { "stream-closed": "true" },
        });
      else if (dice <= 28) await change(name, "stream deleted", { method: "DELETE" });
      else if (dice <= 33) await appendTombstone(name);
      else if (dice <= 37)
        await change(EXPIRING, "stream created", {
          method: "PUT",
          headers: { ...TEXT, "stream-ttl": `${TTL_S}` },
        });
      else if (dice <= 85)
        await append(STREAM_TOPIC, name, world.chance(0.7) ? producers.get(name) : undefined);
      else if (topic !== undefined) await read(topic, name);
    };

    return {
      run: () => world.repeat(20, 400, step),
      async useCopy(topic, sourceName) {
        if (sourceName !== STREAM_TOPIC) return;
        const useStream = async ([name, { epoch }]: [string, Producer]) => {
          // The stream is new to the client, which therefore counts from 0.
          const producer = { epoch, seq: 0 };
          for (let left = 2; left > 0 && (await append(topic, name, producer)); left -= 1)
            world.count("stream append by an old producer to a copy");
        };
        await Promise.all([...producers].map(useStream));
      },
      async inspect(topic) {
        checkTombstones(topic);
        for (const name of [...NAMES, TRANSACTION_STREAM].filter((key) =>
          topic.entries.all.some((entry) => entry.key === key),
        )) {
          if (world.isEnding)
            await world.insist(`read stream ${name} of ${topic}`, () => read(topic, name));
          else await read(topic, name);
        }
      },
    };
  },
};

function isSuccess(response: PlainResponse | undefined): boolean {
  return response !== undefined && response.status < 300;
}

/** A stream is the data of its key since it was last deleted. One that does not exist counts as empty. */
function streamIn(
  topic: TopicHistory,
  name: string,
  firstOffset: number,
  endOffset: number,
): string {
  const kept = topic.between(firstOffset, endOffset);
  const latest = kept.findLast(
    ({ key, isDeletion }) => key === STATE_PREFIX + name || (key === name && isDeletion),
  );
  const state = latest?.isDeletion ? undefined : latest;
  // A stream that a trim had removed may have been created again. A restore brings back the records before its start.
  const { made, start = made === undefined ? 0 : (state?.offset ?? 0) - made } = JSON.parse(
    state?.content ?? "{}",
  );
  const records = kept.filter(({ key, offset }) => key === name && offset >= start);
  const current = records.slice(records.findLastIndex(({ isDeletion }) => isDeletion) + 1);
  // A trim that removes its state opens a closed stream. A restore may bring the state back, which hides the later data.
  const end = current.findIndex(({ content }) => content === "stream-closed");
  const isClosed = state !== undefined && JSON.parse(state.content).closed === true;
  const data = isClosed && end >= 0 ? current.slice(0, end) : current;
  const ids = data.flatMap(({ content }) => content.match(RECORD_IDS) ?? []);
  return printStream(ids, isClosed);
}

function printStream(ids: readonly string[], isClosed: boolean): string {
  return ids.join("") + (isClosed ? " (closed)" : "");
}

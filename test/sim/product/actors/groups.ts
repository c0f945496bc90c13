import type { LogRecord } from "proglog";
import type { Feature } from "../actor-context.ts";
import { isSame } from "../compare.ts";
import { describe, fromClient, type TopicHistory } from "../history.ts";

export const GROUP = "workers";
export const GROUP_TOPICS = ["orders", "accounts"];

/**
 * Members of a consumer group that keep running.
 * The group finishes a record, and delivers the next one of its key, only after a member has handled it.
 */
export const GROUPS: Feature = {
  counts: [
    "group record handled",
    "group record retried",
    "group caught up",
    "group record of a partition handled",
  ],
  create(world) {
    const host = world.cluster.addHost("worker");
    const handled = new Set<string>();
    const stop = new AbortController();

    const unhandledBelow = (topic: TopicHistory, endOffset: number) => {
      const { firstOffset, nextOffset } = topic.now;
      return topic
        .deliveredBetween(firstOffset, endOffset)
        .filter((entry) => !handled.has(entry.content) && !topic.mayBeCompacted(entry, nextOffset));
    };

    const handle = async (name: string, record: LogRecord, attempt: number) => {
      const entry = fromClient(record);
      const isOfTopic = (topic: TopicHistory) =>
        topic.partition === record.partition &&
        isSame(entry, topic.deliveredBetween(entry.offset, entry.offset + 1)[0]);
      const topics = world.witness.named(name).filter(isOfTopic);
      const isInOrder = (topic: TopicHistory) =>
        entry.key === "" ||
        unhandledBelow(topic, entry.offset).every(({ key }) => key !== entry.key);
      if (topics.length === 0) {
        world.report(`Group ${GROUP} got ${describe(entry)}, which topic ${name} never had`);
      } else if (!topics.some(isInOrder)) {
        world.report(
          `Group ${GROUP} got ${describe(entry)} of ${topics} before an earlier record of its key`,
        );
      }
      await world.sleep(0, 30);
      if (attempt === 1 && world.chance(0.05)) throw new Error("The handler fails");
      world.count(attempt === 1 ? "group record handled" : "group record retried");
      if (record.partition !== undefined) world.count("group record of a partition handled");
      handled.add(entry.content);
    };

    const checkFinished = (topic: TopicHistory) => {
      const [skipped] = unhandledBelow(topic, topic.now.groups.get(GROUP) ?? 0);
      if (skipped === undefined) return;
      world.report(
        `Group ${GROUP} of ${topic} has finished ${describe(skipped)}, which no member has handled`,
      );
    };

    /** `run` fails when its topic is deleted. The application then calls it again. */
    const work = async (name: string) => {
      const group = host.connect(world.applicationToken).topic(name).group(GROUP);
      const options = { from: "start", concurrency: 2, signal: stop.signal } as const;
      while (!stop.signal.aborted) {
        await world.attempt(() =>
          group.run((record, { attempt }) => handle(name, record, attempt), options),
        );
        await world.sleep(100, 1_000);
      }
    };

    let working: Promise<unknown> | undefined;
    return {
      async run() {
        working = Promise.all(GROUP_TOPICS.map(work));
      },
      async finish() {
        for (const topic of GROUP_TOPICS.flatMap((name) => world.witness.usableNamed(name))) {
          await world.insist(`finish the records of ${topic} in group ${GROUP}`, async () => {
            const { groups, nextOffset } = topic.now;
            const finished = groups.get(GROUP);
            return finished === nextOffset
              ? undefined
              : `it is at offset ${finished} of ${nextOffset}`;
          });
          world.count("group caught up");
        }
        stop.abort();
        await working;
        for (const topic of world.witness.topics) checkFinished(topic);
      },
    };
  },
};

import { createAdmin } from "proglog/admin";
import type { Feature } from "../actor-context.ts";
import { isSame } from "../compare.ts";
import { describe, type Entry, fromClient, idOf, type TopicHistory } from "../history.ts";
import { historyOf, KafkaClient, type Place } from "../kafka/client.ts";
import { ShareMember, startAtOldest } from "../kafka/share-member.ts";
import { GROUP_GAP } from "../keys/counts.ts";
import { TopicMember } from "./topic-member.ts";

export const GROUP = "workers";
export const GROUP_TOPICS = ["orders", "accounts"];

/**
 * Members of a consumer group that keep running. One names the whole topic in its calls, and one may use Kafka's protocol
 * for share groups.
 * The group finishes a record, and delivers the next one of its key, only after a member has handled it.
 */
export const groups = ({ hasShareMember }: { hasShareMember: boolean }): Feature => ({
  counts: [
    "group record handled",
    "group record retried",
    "group caught up",
    "group record of a partition handled",
    "group records settled by the topic's name",
    ...(hasShareMember ? ["group record handled by a share member"] : []),
  ],
  create(world) {
    const host = world.cluster.addHost("worker");
    const handled = new Set<string>();
    const stop = new AbortController();

    const unhandledBelow = (topic: TopicHistory, endOffset: number) => {
      const { firstOffset, nextOffset } = topic.now;
      // Compaction and erasure wait for the records that are appended while the group holds retention.
      const heldFrom = topic.moments.find(({ holders }) => holders?.has(GROUP))?.logEndOffset;
      const mayBeLost = (entry: Entry) =>
        (entry.isDeletion || (entry.originalOffset ?? entry.offset) < (heldFrom ?? Infinity)) &&
        topic.mayBeRemoved(entry, nextOffset);
      return topic
        .deliveredBetween(firstOffset, endOffset)
        .filter((entry) => !handled.has(idOf(entry)) && !mayBeLost(entry))
        .filter((entry) => !world.ledger.mayBeCanceled(topic, entry));
    };

    const hasPassedErased = (topic: TopicHistory, { isDeletion, key, offset }: Entry) =>
      isDeletion &&
      topic
        .between(topic.now.firstOffset, offset)
        .some((one) => one.key === key && !handled.has(idOf(one)) && topic.mayBeErased(one));

    /** @param topics those that have the record. @returns false if the handler fails */
    const handle = async (
      name: string,
      topics: readonly TopicHistory[],
      entry: Entry,
      attempt: number,
    ) => {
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
      if (attempt === 1 && world.chance(0.05)) return false;
      if (topics.some((topic) => hasPassedErased(topic, entry))) world.count(GROUP_GAP);
      world.count(attempt === 1 ? "group record handled" : "group record retried");
      handled.add(idOf(entry));
      return true;
    };

    const handleOwn = async (
      name: string,
      entry: Entry,
      partition: number | undefined,
      attempt: number,
    ) => {
      const isOfTopic = (topic: TopicHistory) =>
        topic.partition === partition &&
        isSame(entry, topic.deliveredBetween(entry.offset, entry.offset + 1)[0]);
      const isDone = await handle(
        name,
        world.witness.named(name).filter(isOfTopic),
        entry,
        attempt,
      );
      if (isDone && partition !== undefined) world.count("group record of a partition handled");
      return isDone;
    };

    const handleShared = async (place: Place, entry: Entry, attempt: number) => {
      const topic = historyOf(world, place);
      if (topic === undefined)
        throw new Error(`A ShareFetch has records of the unknown ${place.name}`);
      const [stored] = topic.deliveredBetween(entry.offset, entry.offset + 1);
      const topics = stored && describe(stored) === describe(entry) ? [topic] : [];
      world.count("group record handled by a share member");
      return await handle(topic.name, topics, entry, attempt);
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
      const log = host.connect(world.applicationToken);
      const group = log.topic(name).group(GROUP);
      const options = { concurrency: 2, signal: stop.signal };
      while (!stop.signal.aborted) {
        await world.attempt(() => createAdmin(log).createGroup(name, GROUP));
        await world.attempt(() =>
          group.run(async (record, { attempt }) => {
            if (!(await handleOwn(name, fromClient(record), record.partition, attempt)))
              throw new Error("The handler fails");
          }, options),
        );
        await world.sleep(100, 1_000);
      }
    };

    const workByName = (topic: string) => {
      const services = host.services(world.applicationToken);
      const member = new TopicMember(world, services, { topic, group: GROUP }, (...job) =>
        handleOwn(topic, ...job),
      );
      return world.repeat(100, 1_000, () => member.step());
    };

    let working: Promise<unknown> | undefined;
    return {
      async prepare() {
        if (hasShareMember)
          await startAtOldest(
            new KafkaClient(world, host, world.cluster.administratorToken),
            GROUP,
          );
      },
      async run() {
        working = Promise.all(GROUP_TOPICS.map(work));
        for (const topic of GROUP_TOPICS) world.spawn(workByName(topic));
        if (!hasShareMember) return;
        const client = new KafkaClient(world, host, world.applicationToken, GROUP_TOPICS);
        const member = new ShareMember(client, GROUP, handleShared);
        await world.repeat(10, 300, () => member.step(GROUP_TOPICS));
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
});

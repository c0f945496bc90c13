import { createClient } from "@connectrpc/connect";
import { LogService } from "../../../../../src/gen/proglog/v1/log_service_pb.ts";
import type { Feature } from "../actor-context.ts";
import { findDifference } from "../compare.ts";
import { describe, fromWire, type TopicHistory } from "../history.ts";
import { KEYS } from "../topics.ts";

interface Tail {
  readonly topic: TopicHistory;
  readonly url: string;
  readonly key: string | undefined;
  offset: number;
}

/** Tails each partition at each of its replicas, and one of its keys. Every tail must reach the last committed record. */
export const TAILS: Feature = {
  counts: ["transactions: aborted record passed by a tail"],
  create(world) {
    const host = world.cluster.addHost("tails");
    let tails: Tail[] = [];

    const follow = async (tail: Tail) => {
      const { topic, url, key } = tail;
      const log = createClient(LogService, host.connection(url, world.applicationToken).transport);
      tail.offset = Math.max(tail.offset, topic.now.firstOffset);
      const start = { case: "offset", value: BigInt(tail.offset) } as const;
      for await (const { records, resumeOffset } of log.consumeStream({
        topic: topic.name,
        start,
        key: Buffer.from(key ?? ""),
      })) {
        const read = records.map((one) => fromWire(one.offset, one.appendTimeUnixUs, one.record));
        const [firstOffset, endOffset] = [tail.offset, Number(resumeOffset)];
        const difference = findDifference(topic, read, {
          firstOffset,
          endOffset,
          key,
          compactedTo: topic.now.nextOffset,
        });
        if (difference !== undefined)
          world.report(`A tail of ${topic} at ${url} is wrong: ${difference}`);
        if (endOffset > firstOffset && topic.aborted.has(firstOffset))
          world.count("transactions: aborted record passed by a tail");
        tail.offset = endOffset;
      }
    };

    const keepFollowing = async (tail: Tail) => {
      for (; ; await world.sleep(500, 1_500)) {
        const { failure } = await world.attempt(() => follow(tail));
        if (failure?.reason === "DELETIONS_MISSED") tail.offset = 0;
      }
    };

    return {
      async run() {
        tails = world.witness.usable
          .filter(({ name }) => name !== "default")
          .flatMap((topic) => [
            ...host.urls.map((url) => ({ topic, url, key: undefined, offset: 0 })),
            {
              topic,
              url: world.pick(host.urls),
              key: KEYS.find((key) => topic.mayHold(key)),
              offset: 0,
            },
          ]);
        for (const tail of tails) world.spawn(keepFollowing(tail));
      },
      async finish() {
        for (const tail of tails) {
          const { topic, url, key } = tail;
          await world.insist(`tail ${topic} at ${url}`, async () => {
            const { firstOffset, nextOffset } = topic.now;
            const unread = topic
              .readBetween(Math.max(tail.offset, firstOffset), nextOffset)
              .find((one) => one.key === (key ?? one.key) && !topic.mayBeRemoved(one, nextOffset));
            return unread && `${describe(unread)} does not arrive`;
          });
        }
      },
    };
  },
};

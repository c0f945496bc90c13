import type { Logger } from "proglog";
import type { Actor, ActorContext, Feature } from "../actor-context.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";

/** A topic that is split during the run. The witness has no history of it, because a record's partition changes. */
export interface SplitTopic {
  readonly name: string;
  /** Its numbers of partitions, in order. */
  readonly counts: readonly number[];
  /** For each number that it has had, a time before the next split was requested, in milliseconds since 1970. */
  readonly timesMs: Map<number, number>;
  /** Kafka's transactions use it. Reads do not wait for those, and so may lack acknowledged records. */
  readonly isForKafka: boolean;
}

const TOPICS = new WeakMap<ActorContext, readonly SplitTopic[]>();

export function splitTopicsOf(world: ActorContext): readonly SplitTopic[] {
  const topics =
    TOPICS.get(world) ??
    [
      [1, 2, world.pick([4, 6])],
      [2, 4],
      [1, 2, 4],
    ].map((counts, at) => ({
      name: `${UNWATCHED_PREFIX}split-${at === 2 ? "for-kafka" : `from-${counts[0]}`}`,
      isForKafka: at === 2,
      counts,
      timesMs: new Map(),
    }));
  TOPICS.set(world, topics);
  return topics;
}

/** A feature that has one actor for each selected topic. */
export function inEachSplitTopic(
  counts: readonly string[],
  actorOf: (world: ActorContext, topic: SplitTopic) => Actor,
  isSelected = ({ isForKafka }: SplitTopic) => !isForKafka,
): Feature {
  return {
    counts,
    create(world) {
      const actors = splitTopicsOf(world)
        .filter(isSelected)
        .map((topic) => actorOf(world, topic));
      const inAll = (step: "prepare" | "run" | "finish") => async () => {
        await Promise.all(actors.map((actor) => actor[step]?.()));
      };
      return { prepare: inAll("prepare"), run: inAll("run"), finish: inAll("finish") };
    },
  };
}

/** Repeats a call until it succeeds. */
export function insistOn(world: ActorContext, what: string, call: () => Promise<unknown>) {
  return world.insist(what, async () => (await world.attempt(call)).failure?.message);
}

/** Sends the messages of a worker to the trace instead of standard error. */
export function tracingLogger({ trace }: ActorContext): Logger {
  return { warn: trace, error: trace };
}

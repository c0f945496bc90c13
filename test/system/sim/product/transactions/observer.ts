import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import { ReadConsistency, ReadDirection } from "../../../../../src/gen/proglog/v1/record_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import type { Host } from "../cluster.ts";
import { describe } from "../history.ts";
import type { Written } from "./checker.ts";

export const WHOLE_READ = "transactions: read while only a part was applied";

const consistency = ReadConsistency.LINEARIZABLE;

/** Returns the offset before which the read has seen the topic. */
type Read = (services: ServerConnection, topic: string, key: Uint8Array) => Promise<bigint>;

const READS: Readonly<Record<string, Read>> = {
  GetLatest: async ({ log }, topic, key) =>
    (await log.getLatest({ topic, keys: [key] })).readOffset,
  Consume: async ({ log }, topic) =>
    (await log.consume({ topic, consistency, maxRecords: 1 })).highWatermark,
  "Consume by key": async ({ log }, topic, key) =>
    (await log.consume({ topic, consistency, key, direction: ReadDirection.NEWEST_FIRST }))
      .highWatermark,
  FindOffset: async ({ topics }, topic) =>
    (await topics.findOffset({ topic, consistency })).nextOffset,
};

/** Checks that a linearizable read finds all parts of a native transaction once any partition shows one. */
export class Observer {
  readonly #world: ActorContext;
  readonly #services: ServerConnection;

  constructor(world: ActorContext, host: Host) {
    this.#world = world;
    this.#services = host.services(world.applicationToken);
  }

  /** Reads a record that is still open, although another partition has committed its transaction. A read may fail. */
  async check(): Promise<void> {
    const lagging = this.#world.transactions.findLagging();
    if (lagging.length === 0) return;
    const written = this.#world.pick(lagging);
    await Promise.all(Object.entries(READS).map(([name, read]) => this.#read(name, read, written)));
  }

  async #read(name: string, read: Read, { topic, entry }: Written): Promise<void> {
    const world = this.#world;
    const { value: endOffset } = await world.attempt(() =>
      read(this.#services, topic.name, Buffer.from(entry.key)),
    );
    // A part is aborted only if its coordinator was deleted, which `Transactions.verify` checks.
    if (endOffset === undefined || topic.isDeleting || topic.aborted.has(entry.offset)) return;
    if (endOffset > entry.offset) world.count(WHOLE_READ);
    else
      world.report(
        `Half a transaction: ${name} of ${topic} lacks ${describe(entry)}, although another part was visible before`,
      );
  }
}

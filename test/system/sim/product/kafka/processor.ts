import type { TopicHistory } from "../history.ts";
import type { Outputs } from "../transactions/outputs.ts";
import { historyOf, type KafkaClient } from "./client.ts";
import { type Group, GroupClient, type Membership } from "./group-client.ts";
import type { TransactionalProducer } from "./transactional-producer.ts";

interface Parts {
  /** Its ID is unique, so only the group can fence it (KIP-447). */
  readonly producer: TransactionalProducer;
  readonly outputs: Outputs;
  readonly targets: readonly TopicHistory[];
  /** Called before these steps. @returns false to abort */
  readonly before: (step: "offsets" | "commit") => Promise<boolean>;
}

/** A consumer that commits its offsets in a transaction, with an output for each record, as Kafka Streams does. */
export class Processor extends GroupClient {
  readonly #parts: Parts;
  /** For each position, the offset of its last commit. */
  readonly #processed = new WeakMap<object, number>();

  constructor(client: KafkaClient, group: Group, parts: Parts) {
    super(client, group);
    this.#parts = parts;
  }

  override async commit(membership: Membership): Promise<void> {
    const { world } = this.client;
    const { producer, outputs, targets, before } = this.#parts;
    const work = this.positions.flatMap((position) => {
      const { offset, place, start, tenure } = position;
      const [topic, from] = [historyOf(world, place), this.#processed.get(position) ?? start];
      if (topic === undefined || offset === undefined || offset === from) return [];
      this.#processed.set(position, offset);
      // The reader has checked that it has fetched exactly these.
      return [{ inputs: topic.between(from ?? 0, offset), fields: { topic, offset, tenure } }];
    });
    if (work.length === 0) return;
    if (!(await producer.begin())) return this.keepOnly(() => false);
    const byTarget = Map.groupBy(
      work.flatMap(({ inputs }) => inputs),
      ({ offset }) => targets[offset % targets.length],
    );
    const sent = await Promise.all(
      Array.from(
        byTarget,
        ([target, inputs]) =>
          target &&
          producer.send(
            target,
            inputs.map((input) => outputs.add(input, target.whole.name)),
          ),
      ),
    );
    const hasSent = sent.every(Boolean) && (await before("offsets"));
    const commits = work.map(({ fields }) => this.group.commits.add(fields));
    const isReady =
      hasSent &&
      (await producer.sendOffsets(this, membership, commits)) &&
      (await before("commit"));
    const isCommitted = (await producer.end(isReady)) === "NONE" && isReady;
    if (isCommitted) world.count("transactions: offsets committed");
    else this.keepOnly(() => false);
    if (isCommitted || !isReady)
      for (const commit of commits)
        this.group.commits.answered(commit, isCommitted ? "acknowledged" : "refused");
  }
}

import { SeededRandom } from "../../../../../src/testing/random.ts";
import type { Stage } from "../minority/stage.ts";
import { UNWATCHED_PREFIX } from "../witness.ts";

export interface ImportShape {
  readonly topicCount: number;
  readonly partitions: number;
  readonly replicationFactor: number;
  /** Each has one record of 1 MB in flight, which is the size of a batch of librdkafka. */
  readonly writerCount: number;
  readonly megabytes: number;
}

/** The default of the libraries. */
const TIMEOUT_MS = 30_000;

/** Appends as fast as the cluster accepts records. */
export class Import {
  readonly #stage: Stage;
  readonly #shape: ImportShape;
  readonly #topics: readonly string[];

  constructor(stage: Stage, shape: ImportShape) {
    this.#stage = stage;
    this.#shape = shape;
    this.#topics = Array.from({ length: shape.topicCount }, (_, at) => `${UNWATCHED_PREFIX}${at}`);
  }

  async prepare(): Promise<void> {
    const { world, hosts } = this.#stage;
    const { partitions, replicationFactor } = this.#shape;
    const { topics } = world.pick(hosts).services(world.cluster.administratorToken);
    for (const topic of this.#topics)
      await topics.createTopic({ topic, settings: { partitions, replicationFactor } });
  }

  /** @throws the first error that reaches a writer */
  async run(): Promise<void> {
    const { world } = this.#stage;
    const { megabytes, writerCount } = this.#shape;
    const value = new SeededRandom(1).bytes(1_000_000);
    const beganUs = world.nowUs;
    let sentCount = 0;
    const write = async (_: unknown, at: number) => {
      const host = world.cluster.addHost(`importer-${at}`);
      const log = host.connect(world.applicationToken, { timeoutMs: TIMEOUT_MS });
      const topic = log.topic(world.pick(this.#topics));
      while (sentCount < megabytes) {
        sentCount += 1;
        await topic.append({ key: `${sentCount}`, value });
      }
    };
    await Promise.all(Array.from({ length: writerCount }, write));
    world.count(
      "overload: kB/s of the import",
      Math.round((megabytes * 1e9) / (world.nowUs - beganUs)),
    );
  }

  /** Checks that the topics have as many records as were acknowledged. */
  verify(): void {
    const { cluster, report } = this.#stage.world;
    const count = cluster.machines
      .flatMap((machine) => cluster.nodeOf(machine)?.work.replicas.list() ?? [])
      .filter(({ entry }) => entry.name.startsWith(UNWATCHED_PREFIX))
      .filter(({ raft }) => raft.isLeaderReady)
      .reduce((sum, { machine }) => sum + machine.state.nextOffset, 0);
    const { megabytes } = this.#shape;
    if (count !== megabytes) report(`The import has ${count} records, expected ${megabytes}`);
  }
}

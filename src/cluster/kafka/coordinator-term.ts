import { type Abortable, AbortSource } from "../../base/abortable.ts";
import type { Random } from "../../base/environment.ts";
import { ProglogError } from "../../base/errors.ts";
import type { GroupParts, KafkaGroupChange } from "../../metadata/kafka-groups.ts";
import type { LocalNode } from "../local-node.ts";
import type { CoordinatorTerm } from "./kafka-cluster.ts";

/** The term that is current when it is created. The node must lead the catalogue. */
export class CatalogueTerm implements CoordinatorTerm {
  readonly term: number;
  readonly startMs: number;
  readonly random: Random;
  readonly #node: LocalNode;
  readonly #ended = new AbortSource();

  constructor(node: LocalNode, startMs: number) {
    this.startMs = startMs;
    this.#node = node;
    this.term = node.catalogue.replica.raft.term;
    this.random = node.random;
    void this.#watch();
  }

  get ended(): Abortable {
    const { catalogue } = this.#node;
    if (!catalogue.isLedHere || catalogue.replica.raft.term !== this.term) this.end();
    return this.#ended;
  }

  groups(): ReadonlyMap<string, GroupParts> {
    return this.#node.catalogue.state.kafka.groups.all;
  }

  /** A proposal that still waits for memory when the term ends is withdrawn, because its caller is aborted. */
  async save(change: KafkaGroupChange): Promise<void> {
    const bytes = change.parts.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const command = { kind: "kafkaGroup", ...change } as const;
    await this.#node.catalogue.propose(command, { caller: this.ended, extraBytes: bytes });
  }

  async confirm(): Promise<void> {
    await this.#node.catalogue.replica.raft.readIndex(this.ended);
    const { reason } = this.ended;
    if (reason !== undefined) throw reason;
  }

  tolerate(error: unknown): void {
    this.#node.errors.tolerate("server")(error);
  }

  end(): void {
    if (this.#ended.reason === undefined) this.#ended.abort(notCoordinator());
  }

  async #watch(): Promise<void> {
    while (this.ended.reason === undefined)
      await this.#node.changes.changed(this.#ended).catch(() => {});
  }
}

export function notCoordinator(): ProglogError {
  return new ProglogError("NOT_LEADER", "This server is not the coordinator of Kafka's groups");
}

import { hasReason, ProglogError, withMetadata } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import { partitionName } from "../../base/partitions.ts";
import { KIB } from "../../base/units.ts";
import type { ClusterTransactions } from "../../cluster/transactions/cluster-transactions.ts";
import type { CallKind, RequestOf } from "../../cluster/transactions/messages.ts";
import { topicNotFound } from "../../topics/definitions/errors.ts";
import type { RequestContext } from "../context.ts";
import { OBJECT_BYTES } from "../limits.ts";

/** The memory of the calls in flight, unless one call needs more. */
const IN_FLIGHT_BYTES = 256 * KIB;

/** The memory of a call beside its keys and records. */
const CALL_BYTES = 4 * KIB;

/** Makes the calls that delete or check the keys of one request in the partitions of one topic. */
export class PartitionSweep {
  readonly #transactions: ClusterTransactions;
  readonly #topic: string;
  readonly #context: RequestContext;
  readonly #verb: string;

  constructor(
    transactions: ClusterTransactions,
    topic: string,
    context: RequestContext,
    verb: "delete" | "check" = "delete",
  ) {
    this.#verb = verb;
    this.#transactions = transactions;
    this.#topic = topic;
    this.#context = context;
  }

  /**
   * Finds the partitions that have a record of one of the keys, even a tombstone or an open record. It needs no permission to read.
   * @returns for each of them, a flag for each key
   */
  async find(partitions: readonly number[], keys: readonly Uint8Array[]) {
    const found = new Map<number, Uint8Array>();
    const bytes = keys.reduce((sum, key) => sum + key.length + OBJECT_BYTES, 0);
    await this.each(partitions, bytes, async (partition) => {
      const { versions } = await this.call(partition, "findVersions", { keys, countsOpen: true });
      const flags = Uint8Array.from(versions, (one) => Number(one !== undefined));
      if (flags.includes(1)) found.set(partition, flags);
    });
    return found;
  }

  /** @param bytes the size of each call @throws RATE_LIMITED */
  async each(
    partitions: readonly number[],
    bytes: number,
    work: (partition: number) => Promise<void>,
  ) {
    const context = this.#context;
    const callBytes = CALL_BYTES + 2 * bytes;
    const atOnce = Math.min(partitions.length, Math.ceil(IN_FLIGHT_BYTES / callBytes));
    const refusal = context.retain(atOnce * callBytes);
    if (refusal !== undefined) throw refusal;
    try {
      await forEachOf(partitions, atOnce, async (partition) => {
        if (context.reason !== undefined) throw withMetadata(context.reason, { outcome: "none" });
        await work(partition);
      });
    } finally {
      context.free(atOnce * callBytes);
    }
  }

  /** @throws an error that names the `partition` */
  async call<Kind extends CallKind>(partition: number, kind: Kind, request: RequestOf<Kind>) {
    const topic = this.#topic;
    const name = partitionName(topic, partition);
    const partitionId = this.#transactions.partitionIdOf(name);
    if (partitionId === undefined) throw topicNotFound(name);
    try {
      return await this.#transactions.call(partitionId, kind, request);
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      const { cause } = thrown;
      if (!hasReason(thrown, "TRANSACTION_PENDING") || !(cause instanceof ProglogError))
        throw withMetadata(thrown, { partition: `${partition}` });
      const isDoubtful = kind === "appendCopies" && cause.metadata["outcome"] !== "none";
      throw new ProglogError(
        "NO_QUORUM",
        `Cannot ${this.#verb} a key of topic "${topic}": partition ${partition} may have the key, and is unavailable. ${cause.message}`,
        { metadata: { topic, partition, outcome: isDoubtful ? "unknown" : "none" }, cause },
      );
    }
  }
}

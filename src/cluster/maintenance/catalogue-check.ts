import { CATALOGUE_PARTITION_ID } from "../../metadata/catalogue-state.ts";
import { fingerprintOf } from "../../metadata/lost-changes.ts";
import { LogContradictedError } from "../../raft/errors.ts";
import type { CatalogueFingerprint } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";

const ANSWER_MS = 2_000;
const RETRY_MS = 1_500;

/**
 * Compares the catalogue here with that of the voters after each election, as `HistoryChecks` does for topics (ADR 66).
 * States can be compared only at the same entry, so it repeats until a majority of the voters is at this node's.
 */
export class CatalogueCheck {
  readonly #node: LocalNode;
  #fingerprint: CatalogueFingerprint | undefined;
  /** The term in which the states were found to be the same. It is forgotten when the leader is lost. */
  #checkedTerm: number | undefined;
  #dueMs = 0;
  /** The highest entry that another voter had applied at the last attempt. */
  #othersIndex: number | undefined;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  get fingerprint(): CatalogueFingerprint | undefined {
    const { catalogue } = this.#node;
    if (!catalogue.isOpen) return undefined;
    const { appliedIndex: index } = catalogue.replica.raft;
    if (this.#fingerprint?.index !== index)
      this.#fingerprint = { index, hash: fingerprintOf(catalogue.state) };
    return this.#fingerprint;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { catalogue, clock, directory, peers } = this.#node;
    const { raft, replicaId: ownId } = catalogue.replica;
    const { term, conf } = raft;
    if (raft.leaderReplicaId === undefined) this.#checkedTerm = undefined;
    if (raft.leaderReplicaId === undefined || raft.divergence !== undefined) return;
    if (this.#checkedTerm === term || clock.monotonicMs() < this.#dueMs) return;
    const asked = conf.voters.map(async (replicaId) => {
      const nodeId = directory.nodeOf(CATALOGUE_PARTITION_ID, replicaId);
      if (nodeId === undefined || replicaId === ownId) return [];
      const report = await peers
        .report(nodeId, { timeoutMs: ANSWER_MS, signal })
        .catch(this.#node.errors.tolerate("attempt"));
      return report === undefined ? [] : [{ nodeId, replicaId, theirs: report.catalogue }];
    });
    const answers = (await Promise.all(asked)).flat();
    const { index, hash } = this.fingerprint ?? { index: 0, hash: "" };
    const isMajority = (count: number) => count > conf.voters.length / 2;
    // A server reports no fingerprint until its catalogue is open.
    const agreeing = answers.filter(
      ({ theirs }) => theirs === undefined || (theirs.index === index && theirs.hash === hash),
    );
    if (isMajority(agreeing.length + Number(conf.voters.includes(ownId)))) {
      this.#checkedTerm = term;
      this.#othersIndex = undefined;
      return;
    }
    this.#dueMs = clock.monotonicMs() + RETRY_MS;
    const level = answers.filter(({ theirs }) => theirs?.index === index);
    for (const [otherHash, [first, ...more]] of Map.groupBy(level, ({ theirs }) => theirs?.hash)) {
      if (otherHash === hash || first === undefined || !isMajority(1 + more.length)) continue;
      const { nodeId, replicaId } = first;
      const why = `the majority has other topics, servers or tokens at entry ${index}`;
      raft.fail(new LogContradictedError(why, { nodeId, replicaId }));
      return;
    }
    // If a majority stays behind this replica, its log may have lost entries, and has to grow to be compared.
    const othersIndex = Math.max(0, ...answers.map(({ theirs }) => theirs?.index ?? 0));
    const isStuck = othersIndex === this.#othersIndex && isMajority(answers.length);
    this.#othersIndex = othersIndex;
    if (isStuck && raft.role !== "leader") await catalogue.padLeaderLog(index - othersIndex);
  }
}

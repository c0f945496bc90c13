import { type ConfState, type CoreMessage, CoreMessageType } from "./core.ts";
import {
  messageFrom,
  messageIndex,
  messageIsReject,
  messageLogTerm,
  messageTerm,
  messageType,
} from "./core-messages.ts";
import type { NodePartition, RaftNode } from "./raft-node.ts";

interface LogEnd {
  readonly term: number;
  readonly index: number;
}

export type RejoiningReplica = NodePartition & { readonly conf: ConfState };

/**
 * How a replica takes part that may have lost entries which it had acknowledged. It follows a leader and acknowledges
 * entries, but its vote elects a leader only when no other voter can have more entries.
 *
 *     start                      it begins a new term, in which its earlier acknowledgements do not
 *                                count: a leader of an earlier term steps down when it hears of it
 *     others elect a leader      that one has all committed entries, since it won without this vote
 *     they need its vote         it learns from the candidates where their logs end. When it knows
 *                                that of every voter, it votes for the one with the longest log
 *     end                        when its log has an entry of the new term or a later one, it has
 *                                all committed entries again that it had acknowledged
 *
 * ADR 66 has the reasons.
 */
export class Rejoining {
  readonly #node: RaftNode;
  readonly #replica: RejoiningReplica;
  /** Later than every term in which the replica had a leader, or voted, before it lost entries. */
  readonly #term: number;
  readonly #ends = new Map<number, LogEnd>();
  #isOver = false;

  private constructor(node: RaftNode, replica: RejoiningReplica, term: number) {
    this.#node = node;
    this.#replica = replica;
    this.#term = term;
  }

  /** Call it before the core is opened. @throws DISK_FAILED, DISK_FULL */
  static async begin(node: RaftNode, replica: RejoiningReplica): Promise<Rejoining> {
    const { journal } = node.options;
    const { replicaId } = replica;
    const { term: lastTerm = 0, commit = 0 } = journal.replica(replicaId) ?? {};
    const term = lastTerm + 1;
    // It votes for itself in that term, so that no other candidate gets this vote.
    const hardState = { term, vote: replicaId, commit };
    await new Promise<void>((resolve, reject) => {
      journal.appendRaft({ replicaId, entries: [], hardState, mustSync: true }, (error) => {
        if (error === undefined) resolve();
        else reject(error);
      });
    });
    return new Rejoining(node, replica, term);
  }

  /** True when it has all committed entries again that it had acknowledged. */
  get isOver(): boolean {
    this.#isOver ||= this.#logEnd.term >= this.#term;
    return this.#isOver;
  }

  get #logEnd(): LogEnd {
    const { journal } = this.#node.options;
    const { replicaId } = this.#replica;
    const index = journal.lastIndex(replicaId);
    return { index, term: journal.termAt(replicaId, index) ?? 0 };
  }

  /** Voters of which the end of the log is not known yet. */
  get unknownVoters(): readonly number[] {
    if (this.isOver) return [];
    const { replicaId, conf } = this.#replica;
    const { voters, votersOutgoing } = conf;
    const all = new Set([...voters, ...votersOutgoing]);
    return [...all].filter((id) => id !== replicaId && !this.#ends.has(id) && !this.#isGone(id));
  }

  /** Whether the core may process this message of another replica. */
  admits(message: CoreMessage): boolean {
    if (this.isOver) return true;
    const { vote, preVote, preVoteResponse, timeoutNow } = CoreMessageType;
    const type = messageType(message);
    if (type === timeoutNow) return false;
    // A rejection can tell about a later term.
    if (type === preVoteResponse) {
      return messageIsReject(message) || this.#mayLead(this.#replica.replicaId, this.#logEnd);
    }
    if (type !== vote && type !== preVote) return true;
    // Before an election a candidate asks with the term after its own.
    const term = messageTerm(message) - (type === preVote ? 1 : 0);
    // The core rejects it. The log's end that an earlier term tells may be outdated.
    if (term < this.#term) return true;
    const from = messageFrom(message);
    const end = { term: messageLogTerm(message), index: messageIndex(message) };
    this.#ends.set(from, end);
    return this.#mayLead(from, end);
  }

  /** That replica has left the partition for ever. */
  #isGone(replicaId: number): boolean {
    return this.#node.isGone(this.#replica.partitionId, replicaId);
  }

  #mayLead(candidate: number, end: LogEnd): boolean {
    if (this.unknownVoters.length > 0) return false;
    const others = [...this.#ends].filter(([id]) => id !== candidate && !this.#isGone(id));
    return others.every(([, { term, index }]) => {
      return term < end.term || (term === end.term && index <= end.index);
    });
  }
}

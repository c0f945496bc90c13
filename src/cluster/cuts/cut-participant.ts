import { isServerTopic } from "../../base/topic-names.ts";
import type { LocalNode } from "../local-node.ts";
import type { PartitionCheckpointer } from "../replicas/open-partition.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { CapturedCuts } from "./captured-cuts.ts";
import type { CutHandlers, MarkedReplica, RequestOf, ResponseOf } from "./messages.ts";

/** Transactions resume after this time, even if the server that takes the cut has failed. */
export const HOLD_MS_MAX = 1_000;

/** Two commands that are this far apart cannot have the same time. */
const QUIET_US = 1_000_000;

interface Hold {
  /** Cuts that overlap share the hold and its deadline. */
  readonly cutIds: Set<number>;
  /** The partitions that this server led when the hold began. */
  readonly terms: ReadonlyMap<PartitionCheckpointer, number>;
  readonly release: () => void;
}

/** Serves the requests of the server that takes a cut. Each is served in one turn of the event loop. */
export class CutParticipant implements CutHandlers {
  readonly #node: LocalNode;
  readonly #captured: CapturedCuts;
  #hold: Hold | undefined;

  constructor(node: LocalNode) {
    this.#node = node;
    this.#captured = new CapturedCuts(node.clock);
  }

  survey(): ResponseOf<"survey"> {
    const { catalogue, replicas } = this.#node;
    const topics = replicas.list().filter(({ entry }) => !isServerTopic(entry.name));
    const led = topics.filter(({ raft }) => raft.isLeaderReady);
    const used = topics.flatMap(({ entry: { id }, machine, raft }) => {
      const {
        archived,
        transactions: { lastUseUs },
      } = machine.state;
      if (lastUseUs === 0 && !machine.cutHooks.isInput) return [];
      const isCurrent = archived.generation === catalogue.state.archive.generation;
      return {
        id,
        isLed: raft.isLeaderReady,
        lastUseUs,
        archivedEnd: isCurrent ? archived.endOffset : 0,
      };
    });
    return { ledCount: led.length, used };
  }

  hold({ cutId }: RequestOf<"hold">): ResponseOf<"hold"> {
    this.#hold ??= this.#beginHold();
    this.#hold.cutIds.add(cutId);
    return {};
  }

  mark({ cutId }: RequestOf<"mark">): ResponseOf<"mark"> {
    const hold = this.#hold;
    if (!hold?.cutIds.delete(cutId)) return undefined;
    const { nextTopicId, topicsMade } = this.#node.catalogue.state;
    const timeUs = Math.floor(this.#node.clock.wallUs());
    const topics = this.#node.replicas.list().filter(({ checkpointer }) => !checkpointer.isStopped);
    const isHeld = ({ raft, checkpointer }: LocalReplica) =>
      raft.isLeaderReady && hold.terms.get(checkpointer) === raft.term;
    this.#captured.add(cutId, topics.filter(isHeld).filter(hasTransactions), {
      timeUs,
      topicsMade,
    });
    const replicas = topics.map((replica) => {
      const { machine, raft, replicaId } = replica.checkpointer;
      return {
        id: replica.entry.id,
        name: replica.entry.name,
        replicaId,
        term: raft.term,
        lastUseUs: machine.state.transactions.lastUseUs,
        isInput: machine.cutHooks.isInput,
        led: isHeld(replica) ? describeLed(replica.checkpointer, timeUs) : undefined,
      };
    });
    if (hold.cutIds.size === 0) hold.release();
    // A quiesced partition holds no election until something wakes it, and the next cut needs its leader.
    for (const { raft } of topics) if (raft.leaderReplicaId === undefined) raft.wake();
    return { timeUs, nextTopicId, replicas };
  }

  resolve(request: RequestOf<"resolve">): ResponseOf<"resolve"> {
    this.#captured.resolve(request);
    return {};
  }

  read(request: RequestOf<"read">): ResponseOf<"read"> {
    return this.#captured.read(request);
  }

  close(): void {
    this.#hold?.release();
    this.#captured.close();
  }

  #beginHold(): Hold {
    const { promise, resolve } = Promise.withResolvers<void>();
    const terms = new Map<PartitionCheckpointer, number>();
    for (const { machine, raft, checkpointer } of this.#node.replicas.list()) {
      if (!raft.isLeaderReady) continue;
      terms.set(checkpointer, raft.term);
      machine.cutHooks.hold = promise;
    }
    const release = () => {
      cancel();
      for (const { machine } of terms.keys()) machine.cutHooks.hold = undefined;
      this.#hold = undefined;
      resolve();
    };
    const cancel = this.#node.clock.schedule(HOLD_MS_MAX, release);
    return { cutIds: new Set(), terms, release };
  }
}

function hasTransactions({ machine }: LocalReplica): boolean {
  return machine.state.transactions.lastUseUs > 0;
}

function describeLed(
  { machine, raft }: PartitionCheckpointer,
  timeUs: number,
): MarkedReplica["led"] {
  const { decisions, nextOffset, transactions } = machine.state;
  const coordinatorIds = new Set(Array.from(transactions.open(), ({ key }) => key.coordinatorId));
  const commits = [...decisions.pending.values()].filter(({ isCommitted }) => isCommitted);
  return {
    voterSets: [raft.conf.voters, raft.conf.votersOutgoing].filter(({ length }) => length > 0),
    isQuiet: transactions.openCount === 0 && Math.abs(timeUs - transactions.lastUseUs) >= QUIET_US,
    logEndOffset: nextOffset,
    coordinatorIds: [...coordinatorIds],
    committed: commits.map(({ number }) => number),
  };
}

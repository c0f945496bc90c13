import type { Abortable } from "../../base/abortable.ts";
import { assert, ProglogError } from "../../base/errors.ts";
import type { Enlistment } from "../../topics/transactions/commands.ts";
import { Cuts } from "../cuts/cuts.ts";
import { findUncommittedGroup } from "../kafka-split-offsets.ts";
import type { LocalNode } from "../local-node.ts";
import { findOrderedBacklog } from "../ordered-backlog.ts";
import { PartitionLeaders } from "../partition-leaders.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { Administration } from "./administration.ts";
import type {
  ClusterTransactions,
  Committed,
  NativeTransaction,
  TransactionPart,
} from "./cluster-transactions.ts";
import { Completer } from "./completer.ts";
import { type DelegatedRequest, delegatedTransaction } from "./delegation.ts";
import { decisionsOf } from "./deletion.ts";
import { Heirs } from "./heirs.ts";
import { type GetLayout, KafkaCoordinator } from "./kafka-coordinator.ts";
import { KeyCalls } from "./key-calls.ts";
import type { Claim } from "./messages.ts";
import { NativeCoordinator } from "./native-coordinator.ts";
import { Participant } from "./participant.ts";
import { PartitionCalls } from "./partition-calls.ts";
import { hasRecords } from "./parts.ts";
import { barrier } from "./propose.ts";
import { RetryClock } from "./retry-clock.ts";
import { Sweeper } from "./sweeper.ts";

/** The part that one server plays in transactions. */
export class Transactions implements ClusterTransactions {
  readonly kafka: KafkaCoordinator;
  readonly administration: Administration;
  readonly counts: ClusterTransactions["counts"];
  readonly calls: PartitionCalls;
  readonly cuts: Cuts;
  readonly sweeper: Sweeper;
  readonly #node: LocalNode;
  readonly #participant: Participant;
  readonly #native: NativeCoordinator;
  readonly #heirs: Heirs;

  constructor(node: LocalNode, layout: GetLayout) {
    const leaders = new PartitionLeaders(node);
    const keys = new KeyCalls(node.clock);
    const calls = new PartitionCalls(node, leaders, {
      append: (topic, request, caller) => this.#participant.append(topic, request, caller),
      appendWithOptions: async (topic, request, caller) => {
        const { duplicates, ...range } = await this.#participant.append(topic, request, caller);
        return { ...range, duplicates: duplicates.map(({ index }) => index) };
      },
      appendReporting: (topic, request, caller) => this.#participant.append(topic, request, caller),
      appendRouted: (topic, request, caller) => this.#participant.append(topic, request, caller),
      splits: async ({ handle, machine }) => {
        handle.splitGate.check();
        return machine.state.lineage?.splits ?? [];
      },
      hold: (topic, request, caller) => this.#participant.hold(topic, request, caller),
      validate: (topic, request, caller) => this.#participant.validate(topic, request, caller),
      stageOffset: (topic, request, caller) =>
        this.#participant.stageOffset(topic, request, caller),
      end: async (topic, request, caller) => {
        await this.#participant.end(topic, request, caller);
        await this.#heirs.passOn(topic, request.key);
        return {};
      },
      findVersions: (topic, request, caller) => keys.findVersions(topic, request, caller),
      findRepeats: (topic, request, caller) => keys.findRepeats(topic, request, caller),
      findClaimed: (topic, request, caller) => keys.findClaimed(topic, request, caller),
      findIds: (topic, request, caller) => keys.findIds(topic, request, caller),
      findOrderedBacklog: (topic, _request, caller) => findOrderedBacklog(topic, caller),
      findUncommittedGroup: (topic, request, caller) =>
        findUncommittedGroup(node, topic, request, caller),
      appendCopies: (topic, request, caller) => keys.appendCopies(topic, request, caller),
      describeRecord: (topic, request) => keys.describeRecord(topic, request),
      isLive: (topic, { number }, caller) => this.#isLive(topic, number, caller),
      join: (_topic, request, caller) => this.kafka.join(request, caller),
      abort: (_topic, request, caller) => this.kafka.abort(request, caller),
      decisions: decisionsOf,
      commit: (topic, request, caller) => this.#commitDelegated(topic, request, caller),
      commitExtended: async (topic, request, caller) =>
        (await this.#commitDelegated(topic, request, caller))?.filter(hasRecords),
      commitReporting: (topic, request, caller) => this.#commitDelegated(topic, request, caller),
      commitRouted: (topic, request, caller) => this.#commitDelegated(topic, request, caller),
      list: (topic, request) => this.administration.describe(topic, request),
      deleteId: (_topic, { name }, caller) => this.kafka.delete(name, caller).then(() => ({})),
    });
    const completer = new Completer(node, calls);
    const retryClock = new RetryClock(node);
    this.#node = node;
    this.calls = calls;
    this.cuts = new Cuts(node);
    this.administration = new Administration(node, calls);
    this.counts = completer.counts;
    this.kafka = new KafkaCoordinator(node, leaders, completer, layout);
    this.#participant = new Participant(node, calls);
    this.#native = new NativeCoordinator(node, calls, completer, retryClock);
    this.#heirs = new Heirs(node, calls);
    this.sweeper = new Sweeper(node, {
      calls,
      completer,
      heirs: this.#heirs,
      kafka: this.kafka,
      retryClock,
    });
  }

  async close(): Promise<void> {
    this.calls.close();
    this.cuts.close();
  }

  readonly call: ClusterTransactions["call"] = (...call) => this.calls.call(...call);

  partitionIdOf(name: string): number | undefined {
    return this.#node.catalogue.state.get(name)?.id;
  }

  partitionNameOf(partitionId: number): string | undefined {
    return this.#node.catalogue.state.byId(partitionId)?.name;
  }

  async enlist<T>(
    partitionId: number,
    claim: Claim,
    use: (enlistment: Enlistment) => Promise<T>,
  ): Promise<T> {
    return await this.#participant.enlist(this.#led(partitionId), claim, use);
  }

  async commit(
    coordinatorId: number,
    transaction: NativeTransaction,
    caller: Abortable,
  ): Promise<Committed> {
    return await this.#native.commit(this.#led(coordinatorId), transaction, caller);
  }

  async commitOnce(parts: readonly TransactionPart[], writer: string | undefined) {
    const coordinatorId = parts.find(({ records }) => records.length > 0)?.partitionId;
    assert(coordinatorId !== undefined, "A transaction without records needs no coordinator");
    const { random } = this.#node;
    const id = `${random.safeInteger().toString(36)}.${random.safeInteger().toString(36)}`;
    const transaction = { id, writer, firstAttemptMs: undefined };
    // The delegation would report the same failure with an unknown outcome.
    await this.calls.awaitLeader(coordinatorId);
    return await this.#native.delegation.send(coordinatorId, transaction, parts);
  }

  /** @throws NOT_LEADER */
  #led(partitionId: number): LocalReplica {
    const replica = this.#node.replicas.get(partitionId);
    if (replica?.raft.isLeaderReady) return replica;
    const metadata = { topic: replica?.entry.name, outcome: "none" };
    throw new ProglogError("NOT_LEADER", "This server does not lead the partition", { metadata });
  }

  async #commitDelegated(topic: LocalReplica, request: DelegatedRequest, caller: Abortable) {
    const transaction = delegatedTransaction(request, this.#node.clock.monotonicMs());
    const ranges = await this.#native.commit(topic, transaction, caller);
    return ranges && Array.from(ranges, ([partitionId, range]) => ({ ...range, partitionId }));
  }

  async #isLive(coordinator: LocalReplica, number: number, caller: Abortable): Promise<boolean> {
    const { state } = coordinator.machine;
    const isKnown = () =>
      state.decisions.pending.has(number) || state.transactionalIds.open.has(number);
    if (isKnown() || this.#native.isRunning({ coordinatorId: coordinator.entry.id, number }))
      return true;
    // A commit whose proposer has given up may still be in the log. A linearizable read would not wait for it.
    await barrier(coordinator, caller);
    return isKnown();
  }
}

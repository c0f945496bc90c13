import type { TestContext } from "node:test";
import { RestorePlanner } from "../../../../../src/archive/restoring/restore-plan.ts";
import { CutParticipant } from "../../../../../src/cluster/cuts/cut-participant.ts";
import { KafkaCoordinator } from "../../../../../src/cluster/transactions/kafka-coordinator.ts";
import { Participant } from "../../../../../src/cluster/transactions/participant.ts";
import { PartitionCalls } from "../../../../../src/cluster/transactions/partition-calls.ts";
import { Sweeper } from "../../../../../src/cluster/transactions/sweeper.ts";
import { FrameWriter } from "../../../../../src/kafka/wire/encode.ts";
import { Replica } from "../../../../../src/raft/replica.ts";
import { FETCH_PARTITION } from "../../../../../src/service/kafka/fetch.ts";
import { ClassicGroup } from "../../../../../src/service/kafka/groups/classic-group.ts";
import { ConnectionOrder } from "../../../../../src/service/kafka/transactions/connection-order.ts";
import { PartitionState } from "../../../../../src/topics/state/partition-state.ts";
import { DecisionTable } from "../../../../../src/topics/transactions/decisions.ts";
import { AbortedFilter } from "../../../../../src/topics/transactions/filter.ts";
import { TransactionTable } from "../../../../../src/topics/transactions/table.ts";
import type { RACES } from "./races.ts";

type Mock = TestContext["mock"];

interface Mutant {
  /** The events that make the fault visible. */
  readonly race: keyof typeof RACES;
  /** What the model must report first. */
  readonly violation: RegExp;
  readonly introduce: (mock: Mock) => unknown;
}

/** Servers with one fault each: first those that other systems have had, and then those without one of our defences. */
export const MUTANTS: Readonly<Record<string, Mutant>> = {
  "the stable offset is too high by one (Redpanda)": {
    race: "readers meet open and aborted records",
    violation: /beyond the open record/,
    introduce: (mock) =>
      withStableOffset(mock, ({ transactions }) => transactions.firstOpenOffset + 1),
  },
  "the stable offset is ahead of the applied outcomes (Redpanda)": {
    race: "readers meet open and aborted records",
    violation: /beyond the open record/,
    introduce(mock) {
      const decided = new Set<number>();
      wrap(mock, DecisionTable.prototype, "add", (add) => (decision) => {
        decided.add(decision.number);
        add(decision);
      });
      withStableOffset(mock, ({ transactions }) => {
        const open = [...transactions.open()].filter(({ key }) => !decided.has(key.number));
        return Math.min(...open.map(({ records }) => records.nextFrom(0)));
      });
    },
  },
  "a commit is acknowledged although a partition lacks it (Redpanda)": {
    race: "calls between the partitions fail after the decision",
    violation: /Lost write/,
    introduce: (mock) =>
      wrap(
        mock,
        PartitionCalls.prototype,
        "call",
        (call) => (id, kind, request) =>
          kind === "end" ? call(id, kind, request).catch(() => ({})) : call(id, kind, request),
      ),
  },
  "a transaction begins only in the memory of its coordinator (Redpanda)": {
    race: "Kafka's coordinator changes during a transaction",
    violation: /Lost write/,
    introduce(mock) {
      const terms = new WeakMap<PartitionState, number>();
      wrap(
        mock,
        PartitionState.prototype,
        "apply",
        (apply, state) => (command, index, term, keys) => {
          const ids = state.transactionalIds;
          if (terms.get(state) !== term)
            for (const id of [...ids.open.values()]) ids.set({ ...id, open: undefined });
          terms.set(state, term);
          return apply(command, index, term, keys);
        },
      );
    },
  },
  "nothing ends an abandoned transaction (Redpanda)": {
    race: "a native coordinator crashes before its decision",
    violation: /stays open/,
    introduce: (mock) => mock.method(Sweeper.prototype, "sweep", () => {}),
  },
  "an outcome applies to whichever transaction its producer has open (Bufstream)": {
    race: "an abort reaches a participant again during the next transaction",
    violation: /Lost write/,
    introduce(mock) {
      const producerIds = new Map<number, number | undefined>();
      wrap(mock, TransactionTable.prototype, "end", (end, table) => (key, ...rest) => {
        for (const open of table.open())
          producerIds.set(open.key.number, open.producer?.producerId);
        return end(table.openOf(producerIds.get(key.number) ?? -1)?.key ?? key, ...rest);
      });
    },
  },
  "the stable offset is cached until the next append (Bufstream)": {
    race: "two producers write to two partitions in opposite orders",
    violation: /does not arrive/,
    introduce(mock) {
      const cached = new WeakMap<PartitionState, { nextOffset: number; stable: number }>();
      withStableOffset(mock, (state) => {
        const { nextOffset, transactions } = state;
        if (cached.get(state)?.nextOffset !== nextOffset)
          cached.set(state, { nextOffset, stable: transactions.firstOpenOffset });
        return cached.get(state)?.stable ?? 0;
      });
    },
  },
  "an error of Produce has the offset 0 (Bufstream)": {
    race: "a zombie produces and commits",
    violation: /with an offset/,
    introduce: (mock) =>
      wrap(
        mock,
        FrameWriter.prototype,
        "struct",
        (write) =>
          (fields, value, ...rest) =>
            write(
              fields,
              "baseOffset" in value && value.baseOffset === -1
                ? { ...value, baseOffset: 0 }
                : value,
              ...rest,
            ),
      ),
  },
  "a Fetch with a small limit omits a record (Bufstream)": {
    race: "readers meet open and aborted records",
    violation: /A Fetch .* skips record/,
    introduce: (mock) =>
      wrap(mock, FETCH_PARTITION, "serve", (serve) => (node, request, ...rest) => {
        const isSkipped =
          request.bytesMax < 1_000 && node.topicOf(request).mayHaveFrom(request.offset);
        return serve(node, { ...request, offset: request.offset + Number(isSkipped) }, ...rest);
      }),
  },
  "EndTxn of version 1 is accepted on an older connection (KAFKA-17754)": {
    race: "an EndTxn of version 1 arrives during the next transaction",
    violation: /nobody has committed/,
    introduce: (mock) => mock.method(ConnectionOrder.prototype, "admitEnd", () => {}),
  },
  "EndTxn of version 2 keeps the epoch (KAFKA-17754)": {
    race: "an EndTxn of version 2 arrives during the next transaction",
    violation: /nobody has committed/,
    introduce: (mock) =>
      wrap(
        mock,
        KafkaCoordinator.prototype,
        "end",
        (end) =>
          (request, ...rest) =>
            end({ ...request, raisesEpoch: false }, ...rest),
      ),
  },

  "reads do not filter aborted records": {
    race: "readers meet open and aborted records",
    violation: /has the aborted record/,
    introduce: (mock) => wrap(mock, AbortedFilter.prototype, "apply", () => (run) => run),
  },
  "linearizable reads ignore the open records of native transactions": {
    race: "a reader arrives when only one partition has the outcome",
    violation: /Half a transaction/,
    introduce: (mock) => mock.method(TransactionTable.prototype, "countOpenNative", () => 0),
  },
  "a native decision is valid in any term": {
    race: "a native coordinator loses and regains its leadership",
    violation: /Lost write/,
    introduce: (mock) =>
      wrap(mock, PartitionState.prototype, "apply", (apply) => (change, index, term, keys) => {
        const command = change.kind === "transaction" ? change.command : undefined;
        return apply(change, index, command?.kind === "commit" ? command.term : term, keys);
      }),
  },
  "a coordinator aborts without a barrier": {
    race: "a caller gives up while the decision is replicated",
    violation: /Lost (write|input)/,
    introduce: (mock) =>
      wrap(
        mock,
        Replica.prototype,
        "propose",
        (propose) => (change, options) =>
          change.command?.kind === "barrier"
            ? Promise.resolve({ kind: "done" })
            : propose(change, options),
      ),
  },
  "a partition forgets which transactions have ended": {
    race: "a transaction is aborted after its first batch was confirmed",
    violation: /Hanging transaction/,
    introduce: (mock) =>
      wrap(
        mock,
        TransactionTable.prototype,
        "refusalOf",
        (refusalOf) => (enlistment) =>
          enlistment.opening === undefined ? refusalOf(enlistment) : undefined,
      ),
  },
  "keys that are only read are not validated": {
    race: "two transactions each write what the other has read",
    violation: /Not serializable/,
    introduce: (mock) => mock.method(Participant.prototype, "validate", async () => ({})),
  },
  "a coordinator forgets the IDs of native transactions": {
    race: "a Commit arrives twice",
    violation: /which it already has/,
    introduce: (mock) => mock.method(DecisionTable.prototype, "remember", () => {}),
  },
  "a former member may send offsets": {
    race: "a member is replaced before it sends its offsets",
    violation: /which duplicates/,
    introduce: (mock) => mock.method(ClassicGroup.prototype, "checkTransactionalCommit", () => {}),
  },
  "OffsetFetch ignores pending offsets": {
    race: "a member is replaced before it commits",
    violation: /which duplicates/,
    introduce: (mock) => mock.method(TransactionTable.prototype, "hasPendingOffset", () => false),
  },
  "a cut does not hold transactions back": {
    race: "a transaction runs between the marks of a cut",
    violation: /has restored a part of transaction/,
    introduce: withoutHold,
  },
  "a cut has a settlement without its output": {
    race: "a worker settles between the marks of a cut",
    violation: /Lost input/,
    introduce: withoutHold,
  },
  "a cut has an output without its Kafka offset": {
    race: "a Kafka pipeline commits between the marks of a cut",
    violation: /Repeated input/,
    introduce: withoutHold,
  },
  "a restore keeps the records that its cut omits": {
    race: "a cut has a committed record behind an open one",
    violation: /has restored a part of transaction/,
    introduce: (mock) =>
      wrap(
        mock,
        RestorePlanner.prototype,
        "planTo",
        (planTo) =>
          (end, ...rest) =>
            planTo({ ...end, omitted: undefined }, ...rest),
      ),
  },
  "a cut ignores the decisions of coordinators": {
    race: "a cut is taken when only one partition has the outcome",
    violation: /has restored a part of transaction/,
    introduce: (mock) =>
      wrap(
        mock,
        CutParticipant.prototype,
        "resolve",
        (resolve) => (request) => resolve({ ...request, committed: [] }),
      ),
  },
};

/** The signature of a method, without its type parameters. */
type Plain<F> = F extends (...values: infer Values) => infer Result
  ? (...values: Values) => Result
  : never;

/** Replaces a method until the test ends. */
function wrap<T extends object, K extends keyof T>(
  mock: Mock,
  prototype: T,
  name: K,
  replacement: (original: Plain<T[K]>, self: T) => Plain<T[K]>,
): void {
  const methods = prototype as Record<string, (...values: unknown[]) => unknown>;
  const original = methods[name as string];
  mock.method(methods, name as string, function (this: T, ...values: unknown[]) {
    return replacement(original?.bind(this) as Plain<T[K]>, this)(...values);
  });
}

function withoutHold(mock: Mock): void {
  const { hold } = CutParticipant.prototype;
  mock.method(CutParticipant.prototype, "hold", () => ({}));
  wrap(mock, CutParticipant.prototype, "mark", (mark, participant) => (request) => {
    hold.call(participant, request);
    return mark(request);
  });
}

function withStableOffset(mock: Mock, offsetOf: (state: PartitionState) => number): void {
  mock.getter(PartitionState.prototype, "stableOffset", function (this: PartitionState) {
    return Math.min(this.nextOffset, offsetOf(this));
  });
}

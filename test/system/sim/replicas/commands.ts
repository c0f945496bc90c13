/* One generator for each kind of replicated command. A new kind does not compile until it has one. */
import { AbortSource } from "../../../../src/base/abortable.ts";
import { ERASE_AUTO, ERASE_OFF, ERASE_ON } from "../../../../src/base/setting-definitions.ts";
import { nextEnd } from "../../../../src/topics/cleanup/compaction-plan.ts";
import { type GroupSettings, ORDER_TOTAL } from "../../../../src/topics/definitions/settings.ts";
import { nextAbortedErasedEnd } from "../../../../src/topics/erasure/aborted-eraser.ts";
import {
  type GroupCommand,
  OUTCOME_DEAD_LETTER,
  OUTCOME_RENEWED,
} from "../../../../src/topics/groups/commands.ts";
import type { PartitionCommand, ProposedCommand } from "../../../../src/topics/state/commands.ts";
import {
  type ErasureStep,
  erasesKeys,
  wholeStep,
} from "../../../../src/topics/state/erasure-point.ts";
import type { TransactionCommand } from "../../../../src/topics/transactions/commands.ts";
import { append, appendDelayed, openProducer } from "./appends.ts";
import type { PlacedReplica } from "./cluster.ts";
import { drawGroupSettings, drawTopicChanges } from "./settings.ts";
import { splitTopic } from "./splits.ts";
import type { Turn } from "./turn.ts";

export type CommandKind =
  | Exclude<ProposedCommand["kind"], "group" | "transaction">
  | `group ${GroupCommand["kind"]}`
  | `transaction ${TransactionCommand["kind"]}`;

export function kindOf(command: PartitionCommand): CommandKind {
  if (command.kind === "group") return `group ${command.command.kind}`;
  if (command.kind === "transaction") return `transaction ${command.command.kind}`;
  return command.kind === "restore" && command.usesRuns ? "restore-sparse" : command.kind;
}

/**
 * Makes the leader propose a command of its kind, or works towards one that only the leader itself may propose. The weight
 * says how often it runs.
 */
type Generator = readonly [weight: number, generate: (turn: Turn) => unknown];

/** `restore.ts` proposes these in their order. */
const RESTORE: Generator = [0, () => {}];

/** The leaders propose these by themselves. */
const AFTER_SPLIT: Generator = [0, () => {}];

/** Few runs have a running job at their split, so this stands for a leader's late repetition. */
function repeatHandover(
  turn: Turn,
  step: { kind: "take-over"; outcomes: [] } | { kind: "end-handover" },
) {
  const isOver = turn.state.lineage !== undefined && !turn.state.groups.hasHandover;
  return isOver && turn.proposeToGroup({ ...step, group: turn.group() });
}

function shortenTombstoneRetention({ isCurrent, leader }: Turn) {
  return isCurrent && leader.handle.update({ deletionRetentionMs: 0, removesTombstones: "" }, []);
}

const NEVER = new AbortController().signal;

export const GENERATORS: Readonly<Record<CommandKind, Generator>> = {
  append: [150, append],
  open: [1, (turn) => openProducer(turn, "at level 1")],
  "open-above": [2, openProducer],
  trim: [1, trim],
  "trim-counted": [1, trimPassed],
  "keep-jobs": [1, trimKeeping],
  "trim-keeping": [1, trimKeeping],
  settings: [
    2,
    ({ draw, leader }) =>
      leader.handle.update(drawTopicChanges(draw), draw.some(["segment.ms"] as const, 0.2)),
  ],
  clock: [1, ({ leader }) => leader.handle.resetTime()],
  "reset-id-times": [1, ({ leader }) => leader.handle.resetIdTimes()],
  // Only the focus on splits gives it a weight.
  split: [0, splitTopic],
  "finish-split": AFTER_SPLIT,
  prune: AFTER_SPLIT,
  "group take-over": [0, (turn) => repeatHandover(turn, { kind: "take-over", outcomes: [] })],
  "group end-handover": [0, (turn) => repeatHandover(turn, { kind: "end-handover" })],
  "walked-deadlines": [
    1,
    ({ draw, isCurrent, leader }) =>
      isCurrent && leader.handle.update({ keyTtlMs: draw.one([0, 1_000, 1_000]) }, []),
  ],
  compact: [8, compact],
  sizes: [1, async ({ leader }) => leader.handle.recordSizes(await leader.machine.sizes.measure())],
  "index-keys": [0.3, ({ leader }) => leader.handle.indexKeys()],
  "erase-keys": [4, (turn) => eraseKeys(turn, ERASE_ON)],
  "erase-marked-keys": [4, (turn) => eraseKeys(turn, ERASE_AUTO)],
  "erase-keys-except": [2, eraseKeysExcept],
  "settings-promising": [
    0.5,
    ({ draw, leader }) =>
      leader.handle.update({ eraseDeletedKeys: draw.integer(ERASE_OFF, ERASE_AUTO) }, []),
  ],
  "end-promise": [
    0.5,
    ({ leader, state: { keyErasure } }) =>
      keyErasure.promised && leader.handle.endPromise(keyErasure.promised),
  ],
  "note-deletion": [0.5, ({ leader }) => leader.handle.noteDeletion()],
  "erase-trimmed": [
    0.5,
    ({ leader }) => (leader.machine.copies.holdsPlans ? undefined : leader.handle.eraseTrimmed()),
  ],
  "note-erased": [1, shortenTombstoneRetention],
  "remove-tombstones": [1, shortenTombstoneRetention],
  archived: [
    1,
    (turn) => turn.propose({ kind: "archived", generation: 1, endOffset: turn.offset() }),
  ],
  restore: RESTORE,
  "restore-sparse": RESTORE,
  "restore-state": RESTORE,
  "end-restore": RESTORE,
  "end-restore-above": RESTORE,
  "end-restore-exact": RESTORE,

  release: [5, (turn) => appendDelayed(turn, 1_000)],
  "erase-copies": [2, (turn) => appendDelayed(turn, 10)],
  "change-delayed": [1, changeDelayed],
  "cancel-delayed": [1, changeDelayed],
  "register-schedule": [1, registerSchedule],
  "delete-schedule": [1, (turn) => turn.propose({ kind: "delete-schedule", name: turn.name("s") })],
  "kafka-offset": [
    2,
    (turn) => {
      const { offset, metadata, ...stamp } = kafkaOffset(turn);
      const committed = turn.draw.maybe(0.8, () => ({ offset, metadata }));
      return turn.propose({ kind: "kafka-offset", ...stamp, committed });
    },
  ],
  "forget-kafka-producers": [
    1,
    (turn) => turn.propose({ kind: "forget-kafka-producers", beforeUs: turn.recentUs() }),
  ],

  "group create-group": [
    3,
    (turn) => turn.groups.create(turn.name("g"), turn.offset(), drawGroupSettings(turn.draw, true)),
  ],
  "group update-group": [
    2,
    (turn) => {
      if (turn.draw.chance(0.5)) return shortenLease(turn);
      const changes = drawGroupSettings(turn.draw, false);
      return turn.groups.update(turn.group(), changes, []);
    },
  ],
  "group delete-group": [0.3, (turn) => turn.groups.delete(turn.group())],
  "group move-group": [
    1,
    (turn) => turn.groups.move(turn.group(), turn.offset(), { skipsUnfinished: true }),
  ],
  "group rewind-group": [2, (turn) => turn.groups.move(turn.group(), turn.offset())],
  "group deliver": [20, receive],
  "group settle": [10, (turn) => turn.groups.settle(memberCall(turn))],
  "group tick": [1, (turn) => turn.proposeToGroup({ kind: "tick" })],
  "group leave-behind": [
    0.5,
    (turn) => turn.proposeToGroup({ kind: "leave-behind", group: turn.group() }),
  ],
  "group pack-dead-letters": [
    1,
    (turn) => {
      const bytes = { rowBytes: turn.draw.scaled(1, 1e6), failureBytes: turn.draw.scaled(1, 1e6) };
      return turn.proposeToGroup({ kind: "pack-dead-letters", group: turn.group(), ...bytes });
    },
  ],
  "group unpack-dead-letters": [
    1,
    (turn) => turn.proposeToGroup({ kind: "unpack-dead-letters", group: turn.group(), count: 2 }),
  ],
  "group retry-dead-letters": [1, (turn) => turn.groups.retryDeadLetters(...failedRecords(turn))],
  "group retry-failed": [1, (turn) => turn.groups.retryDeadLetters(...failedRecords(turn), true)],
  "group skip-dead-letters": [1, (turn) => turn.groups.skipDeadLetters(...failedRecords(turn))],
  "group skip-failed": [1, (turn) => turn.groups.skipDeadLetters(...failedRecords(turn), true)],
  "group change-job": [3, (turn) => changeJob(turn, turn.offset())],

  "transaction end": [
    12,
    (turn) => {
      const { key } = turn.draw.any(turn.state.transactions.open()) ?? turn.enlistment();
      return turn.proposeToTransaction({ kind: "end", key, isCommitted: turn.draw.chance(0.5) });
    },
  ],
  "transaction stage-offset": [
    1,
    (turn) => {
      const [enlistment, pending] = [turn.enlistment(), kafkaOffset(turn)];
      return turn.proposeToTransaction({ kind: "stage-offset", enlistment, pending });
    },
  ],
  "transaction hold": [
    1,
    (turn) => {
      const [enlistment, settlement] = [turn.enlistment(), transactionSettlement(turn)];
      return turn.proposeToTransaction({ kind: "hold", enlistment, settlement });
    },
  ],
  "transaction erase-aborted": [2, eraseAborted],
  "transaction forget-aborted": [
    1,
    ({ leader }) => leader.node.work.retention.planner.planCompaction(),
  ],
  "transaction passed-on": [
    1,
    (turn) =>
      turn.isCurrent &&
      turn.proposeToTransaction({ kind: "passed-on", key: { coordinatorId: 1, number: 1 } }),
  ],
  "transaction pack-producers": [
    1,
    (turn) => turn.proposeToTransaction({ kind: "pack-producers", countMax: 2 }),
  ],
  "transaction commit": [
    2,
    (turn) =>
      turn.proposeToTransaction({
        kind: "commit",
        number: turn.unique(),
        term: turn.leader.raft.term,
        id: turn.name("c"),
        replacesOldestId: turn.draw.chance(0.2),
        partitionIds: [],
        settlement: turn.draw.maybe(0.5, () => transactionSettlement(turn)),
      }),
  ],
  "transaction complete": [
    1,
    (turn) => {
      const number = turn.draw.any(turn.state.decisions.pending.keys()) ?? 1;
      return turn.proposeToTransaction({ kind: "complete", number });
    },
  ],
  "transaction barrier": [0.5, (turn) => turn.proposeToTransaction({ kind: "barrier" })],
  "transaction expire-ids": [
    0.5,
    (turn) => turn.proposeToTransaction({ kind: "expire-ids", beforeUs: turn.recentUs() }),
  ],
  "transaction keep-id": [
    1,
    (turn) => {
      const kept = { id: turn.name("c"), number: undefined, replacesOldestId: false };
      return turn.proposeToTransaction({ kind: "keep-id", ...kept });
    },
  ],
  "transaction init-producer": [
    2,
    (turn) => {
      const { producer, ...known } = transactionalId(turn);
      const fields = { name: producer.name, scope: "", timeoutMs: 3_600_000 };
      const claimed = turn.draw.maybe(0.3, () => producer);
      return turn.proposeToTransaction({ kind: "init-producer", ...known, ...fields, claimed });
    },
  ],
  "transaction add-partitions": [
    2,
    (turn) => {
      const fields = { mayBegin: true, partitionIds: [], topics: [] };
      return turn.proposeToTransaction({
        kind: "add-partitions",
        ...transactionalId(turn),
        ...fields,
      });
    },
  ],
  "transaction decide": [
    2,
    (turn) => {
      const fields = { isCommitted: turn.draw.chance(0.5), raisesEpoch: turn.draw.chance(0.5) };
      return turn.proposeToTransaction({ kind: "decide", ...transactionalId(turn), ...fields });
    },
  ],
  "transaction force-abort": [
    0.5,
    (turn) => {
      const { producer, ...known } = transactionalId(turn);
      return turn.proposeToTransaction({ kind: "force-abort", name: producer.name, ...known });
    },
  ],
  "transaction delete-id": [
    0.5,
    (turn) => turn.proposeToTransaction({ kind: "delete-id", name: turn.name("x") }),
  ],
};

export async function trim({ draw, leader, state }: Turn): Promise<void> {
  const { startOffset, stableOffset } = state;
  const part = draw.one([0.05, 0.1, 0.2, 0.5, 0.9, 0.97, 1]);
  const beforeOffset = startOffset + Math.floor(part * (stableOffset - startOffset));
  if (await mayTrim(leader, beforeOffset)) await leader.handle.trim(beforeOffset);
}

/** Retention and `TrimTopic` wait in the same way. */
async function mayTrim(leader: PlacedReplica, beforeOffset: number): Promise<boolean> {
  return (await leader.node.work.retention.trimHold.findHolders(leader, beforeOffset)).length === 0;
}

/** Lets a new consumer group pass the records behind a dead letter. @returns an offset that is a few records further */
async function passRecords(turn: Turn, settings: GroupSettings = {}): Promise<number> {
  const { draw, groups, state } = turn;
  const group = turn.name("blocked");
  await groups.create(group, state.startOffset, { order: ORDER_TOTAL, ...settings });
  const call = { group, member: "m", sequence: 0, recordsMax: 1, bytesMax: 100_000, waitMs: 0 };
  await groups.receive({ ...call, settlements: [] }, new AbortSource(), NEVER);
  const failure = { outcome: OUTCOME_DEAD_LETTER, delayMs: undefined, reason: "" };
  const settlements = groups.heldBy(group, "m").map((held) => ({ ...held, ...failure }));
  await groups.settle({ ...call, settlements });
  await groups.receive({ ...call, settlements: [] }, new AbortSource(), NEVER);
  return Math.min(state.startOffset + draw.scaled(2, 20), state.stableOffset);
}

async function trimPassed(turn: Turn): Promise<void> {
  const beforeOffset = await passRecords(turn);
  if (await mayTrim(turn.leader, beforeOffset)) await turn.leader.handle.trim(beforeOffset);
}

/** As retention does it, but the other consumer groups may make the replicas ignore the trim. */
async function trimKeeping(turn: Turn): Promise<void> {
  const { handle } = turn.leader;
  const trim = await handle.keeper.prepare(await passRecords(turn, { holdsRetention: 1 }), 0);
  if (!(await mayTrim(turn.leader, trim.beforeOffset))) return;
  await handle.trim(trim.beforeOffset, {}, undefined, () => trim.isDue(), trim.holders);
}

/** Lowers the lease of a new consumer group while a record is in flight, and renews it during or after that change. */
async function shortenLease(turn: Turn): Promise<void> {
  const { draw, groups, state } = turn;
  const group = turn.name("shortened");
  await groups.create(group, state.startOffset, { leaseMs: 4_000 });
  const call = { group, member: "w", sequence: 0, recordsMax: 1, bytesMax: 100_000, waitMs: 0 };
  await groups.receive({ ...call, settlements: [] }, new AbortSource(), NEVER);
  const renewal = { outcome: OUTCOME_RENEWED, delayMs: undefined, reason: "" };
  const settlements = groups.heldBy(group, "w").map((held) => ({ ...held, ...renewal }));
  const lowering = groups.update(group, { leaseMs: 1_000 }, []);
  if (draw.chance(0.5)) await lowering;
  await Promise.all([lowering, groups.settle({ ...call, settlements })]);
}

/** As the leader plans it, but without waiting for the records to age. */
export async function compact({ leader: { machine, handle }, state }: Turn): Promise<void> {
  if (machine.copies.holdsPlans || state.isRestoring || state.settings.compaction !== 1) return;
  const dueOffset = await nextEnd(machine, Number.MAX_SAFE_INTEGER, true);
  const endOffset = Math.min(dueOffset, state.delays.waiting.oldestOffset);
  if (endOffset > state.compaction.endOffset)
    await handle.compact({ ...state.compaction, endOffset });
}

/** As the leader plans it, but without waiting for a tombstone to age. An archive that lags may hold it at any offset. */
export function eraseKeys(
  turn: Turn,
  mode = turn.state.settings.eraseDeletedKeys,
  exceptions: Partial<ErasureStep> = {},
): Promise<void> | undefined {
  const { draw, leader, state } = turn;
  if (state.settings.eraseDeletedKeys !== mode || !mode || !erasesKeys(state)) return undefined;
  if (leader.machine.copies.holdsPlans || state.isRestoring) return undefined;
  const endOffset = draw.chance(0.7) ? state.stableOffset : turn.offset();
  const isAll = mode === ERASE_ON;
  return leader.handle.eraseKeys({ ...wholeStep(endOffset, isAll), ...exceptions });
}

/** Postpones whatever is at some offsets, releases others, and may defer the appended tombstones. */
function eraseKeysExcept(turn: Turn): Promise<void> | undefined {
  const { draw, state } = turn;
  const released = draw.some(state.keyErasure.postponed ?? [], 0.5);
  const postponed = [turn.offset(), turn.offset(), turn.offset()];
  const deferredFrom = draw.maybe(0.5, () => draw.one([0, turn.offset()]));
  return eraseKeys(turn, state.settings.eraseDeletedKeys, { postponed, released, deferredFrom });
}

/** As the leader plans it, but without waiting for thousands of aborted ranges. */
function eraseAborted(turn: Turn): Promise<unknown> | undefined {
  const { abortedErasedEnd, forgottenEnd } = turn.state.transactions;
  const endOffset = nextAbortedErasedEnd(turn.state, 0);
  if (endOffset === undefined || abortedErasedEnd !== forgottenEnd) return undefined;
  return turn.proposeToTransaction({ kind: "erase-aborted", endOffset });
}

function registerSchedule(turn: Turn): Promise<unknown> {
  const startTimeUs = turn.recentUs();
  return turn.propose({
    kind: "register-schedule",
    name: turn.name("s"),
    cron: turn.draw.one(["* * * * *", "0 * * * *"]),
    timeZone: "UTC",
    startTimeUs,
    nextTimesUs: [startTimeUs + 60e6],
    found: undefined,
    mayRevert: turn.draw.chance(0.5),
  });
}

function kafkaOffset(turn: Turn) {
  const stamp = { group: turn.name("k"), term: turn.leader.raft.term, sequence: turn.unique() };
  return { ...stamp, offset: turn.offset(), metadata: "" };
}

function transactionalId(turn: Turn) {
  const name = turn.name("x");
  const known = turn.state.transactionalIds.all.get(name);
  return {
    producer: { name, producerId: known?.producerId ?? 1, epoch: known?.epoch ?? 0 },
    owner: "",
    revision: known?.revision ?? 0,
    number: known?.open?.number ?? 0,
    spareProducerId: turn.unique(),
    bytesMax: turn.draw.scaled(500, 1e6),
    keepsFences: true,
    packsIds: true,
  };
}

function memberCall(turn: Turn) {
  const { draw } = turn;
  const [group, member] = [turn.group(), turn.name("m")];
  const settlements = turn.groups.heldBy(group, member).map(({ deliveryId, offsets }) => ({
    deliveryId,
    offsets: draw.some(offsets, 0.9),
    outcome: draw.one([1, 1, 1, 1, 2, 3, 3, 4, 5]),
    delayMs: draw.maybe(0.3, () => draw.scaled(1, 1_000)),
    reason: turn.name("reason "),
  }));
  const settled = settlements.filter(({ offsets }) => offsets.length > 0);
  return { group, member, sequence: turn.unique(), settlements: settled };
}

function receive(turn: Turn): Promise<unknown> {
  const limits = { recordsMax: turn.draw.scaled(1, 30), bytesMax: 100_000, waitMs: 100 };
  return turn.groups.receive({ ...memberCall(turn), ...limits }, new AbortSource(), NEVER);
}

function transactionSettlement(turn: Turn) {
  const { group, settlements } = memberCall(turn);
  return { group, deliveries: settlements.map((one) => ({ ...one, earlierOffsets: [] })) };
}

function failedRecords(turn: Turn): [group: string, offsets: number[]] {
  const group = turn.group();
  const failed = [
    ...turn.groups.listDeadLetters(group, 0, 5),
    ...turn.groups.listRetrying(group, 0, 5),
  ];
  const offsets = new Set([turn.offset(), ...failed.map(({ offset }) => offset)]);
  return [group, [...offsets].sort((one, other) => one - other)];
}

function changeDelayed(turn: Turn): Promise<unknown> | undefined {
  const waiting = turn.draw.any(turn.leader.handle.delays.list(0, 10));
  if (waiting === undefined) return undefined;
  if (turn.draw.chance(0.7)) return changeJob(turn, waiting.offset);
  return turn.leader.handle.delays.cancel([waiting.offset]);
}

function changeJob(turn: Turn, offset: number): Promise<unknown> {
  const { draw, leader } = turn;
  const caller = Object.assign(new AbortSource(), {
    reserving: <T>(read: () => Promise<T>) => read(),
    unreserved: <T>(wait: Promise<T>) => wait,
  });
  const job = { group: turn.group(), offset, isForAllGroups: true };
  if (draw.chance(0.5))
    return leader.handle.jobs.cancel({ ...job, includesRunning: draw.chance(0.5) }, caller);
  const change = { delayMs: draw.scaled(1, 2_000), requestId: turn.name("r") };
  return leader.handle.jobs.reschedule({ ...job, ...change }, caller);
}

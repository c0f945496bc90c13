import { poisoningPool } from "../../src/base/buffer-pool.ts";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { MIB } from "../../src/base/units.ts";
import type { StoredEntry } from "../../src/journal/types.ts";
import { confOf, type RaftCore } from "../../src/raft/core.ts";
import { FlowControl } from "../../src/raft/flow-control.ts";
import { RaftNode } from "../../src/raft/raft-node.ts";
import { Replica } from "../../src/raft/replica.ts";
import type { ProposeOptions } from "../../src/raft/state-machine.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { Recorder } from "./recorder.ts";
import { SteppedJournal } from "./stepped-journal.ts";

export const REPLICA = 7;

export interface SoleOptions {
  /** Journalled before, above entry 1. */
  readonly stored?: readonly StoredEntry[];
  readonly commit?: number;
  readonly appliedIndex?: number;
  readonly partitionBytesMax?: number;
  /** Who else belongs to the partition; default: nobody. */
  readonly learners?: readonly number[];
  /** Raft's own core; default: there is none. */
  readonly core?: RaftCore | (() => Promise<RaftCore>);
  readonly onChange?: () => void;
}

/** A partition of one, not recovered yet. Commands are texts; those in capitals share no entry. */
export function openSole(options: SoleOptions = {}) {
  const { stored = [], commit = 1, appliedIndex = 1, partitionBytesMax = 100, core } = options;
  const journal = new SteppedJournal();
  journal.disk.add(REPLICA, { index: 1, term: 1 });
  const replica = journal.disk.get(REPLICA);
  replica.entries.push(...stored);
  replica.state = { term: 1, vote: 0, commit };
  const clock = new SimClock();
  const failures: unknown[] = [];
  const onFailure = (error: unknown) => failures.push(error);
  const limits = {
    bytesMax: 100 * MIB,
    partitionBytesMax,
    waitingBytesMax: 100,
    waitingCountMax: 3,
  };
  const node = new RaftNode({
    core: core ?? (() => Promise.reject(new Error("A partition of one needs no module"))),
    journal,
    clock,
    logger: SILENT_LOGGER,
    buffers: poisoningPool(),
    flowControl: new FlowControl(limits),
    listener: {
      partitionChanged: options.onChange ?? (() => {}),
      replicaFailed: (_topicId, error) => onFailure(error),
      failed: onFailure,
    },
    transport: { send: () => false },
    members: { nodeOf: () => undefined },
  });
  node.start();
  const machine = new Recorder([], appliedIndex);
  const partition = new Replica(node, machine, machine, {
    partitionId: 1,
    replicaId: REPLICA,
    appliedIndex,
    appliedTerm: 1,
    conf: confOf([REPLICA], options.learners ?? []),
  });
  const propose = (text: string, more: Partial<ProposeOptions> = {}) => {
    const call = partition.propose(text, { bytes: text.length, ...more });
    call.catch(() => {}); // Tests look at it later.
    return call;
  };
  /** Lets what a full disk refused be handed in again. */
  const tick = () => clock.advance(node.limits.tickMs);
  const recover = async () => {
    const recovered = partition.recover();
    recovered.catch(() => {});
    await settle();
    journal.flush();
    await recovered;
  };
  return { journal, machine, partition, node, clock, failures, propose, tick, recover };
}

/** One that leads; the first command becomes entry 3. */
export async function startSole(options: SoleOptions = {}) {
  const sole = openSole(options);
  await sole.recover();
  return sole;
}

import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { Journal } from "../../src/journal/journal.ts";
import { type ConfState, confOf } from "../../src/raft/core.ts";
import { FlowControl } from "../../src/raft/flow-control.ts";
import { RaftNode } from "../../src/raft/raft-node.ts";
import { Replica } from "../../src/raft/replica.ts";
import type { PassingCore } from "../../src/testing/passing-core.ts";
import { SimClock, SimLifeClock } from "../../src/testing/sim-clock.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom, SeededRandom } from "../support/prng.ts";
import { seedTestCore } from "../support/raft-core.ts";
import { coreOfLife } from "./raft-core.ts";
import { Recorder } from "./recorder.ts";

const LANE = { bytesMax: 1e9, partitionBytesMax: 1e9, waitingBytesMax: 1e9, waitingCountMax: 1e6 };
const TOPIC = 1;

/** A machine's state as it was saved. */
interface Saved {
  readonly applied: readonly string[];
  readonly index: number;
  readonly term: number;
  readonly conf: ConfState;
}

/** A node on a simulated disk, with one replica of the partition: of the same number. */
export class DiskMember {
  readonly id: number;
  readonly failures: unknown[] = [];
  fs: SimFileSystem;
  partition: Replica<string, string> | undefined;
  machine = new Recorder();
  node: RaftNode | undefined;
  lives = 0;
  readonly #pair: DiskPair;
  #clock: SimLifeClock;
  #core: PassingCore | undefined;
  #saved: Saved;
  #pending: Saved | undefined;

  constructor(pair: DiskPair, id: number) {
    this.#pair = pair;
    this.id = id;
    this.fs = new SimFileSystem(pair.random);
    this.#clock = new SimLifeClock(pair.clock, { offsetUs: 0 });
    const isFounder = id === 1;
    const at = isFounder ? { index: 1, term: 1 } : { index: 0, term: 0 };
    this.#saved = { applied: [], ...at, conf: confOf(isFounder ? [1] : []) };
  }

  /** Ends without a word when power is cut meanwhile. */
  async start(): Promise<void> {
    this.lives += 1;
    const { fs, lives } = this;
    const clock = new SimLifeClock(this.#pair.clock, { offsetUs: 0 });
    this.#clock = clock;
    const onFailure = (error: unknown) => {
      if (!fs.isStopped) this.failures.push(error);
    };
    try {
      const journal = await this.#journal(onFailure);
      this.#adopt(journal);
      this.#open(journal, onFailure);
      await this.partition?.recover();
    } catch (error) {
      if (!fs.isStopped && lives === this.lives) throw error;
    }
  }

  async #journal(onFailure: (error: unknown) => void): Promise<Journal> {
    const { fs, id } = this;
    const journal = await Journal.open({
      fs,
      clock: this.#clock,
      logger: SILENT_LOGGER,
      onFailure,
      sync: "always",
      random: new SeededRandom(id * 100 + this.lives),
      fileBytes: 64 * 1024,
    });
    if (journal.replica(id) === undefined) {
      const { index, term } = this.#saved;
      await journal.addReplica({
        replicaId: id,
        partitionId: TOPIC,
        term,
        vote: 0,
        commit: index,
        snapshotIndex: index,
        snapshotTerm: term,
      });
    }
    return journal;
  }

  /** The journal has the mark of a snapshot that was prepared. */
  #adopt(journal: Journal): void {
    const marked = journal.replica(this.id)?.snapshotIndex ?? 0;
    if (this.#pending !== undefined && marked >= this.#pending.index) this.#saved = this.#pending;
    this.#pending = undefined;
  }

  #open(journal: Journal, onFailure: (error: unknown) => void): void {
    const { fs, id } = this;
    const clock = this.#clock;
    const { applied, index, term, conf } = this.#saved;
    const machine = new Recorder(applied, index);
    machine.onPrepared = ({ index: at, term: atTerm, conf: atConf, data }) => {
      if (fs.isStopped) return;
      const [, ...texts] = JSON.parse(new TextDecoder().decode(data)) as [number, ...string[]];
      this.#pending = { applied: texts, index: at, term: atTerm, conf: atConf };
    };
    machine.onCommitted = ({ index: at }) => {
      if (!fs.isStopped && this.#pending?.index === at) this.#saved = this.#pending;
    };
    this.machine = machine;
    const core = coreOfLife();
    this.#core = core;
    this.node = new RaftNode({
      core,
      clock,
      logger: SILENT_LOGGER,
      members: { nodeOf: (_topicId, replicaId) => `n${replicaId}` },
      transport: {
        send: (nodeId, envelope) => {
          if (fs.isStopped) return false;
          this.#pair.clock.schedule(1, () => {
            const to = this.#pair.members.find((member) => `n${member.id}` === nodeId);
            if (to?.fs.isStopped === false) to.node?.receive(`n${id}`, envelope);
          });
          return true;
        },
      },
      journal,
      flowControl: new FlowControl(LANE),
      listener: { failed: onFailure, replicaFailed: (_topicId, error) => onFailure(error) },
    });
    this.partition = new Replica(this.node, machine, machine, {
      partitionId: TOPIC,
      replicaId: id,
      conf,
      appliedIndex: index,
      appliedTerm: term,
    });
    this.node.start();
  }

  /** The power is cut at the disk's change of that number of this life. */
  crashAt(change: number): void {
    this.fs.stopAtChange(change);
  }

  /** After a crash: the machine is there again. */
  async restart(): Promise<void> {
    this.end();
    this.fs = this.fs.reopen();
    await this.start();
  }

  /** Cuts the power for good. */
  end(): void {
    this.#clock.end();
    this.node?.stop();
    this.#core?.end();
    this.fs.crash();
  }
}

/** A partition of one on node 1, and node 2, whose replica does not belong to it yet. */
export class DiskPair {
  readonly clock = new SimClock();
  readonly random: () => number;
  readonly members: readonly [DiskMember, DiskMember];

  constructor(seed: number) {
    this.random = makeRandom(seed);
    seedTestCore(seed);
    this.members = [new DiskMember(this, 1), new DiskMember(this, 2)];
  }
}

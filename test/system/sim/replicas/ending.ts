import { crc32 } from "../../../../src/platform/crc32.ts";
import { hasRecord } from "../../../../src/storage/frame.ts";
import { topicDir } from "../../../../src/storage/layout.ts";
import { expandFrames } from "../../../../src/storage/peer-frames.ts";
import { valuesIn } from "./appends.ts";
import type { Cluster, PlacedReplica } from "./cluster.ts";
import type { Reads } from "./reads.ts";
import type { Witness } from "./witness.ts";

/** The simulated time in which a cluster without faults must make progress. */
const PROGRESS_MS_MAX = 90_000;
const FILES_POLL_MS = 2_000;

/** The checks of a cluster whose faults have ended. Each throws if the cluster makes no progress. */
export class Ending {
  readonly #cluster: Cluster;
  readonly #witness: Witness;
  readonly #reads: Reads;

  constructor(cluster: Cluster, witness: Witness, reads: Reads) {
    this.#cluster = cluster;
    this.#witness = witness;
    this.#reads = reads;
  }

  /** Every replica must apply an entry that is committed from now on, although commands and maintenance continue. */
  async checkCatchingUp(): Promise<void> {
    let index = Number.POSITIVE_INFINITY;
    await this.#expect("catch up", (replicas, leader) => {
      index = Math.min(index, leader.raft.appliedIndex + 1);
      return replicas.every(({ raft }) => raft.appliedIndex >= index);
    });
  }

  /** Without commands, all replicas must come to the same state, records and frames. */
  async checkConvergence(): Promise<void> {
    await this.#expect("converge", async (voters, leader) => {
      const { wrong } = this.#cluster;
      if (wrong.hasHappened && this.#cluster.reportsDifference()) return false;
      const replicas = voters.filter((one) => !wrong.isSuspect(one));
      const { appliedIndex } = leader.raft;
      const isQuiet = () =>
        replicas.every(
          ({ raft, machine: { abortedEraser, foreign, isCompacting, keyEraser, state } }) =>
            raft.appliedIndex === appliedIndex &&
            !foreign.covers(state.startOffset) &&
            !(isCompacting || abortedEraser.isDue || keyEraser.isDue),
        );
      if (!isQuiet()) return false;
      const repairCount = () => replicas.reduce((sum, { node }) => sum + node.work.damage.found, 0);
      const repairsBefore = repairCount();
      const contents = await Promise.all(
        replicas.map((one) => this.#cluster.attempt(one.server, () => this.#contentOf(one))),
      );
      // A repair may bring back records that are compacted again afterwards.
      if (!isQuiet() || repairCount() > repairsBefore) return false;
      const read = contents.filter((content) => content !== undefined);
      if (read.length < contents.length) return false;
      for (const content of read) this.#compare(content, read[0] ?? content);
      return true;
    });
    await this.#checkErasedBytes();
    await this.#expect("delete their seeds", () =>
      this.#cluster.servers.every(
        ({ disk }) => ![...disk.sizes().keys()].some((path) => path.includes(".seed-")),
      ),
    );
  }

  /** The reads above cannot see what an overwrite has left of a record, or a file that a crash has left behind. */
  async #checkErasedBytes(): Promise<void> {
    const cluster = this.#cluster;
    const leader = cluster.leader();
    if (leader === undefined || cluster.wrong.hasHappened) return;
    const history = this.#witness.historyOf(leader);
    const { startOffset, nextOffset } = leader.machine.state;
    const erased = new Map<string, number>();
    for (let offset = startOffset; offset < nextOffset; offset += 1) {
      const record = history.at(offset);
      if (record === undefined || !history.isErased(record)) continue;
      for (const value of valuesIn(record.body)) erased.set(value, offset);
    }
    const findLeft = ({ server, entry }: PlacedReplica) =>
      [...server.disk.dump()]
        .filter(([path]) => path.startsWith(`${topicDir(entry.id)}/`))
        .flatMap(([path, bytes]) =>
          valuesIn(bytes)
            .filter((value) => erased.has(value))
            .map(
              (value) => `${server.name} has not removed offset ${erased.get(value)} from ${path}`,
            ),
        );
    for (let waitedMs = 0; ; waitedMs += FILES_POLL_MS) {
      // A corrupt segment is kept for the operator.
      const sound = cluster.replicas().filter(({ server }) => !cluster.corrupted.has(server));
      const [left] = sound.flatMap(findLeft);
      if (left === undefined) return;
      if (waitedMs >= PROGRESS_MS_MAX) throw new Error(left);
      await cluster.wait(FILES_POLL_MS);
    }
  }

  async #contentOf(replica: PlacedReplica) {
    const { state } = replica.machine;
    const offsets = await this.#reads.readAll(replica);
    const range = { firstOffset: state.startOffset, endOffset: state.nextOffset };
    const frames = new Map<number, number>();
    for await (const piece of expandFrames(replica.machine.stored(range))) {
      for (const [at, frame] of piece.frames.entries())
        if (hasRecord(frame)) frames.set(piece.firstOffset + at, crc32(frame));
    }
    return { replica, state: crc32(state.encode()), offsets, frames };
  }

  #compare(own: Content, first: Content): void {
    const { violations } = this.#cluster;
    const history = this.#witness.historyOf(own.replica);
    const [name, other] = [own.replica.server.name, first.replica.server.name];
    violations.expect(own.state === first.state, () => `${name} and ${other} end in other states`);
    const offsets = [...new Set([...own.frames.keys(), ...first.frames.keys()])];
    const { state } = own.replica.machine;
    const different = offsets.filter(
      (at) =>
        own.frames.get(at) !== first.frames.get(at) &&
        !(
          own.frames.has(at) !== first.frames.has(at) &&
          (history.isLeftover(at, state) || history.mayKeepTombstone(at))
        ),
    );
    violations.expect(
      different.length === 0,
      () => `The files of ${name} and ${other} differ at the offsets ${different}`,
    );
    violations.expect(
      `${own.offsets}` === `${[...own.frames.keys()]}`,
      () => `${name} serves ${own.offsets}, but its files have ${[...own.frames.keys()]}`,
    );
    const { disagreementCount } = own.replica.node.work.survey;
    const isFalse = disagreementCount > 0 && !this.#cluster.wrong.hasHappened;
    violations.expect(!isFalse, () => `False alarm: ${name} reports a disagreement`);
    // A restore below feature level 12 sets the point of compaction after its last gap, also where nothing may be superseded.
    const isCompacted = state.settings.compaction === 1 || state.compaction.endTimeUs > 0;
    const kept = own.offsets.filter((offset) => {
      const record = history.at(offset);
      if (record === undefined || !history.isRemoved(record)) return false;
      if (history.mayKeepTombstone(offset)) return false;
      return (
        isCompacted ||
        record.fate === "aborted" ||
        history.isErased(record) ||
        history.isForeign(record) ||
        history.hasLeft(record)
      );
    });
    violations.expect(kept.length === 0, () => `${name} has not removed the offsets ${kept}`);
  }

  /** Waits until all replicas of the placement are open, and the condition holds. */
  async #expect(
    what: string,
    holds: (replicas: PlacedReplica[], leader: PlacedReplica) => boolean | Promise<boolean>,
  ): Promise<void> {
    const cluster = this.#cluster;
    const isDone = await cluster.until(PROGRESS_MS_MAX, () => {
      for (const server of cluster.servers) if (!cluster.stopped.has(server)) server.start();
      const leader = cluster.leader();
      if (leader === undefined) return false;
      const { voters, learners } = leader.raft.conf;
      const replicas = cluster.replicas().filter(({ entry }) => voters.includes(entry.replicaId));
      const isWhole = learners.length === 0 && replicas.length >= Math.max(3, voters.length);
      return isWhole && holds(replicas, leader);
    });
    if (!isDone) throw new Error(`The replicas do not ${what}: ${cluster.describe()}`);
  }
}

interface Content {
  readonly replica: PlacedReplica;
  readonly state: number;
  /** Of the records that it serves. */
  readonly offsets: readonly number[];
  /** The checksum of each record's frame in its files, by offset. */
  readonly frames: ReadonlyMap<number, number>;
}

import type { Clock, Logger } from "../../base/environment.ts";
import type { Journal } from "../../journal/journal.ts";
import type { CatalogueState } from "../../metadata/catalogue-state.ts";
import type { PathLatency } from "../../raft/drain-window.ts";
import type { NodeFitness } from "../../raft/raft-node.ts";
import type { SlowDisk } from "../cluster-view.ts";
import type { NodeNetwork } from "../peers/peers.ts";
import { CHECK_MS, Fitness, type Vitals } from "../peers/vitals.ts";
import type { DiskSpace } from "./disk-space.ts";
import { DiskWatch } from "./disk-watch.ts";
import { LinkWatch } from "./link-watch.ts";

/** Vitals are current for so many checks, which is the time of three pings. */
const CURRENT_CHECKS = 1_500 / CHECK_MS;
const RECOVERY_CHECKS = 30_000 / CHECK_MS;
/** A server whose journal stays at its maximum size for so many checks counts as slow. */
const JOURNAL_AT_MAX_CHECKS = 5_000 / CHECK_MS;

interface MonitorOptions {
  readonly space: DiskSpace;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly journal: Pick<Journal, "isDiskFull" | "meter" | "probe" | "syncLatencyMs">;
  readonly network: Pick<NodeNetwork, "isUp" | "roundTripMs">;
  readonly server: { readonly nodeId: string };
  readonly catalogue: Pick<CatalogueState, "members">;
  /** The path of the data directory, for messages. */
  readonly dataDir: string;
  /** True while appends wait for checkpoints to shorten the journal. */
  readonly isJournalAtMax: () => boolean;
  readonly isStale: () => boolean;
  /** Called at every check. Probes, and entries that a follower cannot apply, lengthen the journal without other notice. */
  readonly onCheck: () => void;
}

/**
 * Decides how fit this server is to lead, and knows what its peers have decided about themselves (ADR 83).
 * `../control/leader-mover.ts` acts on it.
 */
export class FitnessMonitor implements NodeFitness {
  /** One of {@link Fitness}. */
  own: number = Fitness.fit;
  readonly #options: MonitorOptions;
  readonly #disk = new DiskWatch();
  readonly #links = new LinkWatch();
  readonly #peers = new Map<string, { readonly vitals: Vitals; readonly check: number }>();
  #checkCount = 0;
  #recoveredAtCheck = 0;
  /** Consecutive checks that have found the journal at its maximum size. */
  #atMaxCount = 0;
  #isProbing = false;
  #cancelCheck = () => {};

  constructor(options: MonitorOptions) {
    this.#options = options;
  }

  start(): void {
    const { clock } = this.#options;
    const dueMs = clock.monotonicMs() + CHECK_MS;
    this.#cancelCheck = clock.schedule(CHECK_MS, () => {
      this.start();
      this.#check(Math.max(0, clock.monotonicMs() - dueMs));
    });
  }

  async close(): Promise<void> {
    this.#cancelCheck();
  }

  get vitals(): Vitals {
    const isLate = (nodeId: string) =>
      this.#peers.has(nodeId) && this.#currentVitals(nodeId) === undefined;
    const unreached = this.#others.filter(
      (nodeId) => this.#options.network.isUp(nodeId) !== true || isLate(nodeId),
    );
    const { isFull, roomBytes, spareBytes } = this.#options.space;
    return {
      fitness: this.own,
      syncMs: Math.round(this.#disk.syncMs),
      syncLatencyMs: Math.round(this.#options.journal.syncLatencyMs),
      bytesPerSecond: this.#disk.bytesPerSecond,
      unreached,
      isFull,
      roomBytes,
      spareBytes,
      isStale: this.#options.isStale(),
    };
  }

  received(nodeId: string, vitals: Vitals): void {
    this.#options.space.received(nodeId, vitals);
    this.#peers.set(nodeId, { vitals, check: this.#checkCount });
  }

  /** The last known {@link Fitness} of a member. One whose version reports none may lead. */
  of(nodeId: string): number {
    if (nodeId === this.#options.server.nodeId) return this.own;
    return this.#peers.get(nodeId)?.vitals.fitness ?? Fitness.fit;
  }

  /** A peer that reports no latency of its disk is assumed to have the same as this server. */
  latencyOf(nodeId?: string): PathLatency {
    const { journal, network } = this.#options;
    if (nodeId === undefined) return { syncMs: journal.syncLatencyMs, roundTripMs: 0 };
    return {
      syncMs: this.#peers.get(nodeId)?.vitals.syncLatencyMs ?? journal.syncLatencyMs,
      roundTripMs: network.roundTripMs(nodeId) ?? 0,
    };
  }

  isStalled(nodeId: string): boolean {
    return this.of(nodeId) === Fitness.stalled;
  }

  /** Whether a peer has reported that it is stale. */
  isPeerStale(nodeId: string): boolean {
    const vitals = this.#peers.get(nodeId)?.vitals;
    return vitals?.isStale === true || vitals?.fitness === Fitness.stalled;
  }

  isFull(nodeId: string): boolean {
    const { space, server } = this.#options;
    if (nodeId === server.nodeId) return space.isFull;
    return this.#peers.get(nodeId)?.vitals.isFull === true;
  }

  /** Whether the balancer may give leaderships to a member. */
  isEligible(nodeId: string): boolean {
    return this.of(nodeId) === Fitness.fit && !this.isFull(nodeId);
  }

  isSeparatedFrom(nodeId: string): boolean {
    return this.#links.broken.includes(nodeId);
  }

  get isDiskStalled(): boolean {
    return this.own === Fitness.stalled;
  }

  /** Undefined unless this server's disk is slow or stalled. */
  get slowDisk(): SlowDisk | undefined {
    const { isSlow, isStalled, syncMs } = this.#disk;
    if (!isSlow && !isStalled) return undefined;
    return { directory: this.#options.dataDir, syncMs: Math.round(syncMs), isStalled };
  }

  get #others(): readonly string[] {
    const { catalogue, server } = this.#options;
    return catalogue.members().flatMap(({ nodeId }) => (nodeId === server.nodeId ? [] : nodeId));
  }

  #currentVitals(nodeId: string): Vitals | undefined {
    const peer = this.#peers.get(nodeId);
    return peer && this.#checkCount - peer.check <= CURRENT_CHECKS ? peer.vitals : undefined;
  }

  #check(lateMs: number): void {
    const { logger, network, isJournalAtMax, onCheck } = this.#options;
    onCheck();
    void this.#options.space.check();
    this.#checkCount += 1;
    this.#atMaxCount = isJournalAtMax() ? this.#atMaxCount + 1 : 0;
    const reports = new Map<string, Vitals>();
    for (const nodeId of this.#peers.keys()) {
      const vitals = this.#currentVitals(nodeId);
      if (vitals !== undefined) reports.set(nodeId, vitals);
      // It may return with a version that sends none.
      else if (network.isUp(nodeId) !== true) {
        this.#peers.delete(nodeId);
        this.#options.space.received(nodeId, undefined);
      }
    }
    this.#checkDisk(reports, lateMs);
    this.#checkLinks(reports);
    const fault = this.#fault;
    if (fault !== undefined) {
      this.own = fault;
      this.#recoveredAtCheck = this.#checkCount + RECOVERY_CHECKS;
    } else if (this.#checkCount < this.#recoveredAtCheck) this.own = Fitness.recovering;
    else if (this.own !== Fitness.fit) {
      this.own = Fitness.fit;
      logger.info("This server has recovered and may lead again");
    }
  }

  get #fault(): number | undefined {
    const { isSlow, isStalled } = this.#disk;
    if (isSlow && isStalled) return Fitness.stalled;
    if (this.#links.broken.length > 0) return Fitness.separated;
    return isSlow || this.#atMaxCount >= JOURNAL_AT_MAX_CHECKS ? Fitness.slow : undefined;
  }

  #checkDisk(reports: ReadonlyMap<string, Vitals>, lateMs: number): void {
    const { journal, logger, dataDir: directory } = this.#options;
    const before = this.slowDisk;
    this.#disk.check(journal.meter.takeSample(), [...reports.values()], lateMs);
    if (this.#disk.needsProbe) this.#probe();
    const now = this.slowDisk;
    if (now?.isStalled === before?.isStalled) return;
    const fields = {
      directory,
      syncMs: Math.round(this.#disk.syncMs),
      peersSyncMs: this.#disk.peersMs,
    };
    if (now === undefined) logger.info("The disk is no longer slow", fields);
    else if (now.isStalled) logger.warn("The disk has stalled", fields);
    else if (before === undefined)
      logger.warn("The disk is much slower than those of the other servers", fields);
  }

  #probe(): void {
    if (this.#isProbing) return;
    this.#isProbing = true;
    this.#options.journal.probe(() => {
      this.#isProbing = false;
    });
  }

  #checkLinks(reports: ReadonlyMap<string, Vitals>): void {
    const { logger, network, server } = this.#options;
    const before = this.#links.broken;
    const isLost = (nodeId: string) =>
      network.isUp(nodeId) === false || reports.get(nodeId)?.unreached.includes(server.nodeId);
    this.#links.check(this.#others.filter(isLost), reports);
    for (const peer of this.#links.broken) {
      if (before.includes(peer)) continue;
      logger.warn("This server has no link to a peer that the other servers reach", { peer });
    }
  }
}

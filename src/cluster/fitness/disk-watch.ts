import type { FlushSample } from "../../journal/flush-meter.ts";
import { CHECK_MS, Fitness, type Vitals } from "../peers/vitals.ts";

/** A disk is slow if it takes at least so long, and so many times as long as the median of its peers. */
const SLOW_MS_MIN = 100;
const SLOW_FACTOR = 5;

const SLOW_CHECKS = 3_000 / CHECK_MS;
const STALLED_CHECKS = 5_000 / CHECK_MS;
const REFRESH_CHECKS = 10_000 / CHECK_MS;
/** Checks for which a late timer and the written bytes are remembered. */
const RECENT_CHECKS = 2_000 / CHECK_MS;

/** No usable disk is saturated by less than this. */
const BUSY_BYTES_PER_SECOND = 1_000_000;

type PeerDisk = Pick<Vitals, "fitness" | "syncMs" | "bytesPerSecond">;

/**
 * Judges this server's disk by comparing it with those of its peers. Any disk is slow while it is saturated, so a busy one
 * is compared only with disks that write at least half as much.
 */
export class DiskWatch {
  /** The latency of the latest flushes, or of the one in flight if that is higher. */
  syncMs = 0;
  bytesPerSecond = 0;
  /** The median of the comparable peers; undefined if there is none. */
  peersMs: number | undefined;
  isSlow = false;
  /** The journal is idle, and the verdict on this disk or a peer's needs a current measurement. */
  needsProbe = false;
  /** Rises with each slow check, and falls with each other one. {@link isSlow} changes at its limits. */
  #score = 0;
  #pendingChecks = 0;
  #idleChecks = 0;
  #lateMs: readonly number[] = [];
  #bytes: readonly number[] = [];

  get isStalled(): boolean {
    return this.#pendingChecks >= STALLED_CHECKS;
  }

  /** @param lateMs how late the timer of this check was */
  check(
    { endedMs, pendingMs, bytes }: FlushSample,
    peers: readonly PeerDisk[],
    lateMs: number,
  ): void {
    this.#bytes = [bytes, ...this.#bytes].slice(0, RECENT_CHECKS);
    const recentBytes = this.#bytes.reduce((sum, one) => sum + one);
    this.bytesPerSecond = Math.round((1_000 * recentBytes) / (RECENT_CHECKS * CHECK_MS));
    const peersMs = peers.filter((peer) => this.#isComparable(peer)).map(({ syncMs }) => syncMs);
    const isPending = endedMs === undefined && pendingMs !== undefined;
    this.#pendingChecks = isPending ? this.#pendingChecks + 1 : 0;
    this.#lateMs = [lateMs, ...this.#lateMs].slice(0, RECENT_CHECKS);
    this.syncMs = Math.max(endedMs ?? this.syncMs, pendingMs ?? 0);
    this.peersMs = peersMs.toSorted((left, right) => left - right)[Math.floor(peersMs.length / 2)];
    // A busy event loop notices the end of a flush up to two turns late. Recovery needs half the latency of the verdict.
    const judgedMs = this.isSlow ? 2 * this.syncMs : this.syncMs - 2 * Math.max(...this.#lateMs);
    const isSlower = this.peersMs !== undefined && isMuchSlower(judgedMs, this.peersMs);
    this.#score = Math.min(Math.max(this.#score + (isSlower ? 1 : -1), 0), SLOW_CHECKS);
    if (this.#score === 0) this.isSlow = false;
    else if (this.#score === SLOW_CHECKS) this.isSlow = true;
    // One outlier that stayed this disk's latest value would clear a slow peer.
    const hasSlowPeer = peers.some(({ fitness }) => fitness === Fitness.slow);
    const isInDoubt =
      this.#score > 0 || hasSlowPeer || peersMs.some((ms) => isMuchSlower(ms, this.syncMs));
    // An old high value would hide a slow peer, so it is measured again too.
    const mayHide = this.peersMs !== undefined && SLOW_FACTOR * this.syncMs > SLOW_MS_MIN;
    const isIdle = endedMs === undefined && pendingMs === undefined;
    this.#idleChecks = isIdle ? this.#idleChecks + 1 : 0;
    this.needsProbe = isIdle && (isInDoubt || (mayHide && this.#idleChecks >= REFRESH_CHECKS));
  }

  /** Load does not clear a disk that is already known to be slow. */
  #isComparable({ bytesPerSecond }: PeerDisk): boolean {
    return (
      this.isSlow || this.bytesPerSecond <= Math.max(BUSY_BYTES_PER_SECOND, 2 * bytesPerSecond)
    );
  }
}

function isMuchSlower(ms: number, otherMs: number): boolean {
  return ms >= SLOW_MS_MIN && ms >= SLOW_FACTOR * otherMs;
}

import { RecentMinimum } from "../base/recent-minimum.ts";
import { KIB } from "../base/units.ts";

/** The duration of a flush up to this size depends on the disk's latency, and hardly on its bandwidth. */
const SMALL_BYTES_MAX = 64 * KIB;

/** A flush that takes less leaves no doubt that the latency is low. */
const DOUBTFUL_MS = 25;

/** Probes are at least so far apart, and take at most this part of the journal's time. */
const PROBE_INTERVAL_MS_MIN = 500;
const PROBE_PART_MAX = 1 / 20;

/**
 * The time that the disk needs for a sync, whatever its size. A slow large flush can mean a high latency, which more bytes
 * in flight make up for, or a low bandwidth, which they make worse. Only a small flush tells these apart, so a journal
 * that has had none for a while writes an empty one, a *probe*.
 */
export class SyncLatency {
  readonly #samples = new RecentMinimum(3);
  #sampledAtMs = Number.NEGATIVE_INFINITY;
  /** The next flush should be empty. */
  needsProbe = false;

  get ms(): number {
    return this.#samples.value ?? 0;
  }

  /** A flush of `bytes` has ended now. */
  flushed(bytes: number, durationMs: number, nowMs: number): void {
    // An empty flush can be large too, because it has the checkpoints of all replicas.
    if (this.needsProbe || bytes <= SMALL_BYTES_MAX || durationMs < this.ms) {
      this.#samples.add(durationMs);
      this.#sampledAtMs = nowMs;
    }
    const intervalMs = Math.max(PROBE_INTERVAL_MS_MIN, this.ms / PROBE_PART_MAX);
    this.needsProbe = durationMs > DOUBTFUL_MS && nowMs - this.#sampledAtMs >= intervalMs;
  }
}

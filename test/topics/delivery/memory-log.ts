import type { LaneIndex } from "../../../src/topics/delivery/lane-index.ts";
import type { Lane } from "../../../src/topics/groups/lane.ts";
import type { RecordRun } from "../../../src/topics/records/reads.ts";

/** Records that are nothing but a key, and the lane that it is in. */
export class MemoryLog {
  readonly keys: number[] = [];
  readonly #lanes: Lane[] = [];

  get nextOffset(): number {
    return this.#lanes.length;
  }

  append(key: number, lane: Lane): void {
    this.keys.push(key);
    this.#lanes.push(lane);
  }

  /** The records from `from` to below `end`. */
  run(from: number, end: number): RecordRun {
    const count = Math.max(0, end - from);
    return {
      count,
      bytes: new Uint8Array(0),
      starts: new Uint32Array(count),
      ends: new Uint32Array(count),
      offsets: Float64Array.from({ length: count }, (_, at) => from + at),
      appendTimesUs: new Float64Array(count),
      resumeOffset: Math.max(from, end),
    };
  }

  readonly laneAt = ({ offsets }: RecordRun, at: number): Lane => {
    return this.#lanes[offsets[at] ?? 0] ?? 0;
  };

  /** Tells the index what it has asked for, `step` records at a time. */
  teach(index: LaneIndex, position: number, step: number): void {
    for (let from = index.wantedFrom; from !== undefined; from = index.wantedFrom) {
      const run = this.run(from, Math.min(position, from + step));
      index.learn(run, position, this.laneAt);
    }
  }
}

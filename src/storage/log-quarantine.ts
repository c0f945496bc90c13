import { rethrowBug } from "../base/bugs.ts";
import { MIB, toOffset } from "../base/units.ts";
import { namingPlatformErrors } from "./errors.ts";
import type { StoredFrames } from "./frame-run.ts";
import { toPeerFrames } from "./peer-frames.ts";
import { loadQuarantines, type QuarantinedRange, writeMarker } from "./quarantine.ts";
import { leased, type SegmentHome } from "./segment.ts";
import type { SegmentList } from "./segment-list.ts";

/** The quarantined records of all segments of a log; see `quarantine.ts`. */
export class LogQuarantine {
  readonly #home: SegmentHome;
  readonly #segments: SegmentList;

  constructor(home: SegmentHome, segments: SegmentList) {
    this.#home = home;
    this.#segments = segments;
  }

  /** In order. Each lies within one segment. */
  get ranges(): readonly QuarantinedRange[] {
    return this.#segments.all().flatMap(({ quarantine }) => quarantine.ranges);
  }

  rangeAt(offset: number): QuarantinedRange | undefined {
    if (offset < this.#segments.firstOffset) return undefined;
    return this.#segments.find(toOffset(offset)).quarantine.rangeAt(offset);
  }

  /** Until this is called, placeholders are read as removed records. @throws DISK_FAILED */
  load(): Promise<void> {
    return namingPlatformErrors(`list the directory "${this.#home.dir}"`, () =>
      loadQuarantines(this.#home, this.#segments.all()),
    );
  }

  /** Quarantines the frames that cover a range of one segment, until the log is closed. */
  async add({ first, end }: QuarantinedRange): Promise<void> {
    const segment = this.#segments.find(toOffset(first));
    await leased([segment], async () => {
      const firstFrame = await segment.frameAt(toOffset(first));
      const lastFrame = await segment.frameAt(toOffset(end - 1));
      segment.quarantine.add([{ first: firstFrame.first, end: lastFrame.end }]);
    });
  }

  /** Lets readers skip all quarantined records from now on. @returns their ranges */
  async acceptLoss(): Promise<readonly QuarantinedRange[]> {
    const { ranges } = this;
    for (const segment of this.#segments.all()) {
      // A full disk must not keep the topic closed. Without the marker, the next start decides again.
      for (const range of segment.quarantine.ranges)
        await writeMarker(this.#home.fs, segment, "lost", range).catch(rethrowBug);
      segment.quarantine.ranges = [];
    }
    return ranges;
  }

  /** Reads the first frames of a quarantined range, one for each offset. @throws STORE_CORRUPT */
  async placeholders({ first, end }: QuarantinedRange): Promise<StoredFrames> {
    const from = toOffset(first);
    const segment = this.#segments.find(from);
    const limits = { bytesMax: MIB, recordsMax: end - first };
    return toPeerFrames(await leased([segment], () => segment.readWithPlaceholders(from, limits)));
  }
}

/*
 * Records that `log repair --quarantine` has replaced with placeholders (ADR 66). A placeholder is the frame of a removed
 * record, so empty files next to the segment's store distinguish it from compaction:
 *
 *     NNN.log.quarantined-FIRST-END   another replica may still have the records of [FIRST, END)
 *     NNN.log.lost-FIRST-END          the topic had no other replica, so readers skip these offsets
 *
 * The files describe one generation of a segment. A repair writes the next one, and so ends the quarantine atomically.
 */
import { ProglogError } from "../base/errors.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { isPlaceholder } from "./frame.ts";
import { joinPath, parentOf } from "./layout.ts";
import { HEADER_BYTES } from "./scan.ts";
import type { SegmentParts } from "./segment-repair.ts";
import { walkStored } from "./sparse-walk.ts";
import { eachFrame } from "./stored-runs.ts";

export interface QuarantinedRange {
  readonly first: number;
  readonly end: number;
}

type MarkerKind = "quarantined" | "lost";

/** The offsets of one segment that must not be read. Each range consists of whole frames. */
export class Quarantine {
  /** In order. They neither overlap nor touch. */
  ranges: readonly QuarantinedRange[] = [];

  add(added: readonly QuarantinedRange[]): void {
    const merged: { first: number; end: number }[] = [];
    for (const { first, end } of [...this.ranges, ...added].sort((a, b) => a.first - b.first)) {
      const last = merged.at(-1);
      if (last !== undefined && first <= last.end) last.end = Math.max(last.end, end);
      else merged.push({ first, end });
    }
    this.ranges = merged;
  }

  rangeAt(offset: number): QuarantinedRange | undefined {
    return this.ranges.find(({ first, end }) => first <= offset && offset < end);
  }

  /**
   * The offset at which a read from `offset` must end; undefined if no quarantined record follows.
   * @throws STORE_CORRUPT (metadata `quarantinedEnd`) if `offset` itself is quarantined
   */
  readableEnd(offset: number): number | undefined {
    if (this.ranges.length === 0) return undefined;
    const next = this.ranges.find(({ end }) => end > offset);
    if (next === undefined || next.first > offset) return next?.first;
    throw new ProglogError(
      "STORE_CORRUPT",
      `Cannot read the record at offset ${offset}: offsets ${next.first} to ${next.end - 1} are quarantined on this server, ` +
        "and have not been fetched from another replica yet. Start the topic's other servers, or see docs/operations/corruption.md",
      { metadata: { offset, quarantinedEnd: next.end } },
    );
  }
}

/** Creates a marker file, which is durable on return. */
export async function writeMarker(
  fs: FileSystem,
  { store }: SegmentParts,
  kind: MarkerKind,
  { first, end }: QuarantinedRange,
): Promise<void> {
  const file = await fs.open(`${store.path}.${kind}-${first}-${end}`, { mode: "create" });
  await file.close();
  await fs.syncDir(parentOf(store.path));
}

interface MarkedSegment extends SegmentParts {
  readonly nextOffset: number;
  readonly quarantine: Quarantine;
}

/** Fills the quarantines of a log's segments from the files in its directory. */
export async function loadQuarantines(
  { fs, dir }: { readonly fs: FileSystem; readonly dir: string },
  segments: readonly MarkedSegment[],
): Promise<void> {
  const markers = (await fs.list(dir)).flatMap((name) => {
    const [, store, kind, first, end] = /^(.+\.log)\.(\w+)-(\d+)(?:-(\d+))?$/.exec(name) ?? [];
    if (store === undefined) return [];
    return { path: joinPath(dir, store), kind, first: Number(first), end: Number(end) };
  });
  const byPath = Map.groupBy(markers, ({ path }) => path);
  for (const segment of segments) {
    const own = byPath.get(segment.store.path);
    if (own === undefined) continue;
    const { quarantined = [], lost = [], damaged } = Object.groupBy(own, ({ kind = "" }) => kind);
    // Versions before 0.12.0 left only the copy of the corrupt bytes.
    const unmarked = damaged === undefined ? [] : await paddedRanges(segment);
    const ranges = [...quarantined, ...unmarked]
      .map(({ first, end }) => ({ first, end: Math.min(end, segment.nextOffset) }))
      .filter(({ first, end }) => first < end)
      .filter(({ first, end }) => !lost.some((one) => one.first <= first && end <= one.end));
    segment.quarantine.add(ranges);
  }
}

async function paddedRanges(segment: SegmentParts): Promise<QuarantinedRange[]> {
  const ranges: QuarantinedRange[] = [];
  for await (const stored of walkStored(segment, await segment.store.size())) {
    for (const { bytes, count, firstOffset: first } of eachFrame(stored))
      if (isPlaceholder(bytes.subarray(HEADER_BYTES))) ranges.push({ first, end: first + count });
  }
  return ranges;
}

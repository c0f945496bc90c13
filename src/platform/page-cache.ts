/*
 * Reads the page cache on the event loop. Such a read must never start I/O, because that blocks while the disk is
 * stalled. RWF_NOWAIT alone does not ensure it: see ADR 48.
 */
import { fstatSync, readdirSync, readFileSync, type Stats } from "node:fs";
import { release } from "node:os";
import { KIB, MIB } from "../base/units.ts";
import { type LinuxCalls, loadLinuxCalls } from "./linux-calls.ts";

/** A larger read gains little from avoiding the thread pool. */
const READ_BYTES_MAX = 256 * KIB;

/** A region of a file is examined again after this time. */
const VERDICT_MS = 5_000;

/** After this time within one turn of the event loop, one read is refused, so that its caller waits for the next turn. */
const SLICE_MS = 2;

/** Beyond the end of any file, so that a read there needs no I/O. */
const FAR_POSITION = 2 ** 52;

const DEVICES_DIR = "/sys/class/bdi";
/** Large reads extend the kernel's window beyond the setting of the device. */
const WINDOW_BYTES_MIN = MIB;
const UNKNOWN_WINDOW_BYTES = 16 * MIB;

interface Kernel {
  readonly calls: LinuxCalls;
  /** The size of the readahead window of each device, by `MAJOR:MINOR`. */
  readonly windows: ReadonlyMap<string, number>;
}

let kernel: Kernel | "unavailable" | undefined;

/** Undefined until the first read of this turn of the event loop. */
let sliceEndMs: number | undefined;
/** They stay refused during this turn, so that a caller that tries again also has to wait. */
const refusedPositions = new Set<number>();

/** The cached pages of one open file. */
export class CachedPages {
  readonly #fd: number;
  readonly #calls: LinuxCalls;
  /** How far the readahead of a cached page can reach. Undefined if this kernel starts none for RWF_NOWAIT. */
  readonly #regionBytes: number | undefined;
  /** For each region, whether all its pages were cached. */
  readonly #verdicts = new Map<number, boolean>();
  #verdictsEndMs = 0;

  /** @returns "unavailable" if the runtime, the kernel or the file's file system cannot read it without waiting */
  static of(fd: number): CachedPages | "unavailable" {
    kernel ??= loadKernel();
    if (kernel === "unavailable") return kernel;
    const { calls, windows } = kernel;
    // An update of the access time would wait for the file system's journal.
    if (!calls.keepAccessTime(fd)) return "unavailable";
    if (calls.readNow(fd, new Uint8Array(1), 0, 1, FAR_POSITION) !== 0) return "unavailable";
    if (calls.countCachedPages(fd, 0, 1) >= 0)
      return new CachedPages(fd, calls, reachOf(fd, windows));
    return startsNoReadahead(release()) ? new CachedPages(fd, calls, undefined) : "unavailable";
  }

  private constructor(fd: number, calls: LinuxCalls, regionBytes: number | undefined) {
    this.#fd = fd;
    this.#calls = calls;
    this.#regionBytes = regionBytes;
  }

  /** See `File.tryRead`. The descriptor must be open. */
  read(target: Uint8Array, start: number, length: number, at: number): boolean {
    // The kernel writes to a raw address, which nothing else checks.
    const isInside = start >= 0 && length >= 1 && start + length <= target.length;
    if (!isInside || length > READ_BYTES_MAX || !Number.isSafeInteger(start + length + at))
      return false;
    const nowMs = performance.now();
    return (
      at >= 0 &&
      this.#startsNoIo(at, length, nowMs) &&
      mayKeepLoop(at, nowMs) &&
      this.#calls.readNow(this.#fd, target, start, length, at) === length
    );
  }

  /** A missing page starts readahead. So does a cached one with the kernel's mark, if pages after it are missing. */
  #startsNoIo(at: number, length: number, nowMs: number): boolean {
    const regionBytes = this.#regionBytes;
    if (regionBytes === undefined) return true;
    if (nowMs >= this.#verdictsEndMs) {
      this.#verdicts.clear();
      this.#verdictsEndMs = nowMs + VERDICT_MS;
    }
    const last = Math.floor((at + length) / regionBytes) + 1;
    for (let region = Math.floor(at / regionBytes); region <= last; region += 1) {
      let isCached = this.#verdicts.get(region);
      if (isCached === undefined) {
        isCached = this.#hasUpToEnd(region * regionBytes, regionBytes);
        this.#verdicts.set(region, isCached);
      }
      if (!isCached) return false;
    }
    if (this.#calls.countCachedPages(this.#fd, at, length) >= this.#pagesOf(at, at + length))
      return true;
    // The kernel has begun to evict pages.
    this.#verdicts.clear();
    return false;
  }

  /** Whether the range is cached, as far as it lies within the file. */
  #hasUpToEnd(at: number, length: number): boolean {
    const count = this.#calls.countCachedPages(this.#fd, at, length);
    if (count >= this.#pagesOf(at, at + length)) return true;
    const sizeBytes = statOf(this.#fd)?.size;
    return count >= 0 && sizeBytes !== undefined && count >= this.#pagesOf(at, sizeBytes);
  }

  #pagesOf(start: number, end: number): number {
    const { pageBytes } = this.#calls;
    return Math.ceil(end / pageBytes) - Math.floor(start / pageBytes);
  }
}

function mayKeepLoop(at: number, nowMs: number): boolean {
  if (sliceEndMs === undefined) {
    sliceEndMs = nowMs + SLICE_MS;
    setImmediate(endTurn);
  } else if (nowMs >= sliceEndMs) {
    sliceEndMs = nowMs + SLICE_MS;
    refusedPositions.add(at);
  }
  return refusedPositions.size === 0 || !refusedPositions.has(at);
}

function endTurn(): void {
  sliceEndMs = undefined;
  if (refusedPositions.size > 0) refusedPositions.clear();
}

/** From Linux 5.9 to 6.4, which have no `cachestat`, RWF_NOWAIT forbids all I/O. */
export function startsNoReadahead(kernelRelease: string): boolean {
  const [major, minor = Number.NaN] = kernelRelease.split(".").map((part) => parseInt(part, 10));
  return (major === 5 && minor >= 9) || (major === 6 && minor <= 4);
}

function loadKernel(): Kernel | "unavailable" {
  const calls = loadLinuxCalls();
  return calls === undefined ? "unavailable" : { calls, windows: readWindows() };
}

function readWindows(): Map<string, number> {
  const windowOf = (device: string) =>
    KIB * Number(readFileSync(`${DEVICES_DIR}/${device}/read_ahead_kb`, "utf8"));
  try {
    return new Map(readdirSync(DEVICES_DIR).map((device) => [device, windowOf(device)]));
  } catch {
    return new Map();
  }
}

/** Readahead covers the window after the current one. Partitions and btrfs do not name their device, so any may be it. */
function reachOf(fd: number, windows: ReadonlyMap<string, number>): number {
  const number = statOf(fd)?.dev ?? 0;
  const device = `${(number >>> 8) & 0xfff}:${(number & 0xff) | ((number >>> 12) & 0xfff00)}`;
  const largest = windows.size === 0 ? UNKNOWN_WINDOW_BYTES : Math.max(...windows.values());
  return 2 * Math.max(WINDOW_BYTES_MIN, windows.get(device) ?? largest);
}

/** A local file system answers from memory. */
function statOf(fd: number): Stats | undefined {
  try {
    return fstatSync(fd);
  } catch {
    // The read in the thread pool reports what is wrong with the file.
    return undefined;
  }
}

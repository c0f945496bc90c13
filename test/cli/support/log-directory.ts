import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { spansOf } from "../../../src/base/bytes.ts";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { toOffset } from "../../../src/base/units.ts";
import { openDirectory } from "../../../src/cli/offline/data-directory.ts";
import type { Finding } from "../../../src/cli/offline/findings.ts";
import { verifyDirectory } from "../../../src/cli/offline/verify-directory.ts";
import { diskFileSystem } from "../../../src/platform/disk-file-system.ts";
import type { FileSystem } from "../../../src/platform/file-system.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { checkFrame, encodeBatch } from "../../../src/storage/frame.ts";
import { Log } from "../../../src/storage/log.ts";
import type { LogExtent } from "../../../src/storage/log-types.ts";
import { appendRaw } from "../../support/raw-log.ts";

export const SEGMENT_RECORDS = 10;

/** Records of three segments. */
export const NUMBERED: readonly string[] = Array.from({ length: 25 }, (_, at) => `record ${at}`);

/** A log of one topic within a {@link LogDirectory}. */
export interface TopicDirectory {
  readonly fs: FileSystem;
  /** What a checkpoint would say of it. */
  readonly extent: LogExtent;
  store(base: number): string;
  index(base: number): string;
  open(): Promise<Log>;
}

/** A directory for the offline tools to look at. */
export class LogDirectory {
  readonly dir: string;

  private constructor(dir: string) {
    this.dir = dir;
  }

  static async make(): Promise<LogDirectory> {
    return new LogDirectory(await mkdtemp(join(tmpdir(), "proglog-tools-")));
  }

  remove(): Promise<void> {
    return rm(this.dir, { recursive: true, force: true });
  }

  /** The raw log's files. */
  store(base: number): string {
    return segmentPath(this.dir, base, "log");
  }

  index(base: number): string {
    return segmentPath(this.dir, base, "idx");
  }

  /** A log in the format of proglog-rs. */
  async writeRaw(values: readonly string[] = NUMBERED): Promise<void> {
    const log = await openLog(diskFileSystem(this.dir));
    for (const value of values) appendRaw(log, [Buffer.from(value)]);
    await log.sync();
    await log.close();
  }

  /** The topic with id 1, without a checkpoint, with {@link NUMBERED} in envelopes. */
  async writeTopic(): Promise<TopicDirectory> {
    const dir = join(this.dir, "topics", "1");
    await mkdir(dir, { recursive: true });
    const fs = diskFileSystem(dir);
    const log = await openLog(fs, checkFrame);
    for (const [place, value] of NUMBERED.entries()) {
      const input = { firstOffset: toOffset(place), raftIndex: 2 + place, appendTimeUs: 5 };
      log.append(encodeBatch({ ...input, records: spansOf([Buffer.from(value)]) }));
    }
    const extent = await log.sync();
    await log.close();
    return {
      fs,
      extent,
      store: (base) => segmentPath(dir, base, "log"),
      index: (base) => segmentPath(dir, base, "idx"),
      open: () => openLog(fs, checkFrame, extent),
    };
  }

  /** What `log verify` finds. */
  async findings(): Promise<Finding[]> {
    const found: Finding[] = [];
    const counts = { segments: 0, records: 0, bytes: 0 };
    for await (const finding of verifyDirectory(await openDirectory(this.dir), counts)) {
      found.push(finding);
    }
    return found;
  }
}

function segmentPath(dir: string, base: number, ending: "log" | "idx"): string {
  return join(dir, `${String(base).padStart(20, "0")}.${ending}`);
}

function openLog(
  fs: FileSystem,
  check?: typeof checkFrame,
  extent: LogExtent = { segments: [] },
): Promise<Log> {
  const options = {
    fs,
    dir: "",
    check,
    logger: SILENT_LOGGER,
    clock: new SystemClock(),
    segmentBytesMax: 1_000_000,
    segmentRecordsMax: SEGMENT_RECORDS,
  };
  return Log.openAt(options, extent);
}

export async function flipByte(path: string, at: number): Promise<void> {
  const bytes = await readFile(path);
  bytes[at] = (bytes[at] ?? 0) ^ 0x40;
  await writeFile(path, bytes);
}

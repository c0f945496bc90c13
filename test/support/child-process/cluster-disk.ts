import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, statfsSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** What a small disk can be formatted with, and its smallest size. */
export const DISK_KINDS = { ext4: 8, xfs: 300, btrfs: 120 } as const;
export type DiskKind = keyof typeof DISK_KINDS;

const MKFS_FLAGS: Record<DiskKind, readonly string[]> = {
  ext4: ["-q", "-m", "0"],
  xfs: ["-q"],
  btrfs: ["-q"],
};

/** A small file system in a file, to be filled: a real file system, unlike one in memory. Linux, as root. */
export class SmallDisk {
  /** Where it is mounted. */
  readonly dir: string;
  readonly #image: string;

  private constructor(dir: string) {
    this.dir = dir;
    this.#image = `${dir}.img`;
  }

  /** Why there can be none here; undefined when there can. */
  static whyNot(dir: string, kind: DiskKind = "ext4"): string | undefined {
    if (process.platform !== "linux" || process.getuid?.() !== 0) return "needs root on Linux";
    try {
      SmallDisk.make(join(dir, "probe"), DISK_KINDS[kind], kind).close();
      return undefined;
    } catch {
      return `needs loop devices and mkfs.${kind}`;
    }
  }

  static make(dir: string, mib: number, kind: DiskKind = "ext4"): SmallDisk {
    const disk = new SmallDisk(dir);
    mkdirSync(dir, { recursive: true });
    writeFileSync(disk.#image, "");
    truncateSync(disk.#image, mib * 2 ** 20);
    run(`mkfs.${kind}`, ...MKFS_FLAGS[kind], disk.#image);
    run("mount", "-o", "loop", disk.#image, dir);
    return disk;
  }

  /** Leaves no room but so many MiB; whatever others free meanwhile stays theirs. */
  fill(leftMib = 0): void {
    const { bavail, bsize } = statfsSync(this.dir);
    const bytes = bavail * bsize - leftMib * 2 ** 20;
    // Blocks that hold the map of the file itself are not counted before: what could be had is taken.
    if (bytes > 0) this.#take(bytes);
  }

  /** Also takes the space that {@link fill} leaves, which can be several MiB on btrfs. */
  fillEveryBlock(): void {
    this.fill();
    for (let bytes = 2 ** 22; bytes >= 2 ** 12;) if (!this.#take(bytes)) bytes /= 4;
  }

  /** @returns false if the disk has no room for all of them */
  #take(bytes: number): boolean {
    try {
      const taken = statSync(this.#ballast, { throwIfNoEntry: false })?.size ?? 0;
      run("fallocate", "-o", `${taken}`, "-l", `${bytes}`, this.#ballast);
      return true;
    } catch {
      return false;
    }
  }

  get usedMib(): number {
    const { blocks, bfree, bsize } = statfsSync(this.dir);
    return ((blocks - bfree) * bsize) / 2 ** 20;
  }

  /** Gives the room back. */
  empty(): void {
    rmSync(this.#ballast, { force: true });
  }

  close(): void {
    try {
      run("umount", this.dir);
    } finally {
      rmSync(this.#image, { force: true });
      rmSync(this.dir, { recursive: true, force: true });
    }
  }

  get #ballast(): string {
    return join(this.dir, "ballast");
  }
}

function run(command: string, ...args: readonly string[]): void {
  execFileSync(command, args, { stdio: ["ignore", "ignore", "pipe"] });
}

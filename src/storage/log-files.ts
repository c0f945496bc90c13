import { isNoSpace, platformCode } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { Dirty } from "./dirty.ts";
import type { FrameBatch } from "./frame.ts";
import { joinPath, parentOf, REDO_NAME } from "./layout.ts";
import type { LogExtent, LogOptions, SegmentExtent } from "./log-types.ts";
import type { LogWriter } from "./log-writer.ts";
import { OpenSegments } from "./open-segments.ts";
import type { Patch } from "./patches.ts";
import { removeRedo, writeRedo } from "./redo-file.ts";
import { leased, type Segment } from "./segment.ts";
import { Users } from "./users.ts";

/** Creates, writes, syncs and deletes the files of a log's segments, and syncs their directory. */
export class LogFiles {
  /** The calls of {@link repair} and {@link overwrite} that have not ended. */
  readonly changesInPlace = new Users();
  readonly #fs: FileSystem;
  readonly #dir: string;
  readonly #open: OpenSegments;
  readonly #writer: LogWriter;
  readonly #directory = new Dirty();
  readonly #parent = new Dirty();
  readonly #removals = new Serial();
  /** Segments that are being deleted and still have files, oldest first. */
  readonly #leaving = new Set<Segment>();
  #failedRemoval: { readonly error: unknown } | undefined;

  /** @param isNew the directory's own entry may not be synced */
  constructor({ fs, dir, openSegments }: LogOptions, writer: LogWriter, isNew: boolean) {
    this.#fs = fs;
    this.#dir = dir;
    this.#open = openSegments ?? new OpenSegments();
    this.#writer = writer;
    // Its files may also have been created by a process that was killed before it synced them.
    this.#directory.mark();
    if (isNew) this.#parent.mark();
  }

  /** The segment's files have been used, and may be open. */
  touch(segment: Segment): void {
    this.#open.touch(segment, () => this.#syncSegments([segment]));
  }

  /** Runs a read that may open the segment's files. */
  read<T>(segment: Segment, read: (segment: Segment) => Promise<T>): Promise<T> {
    return this.#open.read(this.#dir, segment, async () => {
      const { reads } = segment;
      reads.add();
      try {
        return await read(segment);
      } finally {
        reads.remove();
        this.touch(segment);
      }
    });
  }

  /** Called when a file in the directory was created or deleted. */
  directoryChanged(): void {
    this.#directory.mark();
  }

  /** Writes batches that follow each other. May be repeated when it rejects for lack of space. */
  async write(segment: Segment, batches: readonly { readonly batch: FrameBatch }[]): Promise<void> {
    await this.#open.withRoom(segment, async () => {
      await this.#create(segment);
      try {
        await segment.write(batches);
      } finally {
        this.touch(segment);
      }
    });
    if (segment.isSyncDue) this.#open.syncSoon(segment);
  }

  async #create(segment: Segment): Promise<void> {
    if (segment.isCreated) return;
    try {
      await segment.create();
    } finally {
      this.directoryChanged();
    }
  }

  /**
   * Makes everything that is written durable.
   *
   * @param segments of the log; everything before them is written
   * @param replaced other segments whose files are still needed
   * @returns the synced part of `segments`: up to the first one that is not completely written
   * @throws DISK_FAILED
   */
  async sync(segments: readonly Segment[], replaced: readonly Segment[]): Promise<LogExtent> {
    const isPartial = ({ written, appended }: Segment) => written.records < appended.records;
    const partial = segments.findIndex(isPartial);
    const whole = partial < 0 ? [...segments] : segments.slice(0, partial + 1);
    const extent = { segments: whole.map((segment) => segment.extentOf(segment.written)) };
    await this.#syncSegments([...this.#leaving, ...replaced, ...whole]);
    await this.#syncDirectory();
    return extent;
  }

  /** Syncs what was written to `segments`. @throws DISK_FAILED */
  async #syncSegments(segments: readonly Segment[]): Promise<void> {
    await leased(segments, async () => {
      for (const segment of segments) {
        await this.#guard(`sync "${segment.store.path}"`, () => segment.sync());
      }
    });
  }

  /** Syncs the directory, and when it is new the one that it is in. @throws DISK_FAILED */
  async #syncDirectory(): Promise<void> {
    await this.#guard(`sync the directory "${this.#dir}"`, async () => {
      await this.#directory.clean(() => this.#fs.syncDir(this.#dir));
      await this.#parent.clean(() => this.#fs.syncDir(parentOf(this.#dir)));
    });
  }

  async #guard(what: string, work: () => Promise<void>): Promise<void> {
    this.#writer.refuse();
    try {
      await work();
    } catch (cause) {
      throw this.#writer.failed(what, cause);
    }
  }

  /** Replaces frames of a segment; durable when it resolves. @throws as {@link Segment.repair}; DISK_FULL, DISK_FAILED */
  repair(segment: Segment, batch: FrameBatch): Promise<void> {
    return this.#inPlace(async () => {
      try {
        await segment.repair(batch);
      } catch (error) {
        if (platformCode(error) === undefined) throw error;
        throw this.#writer.failed(`repair "${segment.store.path}"`, error);
      }
      await this.#syncSegments([segment]);
    });
  }

  #inPlace(change: () => Promise<void>): Promise<void> {
    this.changesInPlace.add();
    return change().finally(() => this.changesInPlace.remove());
  }

  /**
   * Writes frames over others of the same size; durable when it resolves. One call at a time.
   *
   * Once a frame may be torn, it waits for space, which a copy-on-write file system needs even for this.
   *
   * @param isKept false when the segment was trimmed
   * @throws DISK_FULL: nothing has changed, unless the log was closed; DISK_FAILED
   */
  overwrite(segment: Segment, patches: readonly Patch[], isKept: () => boolean): Promise<void> {
    return this.#inPlace(() => this.#overwrite(segment, patches, isKept));
  }

  async #overwrite(
    segment: Segment,
    patches: readonly Patch[],
    isKept: () => boolean,
  ): Promise<void> {
    const { base, generation, store } = segment;
    const path = joinPath(this.#dir, REDO_NAME);
    const endRedo = () =>
      this.#writer.withSpace(`delete "${path}"`, async () => {
        await removeRedo(this.#fs, this.#dir);
        this.directoryChanged();
        await this.#syncDirectory();
      });
    try {
      await this.#guard(`write "${path}"`, () =>
        writeRedo(this.#fs, this.#dir, { base, generation, patches }),
      );
      this.directoryChanged();
      await this.#syncDirectory();
    } catch (error) {
      await endRedo();
      throw error;
    }
    await segment.showPatches(patches);
    await this.#writer.withSpace(`overwrite records in "${store.path}"`, async () => {
      if (!isKept()) return;
      await segment.writePatches().finally(() => this.touch(segment));
      await this.#syncSegments([segment]);
    });
    await endRedo();
  }

  /**
   * Deletes the files of segments that the log no longer has, from front to back. Each deletion is durable before the
   * next, so a power cut leaves no gap. Resolves when the files are durably gone. Readers of them finish first.
   *
   * @param next the segment after them, which stays
   * @throws DISK_FAILED; DISK_FULL or DRAINING when the log was closed before
   */
  remove(gone: readonly Segment[], next: Segment): Promise<void> {
    next.isNamed ||= gone.length > 0;
    for (const segment of gone) this.#leaving.add(segment);
    return this.#removals.run(async () => {
      // Segments that an earlier call did not delete are below this call's offset too.
      if (this.#failedRemoval !== undefined) throw this.#failedRemoval.error;
      try {
        for (const [at, segment] of gone.entries()) {
          await this.#remove(segment, gone[at + 1] ?? next);
        }
      } catch (error) {
        this.#failedRemoval = { error };
        throw error;
      }
    });
  }

  /**
   * Deletes `gone`, the newest segments, from the last one back, and the part of `newest` after `end`. If a crash
   * interrupts this, opening the log at an extent deletes the rest.
   *
   * @throws as {@link remove}
   */
  async cut(gone: readonly Segment[], newest: Segment, end: SegmentExtent): Promise<void> {
    for (const segment of gone) this.#leaving.add(segment);
    for (const segment of gone) await this.#delete(segment);
    await this.#writer.withSpace(`truncate "${newest.store.path}"`, () => newest.cutBack(end));
  }

  /** Deletes the files of segments that others have taken the place of. @throws as {@link remove} */
  removeReplaced(gone: readonly Segment[]): Promise<void> {
    for (const segment of gone) this.#leaving.add(segment);
    return this.#removals.run(async () => {
      for (const segment of gone) await this.#delete(segment);
    });
  }

  /** The segments that are being deleted and still have files, in the order of their deletion. */
  get leaving(): readonly Segment[] {
    return [...this.#leaving];
  }

  /** Ends what is under way, and closes the files of `segments` and of those that are being deleted. */
  async close(segments: readonly Segment[]): Promise<void> {
    await this.#removals.idle();
    // An open file keeps its space on the disk, also when it is deleted.
    for (const segment of [...this.#leaving, ...segments]) {
      await idle(segment);
      this.#open.forget(segment);
      await segment.close();
    }
  }

  async #remove(segment: Segment, successor: Segment): Promise<void> {
    // The unwritten part is dropped, since a full disk has no room for it. Readers may still need it: they finish
    // first.
    await idle(segment);
    await this.#writer.dropBefore(segment.nextOffset);
    await this.#writer.withSpace(`delete "${segment.store.path}"`, async () => {
      // The name of its files says where the log begins, if the checkpoint is lost.
      try {
        await this.#create(successor);
      } catch (error) {
        // Then they are created when the deletion has made room.
        if (!isNoSpace(error)) throw error;
      }
      await this.#syncDirectory();
    });
    await this.#delete(segment);
  }

  async #delete(segment: Segment): Promise<void> {
    await idle(segment);
    this.#leaving.delete(segment);
    this.#open.forget(segment);
    await segment.close();
    await this.#writer.withSpace(`delete "${segment.store.path}"`, async () => {
      await this.#fs.remove(segment.store.path);
      await this.#fs.remove(segment.index.path);
      this.directoryChanged();
      await this.#syncDirectory();
    });
  }
}

/** Resolves when the segment is neither read nor synced. */
async function idle(segment: Segment): Promise<void> {
  do await segment.idle();
  while (segment.isLeased);
}

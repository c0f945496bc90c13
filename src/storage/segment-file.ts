import type { File, FileSystem, OpenOptions } from "../platform/file-system.ts";

/** An open file, and how many operations use it. */
interface Opened {
  readonly file: Promise<File>;
  /** Set once {@link file} has resolved. */
  ready: File | undefined;
  users: number;
  /** To be closed after the last operation. */
  isRetired: boolean;
}

/**
 * One of a segment's files: opened when it is used, so that a node with many
 * segments holds few files open, and closed by {@link SegmentFile.rest}.
 *
 * What is not written to is opened for reading only: implementations may map such
 * files into memory. Everything rejects with the platform's own errors.
 */
export class SegmentFile {
  readonly path: string;
  /** Whether the last `ReadPlan` found anything in the page cache. It predicts what the next read will cost. */
  isCached = false;
  readonly #fs: FileSystem;
  #reader: Opened | undefined;
  #writer: Opened | undefined;
  /** Written to since the last sync began. */
  #isUnsynced = false;
  readonly #closing = new Set<Promise<void>>();

  constructor(fs: FileSystem, path: string) {
    this.#fs = fs;
    this.path = path;
  }

  get isOpen(): boolean {
    return this.#reader !== undefined || this.#writer !== undefined;
  }

  read<T>(work: (file: File) => Promise<T>): Promise<T> {
    if (this.#writer !== undefined) return this.#use(this.#writer, work);
    this.#reader ??= this.#open("read");
    return this.#use(this.#reader, work);
  }

  /** See `File.tryRead`. It returns false while the file is not open. */
  tryRead(target: Uint8Array, start: number, length: number, at: number): boolean {
    return (this.#writer ?? this.#reader)?.ready?.tryRead(target, start, length, at) === true;
  }

  /** The file must be there. */
  async write<T>(work: (file: File) => Promise<T>): Promise<T> {
    const writer = this.#openWriter("write");
    this.#isUnsynced = true;
    try {
      return await this.#use(writer, work);
    } finally {
      // A sync that began meanwhile may not have seen it.
      this.#isUnsynced = true;
    }
  }

  /** Resolves when all that was written would survive a power cut. The file must be there. */
  async sync(): Promise<void> {
    const writer = this.#openWriter("write");
    this.#isUnsynced = false;
    await this.#use(writer, (file) => file.sync());
  }

  /** Makes the file, empty. May be tried again after it was rejected. */
  async create(): Promise<void> {
    await this.#use(this.#openWriter("create"), async (file) => {
      if ((await file.size()) > 0) await file.truncate(0);
    });
  }

  /** Makes the file when it is missing. */
  async ensure(): Promise<void> {
    await this.#use(this.#openWriter("create"), async () => undefined);
  }

  /** Closes the file unless something in it is not synced; see {@link close}. */
  async rest(): Promise<void> {
    this.#retire(this.#reader);
    this.#reader = undefined;
    if (!this.#isUnsynced) {
      this.#retire(this.#writer);
      this.#writer = undefined;
    }
    await Promise.all(this.#closing);
  }

  /**
   * Closes the file after the last operation on it. Later uses open it again. Unsynced data must not matter any more: if
   * the system cannot write it back, that is reported to no one. Resolves when no file is being closed.
   */
  async close(): Promise<void> {
    this.#isUnsynced = false;
    await this.rest();
  }

  #openWriter(mode: "write" | "create"): Opened {
    // From now on reads go that way too.
    this.#retire(this.#reader);
    this.#reader = undefined;
    this.#writer ??= this.#open(mode);
    return this.#writer;
  }

  #retire(opened: Opened | undefined): void {
    if (opened === undefined) return;
    opened.isRetired = true;
    if (opened.users === 0) this.#close(opened);
  }

  #open(mode: OpenOptions["mode"]): Opened {
    const file = this.#fs.open(this.path, { mode });
    const opened: Opened = { file, ready: undefined, users: 0, isRetired: false };
    file.then(
      (ready) => {
        opened.ready = ready;
      },
      // Its users get the rejection; the next one tries again.
      () => {
        if (this.#reader === opened) this.#reader = undefined;
        if (this.#writer === opened) this.#writer = undefined;
      },
    );
    return opened;
  }

  async #use<T>(opened: Opened, work: (file: File) => Promise<T>): Promise<T> {
    opened.users += 1;
    try {
      return await work(await opened.file);
    } finally {
      opened.users -= 1;
      if (opened.isRetired && opened.users === 0) this.#close(opened);
    }
  }

  #close(opened: Opened): void {
    // Closing does not make anything durable, so an error does not matter.
    const closed = opened.file.then((file) => file.close()).catch(() => undefined);
    this.#closing.add(closed);
    void closed.then(() => this.#closing.delete(closed));
  }
}

import { constants, createReadStream, fstatSync, statSync } from "node:fs";
import { access, stat } from "node:fs/promises";
import type { Readable } from "node:stream";
import { CommandError } from "../../base/command-errors.ts";
import { platformCode } from "../../base/errors.ts";
import { describeUnreadable, stateOf } from "../../platform/platform-errors.ts";
import type { CommandContext } from "../context.ts";
import { InputEncodingError, withoutMark } from "./input-encoding.ts";

/** Bytes read at once from a file. A pipe gives at most 64 KiB. */
const CHUNK_BYTES = 1024 * 1024;

/** Checks that a file can be read, before anything else is done. @throws {CommandError} */
export async function checkInput(path: string | undefined): Promise<void> {
  if (path === undefined || path === "-") return;
  try {
    await access(path, constants.R_OK);
    if (!(await stat(path)).isDirectory()) return;
  } catch (cause) {
    // Other tools take the record itself in this place.
    const isText = platformCode(cause) === "ENOENT" && !/^\S*[./\\]\S*$/.test(path);
    const hint = isText ? "\nTo append the text itself, use --message TEXT." : "";
    throw new CommandError(`Cannot read ${path}: ${describeUnreadable(path, cause)}${hint}`, {
      cause,
    });
  }
  throw new CommandError(`Cannot read ${path}: expected a file, got a directory`);
}

/** Whether the input can be read twice, and has any content. */
export function isRegularFile(path: string | undefined): path is string {
  return path !== undefined && path !== "-" && sizeOf(path) !== undefined;
}

/** The bytes of a file or of standard input. Reading can be ended at any time. */
export class Input {
  /** For messages: the file's name, or `standard input`. */
  readonly name: string;
  readonly #stream: Readable;
  /** Undefined for a pipe or a terminal. */
  readonly #sizeBytes: number | undefined;
  readonly #encoding: string | undefined;
  #readBytes = 0;
  #isClosed = false;

  /** An interrupt closes it. @param path standard input when it is absent or `-` */
  constructor(path: string | undefined, context: CommandContext, encoding?: string) {
    this.#encoding = encoding;
    const isStdin = path === undefined || path === "-";
    const [stdin] = context.streams;
    this.name = isStdin ? "standard input" : path;
    this.#stream = isStdin
      ? openStdin(stdin)
      : createReadStream(path, { highWaterMark: CHUNK_BYTES });
    this.#sizeBytes = sizeOf(isStdin ? stdin : path);
    context.interrupted.addEventListener("abort", () => this.close(), { once: true });
    if (context.interrupted.aborted) this.close();
  }

  /** How much of a file was read, 0 to 1; undefined for any other input. */
  get share(): number | undefined {
    return this.#sizeBytes === undefined ? undefined : this.#readBytes / this.#sizeBytes;
  }

  /** If true, the last line may be incomplete. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Ends {@link chunks} as if the input had ended. */
  close(): void {
    this.#isClosed = true;
    this.#stream.destroy();
  }

  /** The input, decoded by {@link withoutMark}. @throws {CommandError} */
  async *chunks(): AsyncGenerator<Buffer> {
    try {
      for await (const chunk of withoutMark(this.#stream, this.#encoding)) {
        this.#readBytes += chunk.length;
        yield chunk;
        if (this.#isClosed) return;
      }
    } catch (cause) {
      // A stream that `close` has destroyed ends with an error.
      if (this.#isClosed) return;
      const isPlatform = platformCode(cause) !== undefined;
      const isEncoding = cause instanceof InputEncodingError;
      const why = isEncoding ? cause.message : isPlatform ? stateOf(cause) : String(cause);
      throw new CommandError(`Cannot read ${this.name}: ${why}`, { cause });
    }
  }
}

/** Undefined when it is no file, or empty. */
function sizeOf(file: string | number): number | undefined {
  try {
    const found = typeof file === "number" ? fstatSync(file) : statSync(file);
    return found.isFile() && found.size > 0 ? found.size : undefined;
  } catch {
    // Reading it gives the error.
    return undefined;
  }
}

/** A redirected file is read in large pieces; a pipe or terminal as the runtime does it. */
function openStdin(descriptor: number): Readable {
  try {
    if (fstatSync(descriptor).isFile()) {
      return createReadStream("", {
        fd: descriptor,
        autoClose: false,
        highWaterMark: CHUNK_BYTES,
      });
    }
  } catch {
    // Closed or of an unknown kind: reading the runtime's own stream gives the error.
  }
  return process.stdin;
}

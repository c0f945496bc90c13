import { readFileSync, writeFileSync } from "node:fs";
import { CommandError } from "../../base/command-errors.ts";
import { type Cursor, parseCursor } from "../../base/cursor.ts";
import { platformCode } from "../../base/errors.ts";
import { renameNow } from "../../platform/node-file-system.ts";
import { stateOf } from "../../platform/platform-errors.ts";

/** The file is replaced at most this often while records arrive. */
const SAVE_MS = 1_000;

/** The file in which `consume` keeps its cursor between runs. */
export class CursorFile {
  readonly #path: string;
  readonly #onFailed: (error: unknown) => void;
  /** Makes the cursor that has not been saved yet. */
  #unsaved: (() => string) | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** @param onFailed called when saving in the background has failed */
  constructor(path: string, onFailed: (error: unknown) => void) {
    this.#path = path;
    this.#onFailed = onFailed;
  }

  /** Returns undefined if the file is absent or empty. @throws {CommandError} */
  read(): Cursor | undefined {
    let text: string;
    try {
      text = readFileSync(this.#path, "utf8").trim();
    } catch (cause) {
      if (platformCode(cause) === "ENOENT") return undefined;
      throw new CommandError(`Cannot read ${this.#path}: ${stateOf(cause)}`, { cause });
    }
    const cursor = parseCursor(text);
    if (cursor !== undefined || text === "") return cursor;
    throw new CommandError(`Cannot use ${this.#path} for --cursor-file: it contains no cursor`);
  }

  /** Saves the cursor soon. All records before it must have been written out. */
  set(cursor: () => string): void {
    this.#unsaved = cursor;
    this.#timer ??= setTimeout(() => {
      try {
        this.save();
      } catch (error) {
        this.#onFailed(error);
      }
    }, SAVE_MS);
  }

  /** Saves the last cursor now. A crash leaves the old one or the new one. @throws {CommandError} */
  save(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#unsaved === undefined) return;
    const temporary = `${this.#path}.${process.pid}.tmp`;
    try {
      writeFileSync(temporary, `${this.#unsaved()}\n`, { flush: true });
      renameNow(temporary, this.#path);
    } catch (cause) {
      throw new CommandError(`Cannot write ${this.#path}: ${stateOf(cause)}`, { cause });
    }
    this.#unsaved = undefined;
  }
}

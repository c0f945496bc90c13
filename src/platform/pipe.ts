import { execFile, spawn } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { IS_DENO } from "./runtime.ts";

/** Running `mkfifo` costs as much as a short command, so one run creates several pipes. */
const BATCH_COUNT = 16;

const unused: Pipe[] = [];
let creating: Promise<void> | undefined;

/**
 * A pipe for the output of a child process. The "pipe" of `spawn` is a socket, with which `echo >/dev/stderr` fails on Linux,
 * and which cannot be read without waiting.
 */
export class Pipe {
  /** The caller passes it to the child, and then closes it. */
  readonly writer: number;
  readonly #reader: number;
  readonly #blockingReader: number;

  /** @returns undefined on Windows, on Deno, which would need more permissions, and without a writable temporary directory */
  static async open(): Promise<Pipe | undefined> {
    if (process.platform === "win32" || IS_DENO) return undefined;
    try {
      while (unused.length === 0) {
        creating ??= Pipe.#create().finally(() => {
          creating = undefined;
        });
        await creating;
      }
    } catch {
      // The caller does without a pipe.
    }
    return unused.pop();
  }

  static async #create(): Promise<void> {
    const directory = mkdtempSync(join(tmpdir(), "proglog-"));
    try {
      const paths = Array.from({ length: BATCH_COUNT }, (_, at) => join(directory, `${at}`));
      await promisify(execFile)("mkfifo", paths);
      for (const path of paths) unused.push(new Pipe(path));
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  }

  /** In this order, no call waits for the other end. */
  private constructor(path: string) {
    this.#reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    this.writer = openSync(path, constants.O_WRONLY);
    this.#blockingReader = openSync(path, constants.O_RDONLY);
  }

  /** Never waits. @returns the number of bytes, which is 0 if all writers have closed the pipe, or undefined if it is empty */
  read(buffer: Uint8Array): number | undefined {
    try {
      return readSync(this.#reader, buffer);
    } catch {
      return undefined;
    }
  }

  /** Starts a process that copies all further output. It can outlive this one, so that the writers never get SIGPIPE. */
  forwardTo(descriptor: number): void {
    const stdio = [this.#blockingReader, descriptor, "ignore" as const];
    // The second `cat` discards the output once the descriptor accepts no more.
    spawn("cat || exec cat >/dev/null", { shell: true, detached: true, stdio })
      .on("error", () => {})
      .unref();
  }

  close(): void {
    closeSync(this.#reader);
    closeSync(this.#blockingReader);
  }
}

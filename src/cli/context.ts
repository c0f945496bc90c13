import { once } from "node:events";
import { writeSync } from "node:fs";
import { createInterface } from "node:readline/promises";
import { isatty } from "node:tty";
import { CommandError, EXIT, UsageError } from "../base/command-errors.ts";
import { visibleText } from "../base/visible-text.ts";
import type { Settings } from "../server/settings.ts";
import { connect } from "./client/connection.ts";
import { InterruptedError } from "./errors.ts";
import { Output } from "./output.ts";

const CLEAR_LINE = "\r\u001b[K";
const PROGRESS_INTERVAL_MS = 200;

/** Size of terminals that do not tell it. */
const COLUMNS = 80;
const ROWS = 24;

/** Descriptors of standard input, output and error. */
export type StandardStreams = readonly [stdin: number, stdout: number, stderr: number];

/** For a program that runs a command and adds to its output, as `npm start` does. */
export interface CommandObserver {
  /** Called when `serve` accepts calls. */
  readonly onListening?: (address: string, settings: Settings) => void;
  /** Called before the error that ends the command is printed. */
  readonly onError?: (error: unknown) => void;
}

export class CommandContext {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** For data only: everything else goes to standard error. */
  readonly stdout: Output;
  /** Aborted by the first SIGINT or SIGTERM, which is the `cause` of the reason; the second ends the process. */
  readonly interrupted: AbortSignal;
  readonly streams: StandardStreams;
  readonly observer: CommandObserver;
  /** Connects to the servers. A simulation replaces it. */
  readonly connect: typeof connect = connect;
  readonly isStderrTerminal: boolean;
  readonly isStdinTerminal: boolean;
  readonly #isStdoutTerminal: boolean;
  readonly #stderr: number;
  #hasProgress = false;
  /** A question waits for its answer, so no progress may overwrite it. */
  #isAsking = false;
  /** Exit code of the process when the command ends without an error. */
  exitCode: number = EXIT.fine;
  /** Results are printed as JSON: `--output json`. */
  isJson = false;

  constructor(
    env: Readonly<Record<string, string | undefined>>,
    streams: StandardStreams,
    interrupted: AbortSignal,
    observer: CommandObserver,
  ) {
    const [stdin, stdout, stderr] = streams;
    this.env = env;
    this.streams = streams;
    this.observer = observer;
    this.interrupted = interrupted;
    this.#stderr = stderr;
    this.isStdinTerminal = isatty(stdin);
    this.#isStdoutTerminal = isatty(stdout);
    this.stdout = new Output(stdout, this.#isStdoutTerminal);
    this.isStderrTerminal = isatty(stderr);
  }

  /** Width of the terminal that standard output is; undefined when it is a pipe or a file, which programs read. */
  get columns(): number | undefined {
    return this.#isStdoutTerminal ? process.stdout.columns || COLUMNS : undefined;
  }

  /** Its height; meaningless when it is none. */
  get rows(): number {
    return process.stdout.rows || ROWS;
  }

  /**
   * Prints a result.
   *
   * @param json for `--output json`: an object a line, without the last line feed; empty for none
   * @param text otherwise, for people
   */
  print(json: string, text = ""): void {
    if (!this.isJson) this.stdout.appendForeignText(text);
    else if (json !== "") this.stdout.appendLine(visibleText(json));
  }

  /** Writes a message to standard error. Control characters are escaped, also for a file, which a terminal may show later. */
  say(text: string): void {
    this.sayRaw(`proglog: ${visibleText(text).replaceAll("\n", "\n  ")}\n`);
  }

  /** Writes a text to standard error as it is, without the program's name. */
  sayRaw(text: string): void {
    this.#write(`${this.#hasProgress ? CLEAR_LINE : ""}${text}`);
    this.#hasProgress = false;
  }

  /**
   * Shows on the terminal how far a long command is, on one line that is written over and over.
   * Shows nothing when standard error is no terminal, or when the user types or reads there.
   *
   * @param use what the command uses its other streams for
   * @returns ends it
   */
  showProgress(use: "input" | "output" | "none", text: () => string): () => void {
    const isTyping = use === "input" && this.isStdinTerminal;
    const isReading = use === "output" && this.#isStdoutTerminal;
    if (!this.isStderrTerminal || isTyping || isReading) return () => {};
    const timer = setInterval(() => {
      if (this.#isAsking) return;
      const line = visibleText(text());
      // A line that wraps cannot be written over. Its figures are at its end.
      const width = (process.stderr.columns || COLUMNS) - 1;
      this.#write(`${CLEAR_LINE}${line.length > width ? `…${line.slice(1 - width)}` : line}`);
      this.#hasProgress = true;
    }, PROGRESS_INTERVAL_MS);
    timer.unref();
    return () => {
      clearInterval(timer);
      this.sayRaw("");
    };
  }

  /**
   * Asks before something is destroyed.
   *
   * @param what a question without its mark: `Delete topic orders`
   * @param isAnswered by `--yes`
   * @throws {CommandError} after a no
   * @throws {UsageError} when there is no terminal to ask on
   */
  async confirm(what: string, isAnswered: boolean): Promise<void> {
    if (isAnswered) return;
    if (!this.isStdinTerminal) {
      throw new UsageError(
        `Cannot ask "${what}?": standard input is not a terminal. Add --yes to confirm`,
      );
    }
    this.sayRaw("");
    this.#isAsking = true;
    // The terminal stays in its usual mode, in which Ctrl-C is a signal and Ctrl-D the end of the input.
    const streams = { input: process.stdin, output: process.stderr, terminal: false };
    const prompt = createInterface(streams);
    const ended = once(prompt, "close").then(() => "");
    try {
      const question = prompt.question(`${what}? [y/N] `, { signal: this.interrupted });
      const answer = await Promise.race([question, ended]);
      if (/^y(es)?$/i.test(answer.trim())) return;
    } catch (thrown) {
      throw this.interrupted.aborted ? new InterruptedError() : thrown;
    } finally {
      this.#isAsking = false;
      prompt.close();
    }
    throw new CommandError("Nothing was changed");
  }

  /** Synchronous, so that a message just before the end of the process is not lost. */
  #write(text: string): void {
    try {
      writeSync(this.#stderr, text);
    } catch {
      // Standard error is closed, or full and non-blocking: there is no other place to report it.
    }
  }
}

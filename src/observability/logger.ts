import { type Logger as Pino, pino } from "pino";
import type { LogFields, Logger } from "../base/environment.ts";
import { visibleLine, visibleText } from "../base/visible-text.ts";
import { LogOutput } from "./log-output.ts";

export type LogLevel = "debug" | "info" | "warn" | "error";

/**
 * Logs through pino to standard error. Lines are written in the background, so call {@link flush} before the process
 * exits. An output that is blocked or fails neither delays nor ends the server.
 *
 * Messages, fields and errors may contain text of callers, so both formats escape control characters.
 */
export class ProcessLogger implements Logger {
  readonly #pino: Pino;
  readonly #output: LogOutput;

  /** @param format JSON lines, or lines for people @param descriptor of the file that is written to, for tests */
  constructor(level: LogLevel, format: "text" | "json", descriptor = 2) {
    this.#output = new LogOutput(descriptor, (count) =>
      this.error("Log lines were dropped because the output was blocked", { count }),
    );
    // JSON itself escapes only the control characters below U+0020.
    const toLine = format === "json" ? visibleText : formatLogLine;
    this.#pino = pino(
      {
        level,
        base: {},
        messageKey: "message",
        errorKey: "error",
        timestamp: pino.stdTimeFunctions.isoTime,
        formatters: { level: (name) => ({ level: name }) },
      },
      { write: (line) => this.#output.write(toLine(line)) },
    );
  }

  /** Writes a line as it is, whatever the level and the format. */
  print(line: string): void {
    this.#output.write(`${line}\n`);
  }

  /** See {@link LogOutput.flush}. */
  flush(waitMsMax?: number): Promise<void> {
    return this.#output.flush(waitMsMax);
  }

  setLevel(level: LogLevel): void {
    this.#pino.level = level;
  }

  debug(message: string, fields: LogFields = {}): void {
    this.#pino.debug(fields, message);
  }

  info(message: string, fields: LogFields = {}): void {
    this.#pino.info(fields, message);
  }

  warn(message: string, fields?: LogFields, cause?: unknown): void {
    this.#pino.warn(withCause(fields, cause), message);
  }

  error(message: string, fields?: LogFields, cause?: unknown): void {
    this.#pino.error(withCause(fields, cause), message);
  }
}

function withCause(fields: LogFields | undefined, cause: unknown): Record<string, unknown> {
  return cause === undefined ? { ...fields } : { ...fields, error: cause };
}

const KNOWN_KEYS = new Set(["time", "level", "message", "error"]);

/**
 * Makes a line for people of one of the logger's JSON lines:
 *
 *     2026-11-25T12:00:01.250Z WARN  Disk is full  topic=orders bytes=4096
 *
 * An error's stack follows on lines of its own. No colour: logs are kept.
 */
export function formatLogLine(line: string): string {
  let entry: Record<string, unknown>;
  try {
    entry = JSON.parse(line) as Record<string, unknown>;
  } catch {
    return visibleText(line);
  }
  const time = String(entry["time"]);
  const level = String(entry["level"]).toUpperCase().padEnd(5);
  let text = `${time} ${level} ${entry["message"]}`;
  const fields = Object.entries(entry).filter(([key]) => !KNOWN_KEYS.has(key));
  if (fields.length > 0) text += `  ${fields.map(formatField).join(" ")}`;
  const error = entry["error"];
  const lines = [text, ...(error === undefined ? [] : formatError(error))];
  return `${lines.map(visibleLine).join("\n")}\n`;
}

function formatField([key, value]: [string, unknown]): string {
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return `${quoteIfNeeded(key)}=${quoteIfNeeded(text)}`;
}

/** Escapes appear only between quotes, so a backslash outside of them is a backslash. */
function quoteIfNeeded(text: string): string {
  return /^[^\s"=]+$/.test(text) && visibleLine(text) === text ? text : JSON.stringify(text);
}

/** The line breaks of a stack: before a frame or a cause. Any other one is part of an error's message. */
const STACK_BREAK = /\n(?= +at |caused by: )/;

/** Indented lines, so that none can be mistaken for an entry of the log. */
function formatError(error: unknown): string[] {
  const { stack, message } = (error ?? {}) as {
    readonly stack?: unknown;
    readonly message?: unknown;
  };
  const lines =
    typeof stack === "string" && stack !== ""
      ? stack.split(STACK_BREAK)
      : [typeof message === "string" ? message : JSON.stringify(error)];
  return lines.map((line) => `    ${line}`);
}

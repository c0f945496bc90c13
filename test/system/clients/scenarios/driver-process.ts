import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Fields } from "./scenario.ts";

export interface Result {
  readonly ok?: Fields;
  readonly error?: Fields;
}

export interface Sent {
  readonly id: number;
  /** Never rejects. If the driver dies, the result is an error of the kind `driver`. */
  readonly result: Promise<Result>;
}

interface Pending {
  onEvent(event: Fields): void;
  resolve(result: Result): void;
}

const IS_TRACED = process.env["TRACE"] === "1";

/** The runner's end of the protocol in README.md. */
export class DriverProcess {
  /** Starts another process of the same driver. */
  readonly startAnother: () => DriverProcess;
  readonly #name: string;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #pending = new Map<number, Pending>();
  #lastId = 0;
  #death: Result | undefined;
  #errors = "";

  constructor(name: string, [command = "", ...args]: readonly string[], env: Fields = {}) {
    this.#name = name;
    this.startAnother = () => new DriverProcess(name, [command, ...args], env);
    this.#child = spawn(command, args, { env: { ...process.env, ...(env as NodeJS.ProcessEnv) } });
    this.#child.stdin.on("error", () => {});
    this.#child.stderr.on("data", (chunk: Buffer) => {
      this.#trace("!", `${chunk}`);
      this.#errors = (this.#errors + chunk).slice(-8_000);
    });
    createInterface({ input: this.#child.stdout }).on("line", (line) => this.#receive(line));
    this.#child.on("close", (code, signal) => {
      const message = `The driver ended with ${code ?? signal}: ${this.#errors}`;
      this.#death = { error: { kind: "driver", message } };
      for (const { resolve } of this.#pending.values()) resolve(this.#death);
    });
  }

  /** The end of what it has written to standard error, such as a report of Go's race detector. */
  get errors(): string {
    return this.#errors;
  }

  send(request: Fields, onEvent: (event: Fields) => void = () => {}): Sent {
    this.#lastId += 1;
    const id = this.#lastId;
    const { promise, resolve } = Promise.withResolvers<Result>();
    if (this.#death) resolve(this.#death);
    this.#pending.set(id, { onEvent, resolve });
    const line = JSON.stringify({ id, ...request });
    this.#trace("→", line);
    this.#child.stdin.write(`${line}\n`);
    return { id, result: promise };
  }

  kill(): void {
    this.#child.kill("SIGKILL");
  }

  #receive(line: string): void {
    this.#trace("←", line);
    const { id, event, ...result } = JSON.parse(line) as Result & { id: number; event?: Fields };
    const pending = this.#pending.get(id);
    if (event) pending?.onEvent(event);
    else {
      this.#pending.delete(id);
      pending?.resolve(result);
    }
  }

  #trace(mark: string, line: string): void {
    if (!IS_TRACED) return;
    console.log(`${Math.round(performance.now())} ${this.#name} ${mark} ${line.slice(0, 400)}`);
  }
}

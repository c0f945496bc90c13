import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Logger, SILENT_LOGGER } from "../../../src/base/environment.ts";
import { resolveSettings } from "../../../src/server/load-settings.ts";
import { Server } from "../../../src/server/server.ts";
import { CliProcess, type CliResult, runCli } from "../child-process/cli.ts";

/** A fresh folder on the disk of the checkout: a RAM disk would hide what syncs do. */
export function makeFolder(): string {
  return mkdtempSync(join(resolve("node_modules"), ".proglog-test-"));
}

export function removeFolder(dir: string): void {
  rmSync(dir, { recursive: true, force: true });
}

/** What tests ask of a server by the command line. */
class TestedServer {
  readonly address: string;
  readonly #dataDir: string;

  constructor(address: string, dataDir: string) {
    this.address = address;
    this.#dataDir = dataDir;
  }

  /** Runs a command against it, as its administrator unless `env` or a flag says otherwise. */
  run(
    args: readonly string[],
    input: string | Uint8Array = "",
    env: Readonly<Record<string, string>> = {},
  ): Promise<CliResult> {
    const own = { PROGLOG_SERVER: this.address, PROGLOG_DATA_DIR: this.#dataDir };
    return runCli(args, { input, env: { ...own, ...env } });
  }

  /** Offset after the last record of a topic. */
  async nextOffset(topic: string): Promise<number> {
    const { stdout } = await this.run(["topic", "get", topic, "-o", "json"]);
    const answer = JSON.parse(stdout.toString()) as { status: { nextOffset: string } };
    return Number(answer.status.nextOffset);
  }

  /** Ids of the topics by name, in name order: their folders are named by them. */
  async topicIds(): Promise<ReadonlyMap<string, string>> {
    const { stdout } = await this.run(["topic", "list", "-o", "json"]);
    const lines = stdout.toString().trim().split("\n");
    const topics = lines.map((line) => JSON.parse(line) as { name: string; id: string });
    return new Map(topics.map(({ name, id }) => [name, id]));
  }
}

/** A server within the process that runs the test, which starts much faster than one of its own. */
export class LocalServer extends TestedServer {
  readonly #server: Server;

  private constructor(server: Server, dataDir: string) {
    super(server.address, dataDir);
    this.#server = server;
  }

  /** @param more settings by name */
  static async start(
    dataDir: string,
    more: Readonly<Record<string, string>> = {},
    logger: Logger = SILENT_LOGGER,
  ): Promise<LocalServer> {
    const flags = { "data-dir": dataDir, listen: "127.0.0.1:0", ...more };
    const { settings } = resolveSettings({ flags, env: {} });
    const fail = (error: unknown) => assert.fail(String(error));
    const { signal } = new AbortController();
    const server = await Server.open(settings, logger, signal, fail);
    return new LocalServer(server, dataDir);
  }

  stop(): Promise<void> {
    return this.#server.stop();
  }
}

/** `proglog serve` in a process of its own. */
export class RealServer extends TestedServer {
  readonly process: CliProcess;

  private constructor(process: CliProcess, address: string, dataDir: string) {
    super(address, dataDir);
    this.process = process;
  }

  /** Resolves when it is ready; rejects with what it said when it ends before. */
  static async start(
    dataDir: string,
    flags: readonly string[] = [],
    env: Readonly<Record<string, string>> = {},
  ): Promise<RealServer> {
    const isListenGiven = flags.includes("--listen");
    const listen = isListenGiven ? [] : ["--listen", "127.0.0.1:0"];
    const process = new CliProcess(["serve", "--data-dir", dataDir, ...listen, ...flags], env);
    const ready = /^listening on (\S+)\n/m;
    await process.until(() => ready.test(process.stderr));
    return new RealServer(process, ready.exec(process.stderr)?.[1] ?? "", dataDir);
  }

  stop(): Promise<CliResult> {
    this.process.child.kill("SIGTERM");
    return this.process.ended;
  }

  kill(): Promise<CliResult> {
    this.process.child.kill("SIGKILL");
    return this.process.ended;
  }
}

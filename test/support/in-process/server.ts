import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { type Logger, SILENT_LOGGER } from "../../../src/base/environment.ts";
import { resolveSettings } from "../../../src/server/load-settings.ts";
import { Server } from "../../../src/server/server.ts";
import { TestedServer } from "../tested-server.ts";

/**
 * Makes a directory on the disk of the checkout, because a RAM disk would hide what syncs do. Tests put its path unquoted
 * into command lines, so a checkout whose path has a space uses the temporary directory.
 */
export function makeDirectory(): string {
  const parent = process.cwd().includes(" ") ? tmpdir() : resolve("node_modules");
  return mkdtempSync(join(parent, ".proglog-test-"));
}

export function removeDirectory(dir: string): void {
  rmSync(dir, { recursive: true, force: true });
}

/** Makes the data directory of a single server, which seems to have been created `ageMs` ago. */
export async function makeOldDataDir(dataDir: string, ageMs: number): Promise<void> {
  await (await LocalServer.start(dataDir)).stop();
  const path = join(dataDir, "node.json");
  const identity = JSON.parse(readFileSync(path, "utf8")) as { createTimeUs: number };
  identity.createTimeUs -= ageMs * 1_000;
  writeFileSync(path, JSON.stringify(identity));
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

  get externalAddress(): string {
    return this.#server.externalAddress ?? assert.fail("The server has no external listener");
  }

  get budgets(): Server["budgets"] {
    return this.#server.budgets;
  }

  reloadFiles(): Promise<void> {
    return this.#server.reloadFiles();
  }

  stop(): Promise<void> {
    return this.#server.stop();
  }
}

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before } from "node:test";
import { connect, type Log, type LogRecord } from "proglog";
import { findAdministratorToken } from "../../src/server/access-files.ts";
import { LocalServer } from "../support/in-process/server.ts";

type Settings = Readonly<Record<string, string>>;

/** A server in this process, with a new directory that goes with it. */
export class ServerForTests {
  /** A URL. */
  readonly address: string;
  readonly #server: LocalServer;
  readonly #dataDir: string;

  private constructor(server: LocalServer, dataDir: string) {
    this.address = `http://${server.address}`;
    this.#server = server;
    this.#dataDir = dataDir;
  }

  static async start(settings: Settings = {}): Promise<ServerForTests> {
    const dataDir = mkdtempSync(join(tmpdir(), "proglog-api-"));
    return new ServerForTests(await LocalServer.start(dataDir, settings), dataDir);
  }

  async adminToken(): Promise<string> {
    return (await findAdministratorToken(this.#dataDir, () => true)) ?? "";
  }

  async stop(): Promise<void> {
    await this.#server.stop();
    rmSync(this.#dataDir, { recursive: true, force: true });
  }
}

/** Has a server and a client for the tests of a file; `take` gets them before the first one. */
export function useServer(
  take: (log: Log, server: ServerForTests) => void,
  settings: Settings = {},
): void {
  let server: ServerForTests;
  let log: Log;
  before(async () => {
    server = await ServerForTests.start(settings);
    log = connect(server.address);
    take(log, server);
  });
  after(async () => {
    await log.close();
    await server.stop();
  });
}

export async function textsOf(records: AsyncIterable<LogRecord>): Promise<string[]> {
  const texts: string[] = [];
  for await (const record of records) texts.push(record.text());
  return texts;
}

type Fetch = typeof globalThis.fetch;

/** Has `replaced` make the calls of the client while `work` runs. It may call the real one. */
export async function withFetch<T>(
  replaced: (real: Fetch, url: string, init: RequestInit) => Promise<Response>,
  work: () => Promise<T>,
): Promise<T> {
  const real = globalThis.fetch;
  globalThis.fetch = ((url: string, init: RequestInit) => replaced(real, url, init)) as Fetch;
  try {
    return await work();
  } finally {
    globalThis.fetch = real;
  }
}

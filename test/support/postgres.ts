import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { eventually, succeeds } from "./eventually.ts";
import { freePort } from "./free-port.ts";

/** PostgreSQL does not run as root, so root starts it as `nobody`. */
const OWNER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined;

const HBA = `local all all trust
host all postgres 127.0.0.1/32 trust
hostssl all client 127.0.0.1/32 cert
host all all 127.0.0.1/32 scram-sha-256
`;

/** A PostgreSQL server on loopback. The role `postgres` is trusted, `client` needs a certificate, and others a password. */
export class Postgres {
  /** The data directory, which also has the Unix socket. */
  readonly dir = mkdtempSync(join(tmpdir(), "proglog-postgres-"));
  readonly port: number;
  readonly #bin = execFileSync("pg_config", ["--bindir"], { encoding: "utf8" }).trim();
  readonly #options = { ...OWNER, cwd: this.dir, env: { LC_ALL: "C" } };
  #child: ChildProcess | undefined;
  #closed: Promise<unknown> = Promise.resolve();

  private constructor(port: number) {
    this.port = port;
  }

  /** @param settings such as `wal_level=logical` */
  static async start(...settings: string[]): Promise<Postgres> {
    const server = new Postgres(await freePort());
    if (OWNER) chownSync(server.dir, OWNER.uid, OWNER.gid);
    const flags = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-sync"];
    execFileSync(join(server.#bin, "initdb"), [...flags, server.dir], server.#options);
    server.writeFile("pg_hba.conf", HBA);
    await server.restart(...settings);
    return server;
  }

  url(database = "postgres"): string {
    return `postgres://postgres@127.0.0.1:${this.port}/${database}`;
  }

  /** Writes a private file into the data directory. @returns its path */
  writeFile(name: string, text: string): string {
    const path = join(this.dir, name);
    writeFileSync(path, text, { mode: 0o600 });
    if (OWNER) chownSync(path, OWNER.uid, OWNER.gid);
    return path;
  }

  async connect(database?: string): Promise<pg.Client> {
    const client = new pg.Client({ connectionString: this.url(database), ssl: false });
    // The next query reports a lost connection.
    client.on("error", () => {});
    await client.connect();
    return client;
  }

  /** Runs a query on a connection of its own. */
  async query(sql: string): Promise<pg.QueryResultRow[]> {
    const client = await this.connect();
    return (await client.query(sql).finally(() => client.end())).rows;
  }

  /** Kills the server if it runs, and waits until it has recovered. */
  async restart(...settings: string[]): Promise<void> {
    await this.kill();
    const place = ["-D", this.dir, "-k", this.dir, "-h", "127.0.0.1", "-p", `${this.port}`];
    const flags = [...place, ...settings.map((setting) => `--${setting}`)];
    const child = spawn(join(this.#bin, "postgres"), flags, this.#options);
    this.#child = child;
    this.#closed = once(child, "close");
    let log = "";
    child.stderr.on("data", (chunk) => {
      log = `${log}${chunk}`.slice(-4_000);
    });
    await eventually("PostgreSQL to start", () => {
      if (child.exitCode !== null) throw new Error(`PostgreSQL has exited: ${log}`);
      return succeeds(() => this.query("SELECT"))();
    });
  }

  /** All its processes exit at once, without writing anything. SIGKILL would leave the backends running. */
  async kill(): Promise<void> {
    this.#child?.kill("SIGQUIT");
    await this.#closed;
  }

  async close(): Promise<void> {
    await this.kill();
    rmSync(this.dir, { recursive: true, force: true });
  }
}

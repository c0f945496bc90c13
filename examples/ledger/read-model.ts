/** The names and balances of the ledger in SQLite. Each batch of events is stored with its cursor, so none is applied twice. */
import { EventEmitter, once } from "node:events";
import { renameSync, rmSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { cursorCovers, readBatches, type TypedRecord, type TypedTopic } from "proglog";
import type { Event } from "./ledger.ts";
import type { Position } from "./store.ts";

function openDatabase(path: string): DatabaseSync {
  const database = new DatabaseSync(path);
  database.exec(`
    PRAGMA secure_delete = ON;
    CREATE TABLE IF NOT EXISTS customers (key TEXT PRIMARY KEY, name TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS accounts (key TEXT PRIMARY KEY, balance INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS progress (id INTEGER PRIMARY KEY, cursor TEXT NOT NULL);
  `);
  return database;
}

function cursorOf(database: DatabaseSync): string | undefined {
  return database.prepare("SELECT cursor FROM progress").get()?.["cursor"] as string | undefined;
}

/** Only the events of one key arrive in order, so an account can come before its customer. */
function apply(database: DatabaseSync, record: TypedRecord<Event>): void {
  const key = new TextDecoder().decode(record.key);
  const run = (sql: string, ...values: (string | number)[]) =>
    database.prepare(sql).run(...values, key);
  const event = record.data;
  if (event === undefined) {
    run("DELETE FROM customers WHERE key = ?");
    run("DELETE FROM accounts WHERE key = ?");
  } else if (event.type === "Registered") {
    run("INSERT INTO customers (name, key) VALUES (?, ?)", event.name);
  } else if (event.type === "Opened") {
    run("INSERT INTO accounts (balance, key) VALUES (0, ?)");
  } else if (event.type === "Deposited") {
    run("UPDATE accounts SET balance = balance + ? WHERE key = ?", event.amount);
  } else if (event.type === "Withdrawn") {
    run("UPDATE accounts SET balance = balance - ? WHERE key = ?", event.amount);
  }
}

export class ReadModel {
  readonly #events: TypedTopic<Event, Event>;
  readonly #path: string;
  readonly #changes = new EventEmitter().setMaxListeners(0);
  #database: DatabaseSync;
  #stop = new AbortController();
  #following: Promise<void> = Promise.resolve();
  #rebuilding: Promise<void> | undefined;
  /** Why the model no longer follows the events. A rebuild repairs it. */
  #failure: unknown;

  /** Continues where the file has ended, and follows the events until `close`. */
  constructor(events: TypedTopic<Event, Event>, path: string) {
    this.#events = events;
    this.#path = path;
    this.#database = openDatabase(path);
    this.#follow();
  }

  /** Runs a query as soon as the model has the events at these positions, so that users read their own writes. */
  async query(sql: string, after: readonly Position[] = [], signal = AbortSignal.timeout(30_000)) {
    for (;;) {
      if (this.#failure) throw this.#failure;
      const cursor = cursorOf(this.#database);
      if (after.every((position) => cursor && cursorCovers(cursor, position))) break;
      await once(this.#changes, "change", { signal });
    }
    const rows = this.#database.prepare(sql).all();
    return rows.map((row) => ({ ...row }));
  }

  /** Builds a new file from the first event, while the old one answers the queries. */
  rebuild(): Promise<void> {
    this.#rebuilding ??= this.#rebuild().finally(() => {
      this.#rebuilding = undefined;
    });
    return this.#rebuilding;
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.#rebuilding]);
    this.#stop.abort();
    await this.#following;
    this.#database.close();
  }

  async #rebuild(): Promise<void> {
    const path = `${this.#path}.new`;
    rmSync(path, { force: true });
    using database = openDatabase(path);
    await this.#read(database);
    this.#stop.abort();
    await this.#following;
    try {
      // The old file has advanced meanwhile, and queries must not go back in time.
      await this.#read(database);
      database.close();
      this.#database.close();
      renameSync(path, this.#path);
    } finally {
      if (!this.#database.isOpen) this.#database = openDatabase(this.#path);
      this.#follow();
    }
  }

  #follow(): void {
    this.#stop = new AbortController();
    this.#failure = undefined;
    const { signal } = this.#stop;
    this.#following = this.#read(this.#database, { follow: true, signal }).catch((error) => {
      if (!signal.aborted) this.#failure = error;
      this.#changes.emit("change");
    });
    this.#changes.emit("change");
  }

  async #read(database: DatabaseSync, options = {}): Promise<void> {
    const from = cursorOf(database) ?? "start";
    for await (const { records, cursor } of readBatches(this.#events, { from, ...options })) {
      database.exec("BEGIN");
      try {
        for (const record of records) apply(database, record);
        database.prepare("REPLACE INTO progress VALUES (1, ?)").run(cursor);
        database.exec("COMMIT");
      } finally {
        if (database.isTransaction) database.exec("ROLLBACK");
      }
      this.#changes.emit("change");
    }
  }
}

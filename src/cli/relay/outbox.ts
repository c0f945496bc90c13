import { createHash } from "node:crypto";
import { elementAt } from "../../base/errors.ts";
import { DEFAULT_TABLE, ORDER_KEY, quoteTable } from "./schema.ts";
import { DatabaseError, type Session } from "./session.ts";

export const PAGE_ROWS = 1_000;
/** A page ends with the row that reaches this size. */
export const PAGE_BYTES = 2 ** 20;
/** The default limit of a request. A larger row is never loaded. */
export const ROW_BYTES_MAX = 8 * 2 ** 20;

export const FIRST_ORDER_KEY = -(2n ** 63n);
const LAST_ORDER_KEY = 2n ** 63n - 1n;

/** A table that is truncated, restored or created again repeats its `id`s, so a row is identified by both. */
export interface RowIdentity {
  readonly id: string;
  readonly recordId: string;
}

/** The key, the value and the headers are null if the row is blocked or too large. */
export interface Row extends RowIdentity {
  readonly topic: string;
  readonly key: string | null;
  readonly value: string | Uint8Array | null;
  readonly headers: unknown;
  readonly notBeforeUs: string | null;
  readonly bytes: number;
  readonly orderKey: string;
  /** An earlier row of its key is held. */
  readonly isBlocked: boolean;
  readonly error: string | null;
}

export interface FailedRow extends RowIdentity {
  /** Null if the row only waits for an earlier one. */
  readonly error: string | null;
}

interface HeldRow {
  readonly ctid: string;
  readonly id: string;
  readonly orderKey: string;
  readonly hasFailed: boolean;
}

type LockedRow<T> = T & { readonly orderKey: string };

/**
 * Selects the rows of {@link parametersOf}. With stale statistics, the planner would scan all ready rows for the list of
 * `id`s, so IS TRUE leaves it only their range. That has few other rows, because the oldest rows are read first.
 */
const IDENTIFIED = `NOT held AND id BETWEEN $1::bigint AND $2::bigint
  AND (id = ANY($3::bigint[]) AND record_id = ANY($4::uuid[])) IS TRUE`;

/** The relay's statements on the table. All methods throw {@link DatabaseError}. */
export class Outbox {
  /** The same for all relays of this table, also after PostgreSQL has failed over. */
  readonly producerId: string;
  readonly #session: Session;
  readonly #table: string;
  readonly #lockKeys: number[];
  /** The rows that could not be written because another transaction had locked them. Their keys are not read. */
  readonly #toDelete: LockedRow<RowIdentity>[] = [];
  readonly #toHold: LockedRow<FailedRow>[] = [];

  private constructor(session: Session, table: string, database: string) {
    const hash = (text: string) => createHash("sha256").update(text).digest();
    this.#session = session;
    this.#table = table;
    this.#lockKeys = [0, 4].map((at) => hash(table).readUInt32BE(at) >>> 1);
    this.producerId = `proglog-relay-${hash(`${database} ${table}`).toString("hex", 0, 16)}`;
  }

  /** Checks that rows can be deleted before any is appended. */
  static async open(session: Session, name: string): Promise<Outbox> {
    const [found] = await session.query<{ table: string; isAllowed: boolean }>(
      `SELECT format('%s.%I', relnamespace::regnamespace, relname) AS "table",
         has_table_privilege(oid, 'SELECT') AND has_table_privilege(oid, 'UPDATE')
           AND has_table_privilege(oid, 'DELETE') AS "isAllowed"
       FROM pg_class WHERE oid = to_regclass($1)`,
      [quoteTable(name)],
    );
    if (found === undefined) {
      const flag = name === DEFAULT_TABLE ? "" : ` --table ${name}`;
      const advice = `Create it with the output of: proglog relay --print-sql${flag}`;
      throw new DatabaseError(`the table does not exist. ${advice}`, "setup");
    }
    if (!found.isAllowed) {
      throw new DatabaseError("the role needs SELECT, UPDATE and DELETE on the table", "access");
    }
    const outbox = new Outbox(session, found.table, await identifyDatabase(session));
    await outbox.read([]).catch(({ message, problem }: DatabaseError) => {
      const advice = ". Compare the columns and their types with: proglog relay --print-sql";
      throw new DatabaseError(problem === "setup" ? message + advice : message, problem);
    });
    return outbox;
  }

  /** Takes the lock of the active relay, which lasts as long as the session. */
  async tryLock(): Promise<boolean> {
    // idle_session_timeout does not end a session whose relay stopped in the middle of a message.
    await this.#session.query(
      `SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid)
       WHERE locktype = 'advisory' AND granted AND classid = $1 AND objid = $2 AND objsubid = 2
         AND datname = current_database() AND usename = current_user
         AND state_change < now() - current_setting('idle_session_timeout')::interval`,
      this.#lockKeys,
    );
    const sql = "SELECT WHERE pg_try_advisory_lock($1, $2)";
    return (await this.#session.query(sql, this.#lockKeys)).length > 0;
  }

  /** Fails if another relay may have taken over. */
  async confirmLock(): Promise<void> {
    await this.#session.query("SELECT");
  }

  /** Reads the oldest rows that are not held. There is no cursor, because a lower `id` can commit later. */
  read(exceptIds: readonly string[]): Promise<Row[]> {
    const locked = [...this.#toDelete, ...this.#toHold];
    // With BETWEEN instead of =, only the index of held rows provides the order.
    return this.#session.query<Row>(
      `SELECT id, record_id AS "recordId", left(topic, 256) AS topic, error, bytes::float8,
         order_key AS "orderKey", blocked AS "isBlocked",
         CASE WHEN loaded THEN key END AS key,
         CASE WHEN loaded THEN value END AS value,
         CASE WHEN loaded THEN headers END AS headers,
         round(extract(epoch FROM not_before) * 1000000) AS "notBeforeUs"
       FROM (
         SELECT *, sum(bytes) FILTER (WHERE loaded)
           OVER (ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS bytes_before
         FROM (
           SELECT page.*, first_id IS NOT NULL AS blocked,
             first_id IS NULL AND bytes <= ${ROW_BYTES_MAX} AS loaded
           FROM (
             SELECT id, record_id, topic, key, value, headers, not_before, error,
               ${ORDER_KEY} AS order_key,
               coalesce(octet_length(value), 0)::bigint + coalesce(octet_length(key), 0)
                 + coalesce(octet_length(headers::text), 0) AS bytes
             FROM ${this.#table}
             WHERE NOT held AND id NOT IN (SELECT unnest($1::bigint[]))
               AND ${ORDER_KEY} NOT IN (SELECT unnest($2::bigint[]))
             ORDER BY id LIMIT ${PAGE_ROWS}
           ) page LEFT JOIN LATERAL (
             SELECT id AS first_id FROM ${this.#table}
             WHERE held AND ${ORDER_KEY} BETWEEN order_key AND order_key
             ORDER BY ${ORDER_KEY}, id LIMIT 1
           ) first_held ON first_id < page.id
         ) checked
       ) summed
       WHERE coalesce(bytes_before, 0) < ${PAGE_BYTES} ORDER BY id`,
      [[...exceptIds, ...locked.map(({ id }) => id)], locked.map(({ orderKey }) => orderKey)],
      "read",
    );
  }

  async delete(rows: readonly RowIdentity[]): Promise<void> {
    if (rows.length === 0) return;
    const sql = `DELETE FROM ${this.#table} WHERE ${this.#unlocked(IDENTIFIED)} RETURNING id`;
    const deleted = await this.#session.query(sql, parametersOf(rows));
    if (deleted.length < rows.length) await this.#collectLocked(rows, this.#toDelete);
  }

  /** Stores the errors. A held row is not read until {@link release} reaches it. */
  async mark(rows: readonly FailedRow[], { held }: { readonly held: boolean }): Promise<void> {
    if (rows.length === 0) return;
    const errors = Object.fromEntries(rows.map(({ id, error }) => [id, error?.toWellFormed()]));
    const changed = `${IDENTIFIED} AND ($6 OR error IS DISTINCT FROM $5::jsonb ->> id::text)`;
    const marked = await this.#session.query(
      `UPDATE ${this.#table} SET held = $6, error = $5::jsonb ->> id::text
       WHERE ${this.#unlocked(changed)} RETURNING id`,
      [...parametersOf(rows), errors, held],
    );
    if (held && marked.length < rows.length) await this.#collectLocked(rows, this.#toHold);
  }

  /** Repeats the writes that skipped a locked row. It must not run during a {@link read}. */
  async retryLockedRows(): Promise<void> {
    await this.delete(this.#toDelete.splice(0));
    await this.mark(this.#toHold.splice(0), { held: true });
  }

  /** Waiting for the lock of one row would stop all keys. */
  #unlocked(condition: string): string {
    // A ctid is not unique in a partitioned table. IS TRUE keeps the planner from scanning an index instead.
    return `(${condition}) IS TRUE AND ctid = ANY(ARRAY(
      SELECT ctid FROM ${this.#table} WHERE ${condition} FOR UPDATE SKIP LOCKED))`;
  }

  /** Adds the rows that a write has skipped to `locked`, unless they no longer exist. */
  async #collectLocked<T extends RowIdentity>(rows: readonly T[], locked: LockedRow<T>[]) {
    const found = await this.#session.query<{ id: string; orderKey: string }>(
      `SELECT id, ${ORDER_KEY} AS "orderKey" FROM ${this.#table} WHERE ${IDENTIFIED}`,
      parametersOf(rows),
    );
    const orderKeys = new Map(found.map(({ id, orderKey }) => [id, orderKey]));
    for (const row of rows) {
      const orderKey = orderKeys.get(row.id);
      if (orderKey !== undefined) locked.push({ ...row, orderKey });
    }
  }

  /** The number of rows that wait for another transaction's lock. */
  get lockedCount(): number {
    return this.#toDelete.length + this.#toHold.length;
  }

  /**
   * Looks at `count` held rows from an order key on, and releases those that do not follow a failed row of their key.
   * @returns the order key at which to continue, or undefined at the end
   */
  async release(from: bigint, count: number): Promise<bigint | undefined> {
    const rows = await this.#session.query<HeldRow>(
      `SELECT ctid, id, ${ORDER_KEY} AS "orderKey", error IS NOT NULL AS "hasFailed" FROM ${this.#table}
       WHERE held AND ${ORDER_KEY} >= $1 ORDER BY "orderKey", id LIMIT $2`,
      [`${from}`, count],
    );
    if (rows.length === 0) return undefined;
    const ids: string[] = [];
    let failedKey: string | undefined;
    for (const { id, orderKey, hasFailed } of rows) {
      if (orderKey !== failedKey) ids.push(id);
      if (hasFailed) failedKey = orderKey;
    }
    // An operator may be correcting a row in an open transaction.
    const chosen = "ctid = ANY($1::tid[]) AND (held AND id = ANY($2::bigint[])) IS TRUE";
    const released = await this.#session.query(
      `UPDATE ${this.#table} SET held = false WHERE ${this.#unlocked(chosen)} RETURNING id`,
      [rows.map(({ ctid }) => ctid), ids],
    );
    const { orderKey } = elementAt(rows, rows.length - 1);
    const isStuck = orderKey === failedKey || released.length < ids.length;
    const next = BigInt(orderKey) + (isStuck ? 1n : 0n);
    return rows.length < count || next > LAST_ORDER_KEY ? undefined : next;
  }
}

/** Returns a text that distinguishes the database from others. @throws if a relay cannot work on this connection */
async function identifyDatabase(session: Session): Promise<string> {
  const [found = {}] = await session.query<Record<string, unknown>>(
    `SELECT current_database() AS name, current_setting('transaction_read_only') AS read_only,
       current_setting('enable_sort') AS sort, current_setting('server_encoding') AS encoding,
       has_function_privilege('pg_control_system()', 'EXECUTE') AS has_system`,
  );
  if (found["read_only"] === "on") throw new DatabaseError("the database is read-only");
  if (found["sort"] === "on") {
    const message = "a pooler has dropped the session's settings. Connect directly to PostgreSQL";
    throw new DatabaseError(message, "setup");
  }
  // One row with invalid UTF-8 would make every read fail.
  if (found["encoding"] === "SQL_ASCII") {
    throw new DatabaseError("the encoding SQL_ASCII is not supported. Use UTF8", "setup");
  }
  const sql = "SELECT system_identifier AS id FROM pg_control_system()";
  const [system] = found["has_system"] ? await session.query<{ id: string }>(sql) : [];
  return `${system?.id ?? ""}/${found["name"]}`;
}

function parametersOf(rows: readonly RowIdentity[]): string[] {
  const ids = BigInt64Array.from(rows, ({ id }) => BigInt(id)).sort();
  return [`${ids[0]}`, `${ids.at(-1)}`, `{${ids}}`, `{${rows.map(({ recordId }) => recordId)}}`];
}

import { createHash } from "node:crypto";
import { elementAt } from "../base/errors.ts";
import { RELAY_PRODUCER_PREFIX } from "../base/job-identity.ts";
import { type Catalog, readCatalog } from "./catalog.ts";
import { type Difference, differencesOf, hasHeldIndex, repairSql } from "./differences.ts";
import { IS_DUE, ORDER_KEY } from "./schema.ts";
import { DatabaseError, type Session } from "./session.ts";

export const PAGE_ROWS = 1_000;
/** A page ends with the row that reaches this size. */
export const PAGE_BYTES = 2 ** 20;
/** The default limit of a request. A larger row is never loaded. */
export const ROW_BYTES_MAX = 8 * 2 ** 20;

const BIGINT_MIN = -(2n ** 63n);
const BIGINT_MAX = 2n ** 63n - 1n;

/** A place between the held rows, which are sorted by these two. */
export interface Position {
  readonly orderKey: bigint;
  readonly afterId: bigint;
}

export const FIRST_POSITION: Position = { orderKey: BIGINT_MIN, afterId: BIGINT_MIN };

/** A table that is truncated, restored or created again repeats its `id`s, so a row is identified by both. */
export interface RowIdentity {
  readonly id: string;
  readonly recordId: string;
}

export interface RowTiming {
  readonly topic: string;
  readonly notBeforeUs: string | null;
  /** A row that is not due holds back no other. */
  readonly isDue: boolean;
}

/** The key, the value and the headers are null if the row is blocked or too large. */
export interface Row extends RowIdentity, RowTiming {
  readonly key: string | null;
  readonly value: string | Uint8Array | null;
  readonly headers: unknown;
  readonly bytes: number;
  readonly orderKey: string;
  /** An earlier row of its key is held, and is due. */
  readonly isBlocked: boolean;
  readonly error: string | null;
}

export interface FailedRow extends RowIdentity {
  /** Null if the row only waits for an earlier one, or for its time. */
  readonly error: string | null;
}

interface HeldRow extends RowTiming {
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

const TIMING = `coalesce(left(topic, 256), '') AS topic, ${IS_DUE} AS "isDue",
  round(extract(epoch FROM not_before) * 1000000) AS "notBeforeUs"`;

/** The relay's statements on the table. All methods throw {@link DatabaseError}. */
export class Outbox {
  /** The same for all relays of this table, also after PostgreSQL has failed over. */
  readonly producerId: string;
  readonly #session: Session;
  readonly #name: string;
  readonly #table: string;
  readonly #lockKeys: number[];
  #differences: readonly Difference[] = [];
  #read = { sql: "", name: "" };
  /** The rows that could not be written because another transaction had locked them. Their keys are not read. */
  readonly #toDelete: LockedRow<RowIdentity>[] = [];
  readonly #toHold: LockedRow<FailedRow>[] = [];

  private constructor(session: Session, name: string, catalog: Catalog, database: string) {
    const hash = (text: string) => createHash("sha256").update(text).digest();
    const { table } = catalog;
    this.#session = session;
    this.#name = name;
    this.#table = table;
    this.#lockKeys = [0, 4].map((at) => hash(table).readUInt32BE(at) >>> 1);
    this.producerId = `${RELAY_PRODUCER_PREFIX}${hash(`${database} ${table}`).toString("hex", 0, 16)}`;
    this.#adaptTo(catalog);
  }

  /** Checks that rows can be read and deleted before any is appended. Other differences are no error. */
  static async open(session: Session, name: string): Promise<Outbox> {
    const catalog = await readCatalog(session, name);
    const outbox = new Outbox(session, name, catalog, await identifyDatabase(session));
    await outbox.#checkUsable(catalog);
    return outbox;
  }

  async #checkUsable({ hasSchemaUsage, isAllowed }: Catalog): Promise<void> {
    try {
      if (!hasSchemaUsage || !isAllowed) throw new DatabaseError("permission denied", "access");
      await this.read([]);
      await this.#delete(["1", "0", "{}", "{}"]);
    } catch (error) {
      if (!(error instanceof DatabaseError) || error.problem === undefined) throw error;
      const advice = this.advice ?? "Compare the table with: proglog relay --print-sql";
      throw new DatabaseError(`${error.message}. ${advice}`, error.problem);
    }
  }

  /** The number of differences from the expected table. */
  get differenceCount(): number {
    return this.#differences.length;
  }

  /** A sentence, and then lines of SQL. Undefined if the table has no differences. */
  get advice(): string | undefined {
    if (this.#differences.length === 0) return undefined;
    return `To repair the table, run this SQL:\n${repairSql(this.#differences)}`;
  }

  /** Repeats the checks of the start, because an idle relay or a standby has no write that would fail after a change. */
  async compare(): Promise<void> {
    const before = this.advice;
    await this.#session.checkWritable();
    const catalog = await readCatalog(this.#session, this.#name);
    this.#adaptTo(catalog);
    // Even an empty deletion runs the application's triggers, and waits while an index is built.
    if (this.advice !== before) await this.#checkUsable(catalog);
  }

  #adaptTo(catalog: Catalog): void {
    const isJson = catalog.columns?.["value"]?.type.startsWith("json") === true;
    const hasIndex = hasHeldIndex(catalog);
    this.#differences = differencesOf(catalog, this.#name);
    this.#read = {
      sql: readSql(this.#table, isJson, hasIndex),
      name: `read-${isJson}-${hasIndex}`,
    };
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
    return (await this.#session.query(this.#lockSql)).length > 0;
  }

  /** Whether another relay of the same role has tried to take the lock within `recentMs`. */
  async hasStandby(recentMs: number): Promise<boolean> {
    const sql = `SELECT FROM pg_stat_activity WHERE datname = current_database() AND query = $1
      AND state_change > now() - $2 * interval '1 ms'`;
    return (await this.#session.query(sql, [this.#lockSql, recentMs])).length > 0;
  }

  /** It has no parameters, so that {@link hasStandby} can recognize it. */
  get #lockSql(): string {
    return `SELECT WHERE pg_try_advisory_lock(${this.#lockKeys})`;
  }

  /** Fails if another relay may have taken over. */
  async confirmLock(): Promise<void> {
    await this.#session.query("SELECT");
  }

  /** Reads the oldest rows that are not held. There is no cursor, because a lower `id` can commit later. */
  read(exceptIds: readonly string[]): Promise<Row[]> {
    const locked = [...this.#toDelete, ...this.#toHold];
    return this.#session.query<Row>(
      this.#read.sql,
      [[...exceptIds, ...locked.map(({ id }) => id)], locked.map(({ orderKey }) => orderKey)],
      this.#read.name,
    );
  }

  async delete(rows: readonly RowIdentity[]): Promise<void> {
    if (rows.length === 0) return;
    const deleted = await this.#delete(parametersOf(rows));
    if (deleted.length < rows.length) await this.#collectLocked(rows, this.#toDelete);
  }

  #delete(parameters: string[]): Promise<object[]> {
    const sql = `DELETE FROM ${this.#table} WHERE ${this.#unlocked(IDENTIFIED)} RETURNING id`;
    return this.#session.query(sql, parameters);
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
   * Looks at `count` held rows, and releases those that do not follow a failed row of their key.
   * @param isTooEarly selects rows that stay held, because the server would refuse their delay
   * @returns where to continue, or undefined at the end
   */
  async release(
    from: Position,
    count: number,
    isTooEarly: (row: RowTiming) => boolean,
  ): Promise<Position | undefined> {
    const rows = await this.#session.query<HeldRow>(
      `SELECT ctid, id, ${ORDER_KEY} AS "orderKey", error IS NOT NULL AS "hasFailed", ${TIMING}
       FROM ${this.#table} WHERE held AND (${ORDER_KEY}, id) > ($1::bigint, $2::bigint)
       ORDER BY "orderKey", id LIMIT $3`,
      [`${from.orderKey}`, `${from.afterId}`, count],
    );
    if (rows.length === 0) return undefined;
    const ids: string[] = [];
    let failedKey: string | undefined;
    for (const row of rows) {
      // Only another attempt clears an error.
      if (row.orderKey !== failedKey && (row.hasFailed || !isTooEarly(row))) ids.push(row.id);
      if (row.hasFailed && row.isDue) failedKey = row.orderKey;
    }
    // An operator may be correcting a row in an open transaction.
    const chosen = "ctid = ANY($1::tid[]) AND (held AND id = ANY($2::bigint[])) IS TRUE";
    const sql = `UPDATE ${this.#table} SET held = false WHERE ${this.#unlocked(chosen)} RETURNING id`;
    const released =
      ids.length === 0 ? [] : await this.#session.query(sql, [rows.map(({ ctid }) => ctid), ids]);
    if (rows.length < count) return undefined;
    const last = elementAt(rows, rows.length - 1);
    const orderKey = BigInt(last.orderKey);
    if (last.orderKey === failedKey || released.length < ids.length) {
      return orderKey < BIGINT_MAX ? { orderKey: orderKey + 1n, afterId: BIGINT_MIN } : undefined;
    }
    // Starting the key again shows whether a released row has failed. But rows that are not due would be met for ever.
    const isInside = orderKey === from.orderKey && from.afterId > BIGINT_MIN;
    const mustAdvance =
      isInside || rows.some((row) => row.orderKey === last.orderKey && !row.isDue);
    return { orderKey, afterId: mustAdvance ? BigInt(last.id) : BIGINT_MIN };
  }
}

/** The statement of {@link Outbox.read}. */
function readSql(table: string, isJson: boolean, hasIndex: boolean): string {
  const before = "(ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)";
  const oldest = `SELECT id, record_id, topic, key, value, headers, not_before, error, ${ORDER_KEY} AS order_key
    FROM ${table} WHERE NOT held AND id NOT IN (SELECT unnest($1::bigint[]))
      AND ${ORDER_KEY} NOT IN (SELECT unnest($2::bigint[]))
    ORDER BY id LIMIT ${PAGE_ROWS}`;
  // Measuring JSON converts it, so the stored sizes first exclude the rows that cannot fit.
  const fitting = `SELECT * FROM (SELECT *, sum(pg_column_size(value)) OVER ${before} AS stored FROM (${oldest}) oldest)
    summed WHERE coalesce(stored, 0) < ${PAGE_BYTES}`;
  const value = isJson ? "value::text" : "value";
  // Finds the row that blocks each key. With BETWEEN instead of =, only the index of held rows provides the order.
  const lookUp = `SELECT keys.order_key, first_id FROM (SELECT DISTINCT order_key FROM page) keys, LATERAL (
    SELECT id AS first_id FROM ${table}
    WHERE held AND ${ORDER_KEY} BETWEEN keys.order_key AND keys.order_key AND ${IS_DUE}
    ORDER BY ${ORDER_KEY}, id LIMIT 1) first_held`;
  // Without that index, one scan serves all keys.
  const scan = `SELECT ${ORDER_KEY} AS order_key, min(id) AS first_id FROM ${table}
    WHERE held AND id < (SELECT max(id) FROM page) AND ${IS_DUE}
      AND (${ORDER_KEY} IN (SELECT order_key FROM page)) IS TRUE GROUP BY 1`;
  // The planner cannot turn a look-up in an object into a nested loop. OFFSET keeps it from measuring a row twice.
  return `WITH page AS MATERIALIZED (${isJson ? fitting : oldest})
    SELECT id, record_id AS "recordId", ${TIMING}, error, bytes::float8,
      order_key AS "orderKey", blocked AS "isBlocked",
      CASE WHEN loaded THEN key END AS key,
      CASE WHEN loaded THEN ${value} END AS value,
      CASE WHEN loaded THEN headers END AS headers
    FROM (
      SELECT *, sum(bytes) FILTER (WHERE loaded) OVER ${before} AS bytes_before
      FROM (
        SELECT *, NOT blocked AND bytes <= ${ROW_BYTES_MAX} AS loaded
        FROM (
          SELECT *, coalesce(octet_length(${value}), 0)::bigint + coalesce(octet_length(key), 0)
              + coalesce(octet_length(headers::text), 0) AS bytes,
            ((SELECT jsonb_object_agg(order_key, first_id) FROM (${hasIndex ? lookUp : scan}) blockers)
              ->> order_key::text)::bigint < id IS TRUE AS blocked
          FROM page OFFSET 0
        ) measured
      ) checked
    ) summed
    WHERE coalesce(bytes_before, 0) < ${PAGE_BYTES} ORDER BY id`;
}

/** Returns a text that distinguishes the database from others. @throws if a relay cannot work in it */
async function identifyDatabase(session: Session): Promise<string> {
  const [found = {}] = await session.query<Record<string, unknown>>(
    `SELECT current_database() AS name, current_setting('server_encoding') AS encoding,
       has_function_privilege('pg_control_system()', 'EXECUTE') AS has_system`,
  );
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

import { UsageError } from "../errors.ts";

export const DEFAULT_TABLE = "proglog_outbox";

/** PostgreSQL truncates longer names. */
export const NAME_BYTES_MAX = 63;

/**
 * The SQL for a row's order key, which is equal for rows that must stay in order. A row without a key has its own. It is
 * a hash because an index entry cannot hold a long key.
 */
export const ORDER_KEY = "coalesce(hashtextextended(topic || '/' || nullif(key, ''), 0), id)";

/** The SQL for whether a row is due. It reads a column without a time zone as UTC, as the append does. */
export const IS_DUE = "coalesce(date_part('epoch', not_before) <= date_part('epoch', now()), true)";

export interface Index {
  /** PostgreSQL gives the same ending to such an index if it is created without a name. */
  readonly suffix: string;
  readonly definition: string;
}

export const HELD_INDEX: Index = {
  suffix: "_coalesce_id_idx",
  definition: `((${ORDER_KEY}), id) WHERE held`,
};

/** Stands in for the primary key in a table that has another one. */
export const READY_INDEX: Index = { suffix: "_held_id_idx", definition: "(held, id)" };

/** @param name `TABLE` or `SCHEMA.TABLE` @throws {UsageError} */
export function quoteTable(name: string): string {
  if (/^[\w-]{1,63}(\.[\w-]{1,63})?$/.test(name)) return `"${name.replace(".", '"."')}"`;
  throw new UsageError(
    `Cannot read --table: expected TABLE or SCHEMA.TABLE with letters, digits, _ and -, but got "${name}"`,
  );
}

/** @param table a name without quotes, whose schema is ignored */
export function indexName(table: string, suffix: string): string {
  return table.replace(/^.*\./, "").slice(0, NAME_BYTES_MAX - suffix.length) + suffix;
}

/** @param table a quoted name */
export function createIndexSql(table: string, name: string, { definition }: Index): string {
  return `CREATE INDEX IF NOT EXISTS "${name}" ON ${table}\n  ${definition};`;
}

/** @param table a quoted name */
export function createTriggerSql(table: string): string {
  const setRecordId = table.replace(/"$/, '_record_id"');
  return `CREATE OR REPLACE FUNCTION ${setRecordId}() RETURNS trigger
  AS 'BEGIN NEW.record_id := gen_random_uuid(); RETURN NEW; END'
  LANGUAGE plpgsql;
CREATE OR REPLACE TRIGGER set_record_id BEFORE INSERT ON ${table}
  FOR EACH ROW EXECUTE FUNCTION ${setRecordId}();`;
}

/** The SQL can be run again. It adds `created_at` only if necessary, because ALTER TABLE would wait for a running pg_dump. */
export function createTableSql(name: string): string {
  const table = quoteTable(name);
  return `CREATE TABLE IF NOT EXISTS ${table} (
  topic      text NOT NULL,
  key        text,
  value      text NOT NULL, -- or bytea, json or jsonb
  headers    jsonb,         -- an object whose values are strings
  not_before timestamptz,   -- when workers may receive the job
  -- The application does not set the remaining columns.
  id         bigint GENERATED ALWAYS AS IDENTITY,
  record_id  uuid NOT NULL DEFAULT gen_random_uuid(),
  held       boolean NOT NULL DEFAULT false,
  error      text,
  created_at timestamptz DEFAULT now(),
  PRIMARY KEY (held, id)
) WITH (vacuum_truncate = false);
${createIndexSql(table, indexName(name, HELD_INDEX.suffix), HELD_INDEX)}
-- An ORM may write a constant, which would make new rows look like old ones.
${createTriggerSql(table)}
-- An existing table may lack this column.
DO $$ BEGIN
  PERFORM created_at FROM ${table} LIMIT 0;
EXCEPTION WHEN undefined_column THEN
  ALTER TABLE ${table} ADD created_at timestamptz, ALTER created_at SET DEFAULT now();
END $$;
`;
}

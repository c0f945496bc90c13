import { UsageError } from "../base/command-errors.ts";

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

/** In `tgtype`, 7 stands for BEFORE INSERT FOR EACH ROW. @param oid the SQL for the table's OID */
export function hasTriggerSql(oid: string): string {
  return `EXISTS (SELECT FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
    WHERE tgrelid = ${oid} AND tgtype & 7 = 7
      AND tgenabled IN ('O', 'A') AND tgqual IS NULL AND prosrc ~* 'new[.]"?record_id"? *:?=')`;
}

/**
 * The SQL can be run again. It looks in the catalog before each change, because IF NOT EXISTS and OR REPLACE lock the table
 * even if they change nothing. The strongest lock comes first, because upgrading a lock could deadlock with the application.
 * The SQL has no % and no :name, which drivers would take for parameters.
 */
export function createTableSql(name: string): string {
  const table = quoteTable(name);
  const oid = `to_regclass('${table}')`;
  const indent = (sql: string) => sql.replace(/^/gm, "    ");
  return `DO $$ BEGIN
  -- Concurrent runs take turns.
  PERFORM pg_advisory_xact_lock(hashtextextended('proglog relay', 0));
  CREATE TABLE IF NOT EXISTS ${table} (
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
  -- Each step below locks the table only if it has something to add.
  IF NOT EXISTS (SELECT FROM pg_attribute
    WHERE attrelid = ${oid} AND attname = 'created_at')
  THEN
    ALTER TABLE ${table} ADD IF NOT EXISTS created_at timestamptz,
      ALTER created_at SET DEFAULT now();
  END IF;
  -- An ORM may write a constant, which would make new rows look like old ones.
  IF NOT ${hasTriggerSql(oid)}
  THEN
${indent(createTriggerSql(table))}
  END IF;
  IF NOT EXISTS (SELECT FROM pg_index WHERE indrelid = ${oid} AND indisvalid
    AND pg_get_indexdef(indexrelid) ~ 'btree [(](held, .*hashtextextended|.*hashtextextended.* WHERE [(]?held)')
  THEN
${indent(createIndexSql(table, indexName(name, HELD_INDEX.suffix), HELD_INDEX))}
  END IF;
END $$;
`;
}

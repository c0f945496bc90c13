import { UsageError } from "../errors.ts";

export const DEFAULT_TABLE = "proglog_outbox";

/**
 * The SQL for a row's order key, which is equal for rows that must stay in order. A row without a key has its own. It is
 * a hash because an index entry cannot hold a long key.
 */
export const ORDER_KEY = "coalesce(hashtextextended(topic || '/' || nullif(key, ''), 0), id)";

/** @param name `TABLE` or `SCHEMA.TABLE` @throws {UsageError} */
export function quoteTable(name: string): string {
  if (/^[\w-]{1,63}(\.[\w-]{1,63})?$/.test(name)) return `"${name.replace(".", '"."')}"`;
  throw new UsageError(
    `Cannot read --table: expected TABLE or SCHEMA.TABLE with letters, digits, _ and -, but got "${name}"`,
  );
}

export function createTableSql(name: string): string {
  const table = quoteTable(name);
  const setRecordId = table.replace(/"$/, '_record_id"');
  return `CREATE TABLE ${table} (
  topic      text NOT NULL,
  key        text,
  value      text NOT NULL, -- or bytea
  headers    jsonb,         -- an object whose values are strings
  not_before timestamptz,   -- when workers may receive the job
  -- The application does not set the remaining columns.
  id         bigint GENERATED ALWAYS AS IDENTITY,
  record_id  uuid NOT NULL DEFAULT gen_random_uuid(),
  held       boolean NOT NULL DEFAULT false,
  error      text,
  PRIMARY KEY (held, id)
) WITH (vacuum_truncate = false);
CREATE INDEX ON ${table} (
  (${ORDER_KEY}), id
) WHERE held;
-- An ORM may write a constant, which would make new rows look like old ones.
CREATE OR REPLACE FUNCTION ${setRecordId}() RETURNS trigger
  AS 'BEGIN NEW.record_id := gen_random_uuid(); RETURN NEW; END'
  LANGUAGE plpgsql;
CREATE TRIGGER set_record_id BEFORE INSERT ON ${table}
  FOR EACH ROW EXECUTE FUNCTION ${setRecordId}();
`;
}

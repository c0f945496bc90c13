/* Reads what PostgreSQL's catalog says about an outbox table. Names that go into SQL are quoted, unless stated otherwise. */
import { DEFAULT_TABLE, hasTriggerSql, quoteTable } from "./schema.ts";
import { DatabaseError, type Session } from "./session.ts";

export interface Column {
  /** The base type of a domain, and `text` for a string type of any length. */
  readonly type: string;
  /** The type as it was declared. */
  readonly declaredType: string;
  readonly isNotNull: boolean;
  readonly default: string | null;
}

export interface CatalogIndex {
  readonly name: string;
  /** Its expressions. Those that are not in the default order end with `desc`. */
  readonly keys: readonly string[];
  readonly predicate: string | null;
  /** It is a B-tree, and its creation has succeeded. */
  readonly isUsable: boolean;
  /** It is neither unique nor a part of a partitioned index. */
  readonly isDroppable: boolean;
}

/** The table itself, a partition or a child table, if it stores rows. */
export interface Part {
  readonly name: string;
  readonly isUnlogged: boolean;
  readonly options: string;
  /** A publication makes PostgreSQL refuse updates and deletions, because they could not be replicated. */
  readonly lacksIdentity: boolean;
  readonly indexes: readonly CatalogIndex[];
}

export interface Catalog {
  /** The lock and the producer ID are derived from this text. */
  readonly table: string;
  /** Without quotes. */
  readonly schemaName: string;
  /** `pg_class.relkind` */
  readonly kind: string;
  readonly role: string;
  readonly hasSchemaUsage: boolean;
  readonly isAllowed: boolean;
  readonly hasRowSecurity: boolean;
  readonly hasTrigger: boolean;
  readonly columns: Readonly<Record<string, Column>> | null;
  /** The sequence that provides `id`. */
  readonly sequence: { readonly name: string; readonly isOrdered: boolean } | null;
  readonly parts: readonly Part[];
  /** For the names in the schema that an index could get, without quotes: whether it is an index of this table. */
  readonly takenNames: Readonly<Record<string, boolean>> | null;
  /** The rules that replace an update or a deletion. */
  readonly rules: readonly string[];
  /** The foreign keys that can prevent a deletion. */
  readonly references: readonly { readonly table: string; readonly name: string }[];
}

const COLUMNS = `SELECT json_object_agg(attname, json_build_object(
    'type', CASE WHEN typcategory = 'S' THEN 'text'
      ELSE coalesce(nullif(typbasetype, 0), atttypid)::regtype::text END,
    'declaredType', format_type(atttypid, atttypmod),
    'isNotNull', attnotnull,
    'default', (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum)))
  FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
  WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped`;

const SEQUENCE = `SELECT json_build_object('name', (pg_identify_object('pg_class'::regclass, seqrelid, 0)).identity,
    'isOrdered', seqcache = 1 AND seqincrement > 0 AND NOT seqcycle AND seqtypid = 'bigint'::regtype)
  FROM pg_attribute, pg_sequence WHERE attrelid = c.oid AND attname = 'id' AND seqrelid = ANY(ARRAY(
    SELECT objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = attrelid
      AND refobjsubid = attnum AND deptype = 'i'
    UNION ALL SELECT refobjid FROM pg_attrdef JOIN pg_depend ON classid = 'pg_attrdef'::regclass
      AND objid = pg_attrdef.oid WHERE adrelid = attrelid AND adnum = attnum)) LIMIT 1`;

const INDEXES = `SELECT json_build_object('name', format('%s.%I', relnamespace::regnamespace, relname),
    'keys', ARRAY(SELECT pg_get_indexdef(indexrelid, n, true) || CASE WHEN indoption[n - 1] = 0 THEN '' ELSE ' desc' END
      FROM generate_series(1, indnkeyatts) n),
    'predicate', pg_get_expr(indpred, indrelid),
    'isUsable', indisvalid AND relam = (SELECT oid FROM pg_am WHERE amname = 'btree'),
    'isDroppable', NOT indisunique AND NOT relispartition)
  FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = p.oid ORDER BY indexrelid`;

const PARTS = `WITH RECURSIVE tree(oid) AS (
    SELECT c.oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid)
  SELECT json_build_object('name', format('%s.%I', relnamespace::regnamespace, relname),
    'isUnlogged', relpersistence = 'u',
    'options', coalesce(reloptions::text, ''),
    'lacksIdentity', relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = p.oid
        AND (indisreplident OR indisprimary AND relreplident = 'd'))
      AND EXISTS (SELECT FROM pg_publication_tables JOIN pg_publication USING (pubname)
        WHERE (pubupdate OR pubdelete) AND tablename IN (p.relname, c.relname)
          AND quote_ident(schemaname) = p.relnamespace::regnamespace::text),
    'indexes', ARRAY(${INDEXES}))
  FROM tree JOIN pg_class p USING (oid) WHERE relkind = 'r'`;

/**
 * Finds the table also in a schema that the role may not use, so that the repair can be printed. `to_regclass` fails if the name
 * has such a schema, and skips one in the search path. The parameters are the quoted name, its schema if any, and its last part.
 */
const OID = `coalesce(
  to_regclass(CASE WHEN NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = $2 AND NOT has_schema_privilege(oid, 'USAGE'))
    THEN $1::text END),
  (SELECT pg_class.oid FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE relname = $3 AND NOT has_schema_privilege(relnamespace, 'USAGE') AND coalesce(nspname = $2,
      ARRAY[nspname::text, '"' || nspname || '"'] && regexp_split_to_array(current_setting('search_path'), ' *, *'))
    LIMIT 1))`;

/** In `ev_type`, 2 stands for UPDATE, and 4 for DELETE. */
const CATALOG = `SELECT format('%s.%I', relnamespace::regnamespace, relname) AS "table",
    (SELECT nspname FROM pg_namespace WHERE oid = relnamespace) AS "schemaName",
    relkind AS kind, quote_ident(current_user) AS role,
    has_schema_privilege(relnamespace, 'USAGE') AS "hasSchemaUsage",
    has_table_privilege(oid, 'SELECT') AND has_table_privilege(oid, 'UPDATE')
      AND has_table_privilege(oid, 'DELETE') AS "isAllowed",
    row_security_active(oid) AS "hasRowSecurity",
    ${hasTriggerSql("c.oid")} AS "hasTrigger",
    (${COLUMNS}) AS columns, (${SEQUENCE}) AS sequence, ARRAY(${PARTS}) AS parts,
    (SELECT json_object_agg(relname, EXISTS (SELECT FROM pg_index WHERE indexrelid = other.oid
        AND indrelid = c.oid AND NOT indisunique))
      FROM pg_class other WHERE relnamespace = c.relnamespace AND relname ~ '_id_idx[0-9]*$'
        AND relname >= left(c.relname, 40)::name AND relname < (left(c.relname, 40) || '~')::name) AS "takenNames",
    ARRAY(SELECT quote_ident(rulename) FROM pg_rewrite
      WHERE ev_class = c.oid AND is_instead AND ev_type IN ('2', '4')) AS rules,
    ARRAY(SELECT json_build_object('table', (pg_identify_object('pg_class'::regclass, conrelid, 0)).identity,
        'name', quote_ident(conname))
      FROM pg_constraint WHERE confrelid = c.oid AND confdeltype IN ('a', 'r') AND conparentid = 0) AS "references"
  FROM pg_class c WHERE oid = (SELECT ${OID})`;

/** @param name as in `--table` @throws {DatabaseError} */
export async function readCatalog(session: Session, name: string): Promise<Catalog> {
  const [table, schema = null] = name.split(".").reverse();
  const values = [quoteTable(name), schema, table];
  const [found] = await session.query<Catalog>(CATALOG, values, "catalog");
  if (found !== undefined) return found;
  const flag = name === DEFAULT_TABLE ? "" : ` --table ${name}`;
  const advice = `Create it with the output of: proglog relay --print-sql${flag}`;
  throw new DatabaseError(`the table does not exist. ${advice}`, "setup");
}

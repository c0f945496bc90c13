/* Compares a table with everything that the relay relies on. Every repair can be run twice, and keeps the rows. */
import type { Catalog, CatalogIndex, Column, Part } from "./catalog.ts";
import {
  createIndexSql,
  createTriggerSql,
  HELD_INDEX,
  type Index,
  indexName,
  ORDER_KEY,
  READY_INDEX,
} from "./schema.ts";

export interface Difference {
  /** A sentence. */
  readonly problem: string;
  /** Empty if only the owner can decide what to do. */
  readonly sql: string;
}

const TIME = "timestamp with time zone";

interface ExpectedColumn {
  /** The first is the one that a repair chooses. */
  readonly types: readonly string[];
  /** What follows the type when the column is added. */
  readonly added?: string;
}

const COLUMNS: Readonly<Record<string, ExpectedColumn>> = {
  topic: { types: ["text"] },
  key: { types: ["text"] },
  value: { types: ["text", "bytea", "json", "jsonb"] },
  headers: { types: ["jsonb", "json"] },
  not_before: { types: [TIME] },
  id: { types: ["bigint"], added: " GENERATED ALWAYS AS IDENTITY" },
  record_id: { types: ["uuid"], added: " NOT NULL DEFAULT gen_random_uuid()" },
  held: { types: ["boolean"], added: " NOT NULL DEFAULT false" },
  error: { types: ["text"] },
  // Existing rows get no time, because theirs is unknown.
  created_at: { types: [TIME], added: ", ALTER created_at SET DEFAULT now()" },
};

/** The keys and predicates that serve each purpose, as {@link normalize} writes them. Further keys may follow. */
const READY_FORMS = [
  ["held;id", ""],
  ["id", "notheld"],
  ["id", "held=false"],
];
const HELD_FORMS = [
  [`${normalize(ORDER_KEY)};id`, "held"],
  [`${normalize(ORDER_KEY)};id`, "held=true"],
  [`held;${normalize(ORDER_KEY)};id`, ""],
];

/** @param name as in `--table` */
export function differencesOf(catalog: Catalog, name: string): Difference[] {
  if (!["r", "p"].includes(catalog.kind)) {
    return [{ problem: "This is not a table. Name the table itself with --table.", sql: "" }];
  }
  return [
    ...Object.entries(COLUMNS).flatMap((column) => [...columnDifferences(catalog, ...column)]),
    ...idDifferences(catalog),
    ...indexDifferences(catalog, name),
    ...tableDifferences(catalog, name),
    ...catalog.parts.flatMap((part) => [...partDifferences(part, catalog)]),
  ];
}

/** A script in which the problems are comments. */
export function repairSql(differences: readonly Difference[]): string {
  const lines = differences.flatMap(({ problem, sql }) => [
    `-- ${problem.replace(/\s/g, " ")}`,
    sql,
  ]);
  return lines.filter((line) => line !== "").join("\n");
}

export function hasHeldIndex({ parts }: Catalog): boolean {
  return parts.every((part) => indexesOf(part, HELD_FORMS).length > 0);
}

export function hasCreationTime({ columns }: Catalog): boolean {
  return columns?.["created_at"]?.type === TIME;
}

function* columnDifferences(
  { table, columns }: Catalog,
  name: string,
  { types, added = "" }: ExpectedColumn,
): Generator<Difference> {
  const column = columns?.[name];
  const [type = ""] = types;
  const alter = (...actions: string[]) =>
    `ALTER TABLE ${table} ${actions.map((action) => `ALTER ${name} ${action}`).join(", ")};`;
  if (column === undefined) {
    const effect = name === "created_at" ? ", so the age of the backlog is unknown" : "";
    const sql = `ALTER TABLE ${table} ADD IF NOT EXISTS ${name} ${type}${added};`;
    return yield { problem: `The column ${name} is missing${effect}.`, sql };
  }
  const isCut = name === "error" && column.declaredType.includes("(");
  const isConverted = isCut || !types.includes(column.type);
  if (isConverted) {
    const problem = `The column ${name} has the type ${column.declaredType}, not ${types.join(" or ")}.`;
    if (name === "id" && !isNumber(column)) {
      return yield { problem: `${problem} Rename it, and start the relay again.`, sql: "" };
    }
    // A time without a zone is in UTC.
    const isTime = type === TIME && /^(timestamp|date)/.test(column.type);
    const value = isTime ? `to_timestamp(date_part('epoch', ${name}))` : `${name}::text::${type}`;
    const conversion = `TYPE ${type} USING ${value}`;
    yield { problem, sql: name === "id" ? alter(conversion) : alter("DROP DEFAULT", conversion) };
  }
  const fallback = isConverted ? null : column.default;
  if (name === "held" && fallback !== "false") {
    yield { problem: "The default of held is not false.", sql: alter("SET DEFAULT false") };
  }
  if (name === "created_at" && fallback === null && (isConverted || !column.isNotNull)) {
    yield { problem: "The column created_at has no default.", sql: alter("SET DEFAULT now()") };
  }
  if (name === "error" && column.isNotNull) {
    const problem = "The column error is NOT NULL, so the relay cannot clear it.";
    yield { problem, sql: alter("DROP NOT NULL", "DROP DEFAULT") };
  }
  const filler = { held: "false", record_id: "gen_random_uuid()" }[name];
  if (filler !== undefined && !column.isNotNull) {
    yield {
      problem: `The column ${name} can be NULL, and the relay cannot move such a row.`,
      sql: `UPDATE ${table} SET ${name} = ${filler} WHERE ${name} IS NULL;\n${alter("SET NOT NULL")}`,
    };
  }
}

function isNumber({ type }: Column): boolean {
  return ["bigint", "integer", "smallint", "numeric"].includes(type);
}

function* idDifferences({ table, columns, sequence }: Catalog): Generator<Difference> {
  const column = columns?.["id"];
  if (column === undefined || !isNumber(column)) return;
  const next = `pg_get_serial_sequence(${literal(table)}, 'id')`;
  const advance = (name: string) =>
    `SELECT setval(${name}, max(id)) FROM ${table} HAVING max(id) >= nextval(${name});`;
  if (sequence === null) {
    const identity = "SET NOT NULL, ALTER id ADD GENERATED BY DEFAULT AS IDENTITY";
    return yield {
      problem: "No sequence provides id, so the rows of a key may be appended out of order.",
      sql: `ALTER TABLE ${table} ALTER id DROP IDENTITY IF EXISTS, ALTER id DROP DEFAULT;
ALTER TABLE ${table} ALTER id ${identity};\n${advance(next)}`,
    };
  }
  if (!sequence.isOrdered) {
    yield {
      problem: `The sequence ${sequence.name} caches, descends, cycles or can run out, so the rows of a key may be appended out of order.`,
      sql: `ALTER SEQUENCE ${sequence.name} AS bigint INCREMENT 1 NO MAXVALUE CACHE 1 NO CYCLE;
${advance(literal(sequence.name))}`,
    };
  }
  if (column.isNotNull) return;
  yield {
    problem: "The column id can be NULL, and the relay cannot move such a row.",
    sql: `UPDATE ${table} SET id = DEFAULT WHERE id IS NULL;\nALTER TABLE ${table} ALTER id SET NOT NULL;`,
  };
}

function* indexDifferences(catalog: Catalog, name: string): Generator<Difference> {
  for (const [index, forms, problem] of [
    [READY_INDEX, READY_FORMS, "No valid index or primary key begins with (held, id)"],
    [HELD_INDEX, HELD_FORMS, "The index of held rows is missing or invalid"],
  ] as const) {
    const lacking = catalog.parts.filter((part) => indexesOf(part, forms).length === 0);
    if (lacking.length === 0) continue;
    // An index on a partitioned table covers its future partitions too. Child tables inherit none.
    const tables = catalog.kind === "p" ? [catalog.table] : lacking.map((part) => part.name);
    const sql = tables.map((table) => repairIndexSql(catalog, name, table, index)).join("\n");
    yield { problem: `${problem}, so a backlog drains slowly.`, sql };
  }
  for (const part of catalog.parts) {
    for (const copy of indexesOf(part, HELD_FORMS).slice(1)) {
      if (!copy.isDroppable) continue;
      const problem = `The index ${copy.name} repeats another one.`;
      yield { problem, sql: `DROP INDEX IF EXISTS ${copy.name};` };
    }
  }
}

/** IF NOT EXISTS compares only names, so the name must not belong to an unusable index, or to that of another table. */
function repairIndexSql(catalog: Catalog, name: string, table: string, index: Index): string {
  const isChild = table !== catalog.table;
  const base = isChild ? table.replace(/[^\w.]/g, "") : name;
  for (let number = 0; ; number += 1) {
    const chosen = indexName(base, `${index.suffix}${number || ""}`);
    const isOwn = catalog.takenNames?.[chosen];
    if (isOwn === false && !isChild) continue;
    const create = createIndexSql(table, chosen, index);
    return isOwn ? `DROP INDEX IF EXISTS ${inSchema(catalog, chosen)};\n${create}` : create;
  }
}

function indexesOf({ indexes }: Part, forms: readonly (readonly string[])[]): CatalogIndex[] {
  return indexes.filter(({ isUsable, keys, predicate }) => {
    const [list, condition] = [`${keys.map(normalize).join(";")};`, normalize(predicate ?? "")];
    return (
      isUsable &&
      forms.some(([start, where]) => list.startsWith(`${start};`) && condition === where)
    );
  });
}

/** Removes the casts, parentheses and quotes that PostgreSQL adds to an expression. */
function normalize(expression: string): string {
  return expression.toLowerCase().replace(/::\w+( varying)?|[\s()"]/g, "");
}

function* tableDifferences(catalog: Catalog, name: string): Generator<Difference> {
  const { table, role } = catalog;
  if (!catalog.hasTrigger) {
    yield {
      problem:
        "The trigger that sets record_id is missing or disabled, so a new row can be taken for a repeat.",
      sql: createTriggerSql(inSchema(catalog, name.replace(/^.*\./, ""))),
    };
  }
  if (!catalog.hasSchemaUsage) {
    const sql = `GRANT USAGE ON SCHEMA ${quoteSchema(catalog)} TO ${role};`;
    yield { problem: "The role needs USAGE on the table's schema.", sql };
  }
  if (!catalog.isAllowed) {
    const sql = `GRANT SELECT, UPDATE, DELETE ON ${table} TO ${role};`;
    yield { problem: "The role needs SELECT, UPDATE and DELETE on the table.", sql };
  }
  if (catalog.hasRowSecurity) {
    // Disabling it instead could expose the table to other roles.
    const sql = `ALTER ROLE ${role} BYPASSRLS;`;
    yield { problem: "Row-level security applies to the role, and could hide rows.", sql };
  }
  for (const rule of catalog.rules) {
    const sql = `DROP RULE IF EXISTS ${rule} ON ${table};`;
    yield { problem: `The rule ${rule} replaces updates or deletions.`, sql };
  }
  for (const key of catalog.references) {
    const sql = `ALTER TABLE ${key.table} DROP CONSTRAINT IF EXISTS ${key.name};`;
    yield { problem: `The foreign key ${key.name} can prevent deletions.`, sql };
  }
}

function* partDifferences(part: Part, catalog: Catalog): Generator<Difference> {
  const { name, options } = part;
  const altered = (problem: string, action: string) => ({
    problem,
    sql: `ALTER TABLE ${name} ${action};`,
  });
  const isOff = (option: string) => new RegExp(`[{,]${option}=(f|of|n|0)`, "i").test(options);
  if (part.isUnlogged) {
    yield altered(`The table ${name} is unlogged, so a crash loses its rows.`, "SET LOGGED");
  }
  if (part.lacksIdentity) {
    const problem = `The table ${name} is published without a replica identity, which prevents deletions.`;
    yield altered(problem, "REPLICA IDENTITY FULL");
  }
  if (isOff("autovacuum_enabled")) {
    const problem = `Autovacuum is off for ${name}, so deleted rows slow the relay.`;
    yield altered(problem, "RESET (autovacuum_enabled)");
  }
  // A new partition cannot inherit this option, and would cause a warning each time.
  if (name === catalog.table && !isOff("vacuum_truncate")) {
    const problem = "Vacuum may truncate the table, and blocks inserts while it does.";
    yield altered(problem, "SET (vacuum_truncate = false)");
  }
}

function quoteSchema({ schemaName }: Catalog): string {
  return `"${schemaName.replaceAll('"', '""')}"`;
}

function inSchema(catalog: Catalog, name: string): string {
  return `${quoteSchema(catalog)}."${name}"`;
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

/** Validates values against a Standard Schema. Both directions validate the stored JSON, so what is appended can be read. */

import type {
  AnyRecord,
  InvalidRecord,
  LogRecord,
  Schema,
  SchemaIssue,
  SchemaResult,
} from "../types.ts";
import { convertedPaths, differsAt, type Path, valueAt, withValueAt } from "./round-trip.ts";
import { SchemaError } from "./schema-error.ts";
import { partsOf, type RecordParts } from "./values.ts";

const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** A message shows this many issues. */
const SHOWN_MAX = 3;

/** The issues of a value that no schema can match. */
export const NOT_JSON: readonly SchemaIssue[] = [{ message: "The value is not valid JSON" }];

/** @throws {SchemaError} unless the record is a tombstone or its value matches, and JSON does not change it */
export async function checkParts(schema: Schema, parts: RecordParts): Promise<void> {
  if (parts.isDeletion) return;
  const { input, value } = parts;
  const paths = typeof value === "string" ? [...convertedPaths(input)] : [];
  // The caller may have reused its object since it was encoded.
  const isComparable = paths.length > 0 && JSON.stringify(input) === value;
  const [read, direct] = await Promise.all([
    validate(schema, value),
    isComparable ? validateInput(schema, input) : undefined,
  ]);
  if (read.issues) throw schemaError("Cannot append the record", read.issues);
  if (direct === undefined || direct.issues) return;
  const changed = paths.filter((one) => differsAt(one, direct.value, read.value));
  const path = changed.length > 0 ? await findTyped(schema, `${value}`, changed) : undefined;
  if (path === undefined) return;
  const message =
    "Readers would get another value; convert it to JSON, or let the schema convert it back";
  throw schemaError("Cannot append the record", [{ message, path }]);
}

/** Returns a place for which the schema has a type. Where it passes anything through, readers expect plain JSON. */
async function findTyped(schema: Schema, json: string, paths: readonly Path[]) {
  const probe = Symbol();
  const result = await validateInput(schema, withValueAt(json, paths, probe));
  if (result === undefined) return paths[0];
  if (result.issues) return result.issues[0]?.path ?? paths[0];
  return paths.find((path) => valueAt(path, result.value) !== probe);
}

/** A schema that expects only JSON may throw for other input. */
async function validateInput(schema: Schema, input: unknown) {
  try {
    return await schema["~standard"].validate(input);
  } catch {
    return undefined;
  }
}

/** @returns the record with its value as JSON, for a topic without a schema @throws {SchemaError} */
export async function checked(schema: Schema, record: AnyRecord): Promise<AnyRecord> {
  const parts = partsOf(record, true);
  await checkParts(schema, parts);
  if (parts.isDeletion) return record;
  const { value, options } = parts;
  const isValue = typeof record === "string" || ArrayBuffer.isView(record);
  return isValue ? value : ({ ...record, ...options, value } as AnyRecord);
}

/** Gives a record that was read its `data`. @returns the error if it does not match */
export async function addData(
  schema: Schema,
  record: LogRecord,
  what?: string,
): Promise<SchemaError | undefined> {
  const result = record.isDeletion ? undefined : await validate(schema, record.value);
  if (result?.issues) {
    return schemaError(
      what ?? `Cannot read the record at offset ${record.offset}`,
      result.issues,
      record,
    );
  }
  // It is not enumerable, so that the record can be copied and appended.
  // A batch may be passed to its handler again, so it is configurable.
  Object.defineProperty(record, "data", { value: result?.value, configurable: true });
  return undefined;
}

/** Passes on the records that match. @throws {SchemaError} for any other record, unless there is `onInvalid` */
export async function* matching(
  schema: Schema,
  records: AsyncIterable<LogRecord>,
  onInvalid?: (error: InvalidRecord) => unknown,
): AsyncGenerator<LogRecord, undefined> {
  for await (const record of records) {
    const error = await addData(schema, record);
    if (error === undefined) yield record;
    else if (onInvalid === undefined) throw error;
    else await onInvalid(error as InvalidRecord);
  }
  return undefined;
}

function validate(
  schema: Schema,
  json: string | Uint8Array,
): SchemaResult<unknown> | Promise<SchemaResult<unknown>> {
  let value: unknown;
  try {
    value = JSON.parse(typeof json === "string" ? json : UTF8.decode(json));
  } catch {
    return { issues: NOT_JSON };
  }
  return schema["~standard"].validate(value);
}

function schemaError(
  what: string,
  issues: readonly SchemaIssue[],
  record?: LogRecord,
): SchemaError {
  const shown = issues.slice(0, SHOWN_MAX).map(({ message, path = [] }) => {
    const place = Array.from(path, (part) => String(typeof part === "object" ? part.key : part));
    return place.length === 0 ? message : `${place.join(".")}: ${message}`;
  });
  if (issues.length > SHOWN_MAX) shown.push(`and ${issues.length - SHOWN_MAX} more`);
  const message = `${what}: it does not match the schema (${shown.join("; ")})`;
  return Object.assign(new SchemaError(message), { issues, record });
}

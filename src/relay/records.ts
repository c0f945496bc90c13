import { isTopicName } from "../base/topic-names.ts";
import { ROW_BYTES_MAX, type Row, type RowIdentity } from "./outbox.ts";

const TIME_US_MAX = 2 ** 62;

/** Says why a row cannot become a record. The server checks the rest. */
export function problemOf({ topic, bytes, headers, notBeforeUs }: Row): string | undefined {
  if (!isTopicName(topic)) return `${JSON.stringify(topic)} is not a valid topic name`;
  if (bytes > ROW_BYTES_MAX) {
    return `The row has ${bytes} bytes, and the relay appends at most ${ROW_BYTES_MAX}`;
  }
  if (Number(notBeforeUs) > TIME_US_MAX) return "not_before is too far in the future";
  if (headers === null) return undefined;
  const isObject = typeof headers === "object" && !Array.isArray(headers);
  const isValid = isObject && Object.values(headers).every((value) => typeof value === "string");
  return isValid ? undefined : "headers must be a JSON object whose values are strings";
}

/** The fields of a ProduceRequest for rows that have no {@link problemOf}. */
export function recordsOf(rows: readonly Row[]) {
  return {
    records: rows.map(({ key, value, headers }) => ({
      key: bytesOf(key),
      value: bytesOf(value),
      headers: Object.entries((headers ?? {}) as Record<string, string>).map(([name, text]) => ({
        name,
        value: bytesOf(text),
      })),
    })),
    recordOptions: rows.map(({ id, recordId, notBeforeUs }, index) => ({
      index,
      id: recordIdOf({ id, recordId }),
      ...(Number(notBeforeUs) > 0 && {
        due: { case: "notBeforeUnixUs" as const, value: BigInt(notBeforeUs ?? 0) },
      }),
    })),
  };
}

/** The `id` distinguishes the rows of a table that lacks its trigger, into which an ORM writes a constant UUID. */
export function recordIdOf({ id, recordId }: RowIdentity): string {
  return `${recordId}-${id}`;
}

export function bytesOf(column: string | Uint8Array | null): Uint8Array {
  return column instanceof Uint8Array ? column : Buffer.from(column ?? "");
}

import { create } from "@bufbuild/protobuf";
import { useMemo, useState } from "preact/hooks";
import {
  HeaderSchema,
  type Record as LogRecord,
  RecordSchema,
} from "../gen/proglog/v1/record_pb.ts";
import { Appender } from "./appender.ts";
import { parseTtl, printTtl } from "./expiry.ts";
import {
  HEADER_NOTATIONS,
  type Header,
  KEY_NOTATIONS,
  notationOf,
  VALUE_NOTATIONS,
} from "./notations.ts";
import { Form, PartitionField } from "./parts.tsx";
import { RecordInput, useRecordField } from "./record-field.tsx";
import { isUnanswered, log, messageOf } from "./session.ts";
import { formOf, textOf } from "./text.ts";
import { type Layout, parsePartition } from "./topic-state.ts";

const NO_BYTES = new Uint8Array();

/**
 * Appends one record. Whatever is not edited keeps the bytes of the draft. If the draft's value was JSON and the edited one
 * is not, it is appended only at the second attempt.
 */
export function ProduceForm(props: {
  readonly layout: Layout;
  /** The partition to suggest if clients choose it. */
  readonly partition: number | undefined;
  readonly draft: LogRecord | undefined;
  /** The key of a record that has no draft. */
  readonly searchedKey: Uint8Array;
  readonly onDone: () => void;
}) {
  const { layout, draft, onDone } = props;
  const { partitionCount, isByKey } = layout;
  const isByClient = partitionCount > 1 && !isByKey;
  const appender = useMemo(() => new Appender(log), [layout.name]);
  const [done, setDone] = useState<string>();
  const [isDeletion, setIsDeletion] = useState(draft?.deletion === true);
  /** A value that was refused as broken JSON. */
  const [refused, setRefused] = useState<string>();
  const key = useRecordField("the key", KEY_NOTATIONS, draft?.key ?? props.searchedKey, notationOf);
  const value = useRecordField("the value", VALUE_NOTATIONS, draft?.value ?? NO_BYTES, notationOf);
  // The server's own headers describe the original, not its copy.
  const copied: readonly Header[] =
    draft?.headers.filter(({ name }) => !name.startsWith("proglog-")) ?? [];
  const headers = useRecordField("the headers", HEADER_NOTATIONS, copied, (content, { text }) =>
    text?.print(content) === undefined ? "escaped" : "text",
  );
  const send = async (fields: FormData) => {
    setDone(undefined);
    const record = {
      // With its client time, and the fields of newer versions.
      ...(draft ?? create(RecordSchema)),
      key: key.read(),
      value: value.read(),
      headers: headers.read().map((header) => create(HeaderSchema, header)),
      deletion: fields.has("deletion"),
      // The field is disabled for a tombstone.
      ttl: parseTtl(`${fields.get("ttl") ?? ""}`),
    };
    if (record.ttl !== undefined && record.key.length === 0)
      throw new RangeError("Cannot use a time to live: the record has no key.");
    // Other clients can append a tombstone with a value, or without a key. It may be copied as it is.
    const isCopied = draft?.deletion && record.key === draft.key && record.value === draft.value;
    if (record.deletion && !isCopied && (record.key.length === 0 || record.value.length > 0))
      throw new RangeError("Cannot append a tombstone: it must have a key and no value.");
    // A copy must not erase more than its original has.
    const erases = draft?.deletion && record.deletion ? draft.erases === true : undefined;
    const { text } = value.entry;
    const wasJson = draft !== undefined && !record.deletion && formOf(draft.value) === "json";
    const fault = wasJson && text !== refused ? jsonFault(record.value) : undefined;
    if (fault !== undefined) {
      setRefused(text);
      throw new RangeError(
        `The original value was JSON, but the edited value is not: ${fault}. Select Append again to append it anyway.`,
      );
    }
    const named = isByClient
      ? parsePartition(`${fields.get("partition")}`, partitionCount)
      : undefined;
    const { firstOffset, partition, duplicate } = await appender
      .append(layout, { ...record, erases }, named)
      .catch(explainFailure);
    const place = `offset ${firstOffset}${partition === undefined ? "" : ` of partition ${partition}`}`;
    setDone(duplicate ? `This record was already appended, at ${place}.` : `Appended at ${place}.`);
    onDone();
  };
  return (
    <Form action="Append" onSend={send}>
      <RecordInput field={key} name="key">
        Key
      </RecordInput>
      {isByClient && (
        <PartitionField
          partitionCount={partitionCount}
          partition={props.partition}
          none="By the hash of the key"
        />
      )}
      <RecordInput field={value} name="value" rows={8}>
        Value
      </RecordInput>
      <RecordInput field={headers} name="headers" rows={2}>
        Headers, one per line, as <code>name: value</code>
      </RecordInput>
      <label>
        Time to live, after which the key expires
        <input
          name="ttl"
          placeholder="Such as 30s. The default is key-ttl"
          autocomplete="off"
          defaultValue={printTtl(draft) ?? ""}
          disabled={isDeletion}
        />
      </label>
      <label>
        <input
          type="checkbox"
          name="deletion"
          checked={isDeletion}
          onChange={(event) => setIsDeletion(event.currentTarget.checked)}
        />{" "}
        Tombstone, which deletes the key
      </label>
      <p role="status">{done}</p>
    </Form>
  );
}

function explainFailure(thrown: unknown): never {
  if (!isUnanswered(thrown)) throw thrown;
  throw new RangeError(
    `${messageOf(thrown)} The record may have been appended. Select Append again without editing it, which appends it only once.`,
    { cause: thrown },
  );
}

/** What the browser says is wrong with it; undefined: it is JSON. */
function jsonFault(bytes: Uint8Array): string | undefined {
  const text = textOf(bytes);
  if (text === undefined) return "it is not valid UTF-8";
  try {
    JSON.parse(text);
    return undefined;
  } catch (thrown) {
    return (thrown as SyntaxError).message;
  }
}

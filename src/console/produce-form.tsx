import { useState } from "preact/hooks";
import { partitionName, partitionOfKey } from "../base/partitions.ts";
import type { Record as LogRecord } from "../gen/proglog/v1/record_pb.ts";
import { Form, PartitionField } from "./parts.tsx";
import { log } from "./session.ts";
import { formOf, textOf } from "./text.ts";
import { type Layout, parsePartition } from "./topic-state.ts";

const UTF8 = new TextEncoder();

/**
 * Appends one record. Parts of the draft that are no text are appended as they are. When its value was JSON, one that is
 * none is appended at the second attempt only.
 */
export function ProduceForm(props: {
  readonly layout: Layout;
  /** The partition to suggest if clients choose it. */
  readonly partition: number | undefined;
  readonly draft: LogRecord | undefined;
  readonly onDone: () => void;
}) {
  const { layout, draft, onDone } = props;
  const { name: topic, partitionCount, isByKey } = layout;
  const isByClient = partitionCount > 1 && !isByKey;
  const [done, setDone] = useState<string>();
  /** A value that was refused as broken JSON. */
  const [refused, setRefused] = useState<string>();
  const key = textOf(draft?.key ?? new Uint8Array());
  const value = textOf(draft?.value ?? new Uint8Array());
  const wasJson = draft !== undefined && formOf(draft.value) === "json";
  // The server refuses an append that sets its own headers.
  const copied = draft?.headers.filter(({ name }) => !name.startsWith("proglog-")) ?? [];
  const headers = copied.map(({ name, value }) => [name, textOf(value)] as const);
  const hasTextHeaders = headers.every(([, text]) => text !== undefined && !text.includes("\n"));
  const send = async (fields: FormData) => {
    setDone(undefined);
    const bytesOf = (name: string, known: Uint8Array | undefined) => {
      const text = fields.get(name);
      // A form sends line breaks as CR LF.
      return text === null
        ? (known ?? new Uint8Array())
        : UTF8.encode(`${text}`.replaceAll("\r\n", "\n"));
    };
    const text = `${fields.get("value")}`;
    const fault = wasJson && text !== refused ? jsonFault(text) : undefined;
    if (fault !== undefined) {
      setRefused(text);
      throw new RangeError(
        `The original value was JSON, but the edited value is not: ${fault}. Select Append again to append it anyway.`,
      );
    }
    const given = fields.get("headers");
    const record = {
      key: bytesOf("key", draft?.key),
      value: bytesOf("value", draft?.value),
      headers: given === null ? copied : parseHeaders(`${given}`),
    };
    const ofKey = () =>
      record.key.length > 0 ? partitionOfKey(record.key, partitionCount) : undefined;
    // In all other cases the server selects the partition.
    const chosen = isByClient
      ? (parsePartition(`${fields.get("partition")}`, partitionCount) ?? ofKey())
      : undefined;
    const name = chosen === undefined ? topic : partitionName(topic, chosen);
    const { firstOffset, partition } = await log.produce({ topic: name, records: [record] });
    setDone(
      `Appended at offset ${firstOffset}${partition === undefined ? "" : ` of partition ${partition}`}.`,
    );
    onDone();
  };
  // Fields that are not enabled are not sent: their bytes are appended as they are.
  const binary = { disabled: true, placeholder: "Binary data, appended unchanged" };
  const shown = (text: string | undefined) =>
    text === undefined ? binary : { defaultValue: text };
  const lines = hasTextHeaders ? headers.map(([name, text]) => `${name}: ${text}`) : undefined;
  return (
    <Form action="Append" onSend={send}>
      <label>
        Key
        <input name="key" autocomplete="off" {...shown(key)} />
      </label>
      {isByClient && (
        <PartitionField
          partitionCount={partitionCount}
          partition={props.partition}
          none="By the hash of the key"
        />
      )}
      <label>
        Value
        <textarea name="value" rows={8} {...shown(value)} />
      </label>
      <label>
        Headers, one per line, as <code>name: value</code>
        <textarea name="headers" rows={2} {...shown(lines?.join("\n"))} />
      </label>
      <p role="status">{done}</p>
    </Form>
  );
}

/** What the browser says is wrong with it; undefined: it is JSON. */
function jsonFault(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (thrown) {
    return (thrown as SyntaxError).message;
  }
}

/** @throws {RangeError} naming the line that is no header */
function parseHeaders(text: string): { name: string; value: Uint8Array }[] {
  return text.split(/\r?\n/).flatMap((line) => {
    if (line.trim() === "") return [];
    const [, name, value = ""] = /^\s*([^:]*[^:\s])\s*:\s?(.*)$/.exec(line) ?? [];
    if (name === undefined)
      throw new RangeError(`Cannot read header "${line}": expected "name: value"`);
    return [{ name, value: UTF8.encode(value) }];
  });
}

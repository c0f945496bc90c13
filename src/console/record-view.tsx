import { useMemo } from "preact/hooks";
import type { ConsumedRecord } from "../gen/proglog/v1/record_pb.ts";
import { placeOf } from "./hooks.ts";
import { jsonTokens } from "./json-tokens.ts";
import { queryOf } from "./search.ts";
import { clockTime, dump, type Form, jsonOf, preview, textOf, visible } from "./text.ts";

/** The record that a group gets for a delayed one is a copy, which readers skip. */
const ORIGINAL_OFFSET = "proglog-original-offset";

/** The headers that only the server sets, by their names. */
const RESERVED_HEADERS: ReadonlyMap<string, string> = new Map([
  ["proglog-writer", "Writer"],
  ["proglog-id", "ID"],
  ["proglog-not-before", "Due"],
  [ORIGINAL_OFFSET, "Original offset"],
]);

/** A record may have thousands. */
const HEADERS_MAX = 100;

/** Names a record, and leads to it. @param props.target where readers find it, if not at `offset` */
export function RecordLink(props: {
  readonly topic: string;
  readonly partition: number | undefined;
  readonly offset: bigint;
  readonly target?: bigint | undefined;
}) {
  const { topic, partition, offset, target = offset } = props;
  const search = { key: "", text: "", partition: `${partition ?? ""}`, place: { offset: target } };
  return (
    <a href={`${placeOf("topics", topic, "records")}?${queryOf(search)}`}>
      {partition === undefined ? `Offset ${offset}` : `Partition ${partition}, offset ${offset}`}
    </a>
  );
}

/** The time, the key and the headers of a record. */
export function RecordFacts({ found }: { readonly found: ConsumedRecord }) {
  const { key, headers = [] } = found.record ?? {};
  const reserved = headers.filter(({ name }) => RESERVED_HEADERS.has(name));
  const others = headers.filter(({ name }) => !RESERVED_HEADERS.has(name));
  return (
    <dl class="facts">
      <dt>Appended</dt>
      <dd>{clockTime(found.appendTimeUnixUs)}</dd>
      <dt>Key</dt>
      <dd>{key === undefined || key.length === 0 ? <i>none</i> : preview(key, 1_024)}</dd>
      {reserved.slice(0, HEADERS_MAX).map(({ name, value }, at) => (
        <div key={at}>
          <dt>{RESERVED_HEADERS.get(name)}</dt>
          <dd>{name === "proglog-not-before" ? dueText(value) : preview(value, 2_000)}</dd>
        </div>
      ))}
      {/* These are marked, so that a header named "Writer" cannot pass for the server's. */}
      {others.slice(0, HEADERS_MAX).map(({ name, value, isNull }, at) => (
        <div key={at}>
          <dt>Header</dt>
          <dd>
            <code>{visible(name)}:</code>{" "}
            {isNull && value.length === 0 ? <i>null</i> : preview(value, 2_000)}
          </dd>
        </div>
      ))}
      {others.length > HEADERS_MAX && (
        <div>
          <dt>Header</dt>
          <dd>
            <i>and {others.length - HEADERS_MAX} more</i>
          </dd>
        </div>
      )}
    </dl>
  );
}

/** The offset at which readers find a record that a group got. */
export function readableOffsetOf({ offset, record }: ConsumedRecord): bigint {
  const header = record?.headers.find(({ name }) => name === ORIGINAL_OFFSET);
  const text = header === undefined ? "" : preview(header.value, 100);
  return /^\d+$/.test(text) ? BigInt(text) : offset;
}

function dueText(value: Uint8Array): string {
  const text = preview(value, 100);
  return /^\d{1,18}$/.test(text) ? clockTime(BigInt(text)) : text;
}

/** Returns a value as it is shown in that form, and whether this is JSON. */
function contentOf(bytes: Uint8Array, form: Form): { text: string; isJson: boolean } {
  const plain = (text: string) => ({ text, isJson: false });
  if (form === "bytes") return plain(dump(bytes));
  const text = textOf(bytes);
  if (text === undefined) return plain("This value is not valid UTF-8. Select Bytes to view it.");
  if (form === "text") return plain(text);
  const json = jsonOf(text);
  return json === undefined ? plain("This value is not valid JSON.") : { text: json, isJson: true };
}

/** Returns the whole value in that form, for the clipboard. Undefined if it has no such form. */
export function copyOf(bytes: Uint8Array, form: Form): (() => string) | undefined {
  if (form === "bytes") return () => dump(bytes, bytes.length);
  const text = textOf(bytes);
  const copied = text === undefined || form === "text" ? text : jsonOf(text);
  return copied === undefined ? undefined : () => copied;
}

/** @param props.charactersMax longer texts make a page slow, and nobody reads them there */
export function RecordValue(props: {
  readonly label: string;
  readonly bytes: Uint8Array;
  readonly form: Form;
  readonly charactersMax: number;
}) {
  const { label, bytes, form, charactersMax } = props;
  const content = useMemo(() => {
    const { text, isJson } = contentOf(bytes, form);
    const cut = text.length > charactersMax ? `${text.slice(0, charactersMax)}\n…` : text;
    const shown = visible(cut, "\n\t");
    return isJson ? <Json text={shown} /> : shown;
  }, [bytes, form]);
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: The keyboard must be able to scroll it.
    <section class={`code value ${form}`} aria-label={label} tabIndex={0}>
      {content}
    </section>
  );
}

/** The beginning of a value, for one line of a list. */
export function ValuePreview({ bytes }: { readonly bytes: Uint8Array }) {
  const text = preview(bytes);
  return /^(?:\{\s*"|\[\s*[[{"\d])/.test(text) ? <Json text={text} /> : text;
}

function Json({ text }: { readonly text: string }) {
  return (
    <>
      {jsonTokens(text).map(({ text: part, kind }, at) =>
        kind === undefined ? (
          part
        ) : (
          <span key={at} class={`json-${kind}`}>
            {part}
          </span>
        ),
      )}
    </>
  );
}

import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { encodeText } from "../base/bytes.ts";
import type { ConsumedRecord, Record as LogRecord } from "../gen/proglog/v1/record_pb.ts";
import { schemaIdOf } from "../schemas/framing.ts";
import { useDecoded } from "./decoding.ts";
import { describeTombstone, expiryUsOf, printTtl } from "./expiry.ts";
import { NOT_BEFORE, ORIGINAL_OFFSET, SERVER_HEADERS } from "./headers.ts";
import { placeOf } from "./hooks.ts";
import { jsonTokens } from "./json-tokens.ts";
import { queryOf } from "./search.ts";
import {
  clockTime,
  dump,
  type Form,
  formOf,
  jsonOf,
  preview,
  textOf,
  visible,
  withVisibleSpaces,
} from "./text.ts";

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

/** The time, the key and the headers of a record, after the terms that the children define. */
export function RecordFacts(props: {
  readonly found: ConsumedRecord | undefined;
  readonly children?: ComponentChildren;
}) {
  const { found, children } = props;
  if (found === undefined) return <dl class="facts">{children}</dl>;
  const { key, headers = [] } = found.record ?? {};
  const reserved = headers.filter(({ name }) => SERVER_HEADERS.has(name));
  const others = headers.filter(({ name }) => !SERVER_HEADERS.has(name));
  const [ttl, expiryUs] = [printTtl(found.record), expiryUsOf(found)];
  return (
    <dl class="facts">
      {children}
      <dt>Appended</dt>
      <dd>{clockTime(found.appendTimeUnixUs)}</dd>
      <dt>Key</dt>
      <dd>
        {key === undefined || key.length === 0 ? (
          <i>none</i>
        ) : (
          <DecodedPreview bytes={key} charactersMax={1_024} isKey showsCause />
        )}
      </dd>
      {ttl !== undefined && (
        <div>
          <dt>Time to live</dt>
          <dd>{expiryUs === undefined ? "unlimited" : `${ttl}, until ${clockTime(expiryUs)}`}</dd>
        </div>
      )}
      {reserved.slice(0, HEADERS_MAX).map(({ name, value }, at) => (
        <div key={at}>
          <dt>{SERVER_HEADERS.get(name)}</dt>
          <dd>
            {name === NOT_BEFORE ? dueText(value) : <Preview bytes={value} charactersMax={2_000} />}
          </dd>
        </div>
      ))}
      {/* These are marked, so that a header named "Writer" cannot pass for the server's. */}
      {others.slice(0, HEADERS_MAX).map(({ name, value, isNull }, at) => (
        <div key={at}>
          <dt>Header</dt>
          <dd>
            <code>{visible(name)}:</code>{" "}
            {isNull && value.length === 0 ? (
              <i>null</i>
            ) : (
              <Preview bytes={value} charactersMax={2_000} />
            )}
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
  const text = header === undefined ? "" : preview(header.value, 100).text;
  return /^\d+$/.test(text) ? BigInt(text) : offset;
}

function dueText(value: Uint8Array): string {
  const { text } = preview(value, 100);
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

/** Marks a record that was appended with a delay. */
export function DelayMark({ record }: { readonly record: LogRecord }) {
  const due = record.headers.find(({ name }) => name === NOT_BEFORE);
  return due === undefined ? null : (
    <>
      <span class="mark delayed" title={`Originally due ${dueText(due.value)}`}>
        delayed
      </span>{" "}
    </>
  );
}

export function ValuePreview({ record }: { readonly record: LogRecord }) {
  return record.deletion ? (
    <i>{describeTombstone(record)}</i>
  ) : (
    <DecodedPreview bytes={record.value} />
  );
}

/** A key in a list, where there is no room to name its schema. */
export function KeyPreview(props: { readonly bytes: Uint8Array; readonly charactersMax: number }) {
  return <DecodedPreview {...props} isKey isNarrow />;
}

/** The beginning of a key or a value, which is decoded if it has a schema. */
function DecodedPreview(props: {
  readonly bytes: Uint8Array;
  readonly isKey?: boolean;
  readonly charactersMax?: number;
  readonly showsCause?: boolean;
  /** There is no room to name the schema. */
  readonly isNarrow?: boolean;
}) {
  const { bytes, charactersMax = 300, isKey = false } = props;
  const decoded = useDecoded(bytes);
  const stored = <Preview bytes={bytes} charactersMax={charactersMax} isKey={isKey} />;
  if (decoded === undefined) return stored;
  return decoded.json === undefined ? (
    <>
      <span class="mark undecodable" title={visible(decoded.error)}>
        undecodable
      </span>{" "}
      {stored}
      {props.showsCause && <DecodingFailure cause={decoded.error} />}
    </>
  ) : (
    <>
      {!props.isNarrow && <span class="mark">schema {schemaIdOf(bytes)}</span>}{" "}
      <Json text={visible(decoded.json.slice(0, charactersMax))} />
    </>
  );
}

export function DecodingFailure({ cause }: { readonly cause: string | undefined }) {
  return cause === undefined ? null : <p class="warning">Decoding failed. {visible(cause)}</p>;
}

/** What to show of a value: its decoded JSON if it has a schema, unless another form is chosen. */
export function useShownValue(stored: Uint8Array, chosen?: Form) {
  const { json, error } = useDecoded(stored) ?? {};
  return useMemo(() => {
    const form = chosen ?? (json === undefined ? formOf(stored) : "json");
    return {
      form,
      error,
      bytes: json !== undefined && form === "json" ? encodeText(json) : stored,
    };
  }, [stored, chosen, json, error]);
}

/** The beginning of a key, a value or a header, in one line. Keys that differ only in their spaces look different. */
function Preview(props: {
  readonly bytes: Uint8Array;
  readonly charactersMax: number;
  readonly isKey?: boolean;
}) {
  const { text, isHex, isCut } = preview(props.bytes, props.charactersMax);
  const shown = props.isKey || text.trim() === "" ? withVisibleSpaces(text) : text;
  return (
    <>
      {isHex && (
        <>
          <span class="mark">hex</span>{" "}
        </>
      )}
      {/^(?:\{\s*"|\[\s*[[{"\d])/.test(shown) ? <Json text={shown} /> : shown}
      {isCut && "…"}
    </>
  );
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

import { useMemo, useState } from "preact/hooks";
import { describeTombstone } from "./expiry.ts";
import { jobPlace } from "./job-link.ts";
import { Choice, CopyButton } from "./parts.tsx";
import {
  copyOf,
  DecodingFailure,
  RecordFacts,
  RecordLink,
  RecordValue,
  useShownValue,
} from "./record-view.tsx";
import type { ListedRecord } from "./record-window.ts";
import { type Form, size } from "./text.ts";

const FORMS: Readonly<Record<Form, string>> = { text: "Text", json: "JSON", bytes: "Bytes" };
const SHOWN_CHARACTERS = 200_000;
const NO_BYTES = new Uint8Array();

export function RecordDetails(props: {
  readonly topic: string;
  readonly record: ListedRecord;
  /** Makes the cursor that lies after this record. */
  readonly cursor: (() => string) | undefined;
  readonly onAgain: () => void;
  readonly onClose: () => void;
}) {
  const { topic, record: found, cursor, onAgain, onClose } = props;
  const { partition, offset } = found;
  const name = `Record ${offset}${partition === undefined ? "" : ` of partition ${partition}`}`;
  const { value = NO_BYTES, deletion } = found.record ?? {};
  const [form, setForm] = useState<Form>();
  const { bytes, error, form: shown } = useShownValue(value, form);
  const copy = useMemo(() => copyOf(bytes, shown), [bytes, shown]);
  return (
    <aside class="card details" aria-label={name}>
      <header>
        <h2>
          <RecordLink topic={topic} partition={partition} offset={offset} />
        </h2>
        <button type="button" class="quiet" aria-label="Close" onClick={onClose}>
          ✕
        </button>
      </header>
      <RecordFacts found={found} />
      <div class="bar">
        <Choice label="Show the value as" all={FORMS} chosen={shown} onChoose={setForm} />
        <span class="soft">{deletion ? describeTombstone(found.record) : size(value.length)}</span>
      </div>
      <DecodingFailure cause={error} />
      <RecordValue label="Value" bytes={bytes} form={shown} charactersMax={SHOWN_CHARACTERS} />
      <div class="bar">
        <button type="button" onClick={onAgain}>
          Append a copy…
        </button>
        {copy && <CopyButton key={`${name} ${shown}`} text={copy} />}
        {cursor && <CopyButton key={name} title="Copy cursor" text={cursor} />}
        <a href={jobPlace(topic, undefined, found)}>Job state</a>
      </div>
    </aside>
  );
}

import { useEffect, useMemo, useState } from "preact/hooks";
import { readAll, toJsonLines } from "./export.ts";
import { Choice, Dialog, download, Form } from "./parts.tsx";
import { printPlace, type Source } from "./search.ts";
import { log, messageOf, topics } from "./session.ts";
import { countRecords, toCsv } from "./text.ts";

const FORMATS = { csv: "CSV", jsonl: "JSON lines" };
const TYPES = { csv: "text/csv", jsonl: "application/jsonl" };

/** Saves all records that a search selects, or nothing. Closing it ends the export. */
export function ExportDialog(props: { readonly source: Source; readonly onClose: () => void }) {
  const { source } = props;
  const { layout, search, partition } = source;
  const [format, setFormat] = useState<keyof typeof FORMATS>("csv");
  const [state, setState] = useState<{ total: number; progress?: number; isHeldBack?: boolean }>();
  const stop = useMemo(() => new AbortController(), []);
  useEffect(() => () => stop.abort(), []);
  const save = async () => {
    // A browser can keep a blob on disk, unlike a string.
    const parts: Blob[] = [];
    let [total, isHeldBack] = [0, false];
    setState({ total, progress: 0 });
    try {
      for await (const step of readAll(log, topics, source, stop.signal)) {
        const { records, progress } = step;
        isHeldBack ||= step.isHeldBack === true;
        if (records.length > 0)
          parts.push(
            new Blob([format === "csv" ? toCsv(records, total === 0) : toJsonLines(records)]),
          );
        total += records.length;
        setState({ total, progress });
      }
    } catch (thrown) {
      setState(undefined);
      throw new RangeError(`Nothing was saved. ${messageOf(thrown)}`, { cause: thrown });
    }
    if (total > 0) download(`${layout.name}.${format}`, new Blob(parts, { type: TYPES[format] }));
    setState({ total, isHeldBack });
  };
  return (
    <Dialog title={`Export from ${layout.name}`} onClose={props.onClose}>
      <p>
        This saves all records
        {partition !== undefined && ` of partition ${partition}`}
        {(search.key !== "" || search.text !== "") && " that match the search"}
        {typeof search.place === "object" && `, from ${printPlace(search.place)} on`}, including
        those that are not loaded. <code>proglog produce --input json</code> reads the JSON lines.
      </p>
      <Form action="Export" onSend={save}>
        <div class="bar">
          <Choice label="Format" all={FORMATS} chosen={format} onChoose={setFormat} />
        </div>
        <p role="status">
          {state?.progress === undefined ? (
            state && `Exported ${countRecords(state.total)}.`
          ) : (
            <>
              <progress aria-label="Progress" value={state.progress} /> Found{" "}
              {countRecords(state.total)} so far.
            </>
          )}
        </p>
        {state?.isHeldBack && (
          <p class="warning" role="alert">
            The export lacks the records that an open transaction holds back. Export again when the
            transaction has ended.
          </p>
        )}
      </Form>
    </Dialog>
  );
}

import { useMemo } from "preact/hooks";
import { printJobId } from "../base/job-identity.ts";
import { placeOf } from "./hooks.ts";
import { jobPlace } from "./job-link.ts";
import { Failure, Table } from "./parts.tsx";
import { ValuePreview } from "./record-view.tsx";
import { partitionOfSearch, queryOf, type Search } from "./search.ts";
import { clockTime } from "./text.ts";
import type { Layout } from "./topic-state.ts";
import { useRecords } from "./use-records.ts";

const SHOWN_MAX = 20;

/** Links to the latest jobs of a key. */
export function JobsOfKey(props: {
  readonly layout: Layout;
  readonly group: string;
  readonly name: string;
}) {
  const { layout, group, name } = props;
  const source = useMemo(() => {
    const search: Search = { key: name, text: "", partition: "", place: "end" };
    return { layout, search, partition: partitionOfSearch(search, layout) };
  }, [layout, name]);
  const { records, hasOlder, isBusy, error } = useRecords(source, false).found;
  const history = `${placeOf("topics", layout.name, "records")}?${queryOf(source.search)}`;
  return (
    <section aria-label="Jobs of the key">
      <Failure text={error} />
      {records.length > 0 ? (
        <Table columns={["Job", "Value", "Appended"]} isText>
          {records
            .slice(-SHOWN_MAX)
            .toReversed()
            .map((found) => {
              const id = printJobId(found.partition, found.offset);
              return (
                <tr key={id}>
                  <th scope="row">
                    <a href={jobPlace(layout.name, group, id)}>{id}</a>
                  </th>
                  <td class="word">{found.record && <ValuePreview record={found.record} />}</td>
                  <td data-label="Appended">{clockTime(found.appendTimeUnixUs)}</td>
                </tr>
              );
            })}
        </Table>
      ) : (
        error === undefined && <p class="soft">{isBusy ? "Searching…" : "No job has this key."}</p>
      )}
      {(records.length > SHOWN_MAX || (hasOlder && !isBusy)) && (
        <p class="soft">
          These are the latest jobs of the key. Its <a href={history}>history</a> has all of them.
        </p>
      )}
    </section>
  );
}

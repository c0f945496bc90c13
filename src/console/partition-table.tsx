import type { ComponentChildren } from "preact";
import { placeOf } from "./hooks.ts";
import { pageOf } from "./pager.tsx";
import { Choice, Table } from "./parts.tsx";
import { parameter, setFilter } from "./place.ts";

const PAGE = 32;

interface Row<Status> {
  readonly partition: number;
  readonly status?: Status | undefined;
  /** Why there is no status. */
  readonly error: string;
}

/**
 * One row for each partition, a page at a time. Partitions without a status come first.
 * @param props.columns those after the number of the partition
 * @param props.largest the title of the order by `weightOf`
 */
export function PartitionTable<Status>(props: {
  readonly topic: string;
  readonly rows: readonly Row<Status>[];
  readonly columns: readonly string[];
  readonly more: readonly string[];
  readonly cellsOf: (status: Status) => ComponentChildren;
  readonly largest: string;
  readonly weightOf: (status: Status) => number;
}) {
  const { topic, rows, columns, more, cellsOf, weightOf } = props;
  const order = parameter("order") === "weight" ? "weight" : "number";
  const rankOf = ({ status }: Row<Status>) => {
    if (status === undefined) return Number.MAX_VALUE;
    return order === "weight" ? weightOf(status) : 0;
  };
  const sorted = rows.toSorted((one, other) => rankOf(other) - rankOf(one));
  const { shown, pager } = pageOf(sorted, PAGE);
  return (
    <section aria-label="Partitions">
      <div class="bar">
        <Choice
          label="Order of the partitions"
          all={{ number: "By partition", weight: props.largest }}
          chosen={order}
          onChoose={(order) => setFilter({ order })}
        />
        <span class="gap" />
        {pager}
      </div>
      <Table columns={["Partition", ...columns]} more={more}>
        {shown.map(({ partition, status, error }) => (
          <tr key={partition}>
            <th scope="row">
              <a
                href={`${placeOf("topics", topic, "records")}?partition=${partition}`}
                aria-label={`Records of partition ${partition}`}
              >
                {partition}
              </a>
            </th>
            {status === undefined ? (
              <td class="cause behind" colSpan={columns.length}>
                Unknown. {error}
              </td>
            ) : (
              cellsOf(status)
            )}
          </tr>
        ))}
      </Table>
    </section>
  );
}

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { placeOf } from "./hooks.ts";
import { Choice, Table } from "./parts.tsx";
import { count } from "./text.ts";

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
  const [order, setOrder] = useState<"number" | "weight">("number");
  const [first, setFirst] = useState(0);
  const rankOf = ({ status }: Row<Status>) => {
    if (status === undefined) return Number.MAX_VALUE;
    return order === "weight" ? weightOf(status) : 0;
  };
  const shown = rows
    .toSorted((one, other) => rankOf(other) - rankOf(one))
    .slice(first, first + PAGE);
  return (
    <section aria-label="Partitions">
      <div class="bar">
        <Choice
          label="Order of the partitions"
          all={{ number: "By partition", weight: props.largest }}
          chosen={order}
          onChoose={(chosen) => {
            setOrder(chosen);
            setFirst(0);
          }}
        />
        <span class="gap" />
        {rows.length > PAGE && (
          <>
            <span class="soft" role="status">
              Rows {count(first + 1)} to {count(first + shown.length)} of {count(rows.length)}
            </span>
            <button type="button" disabled={first === 0} onClick={() => setFirst(first - PAGE)}>
              Previous
            </button>
            <button
              type="button"
              disabled={first + PAGE >= rows.length}
              onClick={() => setFirst(first + PAGE)}
            >
              Next
            </button>
          </>
        )}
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

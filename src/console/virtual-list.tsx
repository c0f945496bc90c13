import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

/** The height of a row in style.css. */
const ROW_PX = 28;
/** Rows beyond the edges, so that fast scrolling shows no gap. */
const SPARE = 10;
/** So close to an end, more rows are wanted. */
const NEAR_ROWS = 100;

/**
 * A list of rows of one height, of which the document has only those that are seen. Arrows, Page Up, Home and End
 * choose a row, as in a list box; Enter the first one.
 */
export function VirtualList(props: {
  readonly label: string;
  readonly count: number;
  /** Stays the same for a row when others are put before it. */
  readonly keyOf: (row: number) => string;
  readonly rowOf: (row: number) => ComponentChildren;
  /** Returns further classes of a row. */
  readonly classOf: (row: number) => string;
  readonly chosen: number;
  readonly onChoose: (row: number) => void;
  /** The list stays at its end when rows are added there. */
  readonly sticks: boolean;
  /** The reader has scrolled away from the end, or back to it. */
  readonly onEnd: (isAtEnd: boolean) => void;
  readonly onNear: (end: "first" | "last") => void;
}) {
  const { label, count, keyOf, rowOf, chosen, onChoose, sticks, onEnd, onNear } = props;
  const element = useRef<HTMLDivElement>(null);
  const [view, setView] = useState({ top: 0, height: 600 });
  const before = useRef({ first: "", count: 0 });
  // The position that the list itself has scrolled to, not the reader.
  const placed = useRef(-1);

  useLayoutEffect(() => {
    const list = element.current;
    if (list === null) return;
    const { first, count: last } = before.current;
    const added = count - last;
    const isGrownBefore = last > 0 && added > 0 && keyOf(0) !== first && keyOf(added) === first;
    before.current = { first: count > 0 ? keyOf(0) : "", count };
    const wanted = isGrownBefore
      ? list.scrollTop + added * ROW_PX
      : sticks
        ? count * ROW_PX - list.clientHeight
        : list.scrollTop;
    if (Math.abs(wanted - list.scrollTop) >= 1) {
      list.scrollTop = wanted;
      placed.current = list.scrollTop;
    }
    setView({ top: list.scrollTop, height: list.clientHeight });
  }, [count, sticks, keyOf]);

  const look = () => {
    const list = element.current;
    if (list === null) return;
    const { scrollTop: top, clientHeight: height } = list;
    setView({ top, height });
    if (top < NEAR_ROWS * ROW_PX) onNear("first");
    const left = count * ROW_PX - height - top;
    if (left < NEAR_ROWS * ROW_PX) onNear("last");
    if (Math.abs(top - placed.current) >= 1) onEnd(left < ROW_PX);
    placed.current = -1;
  };

  const choose = (row: number) => {
    const list = element.current;
    if (count === 0 || list === null) return;
    const next = Math.max(0, Math.min(count - 1, row));
    onChoose(next);
    const top = next * ROW_PX;
    if (top < list.scrollTop) list.scrollTop = top;
    else if (top + ROW_PX > list.scrollTop + list.clientHeight) {
      list.scrollTop = top + ROW_PX - list.clientHeight;
    }
  };

  const press = (event: KeyboardEvent) => {
    const page = Math.floor(view.height / ROW_PX) - 1;
    const from = chosen < 0 ? Math.floor(view.top / ROW_PX) - 1 : chosen;
    const rows: Record<string, number> = {
      ArrowDown: from + 1,
      ArrowUp: from - 1,
      PageDown: from + page,
      PageUp: from - page,
      Home: 0,
      End: count - 1,
      Enter: chosen < 0 ? from + 1 : chosen,
    };
    const row = rows[event.key];
    if (row === undefined) return;
    event.preventDefault();
    if (row < 0 || event.key === "Home") onNear("first");
    choose(row);
  };

  const first = Math.max(0, Math.floor(view.top / ROW_PX) - SPARE);
  const after = Math.min(count, Math.ceil((view.top + view.height) / ROW_PX) + SPARE);
  const rows = Array.from({ length: Math.max(0, after - first) }, (_, at) => first + at);
  const idOf = (row: number) => `row-${keyOf(row)}`;
  return (
    <div
      ref={element}
      class="rows"
      role="listbox"
      aria-label={label}
      tabIndex={0}
      onScroll={look}
      // A list that is at its top, or is short, does not scroll.
      onWheel={({ deltaY }) => deltaY < 0 && view.top === 0 && onNear("first")}
      onKeyDown={press}
      {...(chosen >= first && chosen < after && { "aria-activedescendant": idOf(chosen) })}
    >
      <div style={{ height: `${count * ROW_PX}px` }} role="presentation">
        {rows.map((row) => (
          // biome-ignore lint/a11y/useFocusableInteractive: the list has the focus, and names the chosen row.
          // biome-ignore lint/a11y/useKeyWithClickEvents: the list takes the keys.
          <div
            key={keyOf(row)}
            id={idOf(row)}
            class={`row ${props.classOf(row)}`}
            role="option"
            aria-selected={row === chosen}
            aria-posinset={row + 1}
            aria-setsize={count}
            style={{ top: `${row * ROW_PX}px` }}
            onClick={() => choose(row)}
          >
            {rowOf(row)}
          </div>
        ))}
      </div>
    </div>
  );
}

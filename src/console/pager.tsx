import { useState } from "preact/hooks";
import { count } from "./text.ts";

/**
 * Returns one page of a list, and the controls that select another one, if there are several.
 * @param key identifies the list's filter and order: a new key returns to the first page
 */
export function usePage<Item>(all: readonly Item[], size: number, key: string, noun = "Rows") {
  const [chosen, setChosen] = useState({ key, page: 0 });
  const last = Math.max(0, Math.ceil(all.length / size) - 1);
  const page = chosen.key === key ? Math.min(chosen.page, last) : 0;
  if (chosen.key !== key) setChosen({ key, page });
  const first = page * size;
  const shown = all.slice(first, first + size);
  const turn = (by: number) => () => setChosen({ key, page: page + by });
  const pager = last > 0 && (
    <div class="bar pager">
      <span class="soft" role="status">
        {noun} {count(first + 1)} to {count(first + shown.length)} of {count(all.length)}
      </span>
      <button type="button" disabled={page === 0} onClick={turn(-1)}>
        Previous
      </button>
      <button type="button" disabled={page === last} onClick={turn(1)}>
        Next
      </button>
    </div>
  );
  return { shown, pager };
}

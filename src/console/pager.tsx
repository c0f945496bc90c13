import { pageParameter } from "./place.ts";
import { count } from "./text.ts";

/**
 * Returns the page of a list that the address selects, and the controls that select another one, if there are several.
 * @param name of the parameter, which begins with `page`
 */
export function pageOf<Item>(all: readonly Item[], size: number, noun = "Rows", name = "page") {
  const [chosen, choose] = pageParameter(name);
  const last = Math.max(0, Math.ceil(all.length / size) - 1);
  const page = Math.min(chosen, last);
  const first = page * size;
  const shown = all.slice(first, first + size);
  const turn = (by: number) => () => choose(page + by);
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

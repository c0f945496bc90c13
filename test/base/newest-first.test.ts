import assert from "node:assert/strict";
import { test } from "node:test";
import { newestFirst } from "../../src/base/newest-first.ts";

/** @param lists the times in the pages of each partition */
function merge(lists: readonly (readonly (readonly number[])[])[]) {
  const calls: string[] = [];
  const items = newestFirst({
    partitions: [...lists.keys()],
    callsAtOnce: 2,
    async readPage(partition, token) {
      const at = Number(token);
      calls.push(`${partition}.${at}`);
      const pages = lists[partition] ?? [];
      const records = pages[at]?.map((time) => ({ appendTimeUnixUs: BigInt(time) })) ?? [];
      return { records, nextPageToken: at + 1 < pages.length ? `${at + 1}` : "" };
    },
  });
  const take = async (count: number) => {
    const taken: string[] = [];
    while (taken.length < count) {
      const { value } = await items.next();
      if (value === undefined) break;
      taken.push(`${value[0].appendTimeUnixUs}@${value[1]}`);
    }
    return taken.join(" ");
  };
  return { take, calls };
}

test("lists are merged by time across empty pages, and each keeps its own order", async () => {
  const { take } = merge([[[], [9, 5], [], [1], []], [], [[8, 5, 7], [2]]]);
  assert.equal(await take(10), "9@0 8@2 5@2 7@2 5@0 2@2 1@0");
});

test("a page is read only when the one before it is used up", async () => {
  const { take, calls } = merge([
    [[9, 8], [7], [1]],
    [[3], [2]],
  ]);
  assert.equal(await take(2), "9@0 8@0");
  assert.deepEqual(calls, ["0.0", "1.0"]);
  assert.equal(await take(1), "7@0");
  assert.deepEqual(calls, ["0.0", "1.0", "0.1"]);
});

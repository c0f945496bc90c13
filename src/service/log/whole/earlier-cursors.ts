import type { Cursor } from "../../../base/cursor.ts";
import { hasSplit } from "../../../base/generations.ts";
import type { WholeTopic } from "../../whole-topic.ts";
import { covering } from "../places.ts";
import { READ, type ReadRequest } from "../read.ts";
import type { Selection } from "../selection.ts";

/**
 * As {@link covering}. If a topic had one partition before its split, partition 0 still has the topic's first ID. A later cursor
 * of that partition then looks like one of the whole topic, and only a child can tell that its position follows the split.
 */
export async function coveringChecked(
  whole: WholeTopic,
  { isPrefix, key, sizes }: Pick<Selection, "isPrefix" | "key" | "sizes">,
  cursor: Cursor,
): Promise<Cursor> {
  const { topic } = whole;
  const covered = covering(topic, cursor);
  if (cursor.positions.length > 1 || !hasSplit(topic.generations)) return covered;
  // It begins after its end, so it reads nothing.
  const probe: ReadRequest = {
    topic: topic.name,
    key,
    isPrefix: isPrefix && key.length > 0,
    sizes,
    consistency: "replica",
    isNewestFirst: false,
    start: { at: "last", count: 0 },
    end: { at: "cursor", cursor },
    cleanOffset: 0,
    recordsMax: 1,
    bytesMax: 1,
    waitMs: 0,
  };
  await whole.run(READ, 1, probe, (attempt, own) => whole.remote.read(attempt, own));
  return covered;
}

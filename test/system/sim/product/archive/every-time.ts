import { PartitionArchive } from "../../../../../src/archive/format/partition-archive.ts";
import { RestorePlanner } from "../../../../../src/archive/restoring/restore-plan.ts";
import { hasReason } from "../../../../../src/base/errors.ts";
import type { TopicHistory } from "../history.ts";
import { drill } from "./drill.ts";
import type { Holdings } from "./holdings.ts";
import { Expectation } from "./rule.ts";
import type { Site } from "./site.ts";

/**
 * Checks `--until` at the time of every record of a topic. Restoring each would take too long, so each is only planned.
 * A time whose plan disagrees with the history is then restored with the command, and that result is judged.
 *
 * @param holdings of a copy of the archive
 * @param mustSucceed whether the archive must be able to restore that time
 */
export async function checkEveryTime(
  site: Site,
  holdings: Holdings,
  topic: TopicHistory,
  mustSucceed: (untilUs: number) => boolean,
): Promise<void> {
  const { world } = site;
  const expected = new Expectation(world, holdings);
  const store = world.cluster.archives.storeOf(holdings.dir);
  const [clusterId] = holdings.objects[0]?.key.split("/") ?? [];
  if (clusterId === undefined || !expected.isSaved(topic)) return;
  const planner = await unlessDamaged(
    PartitionArchive.openToRestore(store, clusterId, topic.id).then(RestorePlanner.of),
  );
  if (planner === undefined) return;
  const times = new Set(topic.between(0, topic.now.nextOffset).map(({ timeUs }) => timeUs));
  for (const untilUs of times) {
    const plan = await unlessDamaged(planner.plan(untilUs));
    world.count("archive: time of a record planned");
    const range = plan && { firstOffset: plan.startOffset, nextOffset: plan.endOffset };
    const isSuspect =
      range === undefined || plan?.flaw !== undefined
        ? mustSucceed(untilUs)
        : expected.findWrongRange(topic, range, untilUs, { ofEnd: plan?.isAtEnd === true }) !==
          undefined;
    if (!isSuspect) continue;
    world.trace(
      `the plan of ${topic} at ${untilUs} is suspect: ${JSON.stringify(range)} ${plan?.flaw}`,
    );
    const request = { name: topic.whole.name, partition: topic.partition, untilUs };
    await drill(site, holdings, { ...request, mustSucceed: mustSucceed(untilUs) });
    return;
  }
}

function unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error) => {
    if (hasReason(error, "ARCHIVE_DAMAGED")) return undefined;
    throw error;
  });
}

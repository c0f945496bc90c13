import { InterruptedError } from "../../../../../src/cli/errors.ts";
import { printTime } from "../../../../../src/cli/time.ts";
import type { ArchiveRequest } from "../archives.ts";
import { proglog } from "../command-line.ts";
import { Entries } from "../entries.ts";
import { createTopic, deleteTopic } from "../topics.ts";
import { LAG_MS, type Site } from "./site.ts";

/**
 * A deleted topic is restored into its own cluster, from the archive that this cluster writes. The command is interrupted,
 * and is repeated when the archive has another topic of that name: the unfinished one, or with `--as` a new one.
 */
export async function restoreInPlace(site: Site): Promise<void> {
  const { world, admin, host } = site;
  const { witness } = world;
  const original = await site.addTopic();
  const { name } = original.whole;
  await world.sleep(LAG_MS);
  const target = world.chance(0.3) ? site.newName("copy") : name;
  const words = ["restore", site.continuous.dir, name, `--as=${target}`];
  const hasTime = world.chance(0.2) && !world.cluster.hasHadWrongClock;
  if (hasTime) words.push(`--until=${printTime(world.nowUs)}`);
  const report = (text: string) => world.report(`proglog ${words.join(" ")} ${text}`);
  await deleteTopic(world, admin, original);

  let restoredCount = 0;
  witness.onRestored = (topic, records) => {
    restoredCount += 1;
    const source = original.siblings[topic.partition ?? 0];
    topic.entries = new Entries(source?.entries.all);
    if (JSON.stringify(records) !== JSON.stringify(topic.entries.all))
      report(`has restored ${topic}, which differs from ${source}`);
  };
  const stop = new AbortController();
  const gate = ({ method, key }: ArchiveRequest) => {
    const isRead = method === "get" && key.includes(`/${original.id}/parts/`);
    if (isRead && witness.named(target).some(({ isRestoring }) => isRestoring))
      stop.abort(new InterruptedError());
    return undefined;
  };
  world.cluster.archives.gates.add(gate);
  await proglog(world, host, words, { interrupted: stop.signal });
  world.cluster.archives.gates.delete(gate);
  if (stop.signal.aborted && target !== name) await createTopic(world, admin, name, "chats");
  await world.sleep(LAG_MS);

  const { exitCode, messages } = await proglog(world, host, words);
  if (exitCode !== 0 || restoredCount !== original.siblings.length)
    report(
      `is not resumed: it exits with ${exitCode} after ${restoredCount} partitions. ${messages}`,
    );
  else if (stop.signal.aborted) world.count("archive: restore resumed in place");
  for (const topic of new Set([...witness.named(name), ...witness.named(target)]))
    if (topic.isFirst && !topic.isDeleted) await deleteTopic(world, admin, topic);
}

/** Compares what `proglog archive verify` reports with the damage that the model has injected. */
import { proglog } from "../command-line.ts";
import { drill } from "./drill.ts";
import type { Damage, Holdings } from "./holdings.ts";
import { readHead } from "./objects.ts";
import type { Site } from "./site.ts";

/** A line of its JSON output. */
interface Verified {
  readonly topicId?: string;
  readonly status: string;
  readonly restorable?: readonly { readonly fromTimeUs: string; readonly toTimeUs: string }[];
  readonly damage: readonly { readonly key: string; readonly affectsLatest: boolean }[];
}

/**
 * @param holdings of a copy of the archive
 * @param isComplete the archive was reported up to date after all damage and all changes of topics
 */
export async function checkVerification(
  site: Site,
  holdings: Holdings,
  isComplete: boolean,
): Promise<void> {
  const { world } = site;
  const isFull = world.chance(0.7);
  const words = [
    "archive",
    "verify",
    holdings.dir,
    "--output=json",
    ...(isFull ? [] : ["--quick"]),
  ];
  const { exitCode, rows, messages } = await proglog(world, site.host, words);
  const report = (text: string) =>
    world.report(`proglog ${words.join(" ")} exits with ${exitCode}, and ${text}: ${messages}`);
  const verified = rows as readonly object[] as readonly Verified[];
  const found = verified.flatMap(({ damage }) => damage);

  // Orphans are reported under the directory of the parts, and only a lost head or an unreadable part leaves them.
  const causeOf = (key: string) => key.replace(/parts\/$/, "heads/");
  const invented = found.find(({ key }) =>
    holdings.damage.every(
      (one) =>
        !one.key.startsWith(causeOf(key)) && !(one.how === "unreadable" && one.key.startsWith(key)),
    ),
  );
  if (invented !== undefined) report(`reports the intact object ${invented.key}`);
  const evident = evidentDamage(holdings, isFull);
  const missed = evident.find(({ key }) => exitCode === 0 || found.every((one) => one.key !== key));
  if (missed !== undefined) report(`misses the ${missed.how} ${missed.kind} ${missed.key}`);
  else if (evident.length > 0) world.count("archive: damage found by verify");

  if (isComplete) {
    const isAlive = ({ topicId }: Verified) =>
      topicId === undefined || world.witness.usable.some(({ id }) => `${id}` === topicId);
    const left = verified.filter(isAlive).flatMap(({ damage }) => damage);
    const current = left.find(({ affectsLatest }) => affectsLatest);
    if (current !== undefined) report(`${current.key} has not been repaired`);
    const isUnharmed =
      holdings.damage.length === 0 && verified.every((one) => isAlive(one) || one.status === "ok");
    if (isUnharmed && exitCode !== 0) report("nothing was damaged");
    else if (isUnharmed) world.count("archive: intact archive verified");
  }
  if (isFull) await restoreOffered(site, holdings, verified);
}

/** The damage that a reader of the archive can notice, and that a restore may meet. */
function evidentDamage(holdings: Holdings, isFull: boolean): Damage[] {
  const { openDamage, objects } = holdings;
  const isListed = ({ key, topicId }: Damage) => {
    const head = objects.findLast((one) => one.kind === "head" && one.topicId === topicId);
    if (head === undefined || openDamage.some((one) => one.key === head.key)) return false;
    return readHead(head).parts.some(([, , , hash]) => key.endsWith(hash));
  };
  const isNewest = ({ key, kind, topicId }: Damage) =>
    objects.findLast((one) => one.kind === kind && one.topicId === topicId)?.key === key;
  return openDamage.filter((one) => {
    if (one.kind === "head" || one.kind === "list of topics") return isNewest(one);
    const hasItsSize = one.how === "changed" || one.how === "unreadable";
    return isListed(one) && !holdings.hasCopy(one) && (isFull || !hasItsSize);
  });
}

/** A time that the command offers for a topic can be restored. */
async function restoreOffered(site: Site, holdings: Holdings, verified: readonly Verified[]) {
  const { world } = site;
  const offers = verified.flatMap(({ topicId, restorable = [] }) => {
    const topic = world.witness.topics.find(({ id }) => `${id}` === topicId);
    // The times of a partition say nothing of the others.
    if (topic === undefined || world.witness.named(topic.whole.name).length > 1) return [];
    const times = restorable.flatMap(({ fromTimeUs, toTimeUs }) => [fromTimeUs, toTimeUs]);
    return times.map((time) => ({ name: topic.name, untilUs: Number(time), mustSucceed: true }));
  });
  if (offers.length === 0) return;
  await drill(site, holdings, world.pick(offers));
  world.count("archive: restore to a time that verify offers");
}

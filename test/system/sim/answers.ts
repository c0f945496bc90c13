import type { ClientContext, KnownTopic } from "./client-context.ts";
import { keyOf, type RecordId } from "./content.ts";

/**
 * What clients were told, against all records that ever were in a topic (its own numbers): acknowledged batches
 * are there once, where they were told to be; those that were refused for certain are not.
 */
export function checkAnswers(
  world: Pick<ClientContext, "history" | "violations">,
  topic: Pick<KnownTopic, "key">,
  all: readonly RecordId[],
): void {
  const firsts = new Map<number, number>();
  for (const [offset, [batch, place]] of all.entries()) {
    const first = offset - place;
    const known = firsts.get(batch);
    world.violations.expect(
      known === undefined || known === first,
      () => `batch ${batch} is in ${topic.key} twice: at ${known} and ${first}`,
    );
    firsts.set(batch, first);
  }
  const sent = new Set<number>();
  for (const operation of world.history.operations) {
    const { op, batch = -1, completion } = operation;
    if (op !== "produce" || operation.topic !== topic.key) continue;
    sent.add(batch);
    const first = firsts.get(batch);
    if (completion?.outcome === "ok") {
      world.violations.expect(
        first === completion.first,
        () =>
          `batch ${batch} was acknowledged at ${completion.first} of ${topic.key}, is at ${first}`,
      );
    } else if (completion?.outcome === "none") {
      world.violations.expect(
        first === undefined,
        () => `batch ${batch} was refused (${completion.reason}), is at ${first} of ${topic.key}`,
      );
    }
  }
  checkConditions(world, topic, all);
  for (const batch of firsts.keys()) {
    world.violations.expect(sent.has(batch), () => `nobody sent batch ${batch} to ${topic.key}`);
  }
}

/**
 * Conditions over keys: what was appended under one met no record of its keys from `since` on, and what was refused
 * for a record is told of one.
 */
function checkConditions(
  { history, violations }: Pick<ClientContext, "history" | "violations">,
  topic: Pick<KnownTopic, "key">,
  all: readonly RecordId[],
): void {
  for (const { batch, completion, topic: key, unchanged } of history.operations) {
    if (key !== topic.key || unchanged === undefined) continue;
    const { since, keys } = unchanged;
    const isChange = (record: RecordId | undefined) =>
      record !== undefined && keys.includes(keyOf(record));
    const { changedAt, first } = completion ?? {};
    if (completion?.outcome === "ok") {
      violations.expect(
        !all.slice(since, first).some(isChange),
        () => `batch ${batch} is at ${first} of ${key}, though ${keys} have changed since ${since}`,
      );
    } else if (changedAt !== undefined) {
      violations.expect(
        changedAt >= since && isChange(all[changedAt]),
        () => `batch ${batch} was refused for ${changedAt} of ${key}, which has none of ${keys}`,
      );
    }
  }
}

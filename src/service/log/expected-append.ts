import { hasReason, type ProglogError } from "../../base/errors.ts";
import { findVersions } from "../../topics/key-versions.ts";
import { NEVER_UNCHANGED, type UnchangedKeys } from "../../topics/records/appends.ts";
import type { Acknowledgement, Appending, Partition, ProduceBatch } from "../../topics/topics.ts";
import type { RequestContext } from "../context.ts";
import { PartContext } from "../routing/part-context.ts";
import {
  ATTEMPTS_MAX,
  type ExpectedKey,
  isConflict,
  mismatchOf,
  tooManyConflicts,
} from "./expected-keys.ts";
import { findChange } from "./narrow-append.ts";

export interface ExpectingBatch extends ProduceBatch {
  /** It is absent rather than empty. */
  readonly expected?: readonly ExpectedKey[] | undefined;
}

/** The conditions of a batch hold if its keys stay unchanged, or they have failed. */
type Verdict = { readonly unchanged: UnchangedKeys } | { readonly refusal: ProglogError };

/** Appends a batch with expected keys. It looks them up, and proposes the batch on the condition that they are unchanged since. */
export async function appendExpecting(
  topic: Partition,
  batch: ExpectingBatch,
  options: Appending,
  context: RequestContext,
): Promise<Acknowledgement> {
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt += 1) {
    let verdict = await judge(topic, batch, context);
    if ("refusal" in verdict) {
      const { expectedNextOffset, fencingToken, producer } = batch;
      const hasEarlierChecks = batch.options ?? producer ?? fencingToken ?? expectedNextOffset;
      if (hasEarlierChecks === undefined) throw verdict.refusal;
      const repeated = await tryAppend(topic, batch, options);
      if (repeated !== undefined) return repeated;
      // The trial has followed the producer's earlier batches, which the look-up may have missed.
      if (producer !== undefined) verdict = await judge(topic, batch, context);
      if ("refusal" in verdict) throw verdict.refusal;
    }
    try {
      return await topic.produce({ ...batch, unchanged: verdict.unchanged }, options);
    } catch (thrown) {
      if (!isConflict(thrown)) throw thrown;
    }
  }
  throw tooManyConflicts(topic.info.name);
}

/** Checks the expected and the unchanged keys of a batch against the present end of the log. */
export async function judge(
  topic: Partition,
  { expected = [], unchanged }: ExpectingBatch,
  context: RequestContext,
): Promise<Verdict> {
  const keys = expected.map(({ key }) => key);
  // A stream's own share of the memory may be holding its acknowledgements.
  const part = new PartContext(context);
  const reader = { caller: part, reserver: part, clock: context.server.clock };
  const { since, versions } = await findVersions(topic, keys, reader).finally(() => part.end());
  let refusal = unchanged && (await findChange(topic, unchanged, since, context));
  for (const [at, one] of expected.entries())
    refusal ??= mismatchOf(topic.info.name, one, at, versions[at]);
  if (refusal !== undefined) return { refusal };
  return { unchanged: { since, keys: [...keys, ...(unchanged?.keys ?? [])] } };
}

/**
 * Makes all checks of a batch that precede those of its keys, and appends nothing.
 * @returns the response if the batch is a producer's retry, or if all of its records repeat an ID
 */
export async function tryAppend(
  topic: Partition,
  batch: ProduceBatch,
  options: Appending,
): Promise<Acknowledgement | undefined> {
  try {
    return await topic.produce({ ...batch, unchanged: NEVER_UNCHANGED }, options);
  } catch (thrown) {
    if (!hasReason(thrown, "CONDITION_EXPIRED")) throw thrown;
    return undefined;
  }
}
